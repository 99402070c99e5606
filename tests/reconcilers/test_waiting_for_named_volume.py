"""Another app starts to use a volume with the same name while a task has no node yet."""

from dataclasses import replace

import pytest

from controlplane.state import indexes
from controlplane.state.commands import ApplyApp, RegisterNode
from controlplane.state.tables import Task
from orb.ids import TaskId
from orb.lifecycle import Availability, TaskState
from orb.spec import Dependency, Mount, MountKind, Placement, ServiceSpec, VolumeSpec
from orb.work import Report
from tests.factories import a_service_spec, an_app_spec, joining, some_facts
from tests.reconcilers.settling import runs_well
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_mixed_runtimes import STOPS_FIRST
from tests.reconcilers.test_shared_folders import DATA, without_paths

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
    volumes = {
        m.source: m.volume for one in services for m in one.task.container.mounts if m.volume
    }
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


def with_mounts(spec: ServiceSpec, *mounts: Mount) -> ServiceSpec:
    container = replace(spec.task.container, mounts=(*spec.task.container.mounts, *mounts))
    return replace(spec, task=replace(spec.task, container=container), update=STOPS_FIRST)


def sidecar(*volumes: VolumeSpec) -> ServiceSpec:
    return with_mounts(joining(replicas=1), *service("side", *volumes).task.container.mounts)


def start_pulling(cluster: Real, cpus: int = 1) -> None:
    cluster.behaviour = pulls
    apply(cluster, "blog", service("store", PGDATA, where="==n3", cpus=cpus))
    cluster.run(5)


def places(cluster: Real, app: str, *services: ServiceSpec) -> list[list[str]]:
    """Where the services are once the app has been applied and the other one has started."""
    apply(cluster, app, *services)
    cluster.run(5)
    cluster.behaviour = runs_well
    cluster.run(20)
    return [cluster.where(f"{one.name}/1") for one in services]


@pytest.mark.parametrize("depends_on", [(), (Dependency(service="web"),)])
def test_a_service_starts_where_its_sidecar_is_led(depends_on: tuple[Dependency, ...]) -> None:
    cluster = Real()
    places(cluster, "full", service("other", where="==n1", cpus=30))
    start_pulling(cluster)
    side = replace(sidecar(PGDATA), depends_on=depends_on)
    assert places(cluster, "shop", service("web"), side) == [["n3"], ["n3"]]


def test_a_sidecar_does_not_stop_for_a_volume_that_is_created_away_from_its_service() -> None:
    cluster = Real()
    places(cluster, "shop", service("web"), sidecar())
    start_pulling(cluster)
    assert places(cluster, "shop", service("web"), sidecar(PGDATA)) == [["n1"], ["n1"]]


def test_a_replica_does_not_stop_for_a_volume_that_is_created_on_a_node_without_room() -> None:
    cluster = Real()
    places(cluster, "shop", with_mounts(service("db", cpus=10)))
    start_pulling(cluster, cpus=60)
    assert places(cluster, "shop", with_mounts(service("db", PGDATA, cpus=10))) == [["n1"]]
    assert "StopTasks" not in cluster.log


def test_it_only_stops_for_a_cordoned_node_once_the_volume_exists_there() -> None:
    cluster = Real()
    places(cluster, "shop", with_mounts(service("db")))
    start_pulling(cluster)
    cluster.set_availability("n3", Availability.CORDONED)
    assert places(cluster, "shop", with_mounts(service("db", PGDATA))) == [["n3"]]


