"""Stock pysyncobj's defects in snapshots, reads, and answers to strangers; ours beside."""

import contextlib
import os
import pickle
import signal
import socket
import struct
import subprocess
import sys
import time
import zlib
from pathlib import Path
from typing import Any

import pytest
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj import syncobj as stock_source

from controlplane.raft.core import RaftState
from controlplane.raft.messages import Append, AppendReply, SnapshotChunk
from orb.errors import NotLeader
from tests.raft.lone import Lone, Stock
from tests.raft.servers import Cluster
from tests.raft.test_stock_defects import command, following, leading, stock_command
from tests.raft.test_stock_far_behind import stock_leader
from tests.sharing import free_ports

# -- a crash between the dump and what follows it


def entries(first: int, last: int) -> list[tuple[bytes, int, int]]:
    return [(stock_command(f"e{index}"), index, 1) for index in range(first, last + 1)]


@pytest.mark.soak
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # a file left open
def test_stock_loses_what_it_had_stored_when_it_dies_right_after_a_dump(tmp_path: Path) -> None:
    files: dict[str, Any] = {
        "journalFile": str(tmp_path / "journal"),
        "fullDumpFile": str(tmp_path / "dump"),
        "useFork": False,
    }
    stock = Stock(**files)
    stock.append((1, 0), entries(2, 6), 6, 1)
    stock.forceLogCompaction()
    stock.doTick()  # the dump is written; the journal is shortened with the next tick
    stock.say(
        "s2",
        type="append_entries",
        term=1,
        commit_index=6,
        entries=entries(7, 9),
        prevLogIdx=6,
        prevLogTerm=1,
    )
    stored = {"type": "next_node_idx", "next_node_idx": 10, "reset": False, "success": True}
    assert stock.transport.sent[-1] == ("s2", stored)
    again = Stock(**files)  # kill -9, and started again
    again.doTick()
    last = again.last
    for one in (stock, again):
        one.destroy()
    assert last < 9, "it has told the leader that it holds 9"


def test_ours_keeps_what_it_has_stored_wherever_it_dies_around_a_snapshot() -> None:
    lone = following(*"abcde", commit=6)
    lone.server.make_snapshot()
    more = [(1, command(text)) for text in "fgh"]
    lone.say("s2", Append(1, 6, 1, 6, 0, more))
    lone.server.step()
    jobs = len(lone.jobs)
    assert jobs >= 2
    for done in range(jobs + 1):
        told = dies_after(done, more)
        assert told in {6, 9}


def dies_after(jobs: int, more: list[tuple[int, bytes]]) -> int:
    """Let *jobs* jobs of the disk be done, then start again; return what it had promised."""
    lone = following(*"abcde", commit=6)
    lone.server.make_snapshot()
    lone.say("s2", Append(1, 6, 1, 6, 0, more))
    lone.server.step()
    for _ in range(jobs):
        lone.jobs.pop(0)()
        lone.server.step()
    replies = [message for _, message in lone.sent if isinstance(message, AppendReply)]
    told = max((reply.index for reply in replies), default=6)
    again = Lone(disk=lone.disk)
    assert again.server.journal.last_index >= told
    again.say("s2", Append(1, 9, 1, told, 0, []))
    held = [entry for _, entry in again.machine.rows]
    assert held == [text.encode() for text in "abcde"][: len(held)]
    return told


# -- an old snapshot over newer entries


@pytest.mark.soak
def test_stock_goes_back_to_an_old_dump_that_comes_late() -> None:
    leader = Stock()
    leader.append((1, 0), entries(2, 5), 5, 1)
    leader.forceLogCompaction()
    leader.doTick()
    leader.doTick()
    pieces: list[tuple[bytes, bool, bool]] = []
    while not pieces or not pieces[-1][2]:
        pieces.append(leader._SyncObj__serializer.getTransmissionData("s2"))
    follower = Stock(name="s2")
    follower.append((1, 0), entries(2, 9), 9, 1)
    for piece in pieces:
        follower.say("s2", type="append_entries", term=1, commit_index=9, serialized=piece)
    assert (follower.last, follower.raftLastApplied) == (5, 5)


def test_ours_takes_no_snapshot_that_is_not_newer() -> None:
    lone = following(*"abcdefgh", commit=9)
    lone.say("s2", SnapshotChunk(1, 5, 1, 0, 5, b"piece"))
    lone.write()
    assert (lone.server.last_applied, lone.server.journal.last_index) == (9, 9)
    assert lone.sent[-1] == ("s2", AppendReply(1, True, 9, 0, 0, 0))  # noqa: FBT003 - a record


# -- the child that writes the dump

FORKING = """
import os, sys, time
from pysyncobj import SyncObj, SyncObjConf

class Slow:
    def __reduce__(self):
        time.sleep(20)
        return (int, ())

class Server(SyncObj):
    def __init__(self, port, dump):
        super().__init__(f"127.0.0.1:{port}", [], SyncObjConf(autoTick=False, fullDumpFile=dump))
        self.state = Slow()

server = Server(sys.argv[1], sys.argv[2])
while not server._isLeader() or server.raftLastApplied < 2:
    server.doTick(0.01)
server._applyCommand(b"\\1", None)
for _ in range(20):
    server.doTick(0.01)
server.forceLogCompaction()
server.doTick(0.01)
print(server._SyncObj__serializer._Serializer__pid, flush=True)
os.kill(os.getpid(), 9)
"""


