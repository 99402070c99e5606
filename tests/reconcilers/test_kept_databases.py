"""A database that still accepts connections is not given up with its agent."""

from dataclasses import replace
from ipaddress import IPv4Network
from types import SimpleNamespace

import pytest

from agent.mesh.connections import lost
from agent.mesh.plan import Way
from agent.network.mesh_plan import _peers
from controlplane.api.look import Filter
from controlplane.api.nodes import node_view
from controlplane.api.rollouts import rollouts
from controlplane.api.status import status
from controlplane.api.successors import check_successors
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_messages import Told
from controlplane.scheduler.place import Scheduler
from controlplane.state.commands import DeleteApp, LoseTasks, RegisterNode, RemoveNode
from controlplane.state.kept_databases import endpoints
from orb.errors import Conflict
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Dependency, Mode, Mount, MountKind, VolumeSpec
from orb.v1 import agent_pb2 as pb
from orb.work import BoundPort, Report
from tests.api.looks import a_look
from tests.dispatcher.test_mesh import messages_of
from tests.factories import a_service_spec, an_app_spec, joining
from tests.reconcilers.settling import Toy

TARGET = "/var/lib/postgresql/data"
OPTIONS = {"type": "nfs", "o": "addr=files", "device": ":/data"}
LOCAL = Mount(kind=MountKind.VOLUME, target=TARGET, source="data")
NFS = replace(LOCAL, volume=VolumeSpec(name="data", driver_opts=OPTIONS))
BIND = Mount(kind=MountKind.BIND, target=TARGET, source="/mnt/data")
PORT = BoundPort(container=5432, host=30000, address="", direct="10.216.0.2")
SHOP = AppKey("default", "shop")
OLD = ["db/1@n1 r1 RUNNING"]
WHY = (
    "db/1 may still run on n1, whose agent does not answer, so it is not stopped or "
    "replaced; start that agent, or switch n1 off"
)
ANSWERS = WHY.replace("may still run", "still accepts connections")
each_mount = pytest.mark.parametrize("mount", [NFS, BIND, LOCAL], ids=["nfs", "bind", "local"])


class Cluster(Toy):
    def _place(self):
        return list(Scheduler().schedule(self.state, self.now).commands)

    def look(self):
        return replace(a_look(self.state), now=self.now)


def listens(task):
    ports = () if task.beside else (PORT,)  # the container with the network has them
    return Report(task=task.id, state=TaskState.RUNNING, ready=True, ports=ports)


def a_database(mount=NFS, name="db", image="postgres:16", replicas=1):
    return a_service_spec(name, replicas=replicas, image=image, mounts=(mount,))


def behind_a_vpn():
    db, joins = a_database(), joining("db", "vpn").task.container.networking
    db = replace(db, task=replace(db.task, container=replace(db.task.container, networking=joins)))
    return db, a_service_spec("vpn", replicas=1)


def without_agent(*services, nodes=3, seconds=60):
    """The agent of n1 has stopped *seconds* ago, and its tasks still accept connections."""
    cluster = Cluster(nodes=nodes, behaviour=listens)
    cluster.apply_app(*services)
    cluster.run(30, 2_000)
    cluster.silent = ["n1"]
    cluster.reached = list(cluster.state.tasks_on_node["n1"])
    cluster.run(seconds, 2_000)
    return cluster


@each_mount
def test_it_is_neither_replaced_nor_restarted(mount):
    cluster = without_agent(a_database(mount))
    assert cluster.living() == OLD
    cluster.silent = []
    cluster.run(30)
    assert (cluster.living(), len(cluster.state.tasks)) == (OLD, 1)


def test_it_is_replaced_once_nobody_reaches_it():
    cluster = without_agent(a_database())
    cluster.reached = ()
    cluster.run(2)
    assert cluster.living() == ["db/1@n2 r1 RUNNING"]


def test_it_is_replaced_once_its_node_is_forgotten():
    cluster = without_agent(a_database())
    cluster.do(RemoveNode(node="n1"))
    cluster.run(2)
    assert cluster.living() == ["db/1@n2 r1 RUNNING"]


def test_another_program_is_replaced_because_it_finds_no_service_without_its_agent():
    cluster = without_agent(a_database(replace(NFS, target="/uploads"), "web", "blog:1"))
    assert cluster.living() == ["web/1@n2 r1 RUNNING"]


