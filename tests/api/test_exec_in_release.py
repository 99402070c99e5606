"""A command right after a release runs in the new version, as after `docker compose up -d`."""

from dataclasses import replace

import pytest

from controlplane.api.exec_in_release import AWAITED_MS, Awaited, target_of
from controlplane.api.names import Asked
from controlplane.state.commands import Steering, SteerRollout, UndoRelease
from orb.errors import Conflict
from orb.lifecycle import NodeStatus, TaskState
from orb.spec import Mode, Mount, MountKind
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_task_spec, a_volume
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.test_joiners import Real

WAITS = "waiting until web runs the version of release 2"
OLD = (
    "the command runs in the old version of web/1, and ends when release 2 replaces that: "
    "`orbctl wait` waits for the new one"
)


def web(version, replicas=1, mounts=(), **changes):
    task = a_task_spec(image=f"web:{version}", mounts=mounts)
    return replace(a_service_spec(replicas=replicas, task=task), **changes)


def released(state, **changes):
    """The second release of web, whose new tasks get no further than *state*."""
    toy = Real(nodes=2)
    toy.apply_app(web(1, **changes))
    toy.run(30)
    toy.behaviour = lambda task: Report(task=task.id, state=state) if task.revision == 2 else None
    toy.apply_app(web(2, **changes))
    return toy


def target(toy, name="web", *, may_wait=True, later_ms=0, awaited=0):
    look = replace(a_look(toy.state), now=toy.now + later_ms)
    found = target_of(look, Asked("default", name), may_wait=may_wait, awaited=awaited)
    if isinstance(found, Awaited):
        return found.why
    return found.task.replica.name, found.task.revision, found.warning


@pytest.mark.parametrize("name", ["web", "shop"])
@pytest.mark.parametrize("mounts", [(), (a_volume(),)])
@pytest.mark.parametrize("passes", [0, 5])
def test_it_waits_until_the_new_version_runs(name, mounts, passes):
    toy = released(TaskState.PREPARING, mounts=mounts)
    toy.run(passes)
    assert target(toy, name) == WAITS


@pytest.mark.parametrize("replicas", [1, 3])
def test_the_new_version_need_not_be_ready(replicas):
    toy = released(TaskState.RUNNING, replicas=replicas)
    toy.run(5)
    assert target(toy)[1:] == (2, "")


@pytest.mark.parametrize(
    "asking",
    [{"name": "web/1"}, {"may_wait": False}, {"later_ms": AWAITED_MS}, {"later_ms": -AWAITED_MS}],
)
def test_a_command_that_does_not_wait_gets_a_warning(asking):
    toy = released(TaskState.PREPARING)
    toy.run(5)
    assert target(toy, **asking) == ("web/1", 1, OLD)


@pytest.mark.parametrize("data", [a_volume(), Mount(kind=MountKind.BIND, source="/x", target="/x")])
def test_a_new_replica_with_other_data_is_not_taken_for_the_first(data):
    toy = released(TaskState.RUNNING, replicas=2, mounts=(data,))
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.PREPARING)
        if (task.revision, task.replica.number) == (2, 1)
        else None
    )
    spec = web(2, replicas=2, mounts=(data,))
    toy.apply_app(replace(spec, update=replace(spec.update, parallelism=2)))
    toy.run(10)
    assert any(one.startswith("web/2") and one.endswith("r2 RUNNING") for one in toy.living())
    assert target(toy).startswith("waiting until web runs")


def test_the_old_version_stays_the_target_during_steps():
    toy = released(TaskState.RUNNING, rollout=RolloutSpec(steps=(10, 100), approve=True))
    toy.run(5)
    assert target(toy) == ("web/1", 1, "")


def test_nothing_waits_for_a_service_without_replicas():
    with pytest.raises(Conflict):
        target(released(TaskState.RUNNING, replicas=0))


def test_who_has_begun_to_wait_goes_on():
    toy = released(TaskState.PREPARING)
    assert target(toy, later_ms=AWAITED_MS, awaited=2) == WAITS


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (UndoRelease(app=SHOP), "was rolled back or undone"),
        (SteerRollout(app=SHOP, wish=Steering.PAUSE), "has failed or is paused"),
    ],
)
def test_who_has_waited_does_not_get_the_old_version(change, why):
    toy = released(TaskState.PREPARING)
    toy.run(5)
    toy.do(change)
    with pytest.raises(Conflict, match=f"not started: the new version of web {why}"):
        target(toy, awaited=2)
    assert target(toy)[:2] == ("web/1", 1)


def test_who_has_waited_gets_a_later_version():
    toy = released(TaskState.PREPARING)
    toy.apply_app(web(3))
    toy.run(20)
    assert target(toy, awaited=2) == ("web/1", 3, "")


def test_the_old_version_of_a_paused_release_gets_a_warning():
    toy = released(TaskState.PREPARING)
    toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    warning = "the command runs in the old version of web/1: the release has failed or is paused"
    assert target(toy) == ("web/1", 1, warning)


def test_who_has_waited_gets_the_new_version_also_if_it_has_turned_unhealthy():
    toy = released(TaskState.RUNNING)
    toy.run(5)
    (new,) = (task for task in toy.state.tasks.values() if task.revision == 2)
    toy.state.tasks[new.id] = replace(new, served_since=toy.now)
    assert (target(toy, awaited=2), target(toy)) == (("web/1", 2, ""), ("web/1", 1, OLD))


def test_a_new_task_on_a_silent_node_is_waited_for():
    toy = released(TaskState.RUNNING)
    toy.run(5)
    (name,) = (task.node for task in toy.state.tasks.values() if task.revision == 2)
    toy.state.nodes[name] = replace(toy.state.nodes[name], status=NodeStatus.SUSPECT)
    assert target(toy) == WAITS


@pytest.mark.parametrize("mounts", [(), (a_volume(),)])
def test_a_pause_does_not_refuse_a_new_version_that_runs(mounts):
    toy = released(TaskState.RUNNING, mounts=mounts)
    toy.run(5)
    toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    assert target(toy, awaited=2) == ("web/1", 2, "")


def test_a_pause_during_steps_gives_no_warning():
    toy = released(TaskState.RUNNING, rollout=RolloutSpec(steps=(10, 100), approve=True))
    toy.run(5)
    toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    assert target(toy) == ("web/1", 1, "")


def test_nothing_waits_for_a_job():
    toy = released(TaskState.PREPARING, mode=Mode.REPLICATED_JOB)
    assert target(toy) == ("web/1", 1, "")


def test_nothing_waits_for_a_service_that_is_being_removed():
    toy = released(TaskState.PREPARING)
    toy.apply_app(a_service_spec("other"))
    assert target(toy) == ("web/1", 1, "")


@pytest.mark.parametrize(
    "later",
    [web(1), web(3, rollout=RolloutSpec(steps=(10, 100))), a_service_spec("other")],
    ids=["former manifest", "steps", "removed"],
)
def test_no_later_release_gives_the_old_version_to_who_has_waited(later):
    toy = released(TaskState.PREPARING)
    toy.apply_app(later)
    with pytest.raises(Conflict, match="the new version of web was replaced before it ran"):
        target(toy, awaited=2)
