"""A rollback starts the services again that the failed release has scaled down."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from orb.lifecycle import TaskState
from orb.spec import Mode, RestartCondition
from orb.work import Report
from tests.factories import an_app_spec
from tests.reconcilers.rejoin_histories import Fleet, service


def counts(fleet):
    return {key.service: one.spec.replicas for key, one in fleet.toy.state.services.items()}


def apply(fleet, *specs):
    fleet.toy.do(ApplyApp(environment="default", spec=an_app_spec(*specs)))


@pytest.mark.parametrize(
    ("good", "bad"),
    [
        ("blue::3", "blue::0 green:!:3"),
        ("blue::3 green::0", "blue::0 green:!:3"),
        ("blue::3 green::1", "blue::1 green:!:3"),
        ("blue:x:1 green:x:0 web::1", "blue:x:0 green:x:1 web:!:1"),
    ],
)
def test_the_former_numbers_return(good, bad):
    fleet = Fleet().play([f"apply {good}"])
    before = counts(fleet)
    fleet.play([f"apply {bad}", "wait"])
    assert (counts(fleet), fleet.waiting()) == (before, [])


@pytest.mark.parametrize("later", ["blue::0 web:!:1 api::1", "blue::0 web:!:1 api:x:1"])
def test_the_number_of_another_release_stays(later):
    fleet = Fleet().play(["apply blue::3 web::1 api::1"])
    for release in ("blue::3 web:!:1 api::1", later):
        apply(fleet, *map(service, release.split()))
    assert counts(fleet.play(["wait"])) == {"blue": 0, "web": 1, "api": 1}


@pytest.mark.parametrize(
    ("mode", "ends", "count"),
    [(Mode.REPLICATED_JOB, True, 0), (Mode.REPLICATED, True, 0), (Mode.REPLICATED, False, 1)],
)
def test_completed_work_stays_off(mode, ends, count):
    fleet, seed = Fleet().play([]), service("seed::1")
    policy = replace(seed.restart, condition=RestartCondition.ON_FAILURE)
    seed, runs = replace(seed, mode=mode, restart=policy), fleet.toy.behaviour
    fleet.toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if ends and task.replica.service == "seed"
        else runs(task)
    )
    apply(fleet, seed, service("blue::1"))
    fleet.toy.run(60, 5_000)
    apply(fleet, replace(seed, replicas=0), service("blue::0"), service("green:!:1"))
    assert counts(fleet.play(["wait"])) == {"seed": count, "blue": 1}