def test_a_new_leader_has_time_to_ask():
    cluster = without_agent(a_database())
    cluster.leading_since, cluster.heard, cluster.reached = cluster.now, {}, ()
    cluster.run(15)
    assert cluster.living() == OLD
    cluster.run(5)
    assert cluster.living() == ["db/1@n2 r1 RUNNING"]


def test_it_stays_while_there_is_nobody_to_ask():
    cluster = without_agent(a_database())
    cluster.silent = ["n1", "n2", "n3"]
    cluster.run(10)
    cluster.reached = ()
    cluster.run(60, 2_000)
    assert cluster.living() == OLD


@each_mount
def test_an_update_waits_for_the_agent_and_says_so(mount):
    cluster = without_agent(a_database(mount))
    cluster.apply_app(a_database(mount, image="postgres:17"))
    cluster.run(60, 2_000)
    assert cluster.living() == OLD
    assert [one.cause for one in rollouts(cluster.look(), Filter())] == [WHY]
    cluster.silent = []
    cluster.run(30, 2_000)
    assert cluster.living() == ["db/1@n1 r2 RUNNING"]


@each_mount
def test_a_drain_does_not_take_away_its_requests(mount):
    cluster = without_agent(a_database(mount))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(60, 2_000)
    assert cluster.living() == OLD


@pytest.mark.parametrize("mount", [NFS, BIND], ids=["nfs", "bind"])
@pytest.mark.parametrize("name", ["db", "renamed"])
def test_no_successor_starts_after_it_was_told_to_stop(mount, name):
    cluster = without_agent(a_database(mount))
    cluster.apply_app(a_database(mount, replicas=0))
    cluster.run(20, 2_000)
    cluster.apply_app(a_database(mount, name))
    cluster.run(60, 2_000)
    assert [one for one in cluster.living() if "RUNNING" in one] == ["db/1@n1 r1 STOP RUNNING"]


def test_status_says_what_to_do():
    problems = status(without_agent(a_database()).look(), Filter()).problems
    assert [one for one in problems if "db" in one] == [f"shop.{ANSWERS}"]


@pytest.mark.parametrize(
    ("of_node", "bound", "tried"),
    [
        ("10.0.0.1", "10.0.0.1", ["10.0.0.1"]),
        ("10.0.0.1", "::", ["10.0.0.1"]),
        ("10.0.0.1", "127.0.0.1", []),
        ("10.0.0.1", "172.17.0.1", []),
        ("127.0.0.1", "127.0.0.1", ["127.0.0.1"]),
        ("n1.example", "10.0.0.1", ["10.0.0.1"]),
        ("n1.example", "127.0.0.1", []),
        ("n1.example", "", []),
    ],
)
def test_only_addresses_that_lead_to_its_node_are_tried(of_node, bound, tried):
    cluster = without_agent(a_database())
    (task,) = cluster.state.tasks.values()
    cluster.do(RegisterNode(facts=replace(cluster.state.nodes["n1"].facts, address=of_node)))
    task = replace(task, ports=(replace(PORT, address=bound), replace(PORT, protocol="udp")))
    assert endpoints(cluster.state, task) == [("10.216.0.2", 5432), *((at, 30000) for at in tried)]


def test_the_view_of_its_node_names_it():
    cluster = without_agent(a_database())
    assert node_view(cluster.look(), cluster.state.nodes["n1"]).kept == ("shop.db/1",)


def test_other_nodes_close_their_connections_again_when_it_is_lost():
    cluster = without_agent(a_database())
    nodes = cluster.state.nodes
    nodes["n1"] = replace(nodes["n1"], blocks=("10.216.0.0/26",))
    mesh, told = Mesh(cluster.state), Told()
    mesh.heard("n1", pb.MeshPart(endpoint="10.0.0.1", port=1, key="A" * 43 + "=", machine="m1"))
    mesh.heard("n2", pb.MeshPart())

    def plan():
        mesh.catch_up()
        sent = {one.name: one for m in messages_of(mesh, "n2", told, "vxlan") for one in m.mesh.set}
        return SimpleNamespace(peers=[*_peers([sent["n1"]], Way.VXLAN)])

    before = plan()
    cluster.do(LoseTasks(tasks=tuple(cluster.reached), reason="node n1 is down"))
    assert (lost(before, before), lost(before, plan())) == ([], [IPv4Network("10.216.0.0/26")])


