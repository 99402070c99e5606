"""Another app starts to use a volume with the same name while a task has no node yet."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RegisterNode
from controlplane.state.tables import Task
from orb.lifecycle import Availability, TaskState
from orb.spec import Mount, MountKind, Placement, ServiceSpec, VolumeSpec
from orb.work import Report
from tests.factories import a_service_spec, an_app_spec, some_facts
from tests.reconcilers.settling import runs_well
from tests.reconcilers.test_joiners import Real

PGDATA = VolumeSpec(name="data", outside_name="pgdata")
EXTERNAL = VolumeSpec(name="pgdata", external=True)
FILES = VolumeSpec(name="files")


def service(name: str, *volumes: VolumeSpec, where: str = "", cpus: int = 1) -> ServiceSpec:
    mounts = tuple(
        Mount(kind=MountKind.VOLUME, target=f"/{one.name}", source=one.name, volume=one)
        for one in volumes
    )
    spec = a_service_spec(name, replicas=1, mounts=mounts)
    needs = replace(spec.task.reservations, milli_cpus=cpus * 1000)
    placement = Placement(constraints=(f"node.hostname{where}",) if where else ())
    return replace(spec, task=replace(spec.task, placement=placement, reservations=needs))


def apply(cluster: Real, app: str, *services: ServiceSpec) -> None:
    volumes = {m.source: m.volume for one in services for m in one.task.container.mounts}
    spec = replace(an_app_spec(*services, name=app), volumes=tuple(volumes.values()))
    cluster.do(ApplyApp(environment="default", spec=spec))


def grow(cluster: Real, node: str) -> None:
    cluster.do(RegisterNode(facts=some_facts(node, cpus=256, memory_gib=64)))
    cluster.run(5)


def pulls(task: Task) -> Report | None:
    is_slow = task.replica.app == "blog"
    return Report(task=task.id, state=TaskState.PREPARING) if is_slow else None


@pytest.mark.parametrize(
    ("volume", "shared"), [(PGDATA, None), (PGDATA, FILES), (EXTERNAL, None), (EXTERNAL, EXTERNAL)]
)
def test_a_task_that_waits_for_room_follows_the_data_that_another_app_writes_meanwhile(
    volume: VolumeSpec, shared: VolumeSpec | None
) -> None:
    cluster = Real()
    sharers = [service("a", shared, cpus=100)] if shared else []
    apply(cluster, "shop", *sharers, service("db", volume, FILES, cpus=100))
    cluster.run(5)
    apply(cluster, "blog", service("store", volume, where="==n2"))
    cluster.run(5)
    grow(cluster, "n1")
    assert (cluster.where("db/1"), cluster.where("a/1")) == (["-"], ["-"] * len(sharers))
    grow(cluster, "n2")
    assert (cluster.where("db/1"), cluster.where("a/1")) == (["n2"], ["n2"] * len(sharers))


@pytest.mark.parametrize("seconds", [0, 5], ids=["in one pass", "while it pulls"])
def test_it_follows_a_task_that_has_not_started_yet(seconds: int) -> None:
    cluster = Real(behaviour=pulls)
    apply(cluster, "full", service("web", where="==n1", cpus=30))  # the fullest node comes first
    cluster.run(5)
    apply(cluster, "blog", service("store", PGDATA, where="==n2"))
    cluster.run(seconds)
    apply(cluster, "shop", service("db", PGDATA))
    cluster.run(5)
    cluster.behaviour = runs_well
    cluster.run(5)
    assert (cluster.where("db/1"), cluster.where("store/1")) == (["n2"], ["n2"])


def test_not_to_a_node_that_its_constraints_exclude() -> None:
    cluster = Real(behaviour=pulls)
    apply(cluster, "blog", service("store", PGDATA, where="==n2"))
    apply(cluster, "shop", service("db", PGDATA, where="==n3"))
    cluster.run(5)
    assert cluster.living() == ["db/1@n3 r1 RUNNING", "store/1@n2 r1 PREPARING"]


def test_nor_to_one_that_those_of_a_sharer_exclude() -> None:
    cluster = Real()
    apply(
        cluster, "shop", service("a", FILES, where="==n1", cpus=100), service("db", PGDATA, FILES)
    )
    cluster.run(5)
    apply(cluster, "blog", service("store", PGDATA, where="==n2"))
    cluster.run(5)
    grow(cluster, "n1")
    assert cluster.where("a/1") == ["n1"]


def test_it_stays_with_the_copy_that_its_own_app_uses() -> None:
    cluster = Real()
    apply(cluster, "shop", service("a", PGDATA, where="==n1"))
    cluster.run(5)
    cluster.set_availability("n1", Availability.CORDONED)
    apply(cluster, "shop", service("a", PGDATA, where="==n1"), service("db", PGDATA))
    cluster.run(5)
    apply(cluster, "blog", service("store", PGDATA, where="==n2"))
    cluster.run(5)
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(5)
    assert (cluster.where("db/1"), cluster.where("store/1")) == (["n1"], ["n2"])


def test_replicas_that_share_with_a_single_one_all_follow_the_first() -> None:
    cluster = Real()
    two = replace(service("db", PGDATA, cpus=70), replicas=2)
    apply(cluster, "shop", service("a", PGDATA, cpus=70), two)
    cluster.run(5)
    apply(cluster, "blog", replace(service("store", PGDATA), replicas=2))
    cluster.run(5)
    assert cluster.where("store/1") != cluster.where("store/2")
    for node in ("n3", "n2", "n1"):
        grow(cluster, node)
    assert [cluster.where(one) for one in ("a/1", "db/1", "db/2")] == [cluster.where("store/1")] * 3


def test_an_app_does_not_wait_for_another_one_that_has_no_node() -> None:
    cluster = Real()
    apply(cluster, "blog", service("store", PGDATA, cpus=100))
    apply(cluster, "shop", service("db", PGDATA, where="==n3"))
    cluster.run(5)
    assert cluster.living() == ["db/1@n3 r1 RUNNING", "store/1@None r1 NEW"]
