"""A service that is ready only while another one runs in its network, as a VPN with its client."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RollBack
from controlplane.state.tables import State, Task
from orb.ids import AppKey, Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    ContainerSpec,
    Dependency,
    FailureAction,
    Healthcheck,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, breaks, newest, with_data
from tests.reconcilers.test_joiners import a_cluster as a_plain_cluster

STARTS_MS = 5_000
"""From the start of a sidecar until it listens."""
SIDE = replace(joining("side", "vpn", replicas=1), depends_on=(Dependency(service="vpn"),))
STOPS_FIRST = replace(SIDE, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
WITH_DATA = replace(SIDE, task=with_data(SIDE.task))
KINDS = pytest.mark.parametrize(
    "side", [SIDE, STOPS_FIRST, WITH_DATA], ids=["plain", "stops first", "with data"]
)


def vpn(image: str = "vpn:v1", action: FailureAction = FailureAction.ROLLBACK) -> ServiceSpec:
    update = UpdateConfig(failure_action=action)
    return a_service_spec("vpn", replicas=1, image=image, update=update)


def changed(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, image="side:v2")
    return replace(spec, task=replace(spec.task, container=container))


def inside(state: State, task: Task) -> list[Task]:
    """The running tasks in its network."""
    joined = [one for one in state.tasks.values() if task.id in one.beside and one.wanted]
    running = [one for one in joined if one.state is TaskState.RUNNING]
    return running + [each for one in running for each in inside(state, one)]


def listens(cluster: Real, task: Task) -> bool:
    sides = [one for one in inside(cluster.state, task) if one.replica.service in {"side", "two"}]
    is_broken = cluster.state.spec_of(task).container.image == "vpn:bad"
    return not is_broken and any(cluster.now - one.since >= STARTS_MS for one in sides)


def a_cluster(*services: ServiceSpec) -> Real:
    cluster = Real()

    def behaviour(task: Task) -> Report | None:
        if task.replica.service != "vpn":
            return None
        ready = listens(cluster, task)
        return Report(task=task.id, state=TaskState.RUNNING, ready=ready, container_id="c")

    cluster.behaviour = behaviour
    cluster.apply_app(*services)
    cluster.run(30)
    assert cluster.release()[:2] == (1, ReleaseStatus.DONE)
    return cluster


def serves(cluster: Real) -> bool:
    tasks = [t for t in cluster.state.tasks.values() if t.wanted and t.replica.service == "vpn"]
    return any(listens(cluster, task) for task in tasks)


def gap(cluster: Real, seconds: int) -> int:
    """Let time pass; the seconds in which nothing answered."""
    missed = 0
    for _ in range(seconds):
        cluster.run(1, step_ms=1_000)
        missed += not serves(cluster)
    return missed


def revisions(cluster: Real) -> list[str]:
    """The revisions of a cluster that serves and is at rest."""
    cluster.log.clear()
    assert (gap(cluster, 70), cluster.log) == (0, [])
    return sorted(
        f"{t.replica.name} r{t.revision}" for t in cluster.state.tasks.values() if t.wanted
    )


@KINDS
@pytest.mark.parametrize("revision", [1, 2])
def test_a_release_completes_though_a_sidecar_serves_the_port(
    side: ServiceSpec, revision: int
) -> None:
    cluster = a_cluster(vpn(), side)
    cluster.apply_app(vpn("vpn:v2"), side if revision == 1 else changed(side))
    assert gap(cluster, 90) <= (0 if side is SIDE else 5 * revision)
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)
    assert revisions(cluster) == [f"side/1 r{revision}", "vpn/1 r2"]


def test_a_new_sidecar_does_not_start_where_the_old_one_has_the_port() -> None:
    cluster = a_cluster(vpn(), SIDE)
    cluster.apply_app(vpn("vpn:v2"), changed(SIDE))
    cluster.run(1)
    assert newest(cluster, "side/1").beside == (newest(cluster, "vpn/1").id,)


@KINDS
def test_several_sidecars_follow_also_through_another_one(side: ServiceSpec) -> None:
    last = replace(side, task=replace(side.task, container=joins(side, "mid")), depends_on=())
    others = (joining("mid", "vpn", replicas=1), joining("more", "vpn", replicas=2), last)
    cluster = a_cluster(vpn(), *others)
    cluster.apply_app(vpn("vpn:v2"), *others)
    assert gap(cluster, 90) <= (0 if side is SIDE else 5)
    assert revisions(cluster) == ["mid/1 r1", "more/1 r1", "more/2 r1", "side/1 r1", "vpn/1 r2"]


def joins(spec: ServiceSpec, leader: str) -> ContainerSpec:
    networking = replace(spec.task.container.networking, mode=f"service:{leader}")
    return replace(spec.task.container, networking=networking)


@KINDS
@pytest.mark.parametrize("action", list(FailureAction))
def test_the_old_version_serves_again_if_the_new_one_never_becomes_ready(
    side: ServiceSpec, action: FailureAction
) -> None:
    cluster = a_cluster(vpn(action=action), side)
    deadline = RolloutSpec(deadline_ms=Millis(100_000))
    cluster.apply_app(replace(vpn("vpn:bad", action), rollout=deadline), side)
    assert gap(cluster, 150) <= (0 if side is SIDE else 80)
    left = revisions(cluster)
    if action is not FailureAction.PAUSE:
        assert left == ["side/1 r1", "vpn/1 r1"]


@pytest.mark.parametrize("side", [SIDE, STOPS_FIRST])
def test_a_drain_moves_both(side: ServiceSpec) -> None:
    cluster = a_cluster(vpn(), side)
    cluster.set_availability("n1", Availability.DRAINING)
    assert gap(cluster, 60) <= (0 if side is SIDE else 5)
    assert cluster.living() == ["side/1@n2 r1 RUNNING", "vpn/1@n2 r1 RUNNING"]


@pytest.mark.parametrize("side", [SIDE, STOPS_FIRST])
@pytest.mark.parametrize("seconds", [5, 12, 40])
def test_one_pair_remains_after_a_node_was_silent(side: ServiceSpec, seconds: int) -> None:
    cluster = a_cluster(vpn(), side)
    cluster.silent = ["n1"]
    cluster.run(seconds)
    cluster.silent = []
    cluster.run(30)
    assert revisions(cluster) == ["side/1 r1", "vpn/1 r1"]


def test_a_sidecar_that_stops_first_does_not_leave_for_one_that_fails_its_health_check() -> None:
    check = Healthcheck(test=("CMD", "true"), interval_ms=Millis(5_000), retries=4)
    new = vpn("vpn:bad")
    cluster = a_cluster(vpn(), WITH_DATA)
    cluster.apply_app(replace(new, task=replace(new.task, healthcheck=check)), WITH_DATA)
    assert gap(cluster, 60) == 0


def test_a_sidecar_that_needs_a_healthy_container_does_not_join_another() -> None:
    cluster = a_cluster(vpn(), SIDE)
    careful = replace(SIDE, depends_on=(Dependency(service="vpn", condition=Condition.HEALTHY),))
    old = newest(cluster, "side/1")
    cluster.apply_app(vpn("vpn:bad"), careful)
    cluster.run(60)
    assert newest(cluster, "side/1") == old


def test_each_version_has_its_sidecar_during_steps() -> None:
    steps = RolloutSpec(steps=(50, 100), bake_ms=Millis(10_000))
    cluster = a_cluster(vpn(), SIDE)
    cluster.apply_app(replace(vpn("vpn:v2"), rollout=steps), SIDE)
    assert gap(cluster, 120) == 0
    assert revisions(cluster) == ["side/1 r1", "vpn/1 r2"]


def in_steps(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, rollout=RolloutSpec(steps=(50, 100), bake_ms=Millis(30_000)))


def sidecars(cluster: Real) -> dict[int, list[str]]:
    """What runs in the network of each revision."""
    state = cluster.state
    tasks = [t for t in state.tasks.values() if t.wanted and t.replica.service == "vpn"]
    return {
        task.revision: [f"{one.replica.service} r{one.revision}" for one in inside(state, task)]
        for task in tasks
    }


@pytest.mark.parametrize("condition", [Condition.STARTED, Condition.HEALTHY])
def test_a_version_that_is_ready_by_itself_gets_its_sidecars_during_steps(
    condition: Condition,
) -> None:
    side = replace(SIDE, depends_on=(Dependency(service="vpn", condition=condition),))
    others = (side, joining("last", "side", replicas=1))
    cluster = a_plain_cluster(vpn(), *others)
    cluster.apply_app(in_steps(vpn("vpn:v2")), *others)
    cluster.run(2)
    assert sidecars(cluster) == {1: ["side r1", "last r1"], 2: ["side r1", "last r1"]}
    cluster.run(90)
    assert revisions(cluster) == ["last/1 r1", "side/1 r1", "vpn/1 r2"]


def test_an_old_sidecar_does_not_take_the_port_of_its_update_during_steps() -> None:
    cluster = a_plain_cluster(vpn(), SIDE)
    cluster.run(30)
    cluster.apply_app(in_steps(vpn("vpn:v2")), changed(SIDE))
    cluster.run(20)
    assert sidecars(cluster) == {1: ["side r1"], 2: ["side r2"]}
    assert sum(task.replica.service == "side" for task in cluster.state.tasks.values()) == 2


@pytest.mark.parametrize("new", [vpn("vpn:bad"), in_steps(vpn("vpn:bad")), in_steps(vpn("vpn:v2"))])
def test_a_sidecar_that_crashes_returns_though_its_copy_runs(new: ServiceSpec) -> None:
    cluster = a_cluster(vpn(), SIDE)
    crash, usual = breaks(newest(cluster, "side/1").id), cluster.behaviour
    cluster.apply_app(new, SIDE)
    cluster.run(15)
    cluster.behaviour = lambda task: crash(task) or usual(task)
    cluster.run(15)
    assert sidecars(cluster) == {1: ["side r1"], 2: ["side r1"]}


@KINDS
def test_a_release_fails_if_it_removes_a_sidecar_that_the_new_version_needs(
    side: ServiceSpec,
) -> None:
    cluster = a_cluster(vpn(), side)
    cluster.apply_app(replace(vpn("vpn:v2"), rollout=RolloutSpec(deadline_ms=Millis(90_000))))
    assert gap(cluster, 120) == 0
    assert revisions(cluster) == ["side/1 r1", "vpn/1 r1"]


def test_a_renamed_sidecar_still_makes_each_new_replica_ready() -> None:
    side = replace(SIDE, replicas=2)
    cluster = a_cluster(replace(vpn(), replicas=2), side)
    cluster.apply_app(replace(vpn("vpn:v2"), replicas=2), replace(side, name="two"))
    cluster.run(90, step_ms=1_000)
    assert revisions(cluster) == ["two/1 r2", "two/2 r2", "vpn/1 r2", "vpn/2 r2"]


def test_a_renamed_sidecar_is_still_new_for_the_release_that_corrects_a_broken_one() -> None:
    side = replace(SIDE, replicas=2)
    cluster = a_cluster(replace(vpn(), replicas=2), side)
    for image, seconds in (("vpn:bad", 10), ("vpn:v3", 90)):
        cluster.apply_app(replace(vpn(image), replicas=2), replace(side, name="two"))
        cluster.run(seconds, step_ms=1_000)
    assert revisions(cluster) == ["two/1 r2", "two/2 r2", "vpn/1 r3", "vpn/2 r3"]


def test_a_rollback_of_a_release_that_was_done_brings_back_the_former_name_of_a_sidecar() -> None:
    side = replace(SIDE, replicas=2)
    cluster = a_cluster(replace(vpn(), replicas=2), side)
    cluster.apply_app(replace(vpn("vpn:v2"), replicas=2), replace(side, name="two"))
    cluster.run(60, step_ms=1_000)
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)
    cluster.do(RollBack(app=AppKey("default", "shop"), number=2, cause="it fails again and again"))
    assert gap(cluster, 60) == 0
    assert revisions(cluster) == ["side/1 r3", "side/2 r3", "vpn/1 r3", "vpn/2 r3"]


def test_a_sidecar_that_fails_beside_its_old_task_is_told_to_stop_first() -> None:
    cluster = a_plain_cluster(vpn(), SIDE)
    cluster.behaviour = lambda task: failed(task) if task.revision == 2 else None
    cluster.apply_app(vpn(), changed(SIDE))
    cluster.run(20)
    assert cluster.state.releases[AppKey("default", "shop")][2].message == (
        "side/1 failed 4 times, last on n1: exit code 1 (its old task runs in the same network: if "
        "both need one port, give side `order: stop-first` in `update_config`)"
    )


NO_POLICY = replace(SIDE, may_finish=True)
ON_FAILURE = replace(SIDE, restart=RestartPolicy(condition=RestartCondition.ON_FAILURE))


@pytest.mark.parametrize("side", [NO_POLICY, ON_FAILURE], ids=["no policy", "on failure"])
@pytest.mark.parametrize("new", [vpn("vpn:v2"), in_steps(vpn("vpn:v2"))], ids=["plain", "steps"])
def test_the_update_of_a_sidecar_that_may_run_only_once_starts_once_beside_the_new_version(
    side: ServiceSpec, new: ServiceSpec
) -> None:
    cluster = a_cluster(vpn(), side)
    cluster.apply_app(new, changed(side))
    assert gap(cluster, 120) == 0
    assert sum(task.replica.service == "side" for task in cluster.state.tasks.values()) == 2
    assert revisions(cluster) == ["side/1 r2", "vpn/1 r2"]


@pytest.mark.parametrize("side", [SIDE, NO_POLICY], ids=["plain", "no policy"])
@pytest.mark.parametrize("action", [FailureAction.ROLLBACK, FailureAction.PAUSE])
@pytest.mark.parametrize("crashes", [False, True], ids=["never ready", "crashes"])
def test_the_old_sidecar_serves_on_if_the_new_version_of_its_service_fails(
    side: ServiceSpec, action: FailureAction, *, crashes: bool
) -> None:
    cluster = a_cluster(vpn(action=action), side)
    old, usual = newest(cluster, "side/1"), cluster.behaviour

    def behaviour(task: Task) -> Report | None:
        is_bad = task.replica.service == "vpn" and task.revision == 2
        is_over = crashes and is_bad and cluster.now - task.created_at >= 3_000
        return failed(task) if is_over else usual(task)

    cluster.behaviour = behaviour
    deadline = RolloutSpec(deadline_ms=Millis(70_000))
    cluster.apply_app(replace(vpn("vpn:bad", action), rollout=deadline), changed(side))
    assert gap(cluster, 90) == 0
    assert cluster.state.tasks[old.id] == old
    ends = (2, ReleaseStatus.PAUSED) if action is FailureAction.PAUSE else (3, ReleaseStatus.DONE)
    assert cluster.release()[:2] == ends


def test_the_update_of_a_sidecar_goes_on_once_the_new_version_of_its_service_stays_up() -> None:
    cluster = a_cluster(vpn(), SIDE)
    cluster.apply_app(vpn("vpn:v2"), changed(SIDE))
    cluster.run(1)
    crash, usual = breaks(newest(cluster, "vpn/1").id), cluster.behaviour
    cluster.behaviour = lambda task: crash(task) or usual(task)
    assert gap(cluster, 60) == 0
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)
    assert revisions(cluster) == ["side/1 r2", "vpn/1 r2"]


def test_the_old_sidecar_of_a_sidecar_serves_on_if_the_new_version_of_the_service_crashes() -> None:
    mid = replace(joining("mid", "vpn", replicas=1), depends_on=(Dependency(service="vpn"),))
    side = replace(joining("side", "mid", replicas=1), depends_on=(Dependency(service="mid"),))
    cluster = a_cluster(vpn(), mid, side)
    old, usual = newest(cluster, "side/1"), cluster.behaviour

    def behaviour(task: Task) -> Report | None:
        is_bad = task.replica.service == "vpn" and task.revision == 2
        return failed(task) if is_bad and cluster.now - task.created_at >= 3_000 else usual(task)

    cluster.behaviour = behaviour
    cluster.apply_app(vpn("vpn:bad"), changed(mid), changed(side))
    assert gap(cluster, 90) == 0
    assert cluster.state.tasks[old.id] == old
    assert cluster.release()[:2] == (3, ReleaseStatus.DONE)
