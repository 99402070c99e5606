"""A volume with the same name in all apps moves from one app to another."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp
from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.spec import (
    Dependency,
    Mount,
    MountKind,
    Placement,
    Port,
    PublishMode,
    ServiceSpec,
    VolumeSpec,
)
from orb.work import Report
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import Toy, runs_well
from tests.reconcilers.test_joiners import Real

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


def apply_all(toy: Toy, app: str, *services: ServiceSpec) -> None:
    volumes = {m.source: m.volume for one in services for m in one.task.container.mounts}
    spec = replace(an_app_spec(*services, name=app), volumes=tuple(volumes.values()))
    toy.do(ApplyApp(environment="default", spec=spec))


def using(name: str, *volumes: str) -> ServiceSpec:
    mounts = tuple(
        replace(PGDATA, target=f"/{v}", source=v, volume=VolumeSpec(name=v, outside_name=v))
        for v in volumes
    )
    return a_service_spec(name, replicas=1, mounts=mounts)


def serving(toy: Toy) -> list[str]:
    tasks = (task for task in toy.state.tasks.values() if task.wanted and task.ready)
    return sorted(f"{task.replica.service} r{task.revision}" for task in tasks)


def late_never_starts(task: Task) -> Report | None:
    is_late = task.replica.service == "late"
    return Report(task=task.id, state=TaskState.STARTING) if is_late else None


def test_services_do_not_stop_for_an_exchange_while_another_app_keeps_one_of_its_volumes() -> None:
    toy = Toy(nodes=1, behaviour=late_never_starts)
    apply_all(toy, "shop", using("a", "x"), using("b", "y"))
    apply_all(toy, "blog", using("old", "z"))
    toy.run(60)
    apply_all(toy, "blog", using("late"))
    apply_all(toy, "shop", using("a", "y"), using("b", "x", "z"))
    toy.run(60)
    assert serving(toy) == ["a r1", "b r1", "old r1"]
    toy.behaviour = runs_well
    toy.run(90)
    assert serving(toy) == ["a r2", "b r2", "late r2"]


def test_nor_while_a_service_of_their_app_keeps_one_because_its_new_version_is_stuck() -> None:
    toy = Toy(nodes=1)
    apply_all(toy, "shop", using("a", "x"), using("b", "y"), using("c", "z"))
    toy.run(60)
    stuck = a_service_spec("c", replicas=1, mounts=using("c", "w").task.container.mounts)
    nowhere = Placement(constraints=("node.hostname==n9",))
    stuck = replace(stuck, task=replace(stuck.task, placement=nowhere))
    apply_all(toy, "shop", using("a", "y"), using("b", "x", "z"), stuck)
    toy.run(60)
    assert serving(toy) == ["a r1", "b r1", "c r1"]
    apply_all(toy, "shop", using("a", "y"), using("b", "x", "z"), using("c", "w"))
    toy.run(60)
    assert serving(toy) == ["a r2", "b r2", "c r3"]


def test_they_stop_if_the_other_app_waits_for_one_of_their_volumes() -> None:
    toy = Toy(nodes=1, behaviour=late_never_starts)
    apply_all(toy, "shop", using("a", "x", "w"), using("b", "y"))
    apply_all(toy, "blog", using("old", "z"))
    toy.run(60)
    new = replace(using("new", "w"), depends_on=(Dependency(service="late"),))
    apply_all(toy, "blog", using("late"), new)
    apply_all(toy, "shop", using("a", "y"), using("b", "x", "z"))
    toy.behaviour = runs_well
    toy.run(120)
    assert serving(toy) == ["a r2", "b r2", "late r2", "new r2"]


def test_not_if_the_service_that_waits_for_one_of_their_volumes_fits_nowhere() -> None:
    toy, taker = Real(nodes=1), using("c", "w")
    apply_all(toy, "shop", using("a", "x", "w"), using("b", "y"))
    apply_all(toy, "blog", using("c", "z"))
    toy.run(60)
    nowhere = replace(taker.task, placement=Placement(constraints=("node.hostname==n9",)))
    apply_all(toy, "blog", replace(taker, task=nowhere))
    apply_all(toy, "shop", using("a", "y"), using("b", "x", "z"))
    toy.run(60)
    assert serving(toy) == ["a r1", "b r1", "c r1"]
    apply_all(toy, "blog", taker)
    toy.run(60)
    assert serving(toy) == ["a r2", "b r2", "c r3"]


@pytest.mark.parametrize(("node", "revision"), [("n1", 2), ("absent", 1)])
def test_they_stop_if_a_service_with_one_of_their_volumes_only_waits_for_their_port(
    node: str, revision: int
) -> None:
    def at(node: str, spec: ServiceSpec) -> ServiceSpec:
        ports = (Port(target=80, published=81, mode=PublishMode.HOST),)
        placement = Placement(constraints=(f"node.hostname=={node}",))
        return replace(spec, task=replace(spec.task, ports=ports, placement=placement))

    toy = Real(nodes=1)
    apply_all(toy, "shop", at("n1", using("a", "x")), using("b", "y"), using("c", "z"))
    toy.run(30)
    apply_all(toy, "shop", using("a", "y"), using("b", "x", "z"), at(node, using("c", "w")))
    toy.run(60)
    assert serving(toy) == [f"{name} r{revision}" for name in "abc"]
