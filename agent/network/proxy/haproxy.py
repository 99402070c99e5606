"""Runs HAProxy as the node's proxy: configures it, keeps it running, and finds open requests.

Servers are added and removed over its socket; new ports, services and rules need a reload. The file
always matches the current state, for a restart.
"""

import asyncio
import contextlib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from agent.network.addresses import Holders, objection
from agent.network.base import Answering, Progress, ProxyFailure
from agent.network.layout import Layout, Place
from agent.network.proxy import config as texts
from agent.network.proxy import open_requests
from agent.network.proxy.busy_servers import BusyServers
from agent.network.proxy.capacity import needs_new_worker, overloads
from agent.network.proxy.config import NO_BALANCERS, Balancers, Setting
from agent.network.proxy.left_proxies import end_moved
from agent.network.proxy.lists import certificate_list_in, shown_by
from agent.network.proxy.neighbours import Neighbours
from agent.network.proxy.process import (
    FILE,
    HaproxyProcess,
    connections_max,
    is_too_old,
    state_of,
    worker_user,
)
from agent.network.proxy.socket import Processes
from agent.network.proxy.workers import Workers
from orb.clock import Clock
from orb.ids import TaskId
from orb.logs import Logger
from orb.routes import Trouble

WATCH_SECONDS: Final = 0.2
"""How often the processes are checked."""
ASK_SECONDS: Final = 2.0
"""How often HAProxy is asked for a sign of life."""
UNANSWERED_MAX: Final = 3
"""Consecutive requests without an answer, 5 s each, after which it is killed and restarted."""
LOOK_AGAIN_SECONDS: Final = 15.0
"""How often its state is compared with the desired one: someone may have changed it by hand."""
CONTINUES_MAX: Final = 3
"""How often a stopped process is continued in LOOK_AGAIN_SECONDS; then it is restarted."""
REPLACED: Final = "by another program"
"""Stands for the file of a process that must be reloaded in any case."""
STARTS_MAX: Final = 3
"""Attempts to start it while a port is still in use."""
RESTART_SECONDS: Final = 1.0
"""The wait after a failed start."""

log = Logger("proxy")


