"""Steps of a service whose sidecar cannot be copied, and which of its tasks get requests."""

from collections import Counter
from dataclasses import replace

import pytest

from controlplane.api.rollouts import rollouts
from controlplane.rehearse.outcome import plan_of
from controlplane.rehearse.play import play
from controlplane.routing.derive import route_of
from controlplane.state import colocation
from controlplane.state.commands import ApplyApp, Steering, SteerRollout, UndoRelease
from controlplane.state.sidecars import arrivals
from controlplane.state.tables import Task
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.routes import Route
from orb.spec import Mode, RestartCondition, RestartPolicy, ServiceSpec
from orb.traffic import RolloutSpec
from orb.work import BoundPort, Report
from tests.api.looks import a_look
from tests.api.test_rollouts import ALL
from tests.factories import an_app_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, newest, with_data
from tests.reconcilers.test_sidecars import SIDE, STOPS_FIRST, WITH_DATA, changed, inside, vpn

SHOP = AppKey("default", "shop")
VPN = ServiceKey(*SHOP, "vpn")
PORT = BoundPort(container=80, protocol="tcp", address="10.0.0.1", host=32_000)
RUNS_ONCE = replace(SIDE, restart=RestartPolicy(condition=RestartCondition.ON_FAILURE))
SINGLE = {"stops first": STOPS_FIRST, "with data": WITH_DATA, "runs once": RUNS_ONCE}
SINGLES = pytest.mark.parametrize("side", SINGLE.values(), ids=SINGLE)


class Canary(Real):
    """Three replicas with sidecars, which take a while to stop and to become ready."""

    route: Route | None = None

    def begin(self, side: ServiceSpec, replicas: int = 3, mode: Mode = Mode.REPLICATED) -> Canary:
        self.side = replace(side, replicas=replicas, mode=mode)
        self.broken: set[int] = set()
        self.needs_side = self.side_is_stuck = False
        self.behaviour, self.stops_slowly = self.behave, True
        self.routed_at = 0
        self.apply_app(replace(vpn(), replicas=replicas, mode=mode), self.side)
        self.run(20, step_ms=1_000)
        return self

    def behave(self, task: Task) -> Report:
        if task.id in self.broken:
            return failed(task)
        if task.replica.service == "vpn":
            ready, ports = not self.needs_side or self.has_side(task), (PORT,)
        else:
            is_late = self.now - task.created_at >= 3_000
            ready, ports = task.ready or (is_late and not self.side_is_stuck), ()
        return Report(
            task=task.id, state=TaskState.RUNNING, ready=ready, container_id="c", ports=ports
        )

    def has_side(self, task: Task) -> bool:
        return any(one.ready for one in inside(self.state, task))

    def release_in(self, *steps: int, approve: bool = True, image: str = "vpn:v2") -> None:
        rollout = RolloutSpec(
            steps=steps, approve=approve, bake_ms=Millis(10_000), deadline_ms=Millis(130_000)
        )
        new = replace(vpn(image), replicas=self.side.replicas, mode=self.side.mode, rollout=rollout)
        self.apply_app(new, self.side)

    def steer(self, wish: Steering) -> None:
        self.do(SteerRollout(app=SHOP, wish=wish))

    def shares(self) -> dict[int, int]:
        """The percentage of requests for each revision, by the route that nodes are sent."""
        if self.routed_at != self.state.routed_at[VPN]:
            self.route, self.routed_at = route_of(self.state, VPN), self.state.routed_at[VPN]
        assert self.route is not None
        assert self.route == route_of(self.state, VPN)
        found: Counter[int] = Counter()
        for target in self.route.targets:
            found[target.revision] += target.weight
        return {key: round(100 * n / found.total()) for key, n in sorted(found.items()) if n}

    def misses(self, seconds: int) -> int:
        """Let time pass; the seconds in which requests went to a task without its sidecar."""
        missed = 0
        for _ in range(seconds):
            self.run(1, step_ms=1_000)
            assert self.shares()
            assert self.route is not None
            tasks = (self.state.tasks[one.task] for one in self.route.targets if one.weight)
            missed += not all(map(self.has_side, tasks))
        return missed

    def numbers(self) -> list[int]:
        """The replicas in the route."""
        return sorted(one.number for one in self.route.targets) if self.route else []

    def pairs(self) -> list[str]:
        """The tasks of the service; `+` marks those with a sidecar."""
        tasks = (t for t in self.state.tasks.values() if t.wanted and t.replica.service == "vpn")
        return sorted(f"{t.replica.number} r{t.revision}{'+' * self.has_side(t)}" for t in tasks)


