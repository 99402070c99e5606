"""Servers find each other where they are now, and tell two machines of one name apart."""

import array
import asyncio
import contextlib
import logging
import random
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

import pytest

from controlplane.raft import links, wire
from controlplane.raft.greetings import Greetings
from controlplane.raft.messages import Append, Message, Stranger, encode
from controlplane.raft.moves import moves_of_others
from controlplane.raft.peer_listener import is_loopback
from controlplane.raft.snapshots import Configuration, MemberRecord
from controlplane.raft.transport import PeerTransport
from tests.raft.lone import Lone
from tests.raft.test_transport import Contexts, until, until_open
from tests.sharing import free_ports

S1, NEW, OLD = "1" * 16, "2" * 16, "3" * 16


class Place:
    """A machine that talks to others, and notes what it hears."""

    def __init__(
        self,
        name: str,
        identity: str,
        address: str,
        contexts: tuple[ssl.SSLContext, ssl.SSLContext],
        config: Configuration,
        configured: Mapping[str, str] | None = None,
    ) -> None:
        self.heard: list[tuple[str, Message]] = []
        self.transport = PeerTransport(name, address, contexts, random.Random(1))
        self.transport.hello = Greetings().hello(identity, address, client=f"client of {address}")
        self.transport.configured = {
            name: MemberRecord(place, votes=True) for name, place in (configured or {}).items()
        }
        self.transport.receive = lambda _, said, message: self.heard.append((said, message))
        self.transport.set_peers(config)


@contextlib.asynccontextmanager
async def running(*places: Place) -> AsyncIterator[None]:
    tasks = [asyncio.ensure_future(one.transport.run()) for one in places]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def at(port: int) -> str:
    return f"127.0.0.1:{port}"


async def test_servers_that_have_all_moved_find_each_other_by_their_files(
    contexts: Contexts,
) -> None:
    gone1, gone2, port1, port2 = free_ports(4)
    agreed = {"s1": MemberRecord(at(gone1), votes=True), "s2": MemberRecord(at(gone2), votes=True)}
    file = {"s1": at(port1), "s2": at(port2)}
    one = Place("s1", S1, at(port1), contexts["s1"], agreed, file)
    two = Place("s2", NEW, at(port2), contexts["s2"], agreed, file)
    async with running(one, two):
        await until(lambda: len(one.transport.moved) == 2)
        assert one.transport.moved == {
            name: (address, f"client of {address}") for name, address in file.items()
        }


async def test_the_only_server_knows_by_itself_that_it_has_moved(contexts: Contexts) -> None:
    gone, here = free_ports(2)
    agreed = {"s1": MemberRecord(at(gone), votes=True, client="client of old")}
    alone = Place("s1", S1, at(here), contexts["s1"], agreed)
    assert alone.transport.moved == {}
    async with running(alone):
        await until(lambda: bool(alone.transport.moved))
        assert alone.transport.moved == {"s1": (at(here), f"client of {at(here)}")}


async def test_a_recovered_server_knows_that_it_has_moved_without_its_former_members(
    contexts: Contexts,
) -> None:
    gone, lost, here = free_ports(3)
    known = {"s1": MemberRecord(at(gone), votes=True), "s2": MemberRecord(at(lost), votes=True)}
    alone = Place("s1", S1, at(here), contexts["s1"], known)
    alone.transport.has_left = lambda name: name == "s2"
    async with running(alone):
        await until(lambda: bool(alone.transport.moved))
        assert alone.transport.moved == {"s1": (at(here), f"client of {at(here)}")}


async def test_a_member_with_a_new_port_for_clients_is_known_by_it(contexts: Contexts) -> None:
    port1, port2 = free_ports(2)
    agreed = {
        "s1": MemberRecord(at(port1), votes=True, client="s1:7400"),
        "s2": MemberRecord(at(port2), votes=True, client="s2:7400"),
    }
    one = Place("s1", S1, at(port1), contexts["s1"], agreed)
    two = Place("s2", NEW, at(port2), contexts["s2"], agreed)
    async with running(one, two):
        await until(lambda: len(one.transport.moved) == 2)
        assert one.transport.moved == {
            "s1": (at(port1), f"client of {at(port1)}"),
            "s2": (at(port2), f"client of {at(port2)}"),
        }


