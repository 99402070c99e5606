"""A service is renamed, and its sidecar keeps its name."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Steering, UndoRelease
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Healthcheck, Mode, ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.reconcilers.settling import failed
from tests.reconcilers.test_renamed_with_sidecars import Renaming, pair
from tests.reconcilers.test_sidecars_in_steps import SHOP

DONE = ReleaseStatus.DONE
ORDERS = pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])


class Moving(Renaming):
    """The renamed service needs *starts_s* to become ready, or its sidecar."""

    starts_s = 0
    needs_its_sidecar = False

    def behave(self, task: Task) -> Report:
        is_early = self.now - task.created_at < self.starts_s * 1_000
        lacks = self.needs_its_sidecar and not self.has_side(task)
        if task.replica.service == "new" and (is_early or lacks):
            return Report(task=task.id, state=TaskState.RUNNING, container_id="c")
        return super().behave(task)

    def revisions_of_sidecars(self) -> list[int]:
        tasks = self.state.tasks.values()
        return [t.revision for t in tasks if not t.ended and t.replica.service == "side"]


def app(
    name: str, order: UpdateOrder, replicas: int = 3, mode: Mode = Mode.REPLICATED
) -> tuple[ServiceSpec, ServiceSpec]:
    service, sidecar = pair(name, "side", replicas, mode)
    return service, replace(sidecar, update=UpdateConfig(order=order))


@ORDERS
@pytest.mark.parametrize(
    ("replicas", "mode", "starts_s"),
    [
        (2, Mode.REPLICATED, 0),
        (3, Mode.REPLICATED, 20),
        (5, Mode.REPLICATED, 0),
        (3, Mode.GLOBAL, 9),
    ],
)
def test_no_request_misses_the_sidecar(
    order: UpdateOrder, replicas: int, mode: Mode, starts_s: int
) -> None:
    cluster = Moving()
    cluster.serve(*app("vpn", order, replicas, mode))
    cluster.starts_s = starts_s
    cluster.apply_app(*app("new", order, replicas, mode))
    assert (cluster.answers(100), cluster.release()) == (["vpn 1", "new 1"], (2, DONE, ""))
    assert cluster.revisions_of_sidecars() == [2] * replicas
    cluster.do(UndoRelease(app=SHOP))
    assert (cluster.answers(60), cluster.release()) == (["new 1", "vpn 1"], (3, DONE, ""))


@ORDERS
def test_a_service_that_fails_its_health_check_takes_no_sidecar_away(order: UpdateOrder) -> None:
    cluster = Moving()
    cluster.serve(*app("vpn", order))
    cluster.starts_s = 10_000
    service, sidecar = app("new", order)
    checked = replace(service.task, healthcheck=Healthcheck(test=("CMD", "true")))
    cluster.apply_app(replace(service, task=checked), sidecar)
    assert cluster.answers(60) == ["vpn 1"]
    cluster.run(700, step_ms=20_000)
    assert (cluster.answers(5), cluster.release()[:2]) == (["vpn 1"], (3, DONE))
    assert cluster.revisions_of_sidecars() == [1, 1, 1]


@ORDERS
def test_the_service_may_need_its_sidecar_to_become_ready(order: UpdateOrder) -> None:
    cluster = Moving()
    cluster.serve(*app("vpn", order))
    cluster.needs_its_sidecar = True
    cluster.apply_app(*app("new", order))
    cluster.wait(110)
    assert (cluster.answers(1), cluster.release()) == (["new 1"], (2, DONE, ""))


@pytest.mark.parametrize("after_s", [1, 12])
@pytest.mark.parametrize(
    ("order", "is_undone"),
    [
        (UpdateOrder.START_FIRST, False),
        (UpdateOrder.START_FIRST, True),
        (UpdateOrder.STOP_FIRST, False),
    ],
)
def test_nor_in_a_pause_or_after_it(order: UpdateOrder, after_s: int, *, is_undone: bool) -> None:
    cluster = Moving()
    cluster.serve(*app("vpn", order))
    cluster.apply_app(*app("new", order))
    seen = cluster.answers(after_s)
    cluster.steer(Steering.PAUSE)
    seen += cluster.answers(20)
    if is_undone:
        cluster.do(UndoRelease(app=SHOP))
    else:
        cluster.steer(Steering.RESUME)
    seen += cluster.answers(60)
    assert [one for one in seen if one.endswith("0")] == []
    assert (cluster.release()[1], len(cluster.living())) == (DONE, 6)


@ORDERS
def test_a_replica_that_may_fail_does_not_hold_up_the_others(order: UpdateOrder) -> None:
    cluster = Moving()
    cluster.serve(*app("vpn", order))
    cluster.behaviour = lambda t: failed(t) if t.replica.name == "new/3" else cluster.behave(t)
    service, sidecar = app("new", order)
    cluster.apply_app(replace(service, update=UpdateConfig(max_failure_ratio=0.5)), sidecar)
    cluster.wait(100)
    assert cluster.revisions_of_sidecars().count(2) >= 2
