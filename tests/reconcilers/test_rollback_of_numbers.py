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
@pytest.mark.parametrize("data", ["", "x"])
def test_completed_work_stays_off(mode, ends, count, data):
    fleet, seed = Fleet().play([]), service(f"seed:{data}:1")
    policy = replace(seed.restart, condition=RestartCondition.ON_FAILURE)
    seed, runs = replace(seed, mode=mode, restart=policy), fleet.toy.behaviour
    fleet.toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if ends and task.replica.service == "seed"
        else runs(task)
    )
    apply(fleet, seed, service("blue::1"))
    fleet.toy.run(60, 5_000)
    apply(fleet, replace(seed, replicas=0), service("blue::0"), service(f"green:{data}!:1"))
    assert counts(fleet.play(["wait"])) == {"seed": count, "blue": 1}


def after(history):
    """The first release is done; the others overlap."""
    good, *later = history.split("; ")
    fleet = Fleet().play([f"apply {good}"])
    for release in later:
        apply(fleet, *map(service, release.split()))
    return fleet.play(["wait"])


@pytest.mark.parametrize(
    "history",
    [
        "blue::3 green:!:0; blue::0 green:!:3",
        "blue::3 green:!:0; green:!:3",
        "green:!:0 web::1; green:!:3 web::1:n1",
        "blue::3; blue::3 green:!:1; blue::0 green:!:3",
        "blue::3 green:!:0; blue::0 green:!:3; blue::0 green:!:2",
        "a::1 blue::1 green:!:0; a:!:1 blue::1 green:!:0; a:!:1 blue::0 green:!:1",
        "db:b:1 pg:b:0 web::1; pg:b:1 web:!:1",
        "db:b:1 pg:b:0 web::1; db::1 pg:b:1 web:!:1",
        "db:b:1 web::1; db:b:0 web:!:1; db:b:0 pg:b:1 web:!:1",
        "db:x:1 pg:x:0 web::1; db:x:0 pg:x:0 web:!:1; db:x:0 pg:x:1 web:!:1",
    ],
)
def test_a_switch_to_another_service_returns_as_a_whole(history):
    fleet = after(history)
    first, *_, last = fleet.toy.state.releases[fleet.app].values()
    assert (services_of(last), fleet.waiting()) == (services_of(first), [])


def services_of(release):
    return {one.name: one for one in release.spec.services}


@pytest.mark.parametrize(
    ("count", "note"), [(0, "the rollback leaves blue at 0 replicas"), (5, "")]
)
def test_a_number_that_was_chosen_after_a_switch_stays(count, note):
    fleet = after(f"blue::3 green:!:0; blue::1 green:!:3; blue::{count} green:!:3")
    told = fleet.toy.state.releases[fleet.app][3].message.partition("; ")[2]
    assert (counts(fleet), told) == ({"blue": count, "green": 0}, note)


def test_a_service_without_replicas_gets_none_while_it_is_removed():
    fleet = Fleet().play(["apply seed::1 web::1"])
    apply(fleet, service("seed::0"), service("web:x:1"))
    apply(fleet, service("web:x:1"))
    assert counts(fleet) == {"seed": 0, "web": 1}


def test_a_database_stays_updated_if_only_added_replicas_of_another_service_fail():
    fleet = Fleet().play(["apply db:x:1 web::1"])
    runs = fleet.toy.behaviour
    fleet.toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.FAILED, exit_code=1)
        if task.replica.number > 1
        else runs(task)
    )
    apply(fleet, service("db:xy:1"), service("web::2"))
    fleet.toy.run(100, 5_000)
    last = fleet.toy.state.releases[fleet.app][3]
    assert services_of(last) == {"db": service("db:xy:1"), "web": service("web::1")}


@pytest.mark.parametrize("other", ["", "old::0"])
def test_added_replicas_of_a_running_database_stay(other):
    fleet = after(f"db:x:1 old::1 web::1; db:x:3 {other} web:!:1")
    assert (counts(fleet), fleet.waiting()) == ({"db": 3, "old": 1, "web": 1}, [])


def test_a_job_without_replicas_stays_off_if_its_removal_is_rolled_back():
    fleet, seed = Fleet().play([]), service("seed::1")
    policy = replace(seed.restart, condition=RestartCondition.ON_FAILURE)
    seed, runs = replace(seed, mode=Mode.REPLICATED_JOB, restart=policy), fleet.toy.behaviour
    fleet.toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task.replica.service == "seed"
        else runs(task)
    )
    apply(fleet, seed, service("web::1"))
    fleet.toy.run(60, 5_000)
    apply(fleet, replace(seed, replicas=0), service("web::1:n9"))
    fleet.toy.run(10, 5_000)
    assert counts(fleet.play(["apply web:!:1", "wait"])) == {"seed": 0, "web": 1}
