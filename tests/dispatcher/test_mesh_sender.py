"""The sessions of a large container network take turns, and all end with the same knowledge."""

import asyncio
import tracemalloc
from contextlib import ExitStack
from dataclasses import replace
from ipaddress import IPv4Network
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest

from agent.network.mesh_plan import MeshTable
from controlplane.dispatcher import mesh_nodes, mesh_sender
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_messages import in_messages
from controlplane.dispatcher.mesh_sender import MESSAGES_MAX, MeshSender
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.dispatcher.turns import WRITES_MAX, Turns
from controlplane.state import indexes
from orb.clock import SystemClock
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb
from tests.dispatcher.test_mesh import network, part
from tests.factories import a_node, a_service, a_state_with, a_task


class Fleet:
    def __init__(self, size):
        blocks = IPv4Network("10.9.0.0/16").subnets(new_prefix=26)
        nodes = [replace(a_node(f"n{n}"), blocks=(str(next(blocks)),)) for n in range(size)]
        self.state = a_state_with(a_service("web"), *nodes)
        self.state.container_network, self.state.container_way = "10.9.0.0/16", "wireguard"
        self.mesh, self.sessions = Mesh(self.state), Sessions(lambda _: None)
        self.sender = MeshSender(self.mesh, self.state, self.sessions, SystemClock())
        self.tables = {node.name: MeshTable() for node in nodes}
        self.number = 0
        for node in nodes:
            self.connect(node.name)
            self.report(node.name)
        self.until_quiet()

    def connect(self, name):
        session = Session(name, ())
        session.facts = replace(self.state.nodes[name].facts, blocks=1)
        self.sessions.enter(session)

    def report(self, name, *networks, host=2, machine=""):
        block = self.state.nodes[name].blocks[0]
        said = part(*(network(one, block, str(IPv4Network(block)[host])) for one in networks))
        said.version, said.machine = self.tables[name].version, machine
        said.number = self.number = self.number + 1
        self.mesh.heard(name, said)

    def lose(self, name, status=NodeStatus.DOWN):
        indexes.put_node(self.state, replace(self.state.nodes[name], status=status))

    def batch(self):
        self.sender.wake_batch()
        woken = [session for session in self.sessions if session.wake.is_set()]
        for session in woken:
            session.wake.clear()
            table = self.tables[session.node]
            for message in session.messages(self.state, Encoder(), mesh=self.mesh):
                if isinstance(message, bytes):
                    table.take(pb.ServerMessage.FromString(message).mesh)
            self.mesh.heard(session.node, pb.MeshPart(same=True, version=table.version))
        return len(woken)

    def until_quiet(self):
        return [count for count in (self.batch() for _ in range(40)) if count]


def test_a_small_cluster_hears_of_a_change_at_once():
    fleet = Fleet(MESSAGES_MAX)
    fleet.lose("n0")
    assert fleet.until_quiet() == [MESSAGES_MAX]


def test_a_large_cluster_takes_turns_and_shares_one_description(monkeypatch):
    fleet, built, build = Fleet(4 * MESSAGES_MAX), [], mesh_nodes._node_of
    monkeypatch.setattr(mesh_nodes, "_node_of", lambda *a: built.append(a[0]) or build(*a))
    fleet.lose("n0")
    assert (fleet.until_quiet(), built) == ([MESSAGES_MAX] * 4, ["n0"])
    assert [name for name, table in fleet.tables.items() if not table.nodes["n0"].lost] == ["n0"]