async def test_a_member_that_only_greets_from_its_new_address_is_answered_there(
    contexts: Contexts,
) -> None:
    gone, port1, port2 = free_ports(3)
    agreed = {"s1": MemberRecord(at(port1), votes=True), "s2": MemberRecord(at(gone), votes=True)}
    one = Place("s1", S1, at(port1), contexts["s1"], agreed)
    two = Place("s2", NEW, at(port2), contexts["s2"], agreed)
    async with running(one, two):
        await until(lambda: one.transport.connected("s2"))


async def test_what_a_server_said_as_a_guest_is_known_when_it_becomes_a_member(
    contexts: Contexts,
) -> None:
    port1, port2 = free_ports(2)
    agreed = {"s1": MemberRecord(at(port1), votes=True), "s2": MemberRecord(at(port2), votes=True)}
    leader = Place("s1", S1, at(port1), contexts["s1"], agreed)
    new = Place("s2", NEW, at(port2), contexts["s2"], {"s2": agreed["s2"]})
    new.transport.lost = lambda: True
    async with running(leader, new):
        await until(lambda: new.transport.connected("s1"))
        new.transport.set_peers(agreed)
        assert new.transport.greetings.software("s1") is not None


async def test_the_machine_that_a_member_replaced_gets_its_own_answers(contexts: Contexts) -> None:
    port1, new, old = free_ports(3)
    agreed = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(new), votes=True, identity=NEW),
    }
    before = {**agreed, "s2": replace_address(agreed["s2"], at(old))}
    leader = Place("s1", S1, at(port1), contexts["s1"], agreed)
    member = Place("s2", NEW, at(new), contexts["s2"], agreed)
    replaced = Place("s2", OLD, at(old), contexts["s2"], before)
    entry = Append(3, 7, 2, 6, 0, [])
    async with running(leader, member):
        await until(lambda: leader.transport.connected("s2"))
        await until(lambda: member.transport.connected("s1"))
        async with running(replaced):
            await until(lambda: replaced.transport.connected("s1"))
            while not replaced.heard:
                leader.transport.send("s2", Stranger(3, OLD))
                leader.transport.send("s2", entry)
                await asyncio.sleep(0.01)
            assert set(map(repr, replaced.heard)) == {repr((S1, Stranger(3, OLD)))}
            assert member.transport.connected("s1")
    assert set(map(repr, member.heard)) == {repr((S1, entry))}


@pytest.mark.parametrize("folder", ["", NEW], ids=["as a learner", "by a snapshot"])
async def test_a_machine_that_greeted_beside_its_predecessor_takes_its_place_once_it_is_added(
    contexts: Contexts, folder: str
) -> None:
    """Two connections to it would close each other for ever, and its version would be unknown."""
    port1, new, old = free_ports(3)
    before = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(old), votes=True, identity=OLD),
    }
    after = {**before, "s2": MemberRecord(at(new), votes=False, identity=folder)}
    leader = Place("s1", S1, at(port1), contexts["s1"], before)
    successor = Place("s2", NEW, at(new), contexts["s2"], after)
    greetings = leader.transport.greetings
    async with running(leader, Place("s2", OLD, at(old), contexts["s2"], before)):
        await until(lambda: greetings.identity("s2") == OLD)
        async with running(successor):
            await until(lambda: successor.transport.greetings.identity("s1") == S1)
            leader.transport.set_peers(after)
            await until(lambda: greetings.identity("s2") == NEW)
            links_to_s2 = [one.get_name() for one in asyncio.all_tasks() if "s2" in one.get_name()]
            assert links_to_s2 == ["link to s2"]


@pytest.mark.parametrize("is_in_file", [False, True])
async def test_a_member_that_starts_after_its_predecessor_is_reached_in_its_place(
    contexts: Contexts, *, is_in_file: bool
) -> None:
    port1, new, old = free_ports(3)
    agreed = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(new), votes=True, identity=NEW),
    }
    file = {"s2": at(old if is_in_file else new)}
    leader = Place("s1", S1, at(port1), contexts["s1"], agreed, file)
    member = Place("s2", NEW, at(new), contexts["s2"], agreed)
    replaced = Place("s2", OLD, at(old), contexts["s2"], agreed)
    transport, moves = leader.transport, set[str]()
    transport.changed = lambda: moves.update(transport.moved)

    def is_heard(message: Message, by: Place) -> bool:
        transport.send("s2", message)
        return (S1, message) in by.heard

    async with running(leader, replaced):
        await until(lambda: transport.connected("s2") and transport.greetings.identity("s2") == OLD)
        async with running(member):
            await until(lambda: is_heard(Append(3, 7, 2, 6, 0, []), member))
            await until(lambda: is_heard(Stranger(3, OLD), replaced))
    assert moves == set()


