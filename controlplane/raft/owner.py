"""`Log` for a cluster: owns the Raft server, its threads, connections and timers."""

import asyncio
from bisect import bisect_left
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import closing
from typing import Final

from controlplane.raft.core import Kind, RaftState
from controlplane.raft.disk import FolderDisk
from controlplane.raft.log import FIRST_RELEASE, CanRead, LogStatus
from controlplane.raft.messages import Sent, Unreached
from controlplane.raft.server import Server
from controlplane.raft.snapshots import Configuration
from controlplane.raft.status import Observer
from controlplane.raft.transport import PeerTransport
from controlplane.raft.trial_write import try_disks
from controlplane.raft.worker import ThreadWorker
from orb.errors import Conflict, OrbError, Unavailable
from orb.ids import ServerName
from orb.telemetry import SECONDS, Histogram

LAG_BOUNDS_MS: Final = (1.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0)
"""Upper bounds of the histogram `ClusterLog.lag_counts`; one more bucket takes the rest."""

_LAG: Final = Histogram("orb.raft.timer_lag", "s", "How late agreement's timers fired", SECONDS)


class ClusterLog(Observer):
    """`controlplane.raft.log.Log` over the network, on one event loop, without locks or polling."""

    def __init__(
        self,
        server: Server,
        address: str,
        transport: PeerTransport,
        disk: FolderDisk,
        workers: Sequence[ThreadWorker],
        can_read: CanRead = lambda _software: True,
    ) -> None:
        super().__init__(server, transport, disk, can_read)
        self._workers = workers
        self.lag_counts = [0] * (len(LAG_BOUNDS_MS) + 1)
        """How late this server's timers fired because of other work on the event loop."""
        self._scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        self._watchers: set[asyncio.Event] = set()
        self._seen: tuple[object, ...] = ()
        self._broken: asyncio.Future[None] = self._loop.create_future()
        self._running = False
        cut = server.cut.bytes if server.cut else None
        mine = transport.configured.get(server.name)
        client = mine.client if mine else ""
        transport.hello = transport.greetings.hello(server.identity, address, cut, client)
        transport.too_old = lambda name: (
            not can_read(transport.greetings.software(name) or FIRST_RELEASE)
        )
        transport.lost = lambda: not self._quorum()
        transport.folder_of = lambda name: (
            server.config[name].identity if name in server.config else ""
        )
        transport.has_left = lambda name: name not in server.config
        transport.greetings.awaits = lambda name: (
            server.state == RaftState.LEADER and server.is_awaited(name)
        )
        transport.receive = self._receive
        transport.arriving = lambda peer: self._guard(lambda: server.note_arriving(peer))
        server.choose_first_term()
        if len(transport.configured) > 1:
            server.listen_first()
        else:
            server.keep_own_entries()
        transport.changed = self.wake

    # -- the Log

    async def run(self) -> None:
        """Take part in agreement until cancelled; then close everything cleanly.

        Raises OSError if the peer address cannot be bound, and OrbError when going on would
        break a promise (a damaged disk, removed from the cluster).
        """
        self._running = True
        try:
            async with asyncio.TaskGroup() as group:
                network = group.create_task(self._transport.run(), name="peers")
                self.wake()
                try:
                    await self._broken
                finally:
                    network.cancel()
        except BaseExceptionGroup as errors:
            raise errors.exceptions[0] from None
        finally:
            self._running = False
            await self._close()

    async def propose(self, entry: bytes) -> bytes:
        """Commit *entry*, durably, and apply it; returns the result of `apply`."""
        return await self._answer(lambda answer: self._server.propose(entry, answer))

    async def barrier(self) -> None:
        """Return once this server's state holds every entry acknowledged before the call."""
        await self._answer(lambda answer: self._server.barrier(lambda error: answer(None, error)))

    def unapplied(self) -> Iterator[bytes]:
        """The entries in this server's log that its state lacks, committed or not, oldest first."""
        journal = self._server.journal
        start = max(self._server.last_applied, journal.first_index) + 1
        rows = journal.rows(start, max(0, journal.last_index - start + 1))
        return (command[1:] for command, _, _ in rows if command[0] == Kind.REGULAR)

    async def changes(self) -> AsyncIterator[LogStatus]:
        """Yield the status at once, and again after it or the state has changed (coalesced)."""
        event = asyncio.Event()
        self._watchers.add(event)
        try:
            while True:
                event.clear()
                if not (status := self.status()).quorum:
                    self._tell_watchers()  # it may return before a step has seen the loss
                yield status
                await event.wait()
        finally:
            self._watchers.discard(event)

    def renew_connections(self) -> None:
        """Reconnect after a change of this server's certificate, so that the others see it."""
        self._transport.renew()

    # -- members and leadership

    async def add_learner(self, name: ServerName, address: str, client: str = "") -> None:
        """Add a server that receives the log but does not vote. Raises Conflict."""
        await self._change(lambda: self._server.with_learner(name, address, client))

    async def promote(self, name: ServerName) -> None:
        """Make a learner a voter. Raises NotFound, or Conflict until it has caught up."""
        await self._change(lambda: self._server.with_voter(name))

    async def remove(self, name: ServerName) -> None:
        """Remove a server, which then stops. Raises NotFound, Conflict."""
        await self._change(lambda: self._server.without(name))

    async def hand_over(self, name: ServerName, *, to_leave: bool = False) -> None:
        """Transfer leadership to *name*; see `Members.hand_over`."""
        self._check_running()
        if to_leave:
            self._server.change(self._server.without(self._server.name))  # only checks
        self._server.transfer_to(name)
        async with asyncio.timeout(self._server.settings.answer_within_s):
            async for _ in self.changes():
                if self._server.heir is None:
                    break
        if self._server.state == RaftState.LEADER:
            raise Conflict(f"{name} did not take over in time", remedy="check whether it keeps up")

    def take_over(self) -> None:
        """Start an election although the leader lives, if this server can lead."""
        self._guard(self._server.take_over)

    async def _change(self, config: Callable[[], Configuration]) -> None:
        def ask(answer: Callable[[bytes | None, OrbError | None], None]) -> None:
            self._server.propose_config(config(), answer)

        self._check_running()
        await try_disks(self._server, config())
        await self._answer(ask)

    async def _answer(
        self, ask: Callable[[Callable[[bytes | None, OrbError | None], None]], None]
    ) -> bytes:
        self._check_running()
        future: asyncio.Future[bytes] = self._loop.create_future()

        def answer(result: bytes | None, error: OrbError | None) -> None:
            if future.done():
                return
            if error is not None:
                future.set_exception(error)
            else:
                future.set_result(result or b"")

        ask(answer)
        return await future

    def _check_running(self) -> None:
        if not self._running:
            raise Unavailable("this server is starting or stopping", remedy="try again")

    # -- driving

    def wake(self) -> None:
        """Schedule a step in this turn of the loop; repeated calls have no further effect."""
        if not self._scheduled and self._running:
            self._scheduled = True
            self._loop.call_soon(self._step)

    def _timer_fired(self, due: float) -> None:
        late_s = self._loop.time() - due
        self.lag_counts[bisect_left(LAG_BOUNDS_MS, late_s * 1000)] += 1
        _LAG.record(late_s)
        self.wake()

    def _receive(self, peer: str, identity: str, message: Sent) -> None:
        now = self._loop.time()
        if isinstance(message, Unreached):
            if self._server.state == RaftState.LEADER:
                self._links.note(peer, message, self._server.answering(), now)
            return
        self._heard[peer] = now
        self._guard(lambda: self._server.receive(peer, identity, message))

    def _step(self) -> None:
        self._scheduled = False
        if self._running:
            self._guard(self._step_now)

    def _step_now(self) -> None:
        due = self._server.step()
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_at(due, self._timer_fired, due)
        self._tell_of_links()
        self._tell_watchers()
        if self._server.failure is not None and not self._broken.done():
            self._broken.set_exception(self._server.failure)

    def _tell_of_links(self) -> None:
        server, transport = self._server, self._transport
        if (leader := server.leader) is None or leader == server.name:
            return

        def unreached() -> list[str]:
            others = (name for name in server.config if name != server.name)
            return [name for name in others if not transport.connected(name)]

        if (report := self._links.report(self._loop.time(), unreached)) is not None:
            hello = transport.greetings.hello_of(leader, "")
            if hello is not None and hello.reads_unreached:
                transport.send(leader, report)

    def _guard(self, work: Callable[[], None]) -> None:
        """Run *work*; an exception ends `run` instead of only being logged."""
        try:
            work()
        except Exception as error:  # noqa: BLE001 - handed to run(), which raises it
            if not self._broken.done():
                self._broken.set_exception(error)

    def _tell_watchers(self) -> None:
        seen = self._summary()
        if seen != self._seen:
            self._seen = seen
            for event in self._watchers:
                event.set()

    async def _close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._server.close()
        for worker in self._workers:
            await worker.stop()
        with closing(self._disk):
            if self._broken.cancelled():  # after a failure, memory is not trusted
                self._disk.close_files()
                self._server.store_lost_files()
