"""What else happens while other nodes wait for a global database, and when they need not."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.moving_databases import predecessors, serves_alone
from controlplane.reconcilers.survey import Survey
from controlplane.state.commands import DeleteApp, RegisterNode, RemoveNode
from controlplane.state.suitability import Suitability
from controlplane.state.view import View
from orb.lifecycle import Availability, ReleaseStatus
from orb.resources import Resources
from orb.spec import Condition, Dependency
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec, joining, some_facts
from tests.reconcilers.settling import failed
from tests.reconcilers.test_global_databases import (
    LABELLED,
    applied,
    each_shared,
    label,
    made_global,
    nodes,
    on,
    silence,
)
from tests.reconcilers.test_kept_databases import BIND, NFS, OLD, SHOP, Cluster, a_database, listens

EVERYWHERE = made_global(a_database(BIND))
OTHER = replace(BIND, source="/mnt/other")


def running(*services, count=3, **more):
    cluster = Cluster(nodes=count, behaviour=listens, **more)
    label(cluster, "n1", "yes")
    cluster.apply_app(*services)
    cluster.run(30, 2_000)
    return cluster


def join(cluster, node):
    cluster.do(RegisterNode(facts=some_facts(node, cpus=64, memory_gib=64)))


def with_sidecars(*constraints):
    services = a_database(BIND), joining("side", "db"), joining("last", "side")
    return [made_global(one, *constraints) for one in services]


@pytest.mark.parametrize("how", ["label", "release"])
@pytest.mark.parametrize("is_silent", [False, True], ids=["slow", "silent"])
def test_its_sidecars_wait_with_it(how, is_silent):
    cluster = running(*with_sidecars(LABELLED), stops_slowly=True)
    if is_silent:
        silence(cluster, "n1", 30)
    if how == "label":
        label(cluster, "n1", "no")
        label(cluster, "n2", "yes")
    else:
        applied(cluster, *with_sidecars("node.name == n2"))
    cluster.run(2)
    assert [one for one in cluster.living() if "@n1" not in one] == []
    cluster.silent = []
    cluster.run(60)
    assert [nodes(cluster, name) for name in ("db", "side", "last")] == [["n2"]] * 3
    assert cluster.release()[1] is ReleaseStatus.DONE


def with_a_waiting_node(*services, how="joins"):
    """n2 suits the database, and waits because n1 is silent."""
    cluster = running(*services, count=1)
    silence(cluster, "n1", 30)
    join(cluster, "n2")
    if how == "drain":
        cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30, 2_000)
    assert nodes(cluster) == ["n1"]
    return cluster


@each_shared
@pytest.mark.parametrize(("how", "then"), [("joins", ["n1", "n2"]), ("drain", ["n2"])])
def test_a_rollback_is_done_while_another_node_waits(mount, how, then):
    cluster = with_a_waiting_node(made_global(a_database(mount)), how=how)
    applied(cluster, made_global(a_database(mount, image="postgres:17")))
    cluster.run(1_400, 20_000)
    assert (cluster.living(), cluster.release()) == (OLD, (3, ReleaseStatus.DONE, ""))
    cluster.silent = []
    cluster.run(10)
    assert nodes(cluster) == then


def a_client(image):
    needs = (Dependency(service="db", condition=Condition.HEALTHY),)
    return replace(a_service_spec("web", replicas=1, image=image), depends_on=needs)


def test_its_clients_are_updated_while_another_node_waits():
    cluster = with_a_waiting_node(EVERYWHERE, a_client("web:1"))
    applied(cluster, EVERYWHERE, a_client("web:2"))
    cluster.run(60, 2_000)
    assert cluster.living() == [*OLD, "web/1@n2 r2 RUNNING"]


def test_a_move_is_not_undone_while_it_waits_for_the_brake():
    cluster = running(on("n1"))
    cluster.silent = ["n1", "n2"]
    cluster.run(30, 2_000)
    applied(cluster, on("n3"))
    cluster.run(1_400, 20_000)
    assert (cluster.living(), cluster.release()) == (OLD, (2, ReleaseStatus.ROLLING, ""))
    cluster.do(RemoveNode(node="n1"))
    cluster.run(60, 2_000)
    assert (nodes(cluster), cluster.release()) == (["n3"], (2, ReleaseStatus.DONE, ""))


@each_shared
def test_a_node_that_returns_from_a_drain_waits_for_no_other_copy(mount):
    cluster = running(made_global(a_database(mount)), count=2)
    assert after_a_drained_peer(cluster) == ["n2"]


@each_shared
def test_nor_does_one_that_replaces_a_forgotten_node(mount):
    cluster = running(made_global(a_database(mount)), count=2)
    cluster.silent = ["n2"]
    cluster.run(30, 2_000)
    cluster.do(RemoveNode(node="n2"))
    cluster.run(4)
    silence(cluster, "n1", 30)
    join(cluster, "n3")
    cluster.run(4)
    assert "n3" in nodes(cluster)


def test_a_label_that_was_set_by_mistake_is_no_sign_of_own_files():
    cluster = running(made_global(a_database(BIND), LABELLED))
    for value in ("yes", "no"):
        label(cluster, "n2", value)
        cluster.run(10, 2_000)
    silence(cluster, "n1", 30)
    label(cluster, "n3", "yes")
    cluster.run(10, 2_000)
    assert cluster.living() == OLD


def after_a_drained_peer(cluster):
    """The nodes that run the database once n2 is back from a drain, while n1 is silent."""
    cluster.set_availability("n2", Availability.DRAINING)
    cluster.run(30, 2_000)
    silence(cluster, "n1", 30)
    cluster.set_availability("n2", Availability.ACTIVE)
    cluster.run(4)
    return nodes(cluster)


def test_nor_is_a_copy_that_has_never_been_ready():
    cluster = Cluster(nodes=2, behaviour=lambda one: (listens if one.node == "n1" else failed)(one))
    cluster.apply_app(EVERYWHERE)
    cluster.run(4)
    assert after_a_drained_peer(cluster) == ["n1"]


def test_nor_is_a_task_that_finds_no_room():
    cluster = Cluster(nodes=1, behaviour=listens)
    cluster.do(RegisterNode(facts=some_facts("n2", cpus=1, memory_gib=1)))
    task = replace(EVERYWHERE.task, reservations=Resources(8_000, 1 << 33))
    cluster.apply_app(replace(EVERYWHERE, task=task))
    cluster.run(30, 2_000)
    silence(cluster, "n1", 30)
    assert nodes(cluster) == ["n1"]


def test_no_peer_is_stored_while_a_server_is_of_the_first_release():
    cluster = running(EVERYWHERE, count=2)
    cluster.state.rules = 1
    after_a_drained_peer(cluster)
    assert [one for one in cluster.state.tasks.values() if one.had_peers] == []


def test_a_drained_peer_still_counts_after_a_removal():
    cluster = running(EVERYWHERE, count=2)
    cluster.set_availability("n2", Availability.DRAINING)
    cluster.run(30, 2_000)
    silence(cluster, "n1", 6)
    cluster.do(DeleteApp(app=SHOP))
    cluster.set_availability("n2", Availability.ACTIVE)
    applied(cluster, EVERYWHERE)
    cluster.run(2)
    assert nodes(cluster) == ["n1", "n2"]


def test_a_cordoned_node_without_a_replica_does_not_hold_up_an_update():
    cluster = running(EVERYWHERE, count=1)
    join(cluster, "n2")
    cluster.set_availability("n2", Availability.CORDONED)
    silence(cluster, "n1", 30)
    applied(cluster, made_global(a_database(BIND, image="postgres:17")))
    cluster.run(300, 10_000)
    assert (cluster.living(), cluster.release()) == (OLD, (2, ReleaseStatus.DONE, ""))


def test_a_cordoned_node_with_a_replica_waits():
    cluster = running(on("n2", NFS))
    cluster.set_availability("n2", Availability.CORDONED)
    applied(cluster, on("n1", NFS))
    cluster.run(60, 2_000)
    silence(cluster, "n1", 30)
    applied(cluster, on("n2", NFS))
    cluster.run(30, 2_000)
    assert nodes(cluster) == ["n1"]


def test_a_new_folder_that_is_not_open_yet_does_not_end_the_wait():
    cluster = running(made_global(a_database(BIND), LABELLED))
    silence(cluster, "n1", 30)
    needs = (Dependency(service="migrate", condition=Condition.COMPLETED),)
    db = replace(made_global(a_database(OTHER), LABELLED), depends_on=needs)
    applied(cluster, db, a_service_spec("migrate", replicas=1))
    label(cluster, "n2", "yes")
    cluster.run(30, 2_000)
    assert nodes(cluster) == ["n1"]


def test_nor_does_one_whose_release_is_in_steps():
    cluster = running(made_global(a_database(BIND), LABELLED))
    silence(cluster, "n1", 30)
    steps = RolloutSpec(steps=(50, 100), approve=True)
    applied(cluster, replace(made_global(a_database(OTHER), LABELLED), rollout=steps))
    cluster.run(4)
    label(cluster, "n2", "yes")
    cluster.run(30, 2_000)
    assert cluster.living() == OLD


def surveyed(cluster):
    (service,) = cluster.state.services.values()
    view = View(state=cluster.state, heard=cluster.heard)
    return Survey(view, cluster.now, Suitability(cluster.state.nodes)), service


@pytest.mark.parametrize("new", [on("n1", image="postgres:17"), a_database(BIND, replicas=0)])
def test_nothing_waits_for_a_task_without_a_successor_elsewhere(new):
    cluster = running(on("n1"), stops_slowly=True)
    applied(cluster, new)
    cluster.run(1)
    assert (cluster.living(), [*predecessors(*surveyed(cluster))]) == (
        ["db/1@n1 r1 STOP RUNNING"],
        [],
    )


def test_an_old_version_does_not_serve_for_the_newest():
    cluster = with_a_waiting_node(EVERYWHERE)
    assert serves_alone(*surveyed(cluster))
    applied(cluster, made_global(a_database(BIND, image="postgres:17")))
    assert not serves_alone(*surveyed(cluster))


def test_nor_does_a_task_that_is_not_ready():
    cluster = Cluster(nodes=1, behaviour=lambda task: replace(listens(task), ready=False))
    cluster.apply_app(EVERYWHERE)
    cluster.run(4)
    silence(cluster, "n1", 30)
    join(cluster, "n2")
    cluster.run(30, 2_000)
    assert (nodes(cluster), serves_alone(*surveyed(cluster))) == (["n1"], False)


@pytest.mark.parametrize("kind", [made_global, lambda spec: spec], ids=["global", "replicated"])
def test_an_old_version_returns_only_after_its_last_task_has_left_the_folder(kind):
    cluster = running(kind(a_database(BIND)), count=1, stops_slowly=True)
    applied(cluster, kind(a_database(BIND, image="postgres:17")))
    cluster.run(0.5)
    steps = RolloutSpec(steps=(50, 100), approve=True)
    applied(cluster, kind(replace(a_service_spec("db", replicas=1), rollout=steps)))
    cluster.run(1)
    assert [one for one in cluster.living() if " r1 " in one] == ["db/1@n1 r1 STOP RUNNING"]
    cluster.run(10)
    assert cluster.living() == [*OLD, "db/1@n1 r3 RUNNING"]
