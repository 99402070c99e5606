"""A new leader tells the nodes of a large container network only what they do not know."""

from ipaddress import IPv4Network
from random import Random
from unittest.mock import Mock

import pytest

from agent.network import mesh_plan
from agent.network.mesh_plan import MeshTable
from controlplane.dispatcher import mesh_messages, mesh_nodes, mesh_sender
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_messages import Told
from controlplane.dispatcher.mesh_sender import GATHER_S_MAX, QUIET_S, MeshSender
from controlplane.dispatcher.sessions import Sessions
from controlplane.state import indexes
from orb.checksums import group_of
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb
from tests.dispatcher.test_mesh import messages_of, network, part
from tests.dispatcher.test_mesh_sender import Fleet
from tests.factories import a_task


@pytest.fixture(autouse=True)
def small_numbers(monkeypatch):
    monkeypatch.setattr(mesh_plan, "FEW_NODES", 3)
    monkeypatch.setattr(mesh_nodes, "FEW_NODES", 1)
    monkeypatch.setattr(mesh_sender, "UNREPORTED_MAX", 1)
    monkeypatch.setattr(mesh_messages, "NODES_PER_MESSAGE_MAX", 3)


class Cluster(Fleet):
    """Its agents remember their reports, and send checksums."""

    def __init__(self, size):
        self.said, self.seconds = {}, 0.0
        super().__init__(size)

    def connect(self, name):
        super().connect(name)
        self.sessions.get(name).mesh_told.checksums = self.tables[name].begin()

    def report(self, name, *networks, **more):
        super().report(name, *networks, **more)
        self.said[name] = self.mesh.part_of(name)

    def elect(self):
        self.mesh, self.sessions = Mesh(self.state), Sessions(lambda _: None)
        clock = Mock(monotonic=lambda: self.seconds)
        self.sender = MeshSender(self.mesh, self.state, self.sessions, clock)

    def come_back(self, *names):
        for name in names:
            self.connect(name)
            self.batch()
            self.mesh.heard(name, self.said[name])
            self.batch()

    def sent_during(self, action):
        """The nodes of which each agent is told, if it gets a list."""
        before = {name: (table.nodes, table.version) for name, table in self.tables.items()}
        action()
        self.until_quiet()
        return {
            name: sorted(n for n, one in table.nodes.items() if one is not before[name][0].get(n))
            for name, table in self.tables.items()
            if table.version
        }


def a_cluster():
    """Ten nodes on one network, of which two share another. All know their own entry."""
    cluster = Cluster(10)
    for name in cluster.tables:
        cluster.report(name, "all", *(["shop"] if name in {"n1", "n2"} else []))
    cluster.until_quiet()
    cluster.elect()
    cluster.come_back(*cluster.tables)
    cluster.until_quiet()
    cluster.elect()
    return cluster


def test_if_nothing_has_changed_only_the_last_reporter_is_named():
    cluster = a_cluster()
    sent = cluster.sent_during(lambda: cluster.come_back(*cluster.tables))
    assert sent == {name: [] if name == "n9" else ["n9"] for name in cluster.tables}


def test_what_changed_without_a_leader_reaches_those_whom_it_concerns():
    cluster = a_cluster()
    cluster.lose("n9")
    cluster.said["n1"].networks[1].internal = True
    others = [name for name in cluster.tables if name != "n9"]
    sent = cluster.sent_during(lambda: cluster.come_back(*others))
    # It stopped gathering before the report of n8.
    expected = {name: ["n8", "n9"] for name in others} | {"n2": ["n1", "n8", "n9"], "n8": ["n9"]}
    assert {name: sent[name] for name in others} == expected
    assert cluster.tables["n0"].nodes["n9"].lost


def test_a_removed_node_is_dropped():
    cluster = a_cluster()
    indexes.drop_node(cluster.state, "n9")
    cluster.come_back(*list(cluster.tables)[:-1])
    cluster.until_quiet()
    assert sorted(cluster.tables["n0"].nodes) == sorted(cluster.state.nodes)


def has_list(cluster, *names):
    return [cluster.tables[name].version > 0 for name in names]


def test_the_wait_for_reports_ends_when_no_more_come():
    cluster = a_cluster()
    cluster.come_back("n0", "n1")
    cluster.seconds += QUIET_S - 0.1
    cluster.until_quiet()
    assert has_list(cluster, "n0", "n1") == [False, False]
    cluster.seconds += 0.2
    cluster.until_quiet()
    assert has_list(cluster, "n0", "n1") == [True, True]


