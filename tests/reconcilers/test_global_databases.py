"""A global database that runs on one node starts on another only after it has ended."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from controlplane.api.successors import check_successors
from controlplane.state.commands import DeleteApp, RegisterNode, SetLabels
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mode, Placement
from tests.factories import an_app_spec, some_facts
from tests.reconcilers.test_kept_databases import (
    ANSWERS,
    BIND,
    LOCAL,
    NFS,
    OLD,
    SHOP,
    WHY,
    Cluster,
    a_database,
    behind_a_vpn,
    listens,
    without_agent,
)

each_shared = pytest.mark.parametrize("mount", [NFS, BIND], ids=["nfs", "bind"])
each_silence = pytest.mark.parametrize("seconds", [6, 60], ids=["suspect", "down"])
each_end = pytest.mark.parametrize("end", ["silent", "reached"], ids=["returns", "switched off"])
LABELLED = "node.labels.db == yes"


def made_global(spec, *constraints):
    task = replace(spec.task, placement=Placement(constraints=constraints))
    return replace(spec, mode=Mode.GLOBAL, task=task)


def on(names, mount=BIND, **more):
    return made_global(a_database(mount, **more), f"node.name in {names}")


def applied(cluster, *services):
    check_successors(cluster.state, SHOP, an_app_spec(*services))
    cluster.apply_app(*services)


def nodes(cluster, service="db"):
    """Where its tasks run, also those that are told to stop."""
    tasks = (one for one in cluster.state.tasks.values() if one.replica.service == service)
    return sorted(task.node for task in tasks if task.node and not task.ended)


def silence(cluster, node, seconds):
    cluster.silent, cluster.reached = [node], list(cluster.state.tasks_on_node[node])
    cluster.run(seconds, 2_000)


def label(cluster, node, value):
    cluster.do(SetLabels(node=node, labels={"db": value}))


@each_shared
@each_silence
@each_end
@pytest.mark.parametrize("before", ["nothing", "deleted", "deleted and applied"])
def test_new_constraints_wait_for_its_silent_node(mount, seconds, end, before):
    cluster = without_agent(on("n1", mount), seconds=seconds)
    if before != "nothing":
        cluster.do(DeleteApp(app=SHOP))
        cluster.run(2)
    if before == "deleted and applied":
        applied(cluster, on("n1", mount))
        cluster.run(2)
    applied(cluster, on("n2", mount))
    cluster.run(60, 2_000)
    assert nodes(cluster) == ["n1"]
    assert [one.cause for one in rollouts(cluster.look(), Filter())] == [WHY]
    setattr(cluster, end, [])
    cluster.run(60, 2_000)
    assert (nodes(cluster), cluster.release()[1]) == (["n2"], ReleaseStatus.DONE)


@each_shared
def test_it_keeps_its_requests_and_the_release_fails_at_its_deadline(mount):
    cluster = without_agent(on("n1", mount))
    applied(cluster, on("n2", mount))
    cluster.run(1_200, 20_000)
    assert (cluster.release(), cluster.living()) == ((3, ReleaseStatus.DONE, ""), OLD)


def test_the_container_with_its_ports_stays_too():
    cluster = without_agent(*(made_global(one, "node.name == n1") for one in behind_a_vpn()))
    applied(cluster, *(made_global(one, "node.name == n2") for one in behind_a_vpn()))
    cluster.run(60, 2_000)
    assert [one for one in cluster.living() if "@n1" in one] == [*OLD, "vpn/1@n1 r1 RUNNING"]
    assert nodes(cluster) == ["n1"]
    cluster.silent = []
    cluster.run(60, 2_000)
    assert (nodes(cluster), nodes(cluster, "vpn")) == (["n2"], ["n2"])


@each_shared
@pytest.mark.parametrize("first", ["n1", "n2"])
def test_a_label_that_moves_waits_too(mount, first):
    cluster = Cluster(behaviour=listens)
    label(cluster, "n1", "yes")
    cluster.apply_app(made_global(a_database(mount), LABELLED))
    cluster.run(30, 2_000)
    silence(cluster, "n1", 60)
    for node in sorted(("n1", "n2"), key=lambda one: one != first):
        label(cluster, node, "no" if node == "n1" else "yes")
        cluster.run(20, 2_000)
    assert cluster.living() == OLD
    assert [one for one in status(cluster.look(), Filter()).problems if ANSWERS in one]
    cluster.silent = []
    cluster.run(10)
    assert nodes(cluster) == ["n2"]


@each_shared
def test_it_waits_for_a_slow_stop_on_the_way_there_and_back(mount):
    cluster = Cluster(behaviour=listens, stops_slowly=True)
    seen = []
    for name in ("n1", "n2", "n1"):
        cluster.apply_app(on(name, mount))
        for _ in range(30):
            cluster.run(1)
            seen += [] if [nodes(cluster)] == seen[-1:] else [nodes(cluster)]
    assert seen == [["n1"], ["n2"], ["n1"]]


@each_shared
def test_a_former_move_does_not_count_as_a_second_copy(mount):
    cluster = Cluster(behaviour=listens, stops_slowly=True)
    for name in ("n2", "n1"):
        cluster.apply_app(on(name, mount))
        cluster.run(30)
    silence(cluster, "n1", 60)
    applied(cluster, on("n2", mount))
    cluster.run(60, 2_000)
    assert nodes(cluster) == ["n1"]


@each_shared
def test_a_replicated_one_waits_for_a_global_one_with_another_number(mount):
    cluster = Cluster(behaviour=listens, stops_slowly=True)
    cluster.apply_app(on("n1, n2", mount))
    cluster.run(30)
    cluster.apply_app(on("n2", mount, image="postgres:17"))
    cluster.run(30)
    cluster.apply_app(on("n2", mount, image="postgres:18"))
    cluster.run(30)
    assert cluster.living() == ["db/2@n2 r3 RUNNING"]
    silence(cluster, "n2", 6)
    applied(cluster, a_database(mount))
    cluster.run(60, 2_000)
    assert nodes(cluster) == ["n2"]
    cluster.silent = []
    cluster.run(60)
    assert (len(nodes(cluster)), cluster.release()) == (1, (4, ReleaseStatus.DONE, ""))


def test_a_change_to_global_from_just_before_the_silence_waits():
    cluster = without_agent(a_database(BIND), seconds=0)
    applied(cluster, on("n2"))
    cluster.run(60, 2_000)
    assert nodes(cluster) == ["n1"]


def test_after_its_removal_it_starts_nowhere_while_it_may_run():
    cluster = without_agent(on("n1"), seconds=6)
    cluster.do(DeleteApp(app=SHOP))
    applied(cluster, made_global(a_database(BIND)))
    cluster.run(1_200, 20_000)
    assert (nodes(cluster), cluster.release()) == (["n1"], (2, ReleaseStatus.ROLLING, ""))


def test_with_a_local_volume_it_moves_at_once():
    cluster = without_agent(on("n1", LOCAL))
    applied(cluster, on("n2", LOCAL))
    cluster.run(2)
    assert nodes(cluster) == ["n2"]


def test_with_another_folder_it_starts_at_once():
    cluster = without_agent(on("n1"))
    applied(cluster, on("n2", replace(BIND, source="/mnt/other")))
    cluster.run(2)
    assert nodes(cluster) == ["n1", "n2"]


def test_an_update_on_the_same_node_is_done_as_for_any_global_service():
    cluster = without_agent(on("n1"))
    applied(cluster, on("n1", image="postgres:17"))
    cluster.run(1_200, 20_000)
    assert (cluster.release(), cluster.living()) == ((2, ReleaseStatus.DONE, ""), OLD)
    cluster.silent = []
    cluster.run(30)
    assert cluster.living() == ["db/1@n1 r2 RUNNING"]


def test_it_gets_further_nodes_while_its_own_answers():
    cluster = Cluster(behaviour=listens)
    for names in ("n1", "n1, n2"):
        cluster.apply_app(on(names))
        cluster.run(60, 2_000)
    assert (nodes(cluster), cluster.release()) == (["n1", "n2"], (2, ReleaseStatus.DONE, ""))


@each_silence
@pytest.mark.parametrize("is_deleted", [False, True])
def test_one_with_a_copy_on_each_node_waits_for_no_silent_one(seconds, is_deleted):
    cluster = without_agent(on("n1, n2, n3"), seconds=seconds)
    cluster.do(RegisterNode(facts=some_facts("n4", cpus=64, memory_gib=64)))
    if is_deleted:
        cluster.do(DeleteApp(app=SHOP))
        cluster.run(20, 2_000)
    applied(cluster, on("n2, n3, n4"))
    cluster.run(60, 2_000)
    assert nodes(cluster) == ["n2", "n3", "n4"]


def test_a_drain_of_its_silent_node_takes_away_no_requests():
    cluster = without_agent(on("n1"))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(60, 2_000)
    assert cluster.living() == OLD