def test_long_messages_make_the_batches_smaller(monkeypatch):
    monkeypatch.setattr(mesh_sender, "NODES_PER_MESSAGE", 4 * MESSAGES_MAX)
    fleet = Fleet(4 * MESSAGES_MAX)
    for name in fleet.tables:
        fleet.lose(name)
    assert fleet.until_quiet() == [MESSAGES_MAX // 2] * 8


def test_a_new_container_does_not_wait_for_the_turn_of_unrelated_nodes():
    fleet = Fleet(4 * MESSAGES_MAX)
    fleet.report("n198", "shop")
    fleet.until_quiet()
    fleet.report("n199", "shop")
    fleet.batch()
    assert [one.name for one in fleet.tables["n198"].nodes["n199"].part.networks] == ["shop"]
    fleet.batch()
    assert fleet.tables["n199"].settled == fleet.number


def test_nor_for_the_turn_of_another_node_on_the_same_machine():
    fleet = Fleet(4 * MESSAGES_MAX)
    fleet.report("n197", machine="shared")
    fleet.report("n198", "shop", machine="shared")
    fleet.until_quiet()
    fleet.report("n199", "shop")
    fleet.batch()
    fleet.batch()
    assert fleet.tables["n199"].settled == fleet.number


def test_a_network_is_small_although_many_nodes_once_had_it():
    fleet = Fleet(4 * MESSAGES_MAX)
    for name in fleet.tables:
        fleet.report(name, "shop")
        fleet.report(name)
    fleet.report("n198", "shop")
    fleet.until_quiet()
    fleet.report("n199", "shop")
    fleet.batch()
    fleet.batch()
    assert fleet.tables["n199"].settled == fleet.number


def test_when_routes_wake_all_sessions_only_one_with_new_tasks_skips_the_queue():
    fleet = Fleet(4 * MESSAGES_MAX)
    fleet.lose("n100")
    fleet.state.index += 1
    indexes.put_task(fleet.state, a_task(1, "web/1", node="n199"))
    for session in fleet.sessions:
        session.wake.set()
    fleet.batch()
    told = [name for name, table in fleet.tables.items() if table.nodes["n100"].lost]
    assert told == [*list(fleet.tables)[:MESSAGES_MAX], "n199"]


@pytest.mark.parametrize(("is_connected", "after"), [(False, True), (True, False)])
def test_a_large_cluster_hears_of_an_agent_that_stays_silent_under_the_brake(is_connected, after):
    fleet, clock, seen = Fleet(101), Mock(), []
    fleet.sender = MeshSender(fleet.mesh, fleet.state, fleet.sessions, clock)
    if not is_connected:
        fleet.sessions.leave(fleet.sessions.get("n0"))
    suspect, ready = NodeStatus.SUSPECT, NodeStatus.READY
    for seconds, status in enumerate((suspect, ready, suspect, suspect, suspect, suspect, ready)):
        clock.monotonic.return_value = seconds * mesh_sender.SUSPECT_S * 0.6
        fleet.lose("n0", status)
        fleet.until_quiet()
        seen.append(fleet.tables["n1"].nodes["n0"].silent)
    assert seen == [False, False, False, False, after, after, False]


def test_the_time_in_which_a_dead_connection_stays_open_counts_as_silent():
    fleet, clock = Fleet(101), Mock()
    fleet.sender = MeshSender(fleet.mesh, fleet.state, fleet.sessions, clock)
    fleet.lose("n0", NodeStatus.SUSPECT)
    clock.monotonic.return_value = 0.0
    fleet.until_quiet()
    fleet.sessions.leave(fleet.sessions.get("n0"))
    clock.monotonic.return_value = mesh_sender.SUSPECT_S
    fleet.until_quiet()
    assert fleet.tables["n1"].nodes["n0"].silent


def test_a_new_leader_of_a_large_cluster_does_not_call_a_suspect_node_ready():
    fleet = Fleet(101)
    fleet.lose("n0", NodeStatus.SUSPECT)
    fleet.mesh.clear()
    fleet.connect("n1")
    fleet.report("n1")
    fleet.until_quiet()
    assert fleet.tables["n1"].nodes["n0"].silent


def test_steady_changes_starve_no_node():
    fleet = Fleet(4 * MESSAGES_MAX)
    fleet.lose("n0")
    for host in range(4):
        fleet.report("n1", "shop", host=host)
        fleet.batch()
    assert fleet.tables["n199"].nodes["n0"].lost


@pytest.mark.parametrize("seed", range(10))
def test_after_any_changes_each_node_knows_the_last_reports(seed, monkeypatch):
    monkeypatch.setattr(mesh_sender, "MESSAGES_MAX", 2)
    monkeypatch.setattr(mesh_sender, "SMALL_NETWORK_NODES", 4)
    monkeypatch.setattr(mesh_nodes, "ENCODED_MAX", 3)
    for name, value in {
        "FEW_NODES": 1,
        "LARGE_SHARE": seed / 10,
        "TABLES_MAX": 4 * seed + 1,
    }.items():
        monkeypatch.setattr(mesh_nodes, name, value)
    fleet, chance = Fleet(12), Random(seed)
    actions = [
        lambda name: fleet.report(name, *chance.sample("abcdef", 2), host=chance.randrange(9)),
        lambda name: fleet.lose(name, chance.choice([*NodeStatus])),
        fleet.connect,
        lambda _: fleet.batch(),
    ]
    for action in chance.choices(actions, [5, 2, 1, 4], k=200):
        action(chance.choice([*fleet.tables]))
    fleet.until_quiet()

    def shared(said, own):
        names = {one.name for one in own.networks}
        return {one.name: one for one in said.networks if one.name in names}

    for name, table in fleet.tables.items():
        own, others = fleet.mesh.part_of(name), fleet.tables.keys() - {name}
        assert {n: (table.nodes[n].lost, shared(table.nodes[n].part, own)) for n in others} == {
            n: (fleet.state.nodes[n].status is NodeStatus.DOWN, shared(fleet.mesh.part_of(n), own))
            for n in others
        }
        assert table.settled == own.number


def test_a_turn_that_comes_while_the_session_writes_is_kept():
    fleet = Fleet(3)
    fleet.lose("n0")
    fleet.sender.wake_batch()
    writing = fleet.sessions.get("n2").messages(fleet.state, Encoder(), mesh=fleet.mesh)
    fleet.tables["n2"].take(pb.ServerMessage.FromString(next(writing)).mesh)
    fleet.lose("n1")
    fleet.sender.wake_batch()
    assert list(writing) == []
    fleet.until_quiet()
    assert fleet.tables["n2"].nodes["n1"].lost


@pytest.mark.parametrize("way", ["", "routes"])
def test_another_transport_reaches_nodes_that_have_no_other_news(way):
    fleet = Fleet(3)
    fleet.state.container_way = way
    fleet.until_quiet()
    assert {table.way for table in fleet.tables.values()} == {way}


def test_an_agent_that_asks_for_blocks_late_needs_no_turn():
    fleet = Fleet(3)
    fleet.connect("n0")
    fleet.tables["n0"], session = MeshTable(), fleet.sessions.get("n0")
    for blocks, way in ((0, ""), (1, "wireguard")):
        session.facts = replace(session.facts, blocks=blocks)
        session.wake.set()
        fleet.until_quiet()
        assert fleet.tables["n0"].way == way


def test_a_member_without_a_session_does_not_hold_up_the_others():
    fleet = Fleet(3)
    fleet.report("n0", "shop")
    fleet.report("n1", "shop")
    fleet.sessions.leave(fleet.sessions.get("n0"))
    fleet.batch()
    assert [one.name for one in fleet.tables["n1"].nodes["n0"].part.networks] == ["shop"]


@pytest.mark.parametrize(("most", "urgent"), [(2, ["n0", "n1"]), (1, [])])
def test_only_small_networks_skip_the_queue(most, urgent):
    fleet = Fleet(3)
    fleet.report("n0", "shop")
    fleet.report("n1", "shop")
    assert list(fleet.mesh.concerned(most)) == urgent


@pytest.mark.parametrize(("takes", "pause"), [(0.001, 0.1), (0.1, 0.5), (3_600, 1.0)])
def test_the_pause_follows_a_slow_batch_but_not_a_stall(takes, pause):
    fleet = Fleet(3)
    sleep = AsyncMock(side_effect=[None, asyncio.CancelledError])
    clock = Mock(monotonic=Mock(side_effect=[0.0, takes]), sleep=sleep)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(MeshSender(fleet.mesh, fleet.state, fleet.sessions, clock).run(Turns()))
    sleep.assert_awaited_with(pytest.approx(pause))


def test_the_cached_descriptions_of_a_node_are_limited():
    names = [f"app{number}" for number in range(2 * mesh_nodes.ENCODED_MAX)]
    known = mesh_nodes.Known((), NodeStatus.READY, network_names=frozenset(names))
    for name in names:
        mesh_nodes.encoded("n1", known, frozenset({name}))
    assert len(known.encoded) == mesh_nodes.ENCODED_MAX


def with_global_service(size):
    fleet = Fleet(size)
    for number, name in enumerate(fleet.tables):
        fleet.report(name, "all", f"pair{number // 2}")
    return fleet


def test_the_work_for_a_global_service_grows_only_with_the_number_of_nodes(monkeypatch):
    fleet, encoded = with_global_service(100), Mock(wraps=mesh_nodes.encoded)
    monkeypatch.setattr(mesh_nodes, "encoded", encoded)
    fleet.until_quiet()
    assert encoded.call_count == 200  # each for all others, and for the other one of its pair
    seen = fleet.tables["n0"].nodes
    assert {
        name: [one.name for one in seen[name].part.networks if one.subnets] for name in seen
    } == {name: ["all"] for name in fleet.tables} | {"n0": [], "n1": ["all", "pair0"]}


def test_a_new_container_does_not_wait_until_all_nodes_have_heard_that_they_are_known():
    fleet = with_global_service(4 * MESSAGES_MAX)
    while fleet.mesh.unsettled:
        fleet.batch()
    fleet.report("n199", "all", "pair99", host=3)
    fleet.batch()
    told = fleet.tables["n198"].nodes["n199"].part.networks
    assert told == fleet.mesh.part_of("n199").networks


def test_all_nodes_of_a_large_network_hear_that_they_are_known():
    fleet = with_global_service(4 * MESSAGES_MAX)
    fleet.until_quiet()
    numbers = {name: fleet.mesh.part_of(name).number for name in fleet.tables}
    assert {name: table.settled for name, table in fleet.tables.items()} == numbers


def test_the_cached_tables_are_limited(monkeypatch):
    monkeypatch.setattr(mesh_nodes, "LARGE_SHARE", 0)
    fleet = with_global_service(100)
    fleet.until_quiet()
    assert len(fleet.mesh._descriptions._tables) == mesh_nodes.TABLES_MAX


def test_long_lists_leave_time_for_nodes_that_join():
    fleet = with_global_service(4 * MESSAGES_MAX)
    fleet.mesh.concerned(0)
    fleet.sessions.leave(fleet.sessions.get("n199"))
    before = fleet.batch()
    fleet.connect("n199")
    assert (before, fleet.batch(), fleet.batch()) == (MESSAGES_MAX, 1 + 17, MESSAGES_MAX)


async def test_no_batch_begins_while_the_sessions_cannot_write():
    fleet, turns = Fleet(3), Turns()
    clock = Mock(monotonic=float, sleep=AsyncMock(side_effect=[None, asyncio.CancelledError]))
    sender = MeshSender(fleet.mesh, fleet.state, fleet.sessions, clock)
    sender.wake_batch = Mock()
    async with asyncio.TaskGroup() as group:
        with ExitStack() as writes:
            for _ in range(WRITES_MAX):
                writes.enter_context(turns.writing(5_000))
            group.create_task(sender.run(turns))
            await asyncio.sleep(0)
            meanwhile = sender.wake_batch.call_count
    assert (meanwhile, sender.wake_batch.call_count) == (0, 1)


def test_a_list_that_waits_is_not_copied():
    nodes = [bytes(200)] * 5_000
    tracemalloc.start()
    try:
        waiting = in_messages(pb.Mesh(), nodes, pb.Mesh())
        held, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held < sum(map(len, waiting)) / 10