class Haproxy:
    """HAProxy with its files in *folder*; *log_socket* gets its log, *balancers* are in front."""

    def __init__(
        self,
        folder: Path,
        clock: Clock,
        log_socket: str = "",
        certificates: str = "",
        balancers: Balancers = NO_BALANCERS,
        neighbours: Neighbours | None = None,
    ) -> None:
        self.found = ""
        """The last result of `find`."""
        self.why_down = ""
        """Why it has ended and could not be started again; empty while it runs."""
        self.overloads = tuple[Trouble, ...]()
        self._process = HaproxyProcess(folder, memory=certificates)
        self._clock = clock
        self._lock = asyncio.Lock()
        self._layout: Layout | None = None
        """The desired layout; None: not set yet."""
        self._running_shape = ""
        """The running configuration without its servers; empty: not known."""
        self._bound: frozenset[Place] | None = None
        """The places at which the running process listens; None: not checked yet."""
        self._holders = Holders()
        self._neighbours = neighbours or Neighbours(clock)
        self._workers = Workers(self._process, clock)
        self._continued_at: list[float] = []
        self._busy = BusyServers()
        self._setting = Setting(
            connections_max=connections_max(),
            log=log_socket,
            user=worker_user(),
            certificates=certificates,
            balancers=balancers,
        )

    async def find(self) -> str:
        """The installed version: `haproxy 2.6.12`; empty: none that Orb can use."""
        if self._setting.log:
            await end_moved(self._setting.log, self._process)
        version = await self._process.version()
        if is_too_old(version) and not self.found:  # once one is found, the search does not resume
            version = ""
        self.found = f"haproxy {version}" if version else ""
        if self._bound is None and self._process.running():  # its files may be lost or older
            noted = frozenset() if self._shape_left() == REPLACED else self.listens()
            await self._process.held.take()
            self._bound = (self._process.held.listening() | noted) or None
            self._process.held.drop()
        return self.found

    @property
    def can_hold(self) -> bool:
        """Whether it can hold requests until the first task of a service is ready."""
        return self._process.has_lua

    def shown(self) -> Mapping[str, str]:
        """The digest of the certificate that each host used in the last run."""
        return shown_by(self._process.read(certificate_list_in(self._process.good)))

    def spoken(self) -> frozenset[str]:
        """The backends that spoke HTTP in the last run."""
        return texts.spoken_in(self._process.good)

    def listens(self) -> frozenset[Place]:
        """The places at which it accepts connections."""
        return texts.binds_of(self._process.good) if self._process.running() else frozenset()

    async def put(self, layout: Layout) -> None:
        """Apply *layout*. Raises ProxyFailure and then keeps the previous state."""
        async with self._lock:
            self._layout = layout
            await self._put(layout)

    async def busy(self) -> Mapping[TaskId, int]:
        """The tasks that get no new requests and still have open ones. Idle ones are deleted."""
        async with self._lock:
            if not self._process.running():
                return {}
            return await self._workers.busy(await self._process.socket.processes())

    @property
    def answering(self) -> Answering:
        """The tasks in the last result of `busy` that answer HTTP requests."""
        return self._workers.answering

    async def sessions(self) -> Mapping[tuple[str, str], int]:
        """The open sessions of each server. Raises ProxyFailure."""
        return await self._workers.sessions(self._lock)

    async def progress(self, backends: Collection[str]) -> Progress:
        """The state of the requests to these HTTP backends. Raises ProxyFailure."""
        return await open_requests.progress(self._process.socket, backends, self._lock)

    async def avoid_reuse(self, backends: Collection[str]) -> None:
        """Send their requests on new connections for a minute. Raises ProxyFailure."""
        async with self._lock:
            await open_requests.avoid_reuse(self._process.socket, backends)

    async def end(self) -> None:
        """End the proxy and all its connections."""
        async with self._lock:
            self._layout = None
            self._workers.clear()
            self._bound = None
            self._process.kill()
            self._process.held.drop()

    def refused(self, places: Iterable[Place]) -> Mapping[Place, str]:
        """The places that another program occupies; those of this HAProxy itself count as free."""
        if self._bound is None:
            self._bound = self.listens()
        others = [place for place in places if place not in self._bound]
        refused = {place: why for place in others if (why := objection(place.address, place.port))}
        holders = self._holders.of(refused)
        left = self._process.left_over(holders)
        named = {at: why for at, why in refused.items() if at not in left}
        named |= {at: f"{named[at]}: {holder}" for at, holder in holders.items() if at in named}
        return self._neighbours.with_absent(named, others, holders)

    async def run(self) -> None:
        """Monitor it until cancelled."""
        asked_at = looked_at = self._clock.monotonic()
        unanswered = 0
        while True:
            await self._clock.sleep(WATCH_SECONDS)
            now = self._clock.monotonic()
            if self._layout is None:
                continue
            if not await self._is_alive(now):
                unanswered = 0
            elif now - asked_at >= ASK_SECONDS and not self._lock.locked():
                # It does not answer during a reload, so the caller must hold the lock.
                asked_at = now
                async with self._lock:
                    unanswered = 0 if await self._process.socket.answers() else unanswered + 1
                if unanswered >= UNANSWERED_MAX:
                    await self._restart("it does not answer")
                    unanswered = 0
            if not self._lock.locked() and (layout := self._layout) is not None:
                async with self._lock:
                    await self._busy.spare(self._process.socket, self._workers.known, layout, now)
            if now - looked_at >= LOOK_AGAIN_SECONDS:
                looked_at = now
                await self._look_again()

    async def _put(self, layout: Layout) -> None:
        if not (master := self._process.running()) or self._process.is_of_former_user(master):
            await self._start(layout)
            return
        text = self._text(layout)
        processes = await self._process.socket.processes()
        self._workers.keep(processes)
        self._running_shape = self._running_shape or self._shape_left()
        stays = self._running_shape == texts.shape_of(text)
        has_all = [
            await self._workers.apply(pid, layout, spares_gone=not stays)
            for pid in processes.all_workers
        ]
        if has_all[: len(processes.workers)] == [True] and stays:
            try:
                self._write_lists(text, layout)
                self._process.use(text)
                self._process.is_good(text)
            except ProxyFailure as failure:
                # The layout is applied. Only a restart while the disk is full would use an older
                # file.
                log.warning("the proxy's file is not kept", why=failure)
            if not self._process.held:
                await self._process.held.take()
            return
        try:
            self._write_lists(text, layout)
            await self._reload(text, layout)
        except ProxyFailure:
            with contextlib.suppress(ProxyFailure):  # the first failure is the cause
                await self._workers.apply_to_all(layout)
            raise
        await self._workers.apply_to_all(layout)

    def _shape_left(self) -> str:
        """The shape of a process that is already running. If the files are lost, or differ because
        an agent has ended during a reload, nobody knows what is in force."""
        good = texts.shape_of(self._process.good)
        return good if good and good == texts.shape_of(self._process.read(FILE)) else REPLACED

    def _text(self, layout: Layout) -> str:
        return texts.config_text(layout, replace(self._setting, can_hold=self.can_hold))

    def _write_lists(self, text: str, layout: Layout) -> None:
        """Write the lists that the file for a layout refers to. Raises ProxyFailure."""
        for name, listed in texts.lists_of(layout, replace(self._setting, can_hold=self.can_hold)):
            if name in text and self._process.read(name) != listed:
                self._process.put(name, listed)

    async def _start(self, layout: Layout) -> None:
        """Start it; use the last working file if it rejects this one or the disk is full."""
        self._workers.clear()
        self._running_shape = ""
        if not self._process.held:
            self._bound = frozenset()
        try:
            text = self._text(layout)
            self._write_lists(text, layout)
            if text != self._process.good:
                await self._process.check(text)
            self._process.use(text)
        except ProxyFailure:
            await self._start_as_before(layout)
            raise
        try:
            processes = await self._start_with_retries()
        except ProxyFailure:
            if text != self._process.good:  # the check does not know its limit of open files
                with contextlib.suppress(ProxyFailure):  # the first failure is the cause
                    await self._start_as_before(layout)
            raise
        self.why_down = ""
        self._process.is_good(text)
        self._running_shape, self._bound = texts.shape_of(text), texts.binds_of(text)
        await self._process.held.take()
        await self._workers.started(processes.workers[0], layout)
        log.info("HAProxy runs", pid=processes.master)

    async def _start_as_before(self, layout: Layout) -> None:
        """Start it with the last working file, if there is one, and the servers of *layout*."""
        if good := self._process.good:
            with contextlib.suppress(ProxyFailure):  # else start with the existing file
                self._process.use(good)
            await self._process.start()
            self._bound, self.why_down = texts.binds_of(good), ""
            await self._workers.apply_to_all(layout)

    async def _start_with_retries(self) -> Processes:
        """Retry while ports of a killed process are still in use."""
        for _ in range(STARTS_MAX - 1):
            try:
                return await self._process.start()
            except ProxyFailure as failure:
                if "bind" not in str(failure):
                    raise
                self._release_ports()
                await self._clock.sleep(WATCH_SECONDS)
        return await self._process.start()

    def _release_ports(self) -> None:
        """Release the ports and check them again: another program may have taken them."""
        self._process.held.drop()
        self._bound = None

    async def _reload(self, text: str, layout: Layout) -> None:
        await self._process.check(text)
        self._check_places(text)
        before, healthy = self._process.good, await self._workers.healthy()
        self._process.use(text)
        try:
            processes = await self._process.reload()
        except ProxyFailure:
            if before:
                self._process.use(before)
            # During the attempt others may have taken its ports.
            self._bound = self._process.held.listening() or texts.binds_of(before)
            raise
        self._process.is_good(text)
        self._running_shape, self._bound = texts.shape_of(text), texts.binds_of(text)
        await self._process.held.take()
        await self._workers.started(processes.workers[0], layout, healthy)

    def _check_places(self, text: str) -> None:
        """Raise ProxyFailure if another program has a place: HAProxy would block for 2 s."""
        has = texts.binds_of(self._process.good) if self._bound is None else self._bound
        for place in sorted(texts.binds_of(text) - has):
            if why := objection(place.address, place.port):
                raise ProxyFailure(f"{place}: {why}")

    async def _is_alive(self, now: float) -> bool:
        """Whether the process runs; otherwise it is restarted or continued."""
        if not (master := self._process.running()):
            if self._lock.locked():
                return True  # the holder of the lock checks it
            await self._restart("it has ended")
            return False
        stopped = [pid for pid in (master, *self._workers.known) if state_of(pid) == "T"]
        if not stopped:
            return True
        self._continued_at = [at for at in self._continued_at if now - at < LOOK_AGAIN_SECONDS]
        if len(self._continued_at) >= CONTINUES_MAX:
            await self._restart("it was stopped again and again")
            return False
        self._continued_at.append(now)
        log.warning("HAProxy was paused from outside: it continues", pid=stopped[0])
        self._process.wake(master)
        return True

    async def _restart(self, why: str) -> None:
        async with self._lock:
            layout = self._layout
            if layout is None:
                return
            log.warning("HAProxy is started again", why=why)
            self._process.kill()
            try:
                await self._start(layout)
            except ProxyFailure as failure:
                log.warning("HAProxy cannot be started", why=str(failure))
                if not self._process.running():  # the first cause stays: each change is an event
                    self.why_down = self.why_down or str(failure)
                self._release_ports()
                await self._clock.sleep(RESTART_SECONDS)

    async def _look_again(self) -> None:
        """Compare its state with the desired one."""
        self._process.messages.trim(self._process.running())
        async with self._lock:
            self._workers.clear()
            if self._process.is_outdated():
                self._running_shape = REPLACED
                log.info("HAProxy was upgraded: the new one takes over", found=await self.find())
            if self._layout is not None:
                try:
                    await self._put(self._layout)
                except ProxyFailure as failure:
                    log.warning("HAProxy lacks a part of its configuration", why=str(failure))
                await self._check_capacity(self._layout)

    async def _check_capacity(self, layout: Layout) -> None:
        master, limit = self._process.socket, self._setting.connections_max
        found = await overloads(master, layout, limit, self.overloads)
        try:
            if found and await needs_new_worker(master, limit):
                log.info("departing tasks fill the proxy: a new worker takes new connections")
                await self._reload(self._text(layout), layout)
                found = ()
        except ProxyFailure as failure:
            log.warning("the full proxy gets no new worker", why=str(failure))
        self.overloads = found