async def test_a_predecessor_whose_address_leads_to_the_member_gets_no_connection(
    contexts: Contexts,
) -> None:
    """As with a host name. A member of 0.1 would stop at the answers for its predecessor."""
    port1, new, old = free_ports(3)
    agreed = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(new), votes=True, identity=NEW),
    }
    leader = Place("s1", S1, at(port1), contexts["s1"], agreed)
    replaced = Place("s2", OLD, at(old), contexts["s2"], agreed)
    replaced.transport.hello = Greetings().hello(OLD, at(new))
    async with running(leader, Place("s2", NEW, at(new), contexts["s2"], agreed)):
        await until(lambda: leader.transport.greetings.identity("s2") == NEW)
        async with running(replaced):
            await until(lambda: replaced.transport.connected("s1"))
            replaced.transport.send("s1", Append(3, 7, 2, 6, 0, []))
            await until(lambda: bool(leader.heard))
            links_to_s2 = [one.get_name() for one in asyncio.all_tasks() if "s2" in one.get_name()]
            assert links_to_s2 == ["link to s2"]


@pytest.mark.parametrize("loses_power", [False, True])
async def test_a_machine_that_greeted_beside_a_member_is_answered_once_that_is_gone(
    contexts: Contexts, monkeypatch: pytest.MonkeyPatch, *, loses_power: bool
) -> None:
    """It may be the leader, in the place of a member whose replacement this server has missed."""
    monkeypatch.setattr(wire, "PROBES_MAX", 1)
    port1, new, old = free_ports(3)
    outdated = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(old), votes=True, identity=OLD),
    }
    follower = Place("s1", S1, at(port1), contexts["s1"], outdated, {"s2": at(new)})
    leader = Place("s2", NEW, at(new), contexts["s2"], outdated)
    entry = Append(3, 7, 2, 6, 0, [])

    def is_heard(by: Place, sender: Place, name: str) -> bool:
        sender.transport.send(name, entry)
        return bool(by.heard)

    async with running(follower):
        await until_open(port1)
        _, member = await asyncio.open_connection("127.0.0.1", port1, ssl=contexts["s2"][1])
        with contextlib.ExitStack() as at_end:
            at_end.callback(member.transport.abort)
            member.write(wire.GREETING + wire.frame(encode(Greetings().hello(OLD, at(old)))))
            await until(lambda: follower.transport.greetings.identity("s2") == OLD)
            async with running(leader):
                await until(lambda: is_heard(follower, leader, "s1"))
                if loses_power:
                    drop_all_packets(member)
                else:
                    member.transport.abort()
                await until(lambda: is_heard(leader, follower, "s2"))


def drop_all_packets(connection: asyncio.StreamWriter) -> None:
    """Attach a filter to the socket whose only instruction is `return 0`."""
    so_attach_filter = 26
    program = array.array("B", struct.pack("HBBI", 6, 0, 0, 0))
    option = struct.pack("HP", 1, program.buffer_info()[0])
    connection.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, so_attach_filter, option)


@pytest.mark.parametrize(("folder", "moved"), [(NEW, ["s2"]), (OLD, [])], ids=["it", "another"])
async def test_a_member_moves_only_to_a_machine_with_its_folder(
    contexts: Contexts, folder: str, moved: list[str]
) -> None:
    """The machine that it has replaced may start again while it is down."""
    port1, down, other = free_ports(3)
    agreed = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(down), votes=True, identity=NEW),
    }
    leader = Place("s1", S1, at(port1), contexts["s1"], agreed)
    async with running(leader, Place("s2", folder, at(other), contexts["s2"], agreed)):
        await until(lambda: leader.transport.connected("s2"))
        await until(lambda: leader.transport.greetings.identity("s2") == folder)
        assert list(leader.transport.moved) == moved


