"""Heartbeats wait behind long messages on a slow link. That costs neither the leader nor copies."""

import asyncio
import random
import socket
from functools import partial

from controlplane.raft import wire
from controlplane.raft.links import KERNEL_UNSENT_BYTES, Link
from controlplane.raft.messages import Append, PreVote, PreVoteReply, encode
from orb.errors import NoQuorum, OrbError
from tests.raft.lone import Lone
from tests.raft.test_transport import Contexts, drop, greeting, listening, until
from tests.raft.test_trouble import caught_up, leader_of, others, written_meanwhile
from tests.raft.world import Host, World

BYTES_PER_S = 5_000
PACKET_BYTES = 250


class SlowWorld(World):
    """Its links keep the order of messages, and are slow once `is_slow` is set."""

    def __init__(self) -> None:
        super().__init__(3, 3)
        self.is_slow = False
        self._free_at: dict[tuple[str, str], float] = {}
        self.run(5.0)

    def _carry(self, source: str, target: str, data: bytes) -> None:
        sender, receiver = self.hosts[source], self.hosts[target]
        if not self.is_slow:
            super()._carry(source, target, data)
            return

        def arrive(count: int) -> None:
            if sender.server is not None and count < len(data):
                receiver.deliver_part(source)
            elif sender.server is not None:
                receiver.deliver(source, sender.server.identity, data)

        wait = max(0.0, self._free_at.get((source, target), 0.0) - self.now)
        self._free_at[source, target] = self.now + wait + len(data) / BYTES_PER_S
        self.counts[f"bytes to {target}"] += len(data)
        for count in (*range(PACKET_BYTES, len(data), PACKET_BYTES), len(data)):
            self.at(wait + count / BYTES_PER_S, partial(arrive, count))

    def write_for(self, seconds: int) -> Host:
        """Propose an entry that takes so long on a link; returns the leader."""
        leader, self.is_slow = leader_of(self), True
        assert leader.server is not None
        leader.server.propose(bytes(seconds * BYTES_PER_S), lambda _result, _error: None)
        return leader


def test_a_long_entry_keeps_the_leader_but_confirms_nothing_before_its_end() -> None:
    world = SlowWorld()
    server = world.write_for(8).server
    assert server is not None
    term, committed = server.term, server.commit_index
    reads: list[OrbError | None] = []
    server.barrier(reads.append)
    world.run(7.0)
    assert [type(one) for one in reads] == [NoQuorum]
    assert server.commit_index == committed
    assert not any(map(server.is_stuck, world.hosts)), "status would blame a disk"
    world.run(2.0)
    assert (server.term, server.commit_index) == (term, committed + 1)


def test_a_leader_that_dies_within_a_long_entry_is_replaced() -> None:
    world = SlowWorld()
    leader = world.write_for(8)
    world.run(3.0)
    assert world.leader() is leader
    leader.crash()
    world.run(1.1)
    assert world.leader() is not None


def test_a_leader_is_replaced_if_one_message_takes_too_long() -> None:
    """Only its own link may be bad."""
    world = SlowWorld()
    leader = world.write_for(60)
    world.run(19.0)
    assert world.leader() is leader
    world.run(4.0)
    assert world.leader() in others(world, leader)


def test_a_server_that_returns_is_sent_a_long_entry_once() -> None:
    world = SlowWorld()
    away = others(world, leader_of(world))[0]
    away.crash()
    leader = world.write_for(3)
    world.run(4.0)
    away.start()
    world.run(4.0)
    assert away.machine.rows == leader.machine.rows != []
    assert world.counts[f"bytes to {away.name}"] < 4 * BYTES_PER_S


def test_a_server_that_the_majority_needs_is_sent_a_snapshot_once() -> None:
    world = SlowWorld()
    away, leader = written_meanwhile(world), leader_of(world)
    world.run(1.0)
    world.is_slow = True
    next(one for one in others(world, leader) if one is not away).crash()
    away.start()
    assert leader.server is not None
    assert leader.server.snapshot is not None
    assert caught_up(world, away, 1.2 * leader.server.snapshot.size / BYTES_PER_S, lambda: None)


def test_parts_count_only_from_the_leader_and_neither_for_votes_nor_for_the_age() -> None:
    lone = Lone()
    lone.say("s2", Append(1, 0, 0, 0, 0, []))
    heard_at = lone.now
    lone.wait(2.0)
    lone.server.note_arriving("s3")
    assert not lone.server.leader
    lone.server.note_arriving("s2")
    assert (lone.server.leader, lone.server.majority_heard_at()) == ("s2", heard_at)
    lone.say("s3", PreVote(2, 9, 1))
    assert lone.take_sent()[-1] == ("s3", PreVoteReply(1, 2, granted=True))
    lone.say("s3", PreVoteReply(2, 2, granted=False))
    lone.wait(0.2)
    lone.server.note_arriving("s2")
    assert not lone.server.leader, "s2 has led in an earlier term"


async def test_a_long_message_has_time_for_each_part(contexts: Contexts) -> None:
    message = Append(3, 7, 2, 6, 0, [(3, bytes(30 * wire.PART_BYTES))])
    data, parts = greeting(encode(message)), list[str]()
    async with listening(contexts, message_within_s=2.0, arriving=parts.append) as (port, received):
        _, writer = await asyncio.open_connection(
            "127.0.0.1", port, ssl=contexts["s2"][1], server_hostname="x"
        )
        try:
            for at in range(0, len(data), wire.PART_BYTES):
                writer.write(data[at : at + wire.PART_BYTES])
                await asyncio.sleep(0.1)
                assert not writer.is_closing()
            await until(lambda: bool(received))
        finally:
            await drop(writer)
    assert (received, set(parts)) == ([("s2", message)], {"s2"})


async def test_the_kernel_has_little_to_send_for_a_dead_leader(
    contexts: Contexts, monkeypatch
) -> None:
    option = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)  # as in conda's Python
    async with listening(contexts) as (port, _):
        link = Link("s1", [f"127.0.0.1:{port}"], contexts["s2"][1], random.Random(1))
        keeping = asyncio.ensure_future(link.keep(lambda: None))
        await until(lambda: bool(link.reached))
        assert link._current is not None
        assert link._current.transport is not None
        raw = link._current.transport.get_extra_info("socket")
        found = raw.getsockopt(socket.IPPROTO_TCP, option)
        keeping.cancel()
        await asyncio.gather(keeping, return_exceptions=True)
    assert found == KERNEL_UNSENT_BYTES
