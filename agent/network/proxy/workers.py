"""Keeps the servers of all HAProxy workers current over its master socket.

A former worker, which still serves old connections, is told about every server too. It may refuse:
see `agent.network.proxy.late_requests`.
"""

import asyncio
from collections.abc import Collection, Mapping
from typing import Final

from agent.network.base import Answering, ProxyFailure
from agent.network.layout import TCP_END, Layout, task_of
from agent.network.proxy import changes
from agent.network.proxy.busy_servers import Key, read_rows
from agent.network.proxy.changes import Worker
from agent.network.proxy.endless_streams import only_endless
from agent.network.proxy.process import HaproxyProcess
from agent.network.proxy.socket import Processes
from orb.clock import Clock
from orb.ids import TaskId
from orb.logs import Logger

DELETE_SECONDS: Final = 3.0
"""A server is deleted after this idle time; a failed deletion is retried after the same time."""
CHECKED_SECONDS: Final = 5.0
"""A departing server is checked for this long: its machine may be dead, and its requests must go
elsewhere then. A program that is told to stop closes its port first and answers open requests after
that; a failed check would end them. If its machine dies later, TCP keepalive notices."""

log = Logger("proxy")


class Workers:
    """The state of each worker, as far as it was read. Each method may raise ProxyFailure."""

    def __init__(self, process: HaproxyProcess, clock: Clock) -> None:
        self._process = process
        self._clock = clock
        self.known: dict[int, Worker] = {}
        """The workers by their process IDs."""
        self._former: Collection[int] = ()
        self._layout: Layout | None = None
        """What the workers were last told."""
        self._idle: dict[tuple[str, str], float] = {}
        """Since when departing servers have been idle."""
        self._leaving: dict[tuple[str, str], float] = {}
        """Since when servers have been departing."""
        self._unchecked = frozenset[tuple[str, str]]()
        """Departing servers whose health checks have ended."""
        self.answering = Answering()
        """The departing tasks that answer HTTP requests, as of the last call of `busy`."""

    def clear(self) -> None:
        """Read the state of all workers again when it is needed."""
        self.known.clear()

    def keep(self, processes: Processes) -> None:
        """Drop the state of workers that have ended, and note the former ones."""
        self._former = processes.former
        for pid in self.known.keys() - {*processes.all_workers}:
            del self.known[pid]

    async def healthy(self) -> frozenset[Key]:
        """The servers that have not failed their last check in the worker that accepts connections.
        None if it does not answer: a reload may repair that."""
        master = self._process.socket
        try:
            pids = (await master.processes()).workers
            answers = await master.ask([f"@!{pid} show stat -1 4 -1" for pid in pids])
        except ProxyFailure as failure:
            log.warning("HAProxy does not tell which servers are healthy", why=failure)
            return frozenset()
        return frozenset(
            key
            for answer in answers
            for key, row in read_rows(answer).items()
            if not row.is_down and (not row.check or row.chances >= changes.CHANCES)
        )

    async def started(self, pid: int, layout: Layout, healthy: Collection[Key] = ()) -> None:
        """Record a worker that has just started with the file of *layout*."""
        self.known[pid] = changes.of_file(layout)
        if orders := list(changes.after_start(layout, healthy)):
            try:
                await self._process.socket.order(pid, orders)
            except ProxyFailure as failure:  # it runs with this layout all the same
                log.warning("HAProxy did not execute all commands", why=failure)

    async def apply(self, pid: int, layout: Layout, *, spares_gone: bool = False) -> bool:
        """Change a worker's servers to those of *layout*. Returns whether all commands worked."""
        self._layout = layout
        try:
            return await self._apply(pid, layout, spares_gone=spares_gone)
        except ProxyFailure:
            if not await self._process.has_ended(pid):
                raise
            return False  # a former worker that ended meanwhile

    async def apply_to_all(self, layout: Layout) -> None:
        """Change the servers of all workers to those of *layout*."""
        processes = await self._process.socket.processes()
        self.keep(processes)
        for pid in processes.all_workers:
            await self.apply(pid, layout)

    async def busy(self, processes: Processes) -> Mapping[TaskId, int]:
        """The tasks that get no new requests and still have open ones. Idle ones are deleted."""
        self.keep(processes)
        found: dict[TaskId, int] = {}
        answering: set[TaskId] = set()
        plain: set[TaskId] = set()
        for pid in processes.all_workers:
            if pid in processes.former and pid not in self.known and self._layout is not None:
                # It refuses to drain servers, so its own state does not show which ones leave.
                self.known[pid] = changes.after(await self._worker(pid), self._layout)
            leaving = (await self._worker(pid)).leaving
            names = [*dict.fromkeys(name for name, _ in leaving)]
            sessions = await self._process.socket.sessions(pid, names)
            used = [key for key in leaving if sessions.get(key)]
            for key in used:
                found[task_of(key[1])] = found.get(task_of(key[1]), 0) + sessions[key]
            http = {key for key in used if not key[0].endswith(TCP_END)}
            # The list of streams is long, and only clients without another server gain from it.
            last = [key for key in http if not self._has_servers(key[0])]
            endless = await only_endless(self._process.socket, pid, last)
            answering.update(task_of(server) for _, server in http)
            plain.update(task_of(server) for _, server in http - endless)
        self.answering = Answering(frozenset(answering), frozenset(answering - plain))
        await self._delete_idle(processes, found)
        return found

    async def sessions(self, lock: asyncio.Lock) -> Mapping[tuple[str, str], int]:
        """The open sessions of each server in all workers. *lock* guards the master socket."""
        async with lock:
            if not self._process.running():
                return {}
            processes = await self._process.socket.processes()
        found: dict[tuple[str, str], int] = {}
        for pid in processes.all_workers:
            async with lock:  # one at a time, so that new routes do not wait for all
                sessions = await self._process.socket.sessions(pid)
            for key, count in sessions.items():
                found[key] = found.get(key, 0) + count
        return found

    async def _apply(self, pid: int, layout: Layout, *, spares_gone: bool) -> bool:
        worker = await self._worker(pid)
        orders = list(changes.orders(worker, layout, spares_gone=spares_gone))
        if orders:
            self.known.pop(pid, None)  # until its state is read again
            wrong = [text for text in await self._process.socket.order(pid, orders) if text]
            if wrong:
                # A former worker of an older version does not know all options of new servers.
                report = log.debug if pid in self._former else log.warning
                report("HAProxy did not execute all commands", why=wrong[0], count=len(wrong))
                return False
        self.known[pid] = changes.after(worker, layout, spares_gone=spares_gone)
        return True

    def _has_servers(self, backend: str) -> bool:
        known = self._layout and self._layout.backends.get(backend)
        return bool(known and known.servers)

    async def _worker(self, pid: int) -> Worker:
        known = self.known.get(pid)
        if known is None:
            known = self.known[pid] = await self._process.socket.worker(pid)
        return known

    async def _delete_idle(self, processes: Processes, busy: Mapping[TaskId, int]) -> None:
        """Delete servers from the current worker that were idle long enough."""
        now = self._clock.monotonic()
        for pid in processes.workers:
            worker = await self._worker(pid)
            idle = [key for key in worker.leaving if task_of(key[1]) not in busy]
            await self._end_checks(pid, worker.leaving, idle, now)
            self._idle = {key: self._idle.get(key, now) for key in idle}
            keys = [key for key in idle if now - self._idle[key] >= DELETE_SECONDS]
            if not keys:
                continue
            orders = [order for key in keys for order in changes.deletion(key)]
            answers = await self._process.socket.order(pid, orders)
            refused = [key for key, answer in zip(keys, answers[1::2], strict=True) if answer]
            self.known[pid] = changes.deleted(worker, keys, refused)
            self._idle |= dict.fromkeys(refused, now)

    async def _end_checks(
        self,
        pid: int,
        leaving: Collection[tuple[str, str]],
        idle: Collection[tuple[str, str]],
        now: float,
    ) -> None:
        """End the health checks of departing servers after a while; at once if they are idle: the
        task may end now, and its address may soon belong to another container."""
        self._leaving = {key: self._leaving.get(key, now) for key in leaving}
        late = (key for key, since in self._leaving.items() if now - since >= CHECKED_SECONDS)
        over = dict.fromkeys((*idle, *late))
        if fresh := [key for key in over if key not in self._unchecked]:
            await self._process.socket.order(pid, [changes.unchecked(key) for key in fresh])
        self._unchecked = frozenset(over)
