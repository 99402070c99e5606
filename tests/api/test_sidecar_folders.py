"""`plan` and `apply` warn before a service leaves the bound folder of its sidecar."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.look import Filter
from controlplane.api.plan import Plans
from controlplane.api.rollouts import rollouts
from controlplane.state.commands import ApplyApp
from orb.clock import SystemClock
from orb.spec import Mount, MountKind, ServiceSpec
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_data_at_zero import NAMED
from tests.api.test_majorities import Server
from tests.api.test_replaced_data import volume
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_joiners import WEB, Real
from tests.reconcilers.test_left_folders import on
from tests.reconcilers.test_shared_folders import MORE, STOP_FIRST, without_paths
from tests.reconcilers.test_sidecar_left_behind import WITH_VOLUME, with_folder

WARNING = (
    "warning: side must move to n3 with the service that it joins, and cannot start there without "
    f"{MORE.source}. Orb neither copies nor creates that: copy it from n1"
)


def started(sidecar: ServiceSpec) -> tuple[Real, set[tuple[str | None, str]]]:
    toy = Real()
    having = without_paths(toy)
    having.update((name, one) for name in toy.state.nodes for one in (NAMED.source, "/dev"))
    toy.apply_app(WEB, sidecar)
    toy.run(60, step_ms=2_000)
    owner = on("n3", a_service_spec("owner", replicas=1, mounts=(NAMED,)))
    toy.do(ApplyApp(environment="default", spec=an_app_spec(owner, name="other")))
    toy.run(30, step_ms=2_000)
    return toy, having


async def warnings(toy: Real, *services: ServiceSpec) -> list[list[str]]:
    """Those of `plan` and of `apply`."""
    volumes = tuple(m.volume for one in services for m in one.task.container.mounts if m.volume)
    spec = replace(an_app_spec(*services), volumes=volumes)
    request, server = pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec)), Server(toy)
    planned = await Plans(server).plan(pb.PlanRequest(apply=request))
    applied = await Changes(server, server, SystemClock()).apply(request, "ann", "")
    both = (planned.plan.changes, applied.changes)
    return [[line for line in lines if line.startswith("warning")] for lines in both]


async def health(toy: Real) -> dict[str, str]:
    toy.run(200, step_ms=5_000)
    views = rollouts(await Server(toy).look(), Filter())
    return {one.service: one.health for one in views if one.app == "shop"}


@pytest.fixture(autouse=True)
def _without_hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("controlplane.api.outside_volumes.REHEARSAL_S", 60)


@pytest.mark.parametrize("web", [on("n3", replace(WEB, update=STOP_FIRST)), WITH_VOLUME])
async def test_the_sidecar_is_down_until_its_folder_is_copied(web: ServiceSpec) -> None:
    toy, having = started(with_folder())
    assert await warnings(toy, web, with_folder()) == [[WARNING], [WARNING]]
    assert await health(toy) == {"side": "failing", "web": "healthy"}
    having.add(("n3", MORE.source))
    assert await health(toy) == {"side": "healthy", "web": "healthy"}


@pytest.mark.parametrize(
    "web",
    [
        on("n1", WEB),
        a_service_spec("web", replicas=1, image="app:2"),
        a_service_spec("web", replicas=1, mounts=(volume("own"),)),
    ],
)
async def test_not_if_the_service_stays(web: ServiceSpec) -> None:
    toy, _ = started(with_folder())
    assert await warnings(toy, web, with_folder()) == [[], []]


async def test_not_for_a_path_of_the_system() -> None:
    task, mount = with_folder().task, Mount(kind=MountKind.BIND, source="/dev", target="/dev")
    task = replace(task, container=replace(task.container, mounts=(mount,)))
    sidecar = replace(with_folder(), task=task)
    toy, _ = started(sidecar)
    assert await warnings(toy, on("n3", WEB), sidecar) == [[], []]
