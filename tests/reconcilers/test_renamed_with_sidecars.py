"""A renamed service takes over published ports once it has its sidecars."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state.commands import UndoRelease
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Mode,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_scaled_sidecars import AUTOSCALE, Scaled
from tests.reconcilers.test_sidecars import inside, vpn
from tests.reconcilers.test_sidecars_in_steps import PORT, SHOP


def pair(
    name: str, side: str, replicas: int = 3, mode: Mode = Mode.REPLICATED
) -> tuple[ServiceSpec, ServiceSpec]:
    task = replace(vpn().task, ports=(Port(target=80, published=8080),))
    service = replace(vpn(), name=name, replicas=replicas, mode=mode, task=task)
    return service, replace(joining(side, name, replicas=replicas), mode=mode)


class Renaming(Scaled):
    """Sidecars need 3 s to become ready; those named `stuck` or `crashes` never do."""

    def serve(self, service: ServiceSpec, *sidecars: ServiceSpec) -> Renaming:
        self.start(*sidecars, service=service)
        self.routes = Routes(self.state)
        return self

    def behave(self, task: Task) -> Report:
        if task.replica.service == "crashes":
            return failed(task)
        if task.replica.service == "stuck":
            return Report(task=task.id, state=TaskState.RUNNING, container_id="c")
        if task.replica.service.startswith("once") and self.now - task.created_at >= 2_000:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task.replica.service == "new":
            running = TaskState.RUNNING
            return Report(task=task.id, state=running, ready=True, container_id="c", ports=(PORT,))
        return super().behave(task)

    def answers(self, seconds: int) -> list[str]:
        """Let time pass; who had the port in turn, with the fewest ready sidecars of a target."""
        seen: list[str] = []
        for _ in range(seconds):
            self.wait(1)
            self.routes.catch_up()
            routes = self.routes.of.values()
            (route,) = (r for r in routes if any(one.published for one in r.listens))
            tasks = (self.state.tasks[one.task] for one in route.targets)
            fewest = min(sum(one.ready for one in inside(self.state, task)) for task in tasks)
            if (now := f"{route.service.service} {fewest}") not in seen[-1:]:
                seen.append(now)
        return seen


@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.GLOBAL])
def test_no_request_misses_a_sidecar_that_is_renamed_too(mode: Mode) -> None:
    cluster = Renaming().serve(*pair("vpn", "side", mode=mode))
    cluster.apply_app(*pair("new", "other", mode=mode))
    assert cluster.answers(5) == ["vpn 1", "new 1"]
    assert (cluster.answers(40), cluster.release()) == (["new 1"], (2, ReleaseStatus.DONE, ""))
    cluster.do(UndoRelease(app=SHOP))
    assert cluster.answers(40) == ["new 1", "vpn 1"]


def test_nor_one_that_stops_first_and_follows_autoscaling() -> None:
    def scaled(name: str, side: str) -> tuple[ServiceSpec, ServiceSpec]:
        service, sidecar = pair(name, side, replicas=1)
        update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
        return replace(service, autoscale=AUTOSCALE), replace(sidecar, update=update)

    cluster = Renaming().serve(*scaled("vpn", "side"))
    cluster.choose(3)
    cluster.wait(10)
    cluster.apply_app(*scaled("new", "other"))
    assert cluster.answers(40) == ["vpn 1", "new 1"]


def test_nor_the_sidecar_of_a_sidecar() -> None:
    cluster = Renaming().serve(*pair("vpn", "side"))
    cluster.apply_app(*pair("new", "other"), joining("stuck", "other", replicas=3))
    assert cluster.answers(20) == ["vpn 1"]


@pytest.mark.parametrize("name", ["stuck", "crashes"])
def test_the_old_service_keeps_the_port_until_a_broken_sidecar_is_rolled_back(name: str) -> None:
    cluster = Renaming().serve(*pair("vpn", "side"))
    cluster.apply_app(*pair("new", name))
    assert cluster.answers(10) == ["vpn 1"]
    cluster.run(700, step_ms=20_000)
    assert (cluster.answers(1), cluster.release()[:2]) == (["vpn 1"], (3, ReleaseStatus.DONE))


def test_nothing_waits_once_the_old_service_has_lost_a_sidecar() -> None:
    cluster = Renaming().serve(*pair("vpn", "side", replicas=1))
    service, sidecar = pair("new", "side", replicas=1)
    sidecar = replace(sidecar, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
    cluster.apply_app(service, sidecar, joining("stuck", "new", replicas=1))
    assert cluster.answers(20) == ["vpn 1", "new 0", "new 1"]


def test_nothing_waits_for_replicas_beyond_the_number_of_the_sidecar() -> None:
    cluster = Renaming().serve(*pair("vpn", "side"))
    service, sidecar = pair("new", "other")
    cluster.apply_app(service, replace(sidecar, replicas=1))
    assert cluster.answers(5) == ["vpn 1", "new 0"]


@pytest.mark.parametrize("had_one", [False, True])
def test_a_sidecar_that_has_completed_is_not_missing(*, had_one: bool) -> None:
    def once(name: str) -> ServiceSpec:
        restart = RestartPolicy(condition=RestartCondition.ON_FAILURE)
        return replace(joining(f"once-{name}", name, replicas=3), restart=restart)

    cluster = Renaming().serve(*pair("vpn", "side"), *([once("vpn")] if had_one else []))
    cluster.apply_app(*pair("new", "other"), once("new"))
    assert cluster.answers(10) == ["vpn 1", "new 1"]
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")