@pytest.mark.soak
@pytest.mark.slow
def test_the_child_of_a_dead_stock_server_keeps_its_port(tmp_path: Path) -> None:
    (port,) = free_ports(1)
    arguments = [sys.executable, "-c", FORKING, str(port), str(tmp_path / "dump")]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        child = int(server.stdout.readline())
        server.wait()
        try:
            socket.create_connection(("127.0.0.1", port), timeout=2).close()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(child, signal.SIGKILL)


def children_of(pid: int) -> str:
    return Path(f"/proc/{pid}/task/{pid}/children").read_text()


@pytest.mark.slow
async def test_our_server_makes_snapshots_without_a_child_and_leaves_nothing_behind() -> None:
    cluster = Cluster(1, "--snapshot-every=5")
    await cluster.start()
    try:
        leader = await cluster.leader()
        for number in range(30):
            await leader.ask(do="propose", entry=str(number))
        assert leader.process is not None
        assert children_of(leader.process.pid) == ""
        assert list((leader.directory / "raft").glob("snapshot-*"))
        await leader.kill()
        with pytest.raises(OSError, match="refused"):
            socket.create_connection(("127.0.0.1", leader.control), timeout=2).close()
        peer = int(leader.peers.rpartition(":")[2])
        with pytest.raises(OSError, match="refused"):
            socket.create_connection(("127.0.0.1", peer), timeout=2).close()
    finally:
        await cluster.stop()


# -- durable before it is said


@pytest.mark.soak
def test_stock_never_flushes_its_journal_while_it_runs() -> None:
    assert ".flush(" not in Path(stock_source.__file__).read_text()


# -- two leaders


@pytest.mark.soak
def test_stock_leads_for_29_s_without_hearing_anybody_and_answers_reads() -> None:
    stock = stock_leader()
    for peer in stock.otherNodes:
        stock._SyncObj__lastResponseTime[peer] -= 29
    stock.doTick()
    assert stock._isLeader()
    assert stock.entries == []  # a read is this, from its memory, whatever others have agreed on


def test_our_leader_that_hears_nobody_confirms_no_read() -> None:
    lone = leading()
    told: list[object] = []
    lone.server.barrier(told.append)
    lone.wait(1.9)
    assert told == []
    lone.wait(4.0)
    assert lone.server.state != RaftState.LEADER
    assert [type(error) for error in told] == [NotLeader]


# -- what a stranger is answered


def packet(message: object) -> bytes:
    data = zlib.compress(pickle.dumps(message))
    return struct.pack("i", len(data)) + data


def ask_stock(stock: SyncObj, port: int, data: bytes) -> bytes:
    with socket.create_connection(("127.0.0.1", port)) as stranger:
        stranger.sendall(data)
        stranger.settimeout(0.01)
        heard = b""
        for _ in range(100):
            stock.doTick(0.01)
            with contextlib.suppress(TimeoutError):
                heard += stranger.recv(65536)
        return heard


@pytest.mark.soak
def test_stock_tells_a_stranger_its_status_and_takes_members_from_it() -> None:
    """What a stranger gets out of our port, nothing, is in test_transport.py."""
    (port,) = free_ports(1)
    conf = SyncObjConf(autoTick=False, dynamicMembershipChange=True)
    stock = SyncObj(f"127.0.0.1:{port}", [], conf)
    try:
        end = time.monotonic() + 5
        while not stock._isLeader() and time.monotonic() < end:
            stock.doTick(0.01)
        status = pickle.loads(zlib.decompress(ask_stock(stock, port, packet(["status"]))[4:]))  # noqa: S301 - ours
        assert status["raft_term"] >= 1
        ask_stock(stock, port, packet(["add", "127.0.0.1:1"]))
        assert [node.id for node in stock.otherNodes] == ["127.0.0.1:1"]
    finally:
        stock.destroy()


@pytest.mark.soak
def test_stock_reads_whatever_length_a_stranger_announces() -> None:
    (port,) = free_ports(1)
    stock = SyncObj(f"127.0.0.1:{port}", [], SyncObjConf(autoTick=False))
    try:
        with socket.create_connection(("127.0.0.1", port)) as stranger:
            stranger.setblocking(False)  # noqa: FBT003 - the standard library's
            rest = struct.pack("i", 2**31 - 1) + b"x" * 16 * 2**20
            for _ in range(2_000):
                with contextlib.suppress(BlockingIOError):
                    rest = rest[stranger.send(rest) :]
                stock.doTick(0.001)
                if not rest:
                    break
            for _ in range(50):
                stock.doTick(0.001)
            (connection,) = stock._SyncObj__transport._unknownConnections
            assert len(connection._TcpConnection__readBuffer) > 8 * 2**20
    finally:
        stock.destroy()
