"""A new release ends a canary, also where that has replaced the old tasks."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Steering, SteerRollout
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import ServiceSpec, UpdateConfig, UpdateOrder
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed
from tests.reconcilers.test_drain_turns import INTERNAL
from tests.reconcilers.test_joiners import Real, newest, with_data
from tests.reconcilers.test_sidecars import SIDE, WITH_DATA, vpn
from tests.reconcilers.test_sidecars_in_steps import SINGLES, VPN, Canary

STEPS = RolloutSpec(steps=(10, 75, 100), approve=True, bake_ms=Millis(10_000))


class Replaced(Canary):
    """Release 2 runs in three of four replicas."""

    def at_second_step(
        self, side: ServiceSpec = SIDE, *, stops_first: bool = False, has_data: bool = False
    ) -> Replaced:
        self.order = UpdateOrder.STOP_FIRST if stops_first else vpn().update.order
        self.has_data = has_data
        self.begin(side, replicas=4)
        self.ship("vpn:v2")
        self.run(20, step_ms=1_000)
        self.steer(Steering.PROMOTE)
        self.run(40, step_ms=1_000)
        assert self.shares() == {1: 25, 2: 75}
        return self

    def ship(self, image: str) -> None:
        spec = vpn(image)
        task = with_data(spec.task) if self.has_data else spec.task
        update = replace(spec.update, order=self.order)
        self.apply_app(
            replace(spec, replicas=4, task=task, update=update, rollout=STEPS), self.side
        )

    def fewest_ready(self, seconds: int) -> int:
        counts = []
        for _ in range(seconds):
            self.run(1, step_ms=1_000)
            tasks = (t for t in self.state.tasks.values() if t.replica.owner == VPN)
            counts.append(len({t.replica for t in tasks if t.wanted and t.ready}))
        return min(counts)


@SINGLES
def test_replicas_return_to_the_last_good_version_with_their_sidecars(side: ServiceSpec) -> None:
    cluster = Replaced().at_second_step(side)
    cluster.ship("vpn:v3")
    assert cluster.misses(40) == 0
    assert cluster.pairs() == ["1 r1+", "2 r1+", "3 r1+", "4 r3+"]
    assert cluster.shares() == {1: 90, 3: 10}
    cluster.steer(Steering.FINISH)
    assert (cluster.misses(60), cluster.release()[:2]) == (0, (3, ReleaseStatus.DONE))


def test_replicas_that_stop_first_return_one_at_a_time() -> None:
    cluster = Replaced().at_second_step(stops_first=True)
    cluster.ship("vpn:v3")
    assert cluster.fewest_ready(40) == 3
    assert cluster.pairs() == ["1 r3+", "2 r1+", "3 r1+", "4 r1+"]


def test_so_do_those_of_a_checked_service_with_on_failure_and_no_port() -> None:
    toy, update = Real(), UpdateConfig(order=UpdateOrder.STOP_FIRST)
    for version in (1, 2, 3):
        container = replace(INTERNAL.task.container, image=f"web:{version}")
        task = replace(INTERNAL.task, container=container)
        toy.apply_app(replace(INTERNAL, replicas=4, task=task, update=update, rollout=STEPS))
        toy.run(40, 2_000)
        if version == 2:
            toy.do(SteerRollout(app=SHOP, wish=Steering.PROMOTE))
            toy.run(40, 2_000)
    assert sorted(one.revision for one in toy.state.tasks.values() if one.ready) == [1, 1, 1, 3]


def test_replicas_with_data_get_the_newest_version() -> None:
    cluster = Replaced().at_second_step(has_data=True)
    cluster.ship("vpn:v3")
    assert cluster.fewest_ready(40) == 3
    assert cluster.pairs() == ["1 r3+", "2 r3+", "3 r3+", "4 r1+"]


def test_the_newest_version_keeps_its_steps_if_all_replicas_with_data_are_withdrawn() -> None:
    cluster = Replaced().at_second_step(has_data=True)
    cluster.steer(Steering.PROMOTE)
    while cluster.shares() != {2: 100}:
        cluster.run(1, step_ms=1_000)
    cluster.ship("vpn:v3")
    cluster.run(60, step_ms=1_000)
    assert cluster.shares() == {2: 90, 3: 10}


def test_a_failed_version_does_not_replace_a_withdrawn_one_if_none_was_good() -> None:
    cluster = Canary()
    cluster.broken, cluster.needs_side, cluster.routed_at = set(), False, 0
    crashing = {(1, 1), (1, 2)}
    cluster.behaviour = lambda task: (
        failed(task) if (task.revision, task.replica.number) in crashing else cluster.behave(task)
    )
    rollout = replace(STEPS, steps=(75, 100))
    for image in ("vpn:v1", "vpn:v2", "vpn:v3"):
        cluster.apply_app(replace(vpn(image), replicas=2, rollout=rollout))
        cluster.run(40, step_ms=2_000)
    crashing.add((3, 1))
    cluster.run(60, step_ms=2_000)
    assert cluster.release()[:2] == (3, ReleaseStatus.FAILED)
    assert cluster.pairs() == ["1 r2", "2 r2"]


def test_replicas_that_stop_first_stay_once_the_last_good_version_fails_to_start() -> None:
    cluster = Replaced().at_second_step(stops_first=True)
    cluster.steer(Steering.PROMOTE)
    while cluster.shares() != {2: 100}:
        cluster.run(1, step_ms=1_000)
    cluster.behaviour = lambda task: (
        failed(task) if (task.replica.owner, task.revision) == (VPN, 1) else cluster.behave(task)
    )
    cluster.ship("vpn:v3")
    cluster.run(100, step_ms=1_000)
    assert cluster.pairs() == ["1 r3+", "2 r2+", "3 r2+", "4 r3+"]
    assert cluster.shares() == {2: 90, 3: 10}


def test_the_last_replica_that_serves_beside_the_newest_version_does_not_stop() -> None:
    cluster = Replaced().at_second_step(stops_first=True)
    cluster.steer(Steering.PROMOTE)
    while cluster.shares() != {2: 100}:
        cluster.run(1, step_ms=1_000)

    def returns_slowly(task: Task) -> Report:
        is_starting = task.revision == 1 and cluster.now - task.created_at < 15_000
        return replace(cluster.behave(task), ready=False) if is_starting else cluster.behave(task)

    cluster.behaviour, spec = returns_slowly, vpn("vpn:v3")
    update = replace(spec.update, order=cluster.order, parallelism=0)
    cluster.apply_app(replace(spec, replicas=4, update=update, rollout=STEPS), cluster.side)
    for _ in range(60):
        cluster.run(1, step_ms=1_000)
        assert cluster.shares().get(3, 0) <= 10
    assert cluster.pairs() == ["1 r1+", "2 r1+", "3 r1+", "4 r3+"]


def test_a_version_that_has_passed_its_steps_is_not_withdrawn() -> None:
    cluster = Replaced().at_second_step(stops_first=True)
    cluster.steer(Steering.FINISH)
    while cluster.state.services[VPN].rollout.step < len(STEPS.steps):
        cluster.run(1, step_ms=1_000)
    assert cluster.release()[:2] == (2, ReleaseStatus.ROLLING)
    cluster.ship("vpn:v3")
    cluster.run(40, step_ms=1_000)
    assert [pair[2:] for pair in cluster.pairs()].count("r2+") == 3


def test_a_pause_keeps_the_withdrawn_version_but_a_crash_does_not() -> None:
    cluster = Replaced().at_second_step(stops_first=True)
    cluster.ship("vpn:v3")
    cluster.steer(Steering.PAUSE)
    cluster.broken.add(newest(cluster, "vpn/2").id)
    cluster.run(20, step_ms=1_000)
    assert cluster.pairs() == ["1 r2+", "2 r1+", "3 r2+", "4 r1+"]


@pytest.mark.parametrize(("stops_first", "fewest"), [(False, 4), (True, 3)])
@pytest.mark.parametrize("crashes", [True, False])
def test_replicas_serve_on_if_the_last_good_version_no_longer_starts(
    *, stops_first: bool, fewest: int, crashes: bool
) -> None:
    cluster = Replaced().at_second_step(SIDE if stops_first else WITH_DATA, stops_first=stops_first)

    def behave(task: Task) -> Report:
        if task.replica.owner != VPN or task.revision != 1 or task.ready:
            return cluster.behave(task)
        return failed(task) if crashes else Report(task=task.id, state=TaskState.RUNNING)

    cluster.behaviour = behave
    cluster.ship("vpn:v3")
    assert cluster.fewest_ready(90) == fewest
    assert cluster.misses(20) == 0
    cluster.steer(Steering.FINISH)
    cluster.run(100, step_ms=1_000)
    assert cluster.release()[:2] == (3, ReleaseStatus.DONE)