@each_mount
def test_the_rollback_of_its_update_ends(mount):
    cluster = without_agent(a_database(mount))
    cluster.apply_app(a_database(mount, image="postgres:17"))
    cluster.run(1_200, 20_000)
    assert (cluster.release(), cluster.living()) == ((3, ReleaseStatus.DONE, ""), OLD)


@pytest.mark.parametrize("change", ["none", "update", "drain", "leave"])
def test_the_container_whose_network_it_joins_stays(change):
    db, vpn = behind_a_vpn()
    cluster = without_agent(db, vpn)
    if change == "update":
        cluster.apply_app(db, a_service_spec("vpn", replicas=1, image="vpn:2"))
    elif change == "leave":
        cluster.apply_app(a_database(), vpn)
    elif change == "drain":
        cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(1_200, 20_000)
    assert cluster.release()[1] is ReleaseStatus.DONE
    assert cluster.living() == [*OLD, "vpn/1@n1 r1 RUNNING"]


@each_mount
@pytest.mark.parametrize("seconds", [8, 60])
def test_a_rename_is_refused(mount, seconds):
    cluster = without_agent(a_database(mount), seconds=seconds)
    with pytest.raises(Conflict, match="could not start: the agent of n1 does not answer"):
        check_successors(cluster.state, SHOP, an_app_spec(a_database(mount, "renamed")))


def test_it_runs_once_after_its_app_is_removed_with_the_container_that_has_its_ports():
    cluster = without_agent(*behind_a_vpn())
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(20, 2_000)
    cluster.apply_app(*behind_a_vpn())
    cluster.run(60, 2_000)
    assert [one for one in cluster.living() if "db" in one] == ["db/1@n1 r1 STOP RUNNING"]


@pytest.mark.parametrize("is_removed", [False, True], ids=["scaled", "removed"])
@pytest.mark.parametrize("end", ["silent", "reached"], ids=["agent returns", "switched off"])
def test_starting_it_again_is_not_undone_at_the_deadline(is_removed, end):
    web = a_service_spec("web", replicas=1)
    cluster = without_agent(a_database(), web)
    cluster.apply_app(*([] if is_removed else [a_database(replicas=0)]), web)
    cluster.run(30, 2_000)
    cluster.apply_app(a_database(), web)
    cluster.run(1_200, 20_000)
    cluster.stops_slowly = True
    setattr(cluster, end, [])
    cluster.run(60, 1_000)
    assert (cluster.release(), len(cluster.where("db/1"))) == ((3, ReleaseStatus.DONE, ""), 1)


def test_the_release_that_scales_it_up_says_why_it_waits():
    cluster = without_agent(a_database())
    for replicas in (0, 1):
        cluster.apply_app(a_database(replicas=replicas))
        cluster.run(20, 2_000)
    assert [one.cause for one in rollouts(cluster.look(), Filter())] == [WHY]


def test_one_that_has_reported_no_ports_keeps_its_folder_until_its_node_is_down():
    cluster = Cluster(behaviour=lambda task: Report(task=task.id, state=TaskState.STARTING))
    cluster.apply_app(a_database(BIND))
    cluster.run(5)
    cluster.silent = ["n1"]
    cluster.run(5)
    cluster.do(DeleteApp(app=SHOP))
    cluster.apply_app(a_database(BIND))
    cluster.run(5)
    assert cluster.living() == ["db/1@n1 r1 STOP STARTING"]
    cluster.run(10)
    assert cluster.living() == ["db/1@n2 r2 STARTING"]


