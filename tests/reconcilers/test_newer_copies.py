"""After a restore, nodes have the volumes of replicas that autoscaling has added since the copy."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import RegisterNode
from controlplane.state.own_commands import NoteRecovery
from orb.autoscale import Autoscale
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import Availability
from orb.resources import Resources
from orb.spec import Placement, ServiceSpec
from orb.volumes import nameless
from tests.factories import a_service_key, a_volume, some_facts
from tests.reconcilers.test_sibling_volumes import DB, Cluster
from tests.reconcilers.test_spare_replicas import sidecar

SCALED = replace(DB, replicas=1, autoscale=Autoscale(most=6, requests=10))


def restored(*others: ServiceSpec) -> Cluster:
    cluster = Cluster(nodes=5)
    cluster.scale((SCALED, *others), 1)
    cluster.do(NoteRecovery(identity="one"))
    return cluster


def report_copies(cluster: Cluster, *nodes: str, cordoned: bool = True) -> None:
    for node in nodes:
        facts = cluster.state.nodes[NodeName(node)].facts
        cluster.do(RegisterNode(facts=replace(facts, volumes=("default.shop.data",))))
        if cordoned:
            cluster.set_availability(node, Availability.CORDONED)


def grow(cluster: Cluster, count: int) -> list[str]:
    cluster.do(ChooseReplicas(service=a_service_key("db"), old=1, new=count))
    cluster.run(10, 2_000)
    return cluster.places(count)


@pytest.mark.parametrize("others", [(), (sidecar("side:1"),)])
@pytest.mark.parametrize(
    ("first", "later"),
    [(["n1", "-"], ["n1", "n4"]), (["n1", "-", "-", "n2"], ["n1", "n4", "n5", "n2"])],
)
def test_one_replica_waits_for_each_cordoned_copy(others, first, later):
    cluster = restored(*others)
    report_copies(cluster, "n4", "n5")
    assert grow(cluster, len(first)) == first
    for node in ("n4", "n5"):
        cluster.set_availability(node, Availability.ACTIVE)
    cluster.run(10, 2_000)
    assert cluster.places(len(later)) == later


def test_a_copy_on_an_open_node_comes_first():
    cluster = restored()
    report_copies(cluster, "n4")
    report_copies(cluster, "n5", cordoned=False)
    assert grow(cluster, 2) == ["n1", "n5"]


def test_it_says_why_and_a_constraint_ends_the_wait():
    cluster = restored()
    report_copies(cluster, "n4")
    assert grow(cluster, 3) == ["n1", "-", "n2"]
    assert [*schedule(cluster.state, cluster.now).pending.values()] == [
        "n4, where its data lies: cordoned. To place it: uncordon n4."
    ]
    placement = Placement(constraints=("node.hostname != n4",))
    cluster.scale((replace(SCALED, task=replace(SCALED.task, placement=placement)),), 3)
    assert cluster.places() == ["n1", "n3", "n2"]


def test_no_replica_waits_that_is_added_days_later():
    cluster = restored()
    report_copies(cluster, "n4", "n5")
    cluster.run(200_000, 100_000_000)
    assert grow(cluster, 2) == ["n1", "n2"]


def test_one_event_names_the_copy_of_a_node_that_comes_too_late():
    cluster = restored()
    assert grow(cluster, 2) == ["n1", "n2"]
    report_copies(cluster, "n4", "n4")
    told = (
        "n4 has a copy of volume data that the restored servers do not know: a replica of shop.db "
        "that was added since the recovery may run without its data. See `Volumes after a restore` "
        "in docs/troubleshooting.md"
    )
    assert [one.message for one in cluster.state.events if one.kind == "node.data"] == [told]


def constrained(service: ServiceSpec, constraint: str) -> ServiceSpec:
    placement = Placement(constraints=(constraint,))
    return replace(service, task=replace(service.task, placement=placement))


@pytest.mark.parametrize(("count", "places"), [(2, ["n1", "n5"]), (3, ["n1", "n5", "-"])])
@pytest.mark.parametrize("others", [(), (sidecar("side:1"),)])
def test_it_takes_the_copy_beside_which_it_has_room(others, count, places):
    cluster = restored(*others)
    report_copies(cluster, "n3", "n4", "n5", cordoned=False)
    for node in ("n3", "n4"):
        facts = cluster.state.nodes[NodeName(node)].facts
        cluster.do(RegisterNode(facts=replace(facts, capacity=Resources())))
    assert grow(cluster, count) == places


def test_it_takes_no_copy_where_its_sidecar_must_not_run():
    cluster = restored(constrained(sidecar("side:1"), "node.hostname != n4"))
    report_copies(cluster, "n4", cordoned=False)
    assert grow(cluster, 3) == ["n1", "n2", "n3"]


def named_nodes(cluster: Cluster) -> list[str]:
    return [one.node for one in cluster.state.events if one.kind == "node.data"]


def test_few_events_name_the_copies_of_a_service_and_each_only_once():
    cluster, names = restored(), [f"x{number}" for number in range(12)]
    for name in names:
        for _ in range(2):
            cluster.do(RegisterNode(facts=some_facts(name)))
            report_copies(cluster, name, cordoned=False)
    assert named_nodes(cluster) == names[:10]


def test_days_later_only_a_node_that_has_been_away_since_is_named():
    cluster = restored()
    cluster.silent.append("n5")
    cluster.run(20, 2_000)
    cluster.run(200_000, 100_000_000)
    report_copies(cluster, "n4", "n5")
    assert named_nodes(cluster) == ["n5"]


def report_marked_copy(cluster: Cluster, node: str, number: int) -> None:
    anonymous = nameless(ReplicaKey(*a_service_key("db"), number), "/cache")
    volumes = ("default.shop.data", f"default.shop.{anonymous}")
    cluster.do(RegisterNode(facts=replace(cluster.state.nodes[node].facts, volumes=volumes)))


def test_it_waits_for_the_copy_beside_its_anonymous_volume():
    cluster = restored()
    report_copies(cluster, "n4", cordoned=False)
    report_marked_copy(cluster, "n5", 2)
    cluster.set_availability("n5", Availability.CORDONED)
    assert grow(cluster, 2) == ["n1", "-"]


@pytest.mark.parametrize("others", [(), (sidecar("side:1"),)])
@pytest.mark.parametrize("places", [["n1", "-", "n5", "n2"], ["n1", "n5"]])
def test_it_leaves_an_open_copy_to_its_owner_if_that_is_added_too(others, places):
    cluster = restored(*others)
    report_copies(cluster, "n4")
    report_marked_copy(cluster, "n5", 3)
    assert grow(cluster, len(places)) == places


def test_it_does_not_wait_if_its_sidecar_has_data():
    side = sidecar("side:1", a_volume("logs"))
    cluster = restored(side)
    report_copies(cluster, "n4", "n5")
    cluster.scale((replace(SCALED, autoscale=replace(SCALED.autoscale, least=2)), side), 2)
    assert (cluster.places(2), cluster.where("side/2")) == (["n1", "n2"], ["n2"])


@pytest.mark.parametrize("others", [(), (sidecar("side:1"),)])
@pytest.mark.parametrize("places", [["n1", "n2", "n5"], ["n1", "n2", "n5", "n3"]])
def test_one_whose_node_is_late_leaves_a_marked_copy_to_its_owner(others, places):
    cluster = restored(*others)
    report_marked_copy(cluster, "n5", 3)
    assert grow(cluster, len(places)) == places


@pytest.mark.parametrize("others", [(), (sidecar("side:1"),)])
def test_only_the_owner_waits_for_a_marked_copy(others):
    cluster = restored(*others)
    report_marked_copy(cluster, "n5", 3)
    cluster.set_availability("n5", Availability.CORDONED)
    assert grow(cluster, 3) == ["n1", "n2", "-"]
    cluster.set_availability("n5", Availability.ACTIVE)
    cluster.run(10, 2_000)
    assert cluster.places() == ["n1", "n2", "n5"]