@pytest.mark.parametrize("writer", ["db", "web"])
def test_it_is_not_led_away_from_the_own_copy_of_a_bound_folder(writer: str) -> None:
    def shop(web: ServiceSpec, db: ServiceSpec) -> list[ServiceSpec]:
        return [with_mounts(one, *[DATA] * (one.name == writer)) for one in (web, db)]

    cluster = Real()
    assert places(cluster, "shop", *shop(service("web"), service("db"))) == [["n1"], ["n1"]]
    for replica in [one for one in cluster.state.replicas.values() if one.key.service == writer]:
        indexes.put_replica(cluster.state, replace(replica, local_paths=(DATA.source,)))
    start_pulling(cluster)
    new = shop(service("web", FILES), service("db", PGDATA, FILES))
    assert places(cluster, "shop", *new) == [["n1"], ["n1"]]


def test_it_is_led_if_the_bound_folder_of_a_sharer_is_on_that_node_too() -> None:
    def one_per_node(spec: ServiceSpec) -> ServiceSpec:
        placement = replace(spec.task.placement, max_replicas_per_node=1)
        task = replace(spec.task, placement=placement)
        return with_mounts(replace(spec, replicas=2, task=task), DATA)

    cluster = Real()
    without_paths(cluster)
    db = with_mounts(service("db", where="==n2"))
    apply(cluster, "shop", one_per_node(service("web", where="!=n1")), db)
    cluster.run(40)
    assert [cluster.where(one) for one in ("web/1", "web/2")] == [["n3"], ["n2"]]
    start_pulling(cluster)
    new = one_per_node(service("web", FILES)), with_mounts(service("db", PGDATA, FILES))
    assert places(cluster, "shop", *new) == [["n3"], ["n3"]]


@pytest.mark.parametrize("names", [["db"], ["db", "a"]])
def test_the_old_version_returns_if_the_other_app_fills_the_node_while_it_stops(
    names: list[str],
) -> None:
    cluster = Real()
    places(cluster, "shop", *(with_mounts(service(name, cpus=3)) for name in names))
    apply(cluster, "blog", service("store", PGDATA, where="==n3", cpus=62))
    new = [with_mounts(service(name, PGDATA, cpus=3)) for name in names]
    places(cluster, "shop", *new)
    tasks = [t for t in cluster.state.tasks.values() if t.wanted and t.replica.app == "shop"]
    assert [(task.revision, task.ready) for task in tasks] == [(1, True)] * len(names)
    cluster.do(RegisterNode(facts=some_facts("n3", cpus=256, memory_gib=64)))
    assert places(cluster, "shop", *new) == [["n3"]] * len(names)


def test_a_service_moves_to_the_volume_that_is_created_before_its_sidecar_has_a_task() -> None:
    cluster = Real()
    places(cluster, "full", service("other", where="==n1", cpus=30))
    apply(cluster, "blog", service("store", PGDATA, where="==n3"))
    side = replace(sidecar(PGDATA), depends_on=(Dependency(service="web"),))
    assert places(cluster, "shop", service("web"), side) == [["n3"], ["n3"]]


@pytest.mark.parametrize("has_copies", [False, True])
def test_it_does_not_leave_its_bound_folder_for_that(*, has_copies: bool) -> None:
    def web(cpus: int) -> ServiceSpec:  # it starts first
        return replace(service("web"), task=with_mounts(service("web", cpus=cpus), DATA).task)

    cluster = Real()
    assert places(cluster, "shop", web(1)) == [["n1"]]
    if has_copies:
        (replica,) = cluster.state.replicas.values()
        indexes.put_replica(cluster.state, replace(replica, local_paths=(DATA.source,)))
    else:
        missing = Report(task=TaskId(0), state=TaskState.FAILED, path_missing=True)
        cluster.behaviour = lambda task: (
            replace(missing, task=task.id)
            if task.replica.service == "web" and task.node != "n1"
            else None
        )
    apply(cluster, "blog", service("store", PGDATA, where="==n3"))
    side = replace(sidecar(PGDATA), depends_on=(Dependency(service="web"),))
    apply(cluster, "shop", web(2), side)
    cluster.run(60, 2_000)
    cluster.run(900, 30_000)
    assert (cluster.where("web/1"), cluster.release()[0]) == (["n1"], 3)
