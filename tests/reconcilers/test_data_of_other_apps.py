"""A volume with the same name in all apps moves from one app to another."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind, Placement, ServiceSpec, VolumeSpec
from orb.work import Report
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import Toy

VOLUME = VolumeSpec(name="data", outside_name="pgdata")
PGDATA = Mount(kind=MountKind.VOLUME, target="/data", source="data", volume=VOLUME)
OLD = a_service_spec("db", replicas=2, mounts=(PGDATA,))
NEW = a_service_spec("db", replicas=2)
NFS = {"type": "nfs", "o": "addr=files", "device": ":/pgdata"}
ON_N1 = Placement(constraints=("node.hostname==n1",))
TAKER = a_service_spec("store", replicas=1, mounts=(PGDATA,))


def apply(toy: Toy, app: str, service: ServiceSpec) -> None:
    volumes = tuple(one.volume for one in service.task.container.mounts if one.volume)
    spec = replace(an_app_spec(service), name=app, volumes=volumes)
    toy.do(ApplyApp(environment="default", spec=spec))


def users(toy: Toy) -> set[str]:
    """The apps whose tasks have the volume."""
    tasks = (task for task in toy.state.tasks.values() if not task.ended)
    return {task.replica.app for task in tasks if toy.state.spec_of(task).container.mounts}


def starts_slowly(task: Task) -> Report | None:
    is_new = task.replica.app == "shop" and task.revision > 1
    return Report(task=task.id, state=TaskState.STARTING) if is_new else None


def lose_the_old_tasks(toy: Toy) -> None:
    """Their only node is away until it is given up."""
    toy.silent.append("n1")
    toy.run(30)
    toy.silent.clear()


@pytest.mark.parametrize("goes_on", [False, True])
@pytest.mark.parametrize("is_shared", [False, True])
def test_an_old_version_does_not_return_to_data_that_another_app_took_over(
    *, is_shared: bool, goes_on: bool
) -> None:
    toy = Toy(behaviour=starts_slowly)
    apply(toy, "shop", replace(OLD, task=replace(OLD.task, placement=ON_N1)))
    if is_shared:
        apply(toy, "blog", TAKER)
    toy.run(60)
    apply(toy, "shop", NEW)
    toy.run(5)
    apply(toy, "blog", TAKER)
    toy.run(5)
    if goes_on:
        apply(toy, "shop", a_service_spec("db", replicas=2, image="app:v3"))
    lose_the_old_tasks(toy)
    toy.run(10)
    assert users(toy) == ({"blog", "shop"} if is_shared else {"blog"})


@pytest.mark.parametrize(("options", "expected"), [({}, {"blog", "shop"}), (NFS, {"blog"})])
def test_it_returns_if_the_other_app_has_its_own_volume_on_another_node(
    options: dict[str, str], expected: set[str]
) -> None:
    def pinned(service: ServiceSpec, node: str) -> ServiceSpec:
        volume = replace(VOLUME, driver_opts=options)
        mounts = tuple(replace(one, volume=volume) for one in service.task.container.mounts)
        container = replace(service.task.container, mounts=mounts)
        placement = Placement(constraints=(f"node.hostname=={node}",))
        return replace(
            service, task=replace(service.task, container=container, placement=placement)
        )

    toy = Toy(behaviour=starts_slowly)
    apply(toy, "shop", pinned(OLD, "n1"))
    toy.run(60)
    apply(toy, "shop", pinned(NEW, "n1"))
    toy.run(5)
    apply(toy, "blog", pinned(TAKER, "n2"))
    toy.run(5)
    lose_the_old_tasks(toy)
    toy.run(10)
    assert users(toy) == expected