def test_the_wait_for_reports_has_a_limit(monkeypatch):
    monkeypatch.setattr(mesh_sender, "QUIET_S", GATHER_S_MAX)
    cluster, seen = a_cluster(), []
    for name in ("n0", "n1", "n2"):
        cluster.come_back(name)
        seen += has_list(cluster, "n0")
        cluster.seconds += GATHER_S_MAX * 0.6
    assert seen == [False, False, True]


def test_an_agent_that_knows_no_nodes_does_not_wait():
    cluster = a_cluster()
    cluster.tables["n1"] = MeshTable()
    cluster.come_back("n0", "n1")
    assert has_list(cluster, "n0", "n1") == [False, True]


def test_a_change_of_a_small_network_does_not_wait(monkeypatch):
    monkeypatch.setattr(mesh_sender, "SMALL_NETWORK_NODES", 2)
    cluster = a_cluster()
    cluster.come_back("n0", "n1", "n2")
    cluster.report("n1", "all", "shop", host=9)
    cluster.batch()
    assert has_list(cluster, "n0", "n1", "n2") == [False, True, True]


def test_nor_for_a_node_that_comes_back_after_that_change(monkeypatch):
    monkeypatch.setattr(mesh_sender, "SMALL_NETWORK_NODES", 2)
    cluster = a_cluster()
    cluster.come_back("n0", "n3", "n1")
    cluster.report("n1", "all", "shop", host=9)
    cluster.batch()
    cluster.come_back("n2")
    assert has_list(cluster, "n0", "n2") == [False, True]


def test_a_node_that_gets_a_task_does_not_wait():
    cluster = a_cluster()
    cluster.come_back("n0", "n1")
    cluster.state.index += 1
    indexes.put_task(cluster.state, a_task(1, "web/1", node="n1"))
    cluster.sessions.wake_those_behind(cluster.state)
    cluster.batch()
    assert has_list(cluster, "n0", "n1") == [False, True]


def test_an_agent_whose_report_overtakes_the_greeting_waits_too():
    cluster = a_cluster()
    cluster.come_back("n0")
    cluster.connect("n1")
    cluster.mesh.heard("n1", cluster.said["n1"])
    cluster.until_quiet()
    assert has_list(cluster, "n1") == [False]


def test_no_checksums_are_sent_for_few_nodes_or_while_the_network_is_off():
    cluster = a_cluster()
    table = cluster.tables["n0"]
    sizes = [len(table.begin()), len(Cluster(3).tables["n0"].begin())]
    table.way = ""
    assert [*sizes, len(table.begin())] == [8_192, 0, 0]


def resume(cluster, name, told):
    for each, said in cluster.said.items():
        cluster.mesh.heard(each, said)
    tell(cluster.mesh, name, cluster.tables[name], told)


def test_a_partial_list_completes_the_nodes_of_the_hello_and_not_a_saved_state():
    cluster = a_cluster()
    table = cluster.tables["n0"]
    before, told = dict(table.nodes), Told(checksums=table.begin())
    table.take(pb.Mesh(full=True, way="wireguard", set=[pb.MeshNode(name="removed")]))
    resume(cluster, "n0", told)
    assert table.nodes == before


def test_containers_that_were_handed_over_and_have_ended_are_dropped():
    cluster = a_cluster()
    table = cluster.tables["n1"]
    cluster.said["n2"].machine = "here"
    resume(cluster, "n1", Told())
    table.hand_over("here")  # the network was off for a while
    del cluster.said["n2"].networks[:]
    resume(cluster, "n1", Told(checksums=table.begin()))
    assert list(table.nodes["n2"].part.networks) == []


def test_subnets_that_were_handed_over_return():
    cluster = a_cluster()
    table = cluster.tables["n1"]
    cluster.said["n2"].machine = "here"
    resume(cluster, "n1", Told())
    table.begin()
    table.hand_over("here")
    resume(cluster, "n1", Told(checksums=table.begin()))
    assert table.nodes["n2"].part.networks == cluster.said["n2"].networks


def test_a_new_address_on_a_network_that_the_receiver_lacks_arrives():
    cluster = a_cluster()
    table, [moved] = cluster.tables["n0"], cluster.said["n1"].networks[1].containers
    moved.address = str(IPv4Network(cluster.state.nodes["n1"].blocks[0])[9])
    resume(cluster, "n0", Told(checksums=table.begin()))
    assert list(table.nodes["n1"].part.networks[1].containers) == [moved]


def test_a_server_that_leads_again_drops_a_node_that_was_removed_meanwhile():
    cluster = a_cluster()
    table = cluster.tables["n0"]
    resume(cluster, "n0", Told(checksums=table.begin()))
    cluster.mesh.clear()
    indexes.drop_node(cluster.state, "n9")
    resume(cluster, "n0", Told(checksums=table.begin()))
    assert sorted(table.nodes) == sorted(cluster.state.nodes)