@SINGLES
@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.GLOBAL])
def test_a_step_replaces_replicas_together_with_their_sidecars(
    side: ServiceSpec, mode: Mode
) -> None:
    cluster = Canary().begin(side, mode=mode)
    cluster.release_in(10, 90, 100)
    assert cluster.misses(30) == 0
    assert (cluster.pairs(), cluster.shares()) == (["1 r1+", "2 r1+", "3 r2+"], {1: 90, 2: 10})
    cluster.steer(Steering.PROMOTE)
    assert cluster.misses(30) == 0
    assert (cluster.pairs(), cluster.shares()) == (["1 r1+", "2 r2+", "3 r2+"], {1: 10, 2: 90})
    cluster.steer(Steering.FINISH)
    assert cluster.misses(60) == 0
    assert cluster.pairs() == ["1 r2+", "2 r2+", "3 r2+"]
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)


@pytest.mark.parametrize("replicas", [2, 4])
def test_requests_wait_for_a_sidecar_that_is_replaced_again_while_it_moves(replicas: int) -> None:
    cluster = Canary().begin(STOPS_FIRST, replicas)
    cluster.apply_app(replace(vpn("vpn:v2"), replicas=replicas), changed(cluster.side))
    assert cluster.misses(110) == 0
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)


def test_requests_wait_for_the_copy_of_a_sidecar() -> None:
    cluster = Canary().begin(SIDE)
    cluster.release_in(10, 50, 100, approve=False)
    assert cluster.misses(90) == 0
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)


def test_a_sidecar_that_serves_the_port_moves_to_the_canary() -> None:
    cluster = Canary().begin(WITH_DATA)
    cluster.needs_side = True
    cluster.release_in(10, 100)
    assert cluster.misses(60) == 0
    assert (cluster.pairs(), cluster.shares()) == (["1 r1+", "2 r1+", "3 r2+"], {1: 90, 2: 10})


def test_a_sidecar_that_the_release_changes_too_reaches_the_canary() -> None:
    cluster = Canary().begin(WITH_DATA)
    cluster.side = changed(cluster.side)
    cluster.release_in(10, 100)
    cluster.run(60, step_ms=1_000)
    assert (cluster.pairs(), cluster.shares()) == (["1 r1+", "2 r1+", "3 r2+"], {1: 90, 2: 10})


def test_the_only_replica_stays_old_until_the_last_step() -> None:
    cluster = Canary().begin(WITH_DATA, replicas=1)
    cluster.release_in(10, 100)
    assert cluster.misses(60) == 0
    assert (cluster.pairs(), cluster.shares()) == (["1 r1+"], {1: 100})
    told = [event.message for event in cluster.state.events if event.kind == "rollout.step"]
    assert told == ["vpn: the new version gets 0 % of the requests (step 1 of 2)"]
    cluster.steer(Steering.PROMOTE)
    cluster.run(20, step_ms=1_000)
    assert (cluster.pairs(), cluster.shares()) == (["1 r2+"], {2: 100})


def test_a_person_learns_that_there_is_no_canary_and_approves_the_last_step() -> None:
    cluster = Canary().begin(WITH_DATA, replicas=1)
    why = "no canary: it has one replica, and side cannot run twice"
    new = replace(vpn("vpn:v2"), rollout=RolloutSpec(steps=(10, 100), approve=True))
    command = ApplyApp(environment="default", spec=an_app_spec(new, cluster.side))
    plan = plan_of(play(cluster.state, command, SHOP, cluster.now))
    assert plan.notes == (f"vpn would have {why}",)
    cluster.do(command)
    for step, share in ((1, 0), (2, 100)):
        cluster.run(30, step_ms=1_000)
        look = replace(a_look(cluster.state), now=cluster.now)
        (view,) = (one for one in rollouts(look, ALL) if one.service == "vpn")
        how = f"step {step} of 2, {share} % of the requests ({why})"
        assert view.phase == f"{how}: waits for `orbctl rollout promote shop`"
        cluster.steer(Steering.PROMOTE)
    cluster.run(10, step_ms=1_000)
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)


@SINGLES
def test_the_last_step_waits_for_approval_although_no_old_task_is_left(side: ServiceSpec) -> None:
    cluster = Canary().begin(side, replicas=2)
    cluster.release_in(10, 100)
    for status in (ReleaseStatus.ROLLING, ReleaseStatus.ROLLING, ReleaseStatus.DONE):
        cluster.run(50, step_ms=1_000)
        assert cluster.release()[:2] == (2, status)
        if status is ReleaseStatus.ROLLING:
            cluster.steer(Steering.PROMOTE)