def test_a_broken_service_in_the_release_that_waits_for_it_is_rolled_back():
    web = a_service_spec("web", replicas=1)
    cluster = without_agent(a_database(), web)
    cluster.apply_app(a_database(replicas=0), web)
    cluster.run(30, 2_000)
    cluster.behaviour = lambda task: replace(listens(task), ready=task.revision != 3)
    cluster.apply_app(a_database(), a_service_spec("web", replicas=1, image="app:broken"))
    cluster.run(1_500, 20_000)
    cluster.silent = []
    cluster.run(30, 2_000)
    assert cluster.release() == (4, ReleaseStatus.DONE, "")
    assert cluster.living() == ["db/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]


@pytest.mark.parametrize("tie", ["joins", "depends"])
def test_a_service_that_needs_it_waits_beyond_the_deadline_too(tie):
    client = a_service_spec("web", replicas=1, depends_on=(Dependency(service="db"),))
    both = (a_database(), joining("web", "db", replicas=1) if tie == "joins" else client)
    cluster = without_agent(*both)
    cluster.apply_app(*(replace(one, replicas=0) for one in both))
    cluster.run(30, 2_000)
    cluster.behaviour = lambda task: replace(listens(task), ready=not cluster.silent)
    cluster.apply_app(*both)
    cluster.run(1_500, 20_000)
    assert cluster.release() == (3, ReleaseStatus.ROLLING, "")


@pytest.mark.parametrize("seconds", [6, 60], ids=["suspect", "down"])
@pytest.mark.parametrize("before", ["serves", "scaled", "deleted"])
@pytest.mark.parametrize("end", ["silent", "reached"], ids=["agent returns", "switched off"])
def test_a_change_to_global_is_refused_while_it_may_run(seconds, before, end):
    cluster = without_agent(a_database(), seconds=seconds)
    if before == "scaled":
        cluster.apply_app(a_database(replicas=0))
    elif before == "deleted":
        cluster.do(DeleteApp(app=SHOP))
    cluster.run(2)
    spec = an_app_spec(replace(a_database(), mode=Mode.GLOBAL))
    with pytest.raises(Conflict, match="db cannot become global now: db/1 may still run on n1"):
        check_successors(cluster.state, SHOP, spec)
    setattr(cluster, end, [])
    cluster.run(20, 2_000)
    check_successors(cluster.state, SHOP, spec)


def test_one_that_is_global_already_may_be_applied():
    db = replace(a_database(BIND), mode=Mode.GLOBAL)
    check_successors(without_agent(db, seconds=6).state, SHOP, an_app_spec(db))


def test_a_service_that_needs_it_through_an_unchanged_one_waits_too():
    pool = a_service_spec("pool", replicas=1, depends_on=(Dependency(service="db"),))
    web = a_service_spec("web", replicas=1, depends_on=(Dependency(service="pool"),))
    cluster = without_agent(a_database(), pool, web)
    cluster.apply_app(a_database(replicas=0), pool, replace(web, replicas=0))
    cluster.run(30, 2_000)
    cluster.behaviour = lambda task: replace(listens(task), ready=task.replica.service != "web")
    cluster.apply_app(a_database(), pool, web)
    cluster.run(1_500, 20_000)
    cluster.silent, cluster.behaviour = [], listens
    cluster.run(30, 2_000)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("mount", [NFS, BIND])
def test_an_agent_that_returns_only_briefly_does_not_undo_scaling_up(mount):
    cluster = without_agent(a_database(mount))
    cluster.apply_app(a_database(mount, replicas=0))
    cluster.run(30, 2_000)
    cluster.apply_app(a_database(mount))
    cluster.run(1_500, 20_000)
    cluster.silent, cluster.stops_slowly = [], True
    cluster.run(2)
    cluster.silent = ["n1"]
    cluster.run(30)
    cluster.silent = []
    cluster.run(60, 2_000)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")
    assert cluster.living() == ["db/1@n1 r1 RUNNING"]


def test_one_that_was_global_may_be_applied_after_its_removal():
    db = replace(a_database(BIND), mode=Mode.GLOBAL)
    cluster = without_agent(db, seconds=6)
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(30, 2_000)
    check_successors(cluster.state, SHOP, an_app_spec(db))


@pytest.mark.parametrize("seconds", [0, 6], ids=["silent later", "suspect"])
@pytest.mark.parametrize("is_deleted_again", [False, True])
def test_one_that_has_been_replicated_since_may_not_become_global(seconds, is_deleted_again):
    db = replace(a_database(BIND), mode=Mode.GLOBAL)
    cluster = without_agent(db, seconds=seconds)
    cluster.do(DeleteApp(app=SHOP))
    cluster.apply_app(a_database(BIND))
    if is_deleted_again:
        cluster.do(DeleteApp(app=SHOP))
    cluster.run(30, 2_000)
    with pytest.raises(Conflict, match="db cannot become global now: db/1 may still run on n1"):
        check_successors(cluster.state, SHOP, an_app_spec(db))