def test_the_very_first_list_of_a_leader_drops_no_node():
    cluster = a_cluster()
    table = cluster.tables["n0"]
    before = dict(table.nodes)
    cluster.mesh.heard("n0", cluster.said["n0"])
    tell(cluster.mesh, "n0", table, Told(checksums=table.begin()))
    assert table.nodes == before


def test_the_end_of_the_network_does_not_wait_for_reports():
    cluster = a_cluster()
    cluster.come_back("n0")
    said = messages_of(cluster.mesh, "n0", Told(checksums=cluster.tables["n0"].begin()), "")
    assert (cluster.mesh.is_gathering, {one.mesh.way for one in said}) == (True, {""})


def test_only_the_nodes_that_differ_count_for_a_batch():
    cluster = a_cluster()
    cluster.lose("n9")
    resume(cluster, "n1", Told())
    assert cluster.mesh.backlog("n0", Told(checksums=cluster.tables["n0"].begin())) == 1


def test_news_of_one_network_count_once_and_also_beside_a_first_report():
    cluster = a_cluster()
    cluster.report("n1", "all")
    cluster.report("n3", "all")
    cluster.mesh.concerned(9)
    cluster.report("n1", "shop", "all")
    cluster.report("n4", "all")
    first = cluster.mesh.concerned(9)
    cluster.report("n2", "shop")
    assert first == {"n1": True, "n3": False, "n4": False}
    assert cluster.mesh.concerned(9) == {"n1": False, "n2": False}


def a_report(cluster, name, chance):
    """Its replicas are on several networks, so receivers also get those that they do not have."""
    subnets = IPv4Network(cluster.state.nodes[name].blocks[0]).subnets(new_prefix=29)
    networks = [
        network(one, str(subnet), *(str(subnet[host]) for host in chance.sample(range(6), count)))
        for one, subnet in zip("abcd", subnets, strict=False)
        if (count := chance.randrange(-2, 3)) >= 0
    ]
    said = part(*networks, key=chance.choice("kkkl"))
    said.machine = chance.choice(["", "", "", "shared"])
    return said


def tell(mesh, name, table, told):
    for message in messages_of(mesh, name, told, "wireguard"):
        table.take(type(message).FromString(message.SerializeToString()).mesh)


@pytest.mark.parametrize("seed", range(15))
def test_a_partial_list_leaves_the_same_nodes_as_a_whole_one(seed, monkeypatch):
    for module in ("agent.network.mesh_plan", "orb.mesh_checksums"):
        monkeypatch.setattr(f"{module}.group_of", lambda key: group_of(key) % 5)
    monkeypatch.setattr("controlplane.dispatcher.mesh_differences.group_of", mesh_plan.group_of)
    cluster, chance = Cluster(9), Random(seed)
    for _ in range(12):
        if chance.random() < 0.5:
            cluster.elect()
        for name in chance.sample([*cluster.tables], chance.randrange(3)):
            cluster.said[name] = a_report(cluster, name, chance)
            cluster.lose(name, chance.choice([*NodeStatus]))
        for name in chance.sample([*cluster.tables], 8):
            cluster.mesh.heard(name, cluster.said[name])
        cluster.mesh.catch_up()
        for name in filter(cluster.mesh.part_of, chance.sample([*cluster.tables], 6)):
            partial, whole = cluster.tables[name], MeshTable()
            whole.nodes = dict(partial.nodes)
            tell(cluster.mesh, name, partial, Told(checksums=partial.begin()))
            tell(cluster.mesh, name, whole, Told())
            assert {**partial.nodes, name: None} == {**whole.nodes, name: None}


def test_a_larger_cluster_waits_longer_for_reports(monkeypatch):
    monkeypatch.setattr(mesh_sender, "GATHER_NODES", 5)
    monkeypatch.setattr(mesh_sender, "QUIET_S", GATHER_S_MAX / 2)
    cluster, seen = a_cluster(), []
    for name in ("n0", "n1", "n2", "n3"):
        cluster.come_back(name)
        seen += has_list(cluster, "n0")
        cluster.seconds += GATHER_S_MAX * 0.8
    assert seen == [False, False, False, True]


def test_many_waiting_nodes_are_checked_in_fewer_batches(monkeypatch):
    monkeypatch.setattr(mesh_sender, "CHECKS_PER_BATCH", 4)
    cluster, waiting = Cluster(10), []
    for name in cluster.tables:
        cluster.report(name, "all")
    for _ in range(3):
        cluster.batch()
        waiting.append(len(cluster.mesh.unsettled))
    assert waiting == [10, 10, 0]