def test_steps_without_a_canary_are_not_watched() -> None:
    cluster = Canary().begin(WITH_DATA, replicas=1)
    cluster.release_in(10, 50, 100, approve=False)
    cluster.run(15, step_ms=1_000)
    assert cluster.pairs() == ["1 r2+"]


def test_the_last_old_task_stays_if_its_sidecar_begins_to_stop_first() -> None:
    cluster = Canary().begin(SIDE, replicas=1)
    cluster.release_in(10, 100)
    cluster.run(20, step_ms=1_000)
    cluster.side = STOPS_FIRST
    cluster.release_in(10, 100)
    assert (cluster.misses(30), cluster.shares()) == (0, {1: 90, 2: 10})


def test_one_old_task_stays_if_all_replicas_have_both_versions() -> None:
    cluster = Canary().begin(SIDE, replicas=2)
    cluster.release_in(60, 80, 100)
    cluster.run(20, step_ms=1_000)
    cluster.side = replace(STOPS_FIRST, replicas=2)
    cluster.release_in(60, 80, 100)
    assert (cluster.misses(30), cluster.shares()) == (0, {1: 40, 2: 60})
    cluster.steer(Steering.PROMOTE)
    assert (cluster.misses(30), cluster.shares()) == (0, {1: 20, 2: 80})
    cluster.steer(Steering.FINISH)
    cluster.run(60, step_ms=1_000)
    assert cluster.pairs() == ["1 r2+", "2 r2+"]
    assert cluster.release()[1] is ReleaseStatus.DONE


def test_the_last_old_replicas_do_not_get_all_requests() -> None:
    cluster = Canary().begin(WITH_DATA, replicas=4)
    cluster.release_in(100)
    seen: dict[int, None] = {}
    for _ in range(60):
        assert cluster.misses(1) == 0
        seen[cluster.shares().get(1, 0)] = None
    assert list(seen) == [100, 75, 50, 25, 0]


def test_a_pause_sends_no_requests_to_a_task_that_its_sidecar_has_not_reached() -> None:
    cluster = Canary().begin(WITH_DATA, replicas=1)
    cluster.apply_app(vpn("vpn:v2"), cluster.side)
    cluster.run(1, step_ms=1_000)
    cluster.steer(Steering.PAUSE)
    assert (cluster.misses(20), cluster.pairs()) == (0, ["1 r1+", "1 r2"])


@pytest.mark.parametrize("side", [SIDE, WITH_DATA])
def test_a_release_fails_if_the_sidecar_is_never_ready_beside_the_canary(side: ServiceSpec) -> None:
    cluster = Canary().begin(side)
    cluster.side_is_stuck = True
    cluster.release_in(10, 100, approve=False)
    assert cluster.misses(125) == 0
    cluster.run(15, step_ms=1_000)
    at = 1 if side is SIDE else 3
    why = f"side/{at} is not ready beside the new vpn/{at}: no progress within the deadline"
    assert cluster.state.releases[SHOP][2].message == why


@SINGLES
def test_a_canary_keeps_its_version_and_sidecar_until_it_is_undone(side: ServiceSpec) -> None:
    cluster = Canary().begin(side)
    cluster.release_in(10, 100)
    cluster.run(50, step_ms=1_000)
    for replica in ("side/3", "vpn/2"):
        cluster.broken.add(newest(cluster, replica).id)
    drained = newest(cluster, "vpn/3").node or ""
    cluster.set_availability(drained, Availability.DRAINING)
    cluster.run(50, step_ms=1_000)
    assert (cluster.pairs(), cluster.shares()) == (["1 r1+", "2 r1+", "3 r2+"], {1: 90, 2: 10})
    cluster.set_availability(drained, Availability.ACTIVE)
    cluster.do(UndoRelease(app=SHOP))
    assert cluster.misses(40) == 0
    assert cluster.pairs() == ["1 r1+", "2 r1+", "3 r1+"]


@pytest.mark.parametrize(("has_data", "numbers"), [(False, [2, 3]), (True, [1, 2, 3])])
def test_a_restarted_replica_waits_for_its_sidecar_unless_it_has_data(
    *, has_data: bool, numbers: list[int]
) -> None:
    cluster = Canary().begin(SIDE)
    if has_data:
        cluster.apply_app(replace(vpn(), replicas=3, task=with_data(vpn().task)), cluster.side)
        cluster.run(40, step_ms=1_000)
    cluster.broken.add(newest(cluster, "vpn/1").id)
    cluster.misses(3)
    assert (cluster.pairs()[0][-1] != "+", cluster.numbers()) == (True, numbers)
    cluster.misses(3)
    assert cluster.numbers() == [1, 2, 3]


