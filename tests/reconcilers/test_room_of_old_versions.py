"""A replica whose new version is tied to a node runs its old version where that has room."""

from dataclasses import replace

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import RegisterNode, ReportTasks
from orb.lifecycle import Availability
from orb.resources import Resources
from orb.spec import Dependency, Mount, MountKind, Placement, ServiceSpec, VolumeSpec
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume, joining, some_facts, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, newest

AFTER_HUGE = (Dependency(service="huge"),)


def resize(cluster: Real, node: str, cpus: float) -> None:
    cluster.do(RegisterNode(facts=some_facts(node, cpus=cpus, labels={"name": node})))


def with_nodes(*cpus: float) -> Real:
    cluster = Real(nodes=0)
    for number, each in enumerate(cpus, 1):
        resize(cluster, f"n{number}", each)
    return cluster


def sized(name: str, cpus: float, *mounts: Mount, on: str = "") -> ServiceSpec:
    placement = Placement(constraints=(f"node.labels.name=={on}",) if on else ())
    needs = some_resources(cpus=cpus)
    return a_service_spec(name, replicas=1, needs=needs, mounts=mounts, placement=placement)


def test_the_old_version_returns_if_the_room_beside_a_sharer_is_lost() -> None:
    cluster = with_nodes(0.3, 0.1)
    cluster.apply_app(sized("db", 0.2), sized("web", 0.1, on="n2"))
    cluster.run(40)
    cluster.stops_slowly = True
    db = replace(sized("db", 0.2, a_volume()), depends_on=AFTER_HUGE)
    cluster.apply_app(sized("huge", 9), db, sized("web", 0.1, a_volume()))
    cluster.run(1)
    assert cluster.where("web/1") == []
    resize(cluster, "n1", 0.2)
    cluster.run(15)
    assert cluster.living() == ["db/1@n1 r1 RUNNING", "huge/1@None r2 NEW", "web/1@n2 r1 RUNNING"]
    cluster.log.clear()
    cluster.run(60)
    assert cluster.log == []
    resize(cluster, "n1", 0.3)
    cluster.run(15)
    assert cluster.living()[-1] == "web/1@n1 r2 RUNNING"


def test_one_with_a_sidecar_waits_quietly_for_that_room() -> None:
    cluster, side = with_nodes(0.3, 0.1), joining("side", "web", replicas=1, needs=Resources())
    cluster.apply_app(sized("db", 0.2), sized("web", 0.1, on="n2"), side)
    cluster.run(40)
    cluster.stops_slowly = True
    db = replace(sized("db", 0.2, a_volume()), depends_on=AFTER_HUGE)
    cluster.apply_app(sized("huge", 9), db, sized("web", 0.1, a_volume()), side)
    cluster.run(1)
    resize(cluster, "n1", 0.2)
    cluster.run(15)
    cluster.log.clear()
    cluster.run(30)
    assert cluster.log == []


def test_an_old_task_may_use_the_room_that_is_kept_for_its_new_version() -> None:
    cluster = with_nodes(0.6)
    cluster.apply_app(sized("web", 0.1), sized("side", 0.3))
    cluster.run(40)
    side = joining("side", "web", replicas=1, needs=some_resources(cpus=0.3))
    cluster.apply_app(sized("huge", 9), sized("web", 0.1), replace(side, depends_on=AFTER_HUGE))
    cluster.run(5)
    task = newest(cluster, "side/1")
    cluster.do(ReportTasks(node=task.node, reports=(failed(task),)))
    cluster.run(10)
    assert cluster.living() == ["huge/1@None r2 NEW", "side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_a_drain_names_a_replica_that_may_start_in_neither_version() -> None:
    options = {"type": "nfs", "o": "addr=nas", "device": ":/x"}
    nfs = replace(a_volume("nfs"), volume=VolumeSpec(name="nfs", driver_opts=options))
    folder = Mount(kind=MountKind.BIND, source="/srv/files", target="/data")
    cluster = with_nodes(0.1, 0.5)
    cluster.apply_app(sized("db", 0.2, nfs), sized("web", 0.1, folder))
    cluster.run(40)
    cluster.apply_app(sized("db", 9, folder), sized("web", 0.1, nfs))
    cluster.run(10)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert cluster.where("web/1") == ["n1"]
    why = (
        "n1 cannot be drained: no other node takes web/1: its old version has given up its data, "
        "and the new one waits for db/1 to stop, which still has its data"
    )
    assert status(a_look(cluster.state), Filter()).problems == (why,)
