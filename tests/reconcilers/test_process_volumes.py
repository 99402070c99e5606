"""A process keeps running while no node could give its successor a remote volume."""

from dataclasses import replace

from controlplane.state.commands import RegisterNode
from orb.ids import NodeName
from orb.lifecycle import Availability
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import Real
from tests.scheduler.test_process_volumes import NFS, with_command


def runs_processes(cluster: Real, node: str, *volumes: str) -> None:
    facts = cluster.state.nodes[NodeName(node)].facts
    cluster.do(RegisterNode(facts=replace(facts, runtime="process", volumes=volumes)))


def test_a_drain_waits_until_another_node_has_the_volume() -> None:
    cluster = Real(nodes=2)
    runs_processes(cluster, "n1", "default.shop.data")
    runs_processes(cluster, "n2")
    cluster.apply_app(with_command(a_service_spec("db", replicas=1, mounts=(NFS,))))
    cluster.run(10)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert cluster.living() == ["db/1@n1 r1 RUNNING"]
    runs_processes(cluster, "n2", "default.shop.data")
    cluster.run(30)
    assert cluster.living() == ["db/1@n2 r1 RUNNING"]


def test_the_old_version_stays_if_no_node_has_the_volume_of_the_new_one() -> None:
    cluster = Real(nodes=1)
    runs_processes(cluster, "n1")
    for mounts in ((), (NFS,)):
        cluster.apply_app(with_command(a_service_spec("db", replicas=1, mounts=mounts)))
        cluster.run(30)
    assert cluster.living() == ["db/1@n1 r1 RUNNING"]
