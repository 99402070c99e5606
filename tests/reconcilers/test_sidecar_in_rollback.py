"""A sidecar that waits for the rollback of its service gets no more tasks of its bad version."""

from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from controlplane.state.failed_rollbacks import AVOIDS_BAD_RULES
from controlplane.state.former_revisions import retained_revision
from controlplane.state.tables import Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Mount, MountKind, ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

START_MS = 6_000


def services(web: str, side: str, order: UpdateOrder) -> tuple[ServiceSpec, ServiceSpec]:
    sidecar, update = joining(), UpdateConfig(order=order, monitor_ms=60_000)
    task = replace(sidecar.task, container=replace(sidecar.task.container, image=side))
    needs = Dependency(service="web", condition=Condition.STARTED)
    monitored = replace(sidecar.update, monitor_ms=60_000)
    return (
        a_service_spec("web", image=web, update=update),
        replace(sidecar, task=task, depends_on=(needs,), update=monitored),
    )


class Shop(Real):
    """Containers take a while to start, and some images of the sidecar are bad."""

    def start(self, task: Task) -> Report | None:
        image, age = self.state.spec_of(task).container.image, self.now - task.created_at
        if image == "crashes" or (image == "crashes-when-ready" and task.ready):
            return failed(task)
        is_ready = image != "hangs" and (age >= START_MS or image == "crashes-when-ready")
        report = Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)
        return None if task.ready else report

    def sidecars(self) -> list[str]:
        tasks = (t for t in self.state.tasks.values() if t.replica.service == "side")
        return sorted(self.state.spec_of(t).container.image for t in tasks if t.wanted and t.ready)


@pytest.mark.parametrize("order", [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST])
@pytest.mark.parametrize("bad", ["crashes", "crashes-when-ready", "hangs"])
def test_a_rollback_past_an_unfinished_release_keeps_working_sidecars(
    order: UpdateOrder, bad: str
) -> None:
    shop = Shop()
    shop.behaviour = shop.start
    shop.apply_app(*services("web:1", "side:1", order))
    shop.run(90, 2_000)
    shop.apply_app(*services("web:2", "side:2", order))
    shop.run(60, 2_000)
    assert shop.sidecars() == ["side:2"] * 3
    assert shop.release()[:2] == (2, ReleaseStatus.ROLLING)
    shop.apply_app(*services("web:2", bad, order))
    if bad == "hangs":
        shop.run(10, 1_000)
        shop.do(UndoRelease(app=AppKey("default", "shop"), to=1))
    for _ in range(90):
        shop.run(2, 2_000)
        assert {"side:1", "side:2"} & set(shop.sidecars())
    assert shop.release()[:2] == (4, ReleaseStatus.DONE)
    assert shop.sidecars() == ["side:1"] * 3


def test_only_upgraded_servers_choose_the_earlier_sidecar_and_only_without_data() -> None:
    shop, order = Shop(), UpdateOrder.STOP_FIRST
    shop.behaviour = shop.start
    for web, side, seconds in (("1", "side:1", 90), ("2", "side:2", 60), ("2", "hangs", 10)):
        shop.apply_app(*services(f"web:{web}", side, order))
        shop.run(seconds, 2_000)
    shop.do(UndoRelease(app=AppKey("default", "shop"), to=1))
    state, key = shop.state, ServiceKey("default", "shop", "side")

    def chosen() -> int | None:
        return retained_revision(state, state.services[key])

    assert chosen() == 1
    state.rules, newest = AVOIDS_BAD_RULES - 1, state.rules
    assert chosen() is None
    state.rules, spec = newest, state.specs[key, 3]
    folder = Mount(kind=MountKind.BIND, source="/srv/side", target="/data")
    state.specs[key, 3] = replace(spec, container=replace(spec.container, mounts=(folder,)))
    assert chosen() is None
