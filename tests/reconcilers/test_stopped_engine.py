"""Stateless replicas that have ended with their engine do not wait for it."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import obstacles
from controlplane.reconcilers.unhealthy import fail_together
from controlplane.state.commands import RegisterNode, RollBack
from controlplane.state.tables import Task
from orb.ids import AppKey, NodeName
from orb.lifecycle import Availability, Desired, ReleaseStatus, TaskState
from orb.spec import (
    FailureAction,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec, a_volume, joining, some_facts
from tests.reconcilers.settling import Toy, failed, runs_well
from tests.reconcilers.test_drain_turns import INTERNAL
from tests.reconcilers.test_joiners import Real

WEB = a_service_spec(replicas=1)
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def tell_of_engine(toy: Toy, trouble: str) -> None:
    toy.do(RegisterNode(facts=replace(some_facts("n1", cpus=64, memory_gib=64), trouble=trouble)))


def stop_engine(*specs: ServiceSpec, nodes: int = 2, ready: bool = False) -> Toy:
    """A cluster whose first node has lost its engine; its tasks are then *ready* or not."""
    toy = Real(nodes=nodes)
    toy.apply_app(*specs)
    toy.run(60)
    tell_of_engine(toy, "the engine does not answer")
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=ready) if task.node == "n1" else None
    )
    return toy


@pytest.mark.parametrize("spec", [WEB, replace(INTERNAL, replicas=1)])
def test_a_stateless_replica_starts_on_another_node(spec: ServiceSpec) -> None:
    toy = stop_engine(spec)
    toy.run(10)
    assert toy.living() == ["web/1@n2 r1 RUNNING"]


@pytest.mark.parametrize(
    ("spec", "nodes", "ready"),
    [
        (WEB, 2, True),
        (WEB, 1, False),
        (a_service_spec(replicas=1, mounts=(a_volume(),)), 2, False),
        (replace(WEB, restart=RestartPolicy(condition=RestartCondition.NONE)), 2, False),
        (replace(WEB, restart=INTERNAL.restart), 2, False),
        (replace(WEB, update=STOP_FIRST), 2, False),
    ],
    ids=[
        "still runs",
        "no other node",
        "has data",
        "runs once",
        "may have finished",
        "stops first",
    ],
)
def test_other_replicas_wait_for_the_engine(spec: ServiceSpec, nodes: int, *, ready: bool) -> None:
    toy = stop_engine(spec, nodes=nodes, ready=ready)
    toy.run(60)
    assert toy.living() == ["web/1@n1 r1 RUNNING"]


def test_a_replica_does_not_leave_a_sidecar_behind_that_stops_first() -> None:
    toy = stop_engine(WEB, replace(joining("side", "web", replicas=1), update=STOP_FIRST))
    toy.run(60)
    assert toy.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_a_stand_in_that_starts_slowly_does_not_give_way_to_the_ended_task() -> None:
    toy = stop_engine(WEB)
    toy.behaviour = lambda task: Report(
        task=task.id,
        state=TaskState.RUNNING,
        ready=task.node != "n1" and toy.now - task.created_at >= 90_000,
    )
    toy.run(100)
    assert (toy.living(), len(toy.state.tasks)) == (["web/1@n2 r1 RUNNING"], 2)


def fails_elsewhere(task: Task) -> Report:
    return Report(task=task.id, state=TaskState.RUNNING) if task.node == "n1" else failed(task)


def test_stand_ins_that_fail_keep_to_the_restart_policy() -> None:
    toy = stop_engine(replace(WEB, restart=RestartPolicy(attempts_max=2)))
    toy.behaviour = fails_elsewhere
    toy.run(120)
    assert [task.node for task in toy.state.tasks.values()] == ["n1", "n2", "n2", "n2"]


def beside_database(spec: ServiceSpec, **policy: int) -> Toy:
    """Both are out with the engine of n1, and stand-ins have failed on n2 for 30 s."""
    db = a_service_spec("db", replicas=1, mounts=(a_volume(),))
    toy = stop_engine(replace(spec, restart=replace(spec.restart, **policy)), db, nodes=1)
    toy.do(RegisterNode(facts=some_facts("n2")))
    toy.behaviour = fails_elsewhere
    toy.run(30, 1_000)
    return toy


@pytest.mark.parametrize("spec", [WEB, replace(INTERNAL, replicas=1)])
def test_the_last_attempt_is_left_for_a_database_that_is_out_too(spec: ServiceSpec) -> None:
    toy = beside_database(spec, attempts_max=2)
    out = {task.id for task in toy.state.tasks_at(NodeName("n1"))}
    tell_of_engine(toy, "")
    end = {"state": TaskState.STOPPED, "exit_code": 0, "unseen": True, "container_id": "c"}
    toy.behaviour = lambda task: Report(task=task.id, **end) if task.id in out else None
    toy.run(60)
    assert [task.ready for task in toy.state.tasks.values() if task.wanted] == [True, True]


def test_attempts_that_a_window_gives_back_are_made_without_the_engine() -> None:
    toy = beside_database(WEB, attempts_max=3, window_ms=120_000, delay_ms=10_000)
    toy.behaviour = lambda task: fails_elsewhere(task) if task.node == "n1" else None
    toy.run(300, 10_000)
    assert toy.where("web/1") == ["n2"]


def test_replicas_without_an_engine_are_not_said_to_keep_running() -> None:
    toy = stop_engine(a_service_spec(replicas=2), nodes=1)
    toy.run(5)
    web = toy.state.services[a_service_key()]
    assert not fail_together(toy.state, web)
    tell_of_engine(toy, "")
    assert fail_together(toy.state, web)


@pytest.mark.parametrize("is_drained", [False, True], ids=["release", "drain"])
def test_a_serving_replica_that_stops_first_keeps_serving_until_its_engine_returns(is_drained):
    toy = stop_engine(replace(WEB, update=STOP_FIRST), ready=True)
    if is_drained:
        toy.set_availability("n1", Availability.DRAINING)
    else:
        toy.apply_app(replace(a_service_spec(replicas=1, image="app:v2"), update=STOP_FIRST))
    toy.run(60)
    assert [task.desired for task in toy.state.tasks.values()] == [Desired.RUN]
    tell_of_engine(toy, "")
    toy.behaviour = runs_well
    toy.run(60)
    assert toy.living() == ["web/1@n2 r1 RUNNING" if is_drained else "web/1@n1 r2 RUNNING"]


@pytest.mark.parametrize("is_drained", [False, True], ids=["release", "drain"])
def test_a_sidecar_that_stops_first_keeps_serving_until_its_engine_returns(is_drained):
    side = joining(replicas=1, update=STOP_FIRST)
    toy = stop_engine(WEB, side, ready=True)
    if is_drained:
        toy.set_availability("n1", Availability.DRAINING)
    else:
        toy.apply_app(a_service_spec(replicas=1, image="app:v2"), side)
    toy.run(60)
    new = f"web/1@n2 r{1 if is_drained else 2} RUNNING"
    assert toy.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING", new]
    tell_of_engine(toy, "")
    toy.behaviour = runs_well
    toy.run(60)
    assert toy.living() == ["side/1@n2 r1 RUNNING", new]


def test_a_withdrawn_canary_that_stops_first_keeps_serving_without_its_engine() -> None:
    steps = RolloutSpec(steps=(34, 100), approve=True)
    toy = Real(nodes=3)
    for version in (1, 2, 3):
        tell_of_engine(toy, "the engine does not answer" if version == 3 else "")
        web = a_service_spec(replicas=3, image=f"app:v{version}", update=STOP_FIRST)
        toy.apply_app(replace(web, rollout=steps))
        toy.run(60)
    assert toy.living()[0] == "web/1@n1 r2 RUNNING"


def test_a_release_that_fails_for_want_of_an_engine_says_so() -> None:
    toy = stop_engine(replace(WEB, update=STOP_FIRST), ready=True)
    pauses = replace(STOP_FIRST, failure_action=FailureAction.PAUSE)
    toy.apply_app(a_service_spec(replicas=1, image="app:v2", update=pauses))
    toy.run(700, step_ms=10_000)
    why = "web/1 waits for the engine of n1 to answer: no progress within the deadline"
    assert toy.release() == (2, ReleaseStatus.PAUSED, why)


def test_a_release_whose_sidecar_cannot_follow_for_want_of_an_engine_says_so() -> None:
    side = joining(replicas=1, update=STOP_FIRST)
    toy = stop_engine(WEB, side, ready=True)
    pauses = UpdateConfig(failure_action=FailureAction.PAUSE)
    toy.apply_app(a_service_spec(replicas=1, image="app:v2", update=pauses), side)
    toy.run(700, step_ms=10_000)
    why = "side/1 waits for the engine of n1 to answer: no progress within the deadline"
    assert toy.release() == (2, ReleaseStatus.PAUSED, why)


def test_a_version_that_does_not_become_ready_is_not_excused_by_a_missing_engine() -> None:
    side = joining(replicas=1, update=STOP_FIRST)
    toy = stop_engine(WEB, side, ready=True)
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.revision == 1
    )
    pauses = UpdateConfig(failure_action=FailureAction.PAUSE)
    toy.apply_app(a_service_spec(replicas=1, image="app:v2", update=pauses), side)
    toy.run(700, step_ms=10_000)
    why = "web/1 is not ready on n2: no progress within the deadline"
    assert toy.release() == (2, ReleaseStatus.PAUSED, why)


def test_a_drain_that_waits_for_an_engine_says_so() -> None:
    toy = stop_engine(replace(WEB, update=STOP_FIRST), ready=True)
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    assert list(obstacles(a_look(toy.state), toy.state.nodes[NodeName("n1")])) == [
        "its engine must answer to stop web/1: the engine does not answer"
    ]


@pytest.mark.parametrize("has_data", [False, True], ids=["without data", "with data"])
def test_only_a_replica_with_data_holds_up_the_rollback_of_others(*, has_data: bool) -> None:
    toy, mounts = Real(nodes=3), (a_volume(),) if has_data else ()
    for image in ("app:v1", "app:v2"):
        toy.apply_app(a_service_spec(replicas=3, image=image, update=STOP_FIRST, mounts=mounts))
        toy.run(20)
    tell_of_engine(toy, "the engine does not answer")
    toy.do(RollBack(app=AppKey("default", "shop"), number=2, cause="errors", service="web"))
    toy.run(30)
    revisions = [line.split()[1] for line in toy.living()]
    assert revisions == (["r2", "r2", "r2"] if has_data else ["r2", "r3", "r3"])


def test_a_sidecar_without_an_engine_does_not_hold_up_the_rollback_of_others() -> None:
    toy = Real(nodes=3)
    for image in ("app:v1", "app:v2"):
        toy.apply_app(a_service_spec(replicas=3, image=image), joining(update=STOP_FIRST))
        toy.run(25)
    facts = toy.state.nodes[NodeName(toy.where("web/1")[0])].facts
    toy.do(RegisterNode(facts=replace(facts, trouble="the engine does not answer")))
    toy.do(RollBack(app=AppKey("default", "shop"), number=2, cause="errors", service="web"))
    toy.run(30)
    assert [line.split("@")[0] for line in toy.living() if " r2 " in line] == ["web/1"]


def test_a_replica_whose_node_fell_silent_after_its_engine_keeps_its_turn_in_a_rollback() -> None:
    toy = Real(nodes=3)
    for image in ("app:v1", "app:v2"):
        toy.apply_app(a_service_spec(replicas=2, image=image, update=STOP_FIRST))
        toy.run(20)
    tell_of_engine(toy, "the engine does not answer")
    toy.silent += ["n1", "n3"]
    toy.run(12)
    toy.do(RollBack(app=AppKey("default", "shop"), number=2, cause="errors", service="web"))
    toy.run(10)
    assert toy.living() == ["web/1@n1 r2 RUNNING", "web/2@n2 r2 RUNNING"]