@pytest.mark.parametrize("has_greeted", [False, True])
async def test_a_member_does_not_move_to_a_machine_that_has_not_greeted_yet(
    contexts: Contexts, *, has_greeted: bool
) -> None:
    """The leader's file can lead to its predecessor, whose greeting comes a moment later."""
    port1, down, other = free_ports(3)
    agreed = {
        "s1": MemberRecord(at(port1), votes=True, identity=S1),
        "s2": MemberRecord(at(down), votes=True, identity=NEW),
    }
    leader = Place("s1", S1, at(port1), contexts["s1"], agreed, {"s2": at(other)})
    member, transport = Place("s2", NEW, at(down), contexts["s2"], agreed), leader.transport
    async with running(leader):
        if has_greeted:
            async with running(member):
                await until(lambda: transport.greetings.identity("s2") == NEW)
                await until(lambda: member.transport.connected("s1") and transport.connected("s2"))
            await until(lambda: not transport.connected("s2"))
        loop = asyncio.get_running_loop()
        mute = await loop.create_server(asyncio.Protocol, "127.0.0.1", other, ssl=contexts["s2"][0])
        async with mute:
            await until(lambda: transport.connected("s2"))
            moved = dict(transport.moved)
            mute.abort_clients()
    assert moved == {}


def test_a_member_that_reports_its_agreed_address_has_not_moved() -> None:
    """After a power failure, its connection looks open while its predecessor is reached."""
    greetings, members = Greetings(), {"s2": MemberRecord(at(1), votes=True, identity=NEW)}
    greetings.note("s2", Greetings().hello(NEW, at(1)))
    assert moves_of_others(members, {"s2": at(2)}, greetings) == {}


def replace_address(member: MemberRecord, address: str) -> MemberRecord:
    return member._replace(address=address)


async def test_why_a_server_is_not_reached_is_logged_once(
    contexts: Contexts, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(links, "EXPLAIN_AFTER_S", 0.1)
    monkeypatch.setattr(links, "RETRY_MAX_S", 0.05)
    failures: list[int] = []
    port, nowhere = free_ports(2)
    agreed = {"s1": MemberRecord("", votes=True), "s2": MemberRecord(at(nowhere), votes=True)}
    one = Place("s1", S1, at(port), contexts["s1"], agreed)
    one.transport.changed = lambda: failures.append(len(caplog.messages))
    with caplog.at_level(logging.WARNING):
        async with running(one):
            await until(lambda: sum(messages > 0 for messages in failures) == 5)
    assert caplog.messages == [f"server s2 is not reached at {at(nowhere)}: nothing listens there"]


def test_a_leader_notes_in_the_log_where_a_member_is_now() -> None:
    lone = Lone(1)
    lone.server.around = replace(lone.server.around, moved=lambda: {"s1": ("new:1", "new:2")})
    lone.wait(2.0)
    member = lone.server.config["s1"]
    assert (member.address, member.client) == ("new:1", "new:2")


def test_a_leader_notes_in_the_log_where_clients_find_a_member_now() -> None:
    lone = Lone(1)
    address = lone.server.config["s1"].address
    lone.server.around = replace(lone.server.around, moved=lambda: {"s1": (address, "new:2")})
    lone.wait(2.0)
    assert lone.server.config["s1"].client == "new:2"


def test_a_name_of_loopback_is_known() -> None:
    assert is_loopback("127.0.1.1")
    assert is_loopback("localhost")
    assert not is_loopback("10.0.0.1")
    assert not is_loopback("db..example"), "a name that nobody can have"
    assert not is_loopback("0.0.0.0")  # noqa: S104 - no one listens


async def test_an_awaited_server_greets_again_if_another_of_its_name_greeted_last(
    contexts: Contexts,
) -> None:
    """It would get no messages if the program of the other one is too old."""
    here, added, former = map(at, free_ports(3))
    agreed = {"s1": MemberRecord(here, votes=True), "s2": MemberRecord(added, votes=False)}
    leader = Place("s1", S1, here, contexts["s1"], agreed)
    greetings = leader.transport.greetings
    async with running(leader, Place("s2", NEW, added, contexts["s2"], agreed)):
        await until(lambda: greetings.identity("s2") == NEW)
        async with running(Place("s2", OLD, former, contexts["s2"], agreed)):
            await until(lambda: greetings.identity("s2") == OLD)
            greetings.awaits = lambda _peer: True
            leader.transport.set_peers(agreed)
            await until(lambda: greetings.identity("s2") == NEW)