def test_a_few_replicas_with_sidecars_do_not_get_all_requests() -> None:
    cluster = Canary().begin(
        replace(STOPS_FIRST, update=replace(STOPS_FIRST.update, parallelism=2))
    )
    cluster.side_is_stuck = True
    cluster.release_in(50, 100)
    cluster.misses(20)
    assert (cluster.pairs(), cluster.numbers()) == (["1 r1+", "2 r2", "3 r2"], [1, 2, 3])


def test_a_release_does_not_wait_for_a_copy_of_the_sidecar_that_it_removes() -> None:
    cluster = Canary().begin(SIDE, replicas=2)
    cluster.side_is_stuck = True
    cluster.apply_app(replace(vpn("vpn:v2"), replicas=2))
    cluster.run(100, step_ms=1_000)
    assert (cluster.release()[:2], cluster.pairs()) == ((2, ReleaseStatus.DONE), ["1 r2", "2 r2"])


@SINGLES
@pytest.mark.parametrize(("left", "shares"), [(2, {1: 90, 2: 10}), (1, {1: 100})])
def test_the_old_version_stays_if_a_canary_is_scaled_down(
    side: ServiceSpec, left: int, shares: dict[int, int]
) -> None:
    cluster = Canary().begin(side, replicas=4)
    cluster.release_in(10, 100)
    cluster.run(20, step_ms=1_000)
    cluster.side = replace(cluster.side, replicas=left)
    cluster.release_in(10, 100)
    assert (cluster.misses(50), cluster.shares()) == (0, shares)


@pytest.mark.parametrize("has_steps", [True, False])
def test_a_release_is_not_late_while_its_sidecars_move_in_turn(*, has_steps: bool) -> None:
    cluster = Canary().begin(WITH_DATA, replicas=6)
    rollout = RolloutSpec(steps=(100,) * has_steps, bake_ms=Millis(0), deadline_ms=Millis(15_000))
    update = replace(vpn().update, parallelism=0)
    new = replace(vpn("vpn:v2"), replicas=6, rollout=rollout, update=update)
    cluster.apply_app(new, cluster.side)
    cluster.run(60, step_ms=1_000)
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)


def test_a_route_does_not_search_all_nodes_for_each_global_sidecar(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Canary().begin(SIDE, mode=Mode.GLOBAL)
    monkeypatch.delattr(colocation, "followers")
    assert (cluster.shares(), cluster.numbers()) == ({1: 100}, [1, 2, 3])


def test_an_old_sidecar_that_keeps_crashing_is_no_progress() -> None:
    """A replica does not record the failures of an older revision."""
    cluster = Canary().begin(SIDE)

    def behave(task: Task) -> Report:
        if (task.replica.name, task.revision) == ("vpn/3", 2):
            return Report(task=task.id, state=TaskState.RUNNING)
        is_worn = task.served_since is not None and cluster.now - task.served_since > 10_000
        is_copy = task.created_at > cluster.state.services[VPN].since
        crashes = is_worn and is_copy and (task.replica.name, task.revision) == ("side/2", 1)
        return failed(task) if crashes else cluster.behave(task)

    cluster.behaviour = behave
    side = replace(changed(cluster.side), rollout=RolloutSpec(steps=(10, 100), approve=True))
    rollout = RolloutSpec(deadline_ms=Millis(120_000))
    cluster.apply_app(replace(vpn("vpn:v2"), replicas=3, rollout=rollout), side)
    cluster.run(300, step_ms=2_000)
    why = "vpn/3 is not ready on n3: no progress within the deadline"
    assert cluster.state.releases[SHOP][2].message == why


@pytest.mark.parametrize("side", [STOPS_FIRST, RUNS_ONCE])
def test_a_drain_does_not_move_an_old_task_that_its_sidecar_is_about_to_leave(
    side: ServiceSpec,
) -> None:
    cluster = Canary().begin(side)
    node = newest(cluster, "vpn/3").node or ""
    cluster.release_in(10, 100)
    cluster.run(2, step_ms=1_000)
    cluster.set_availability(node, Availability.DRAINING)
    cluster.run(30, step_ms=1_000)
    assert cluster.pairs() == ["1 r1+", "2 r1+", "3 r2+"]


def test_a_deadline_does_not_search_all_nodes_for_each_global_sidecar(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    state = Canary().begin(SIDE, mode=Mode.GLOBAL).state
    monkeypatch.delattr(colocation, "followers")
    tasks = state.tasks.values()
    expected = {task.beside[0]: [task.served_since] for task in tasks if task.beside}
    found = {task.id: list(arrivals(state, task)) for task in tasks if not task.beside}
    assert (len(found), found) == (3, expected)
