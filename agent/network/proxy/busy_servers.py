"""Protects busy servers that accept no connections, such as one that answers one request at a time.
HAProxy would consider them dead and cut their open requests.

The health checks of such a server pause, and new requests wait in HAProxy instead of in the
server's full backlog. Acknowledgements of the server's kernel show that its machine is alive.
Without them its HTTP connections are aborted, so that HAProxy repeats their requests.
"""

import asyncio
import contextlib
import ipaddress
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from agent.network.base import ProxyFailure
from agent.network.layout import TCP_END, Layout, Place
from agent.network.parts import NOBODY
from agent.network.proxy import dead_connections
from agent.network.proxy.changes import Order, Worker
from agent.network.proxy.connection_limit import Limit
from agent.network.proxy.socket import MasterSocket

CONNECTIONS: Final = tuple(Path("/proc/self/net") / name for name in ("tcp", "tcp6"))
ROWS_PER_SECOND: Final = 1_000
"""Rows of statistics per second; with more servers, the interval grows beyond one second."""
LOOKS: Final = 5
"""Checks without a sign of life after which a protected server gets health checks again."""
NO_LIMIT: Final = 1_000_000
"""Ends a limit. After a limit of 0, HAProxy would leave waiting requests in its queue, and put all
further ones behind them."""
_ESTABLISHED: Final = "01"
_SYN_SENT: Final = "02"
_ACK_DELAY: Final = 13
"""The column of /proc/net/tcp with the delay of acknowledgements, which is 0 until data arrives."""
_TIMED_OUT: Final = "L4TOUT"

Key = tuple[str, str]
"""A backend and a server."""


class Row(NamedTuple):
    """HAProxy's statistics of a server."""

    waiting: int
    sessions: int
    retries: int
    """Retried connections since the start."""
    check: str
    """The result of the last health check; empty: it is not checked."""
    limit: int = 0
    """The most connections that it gets; 0 or NO_LIMIT: any number."""
    chances: int = 0
    """The number of further failed health checks after which HAProxy ends its requests."""
    is_down: bool = False
    """It gets no requests until a health check succeeds."""


class BusyServers:
    """The busy servers of the worker that accepts connections."""

    def __init__(
        self,
        read: Callable[[], str] | None = None,
        abort: Callable[[int, Collection[Place]], Collection[Place]] = dead_connections.abort,
    ) -> None:
        self._read = read or _connections
        self._abort = abort
        self._worker = 0
        self._retries: dict[Key, int] = {}
        self._spared: dict[Key, int] = {}
        """The remaining checks of each protected server until its health checks resume, unless it
        shows activity."""
        self._limits: dict[Key, Limit] = {}
        self._due, self._count = 0.0, 0

    async def spare(
        self, master: MasterSocket, workers: Mapping[int, Worker], layout: Layout, now: float
    ) -> None:
        """Check the one of these *workers* that accepts connections, if a check is due."""
        if now < self._due or not workers:
            return
        self._due = now + max(1.0, self._count / ROWS_PER_SECOND)
        with contextlib.suppress(ProxyFailure):
            for pid in (await master.processes()).workers:
                if pid in workers:
                    await self.look(master, pid, workers[pid], layout)

    async def look(self, master: MasterSocket, pid: int, worker: Worker, layout: Layout) -> None:
        """Protect servers that have become busy, and release the others. Raises ProxyFailure."""
        self._count = len(worker.servers)
        if pid != self._worker:
            self._worker = pid
            self._retries.clear()
            self._spared.clear()
            self._limits.clear()
        (answer,) = await master.ask([f"@!{pid} show stat -1 4 -1"])
        rows = read_rows(answer)
        if resumed := self._adopt(rows, layout):
            await master.order(pid, resumed)
        failing = {key for key, row in rows.items() if self._is_full(key, row)}
        suspects = [key for key in rows if key in self._spared or key in failing]
        self._retries = {key: row.retries for key, row in rows.items()}
        if not suspects:
            return
        places = {key: worker.servers[key].place for key in suspects if key in worker.servers}
        at_work = {
            there.place
            for key, there in worker.servers.items()
            if key in rows and (rows[key].sessions or rows[key].waiting)
        }
        connections = await asyncio.to_thread(self._read)
        alive, awaited = acknowledged(connections) & at_work, _connecting(connections)
        alone, answered = _alone(worker), answered_in(connections)
        silent = {key: at for key, at in places.items() if at not in alive and key not in alone}
        last = await self._give_up(pid, silent, rows)
        orders: list[Order] = []
        for key, place in places.items():
            is_up = not rows[key].is_down  # without checks it would stay down
            orders += self._orders(
                key, is_alive=is_up and place in alive, is_alone=is_up and key in alone
            )
            # A retry alone shows no full backlog: the server may have closed without an answer.
            is_full = _TIMED_OUT in rows[key].check or (key in failing and place in awaited)
            orders += self._limited(key, rows[key], answered[place], is_full=is_full)
        if orders or last:
            await master.order(pid, [*orders, *last])

    def _adopt(self, rows: Mapping[Key, Row], layout: Layout) -> list[Order]:
        """Take over the limits that an earlier agent has left. Returns the commands that resume
        other paused health checks. Those servers are not protected, which could end their
        connections: they may never have had checks."""
        for key, row in rows.items():
            if 0 < row.limit < NO_LIMIT and key not in self._spared:
                self._spared[key], self._limits[key] = LOOKS, Limit(row.limit, row.limit)
        if self._retries:  # not the first look
            return []
        paused = (key for key, row in rows.items() if not row.check and key not in self._spared)
        names = ("/".join(key) for key in paused if _is_checked(key, layout))
        return [Order(f"enable health {name}", any_answer=True) for name in names]

    async def _give_up(
        self, pid: int, silent: Mapping[Key, Place], rows: Mapping[Key, Row]
    ) -> list[Order]:
        """End the requests of *silent* servers that were protected, or whose next health check
        would end them. Returns the commands for protected ones whose connections remain."""
        used = [key for key in silent if rows[key].sessions]
        dead = [
            key
            for key in used
            if not key[0].endswith(TCP_END)
            and (key in self._spared or (rows[key].chances == 1 and _TIMED_OUT in rows[key].check))
        ]
        places = {silent[key] for key in dead}
        aborted = await asyncio.to_thread(self._abort, pid, places) if places else ()
        left = [key for key in used if key not in dead or silent[key] not in aborted]
        names = ["/".join(key) for key in left if key in self._spared]
        return [Order(f"shutdown sessions server {name}") for name in names]

    def _is_full(self, key: Key, row: Row) -> bool:
        """Whether the server has accepted no connection since the last check."""
        return _TIMED_OUT in row.check or row.retries > self._retries.get(key, row.retries)

    def _orders(self, key: Key, *, is_alive: bool, is_alone: bool) -> Iterator[Order]:
        """The commands for a server. The only server of a backend is not given up at once: it may
        be busy with clients of other nodes. Its health is checked again a little later."""
        name, looks = "/".join(key), self._spared.get(key)
        if looks is None and (is_alive or is_alone):
            self._spared[key] = LOOKS
            yield Order(f"disable health {name}")
        elif looks is not None and not is_alive:
            self._spared[key] = looks - 1
            if not is_alone or looks == 1:
                del self._spared[key]
                yield Order(f"enable health {name}")

    def _limited(self, key: Key, row: Row, answered: int, *, is_full: bool) -> Iterator[Order]:
        """The command that changes the limit of a protected server."""
        limit = self._limits.setdefault(key, Limit())
        before = limit.value
        if key in self._spared:
            limit.looked(row.sessions, answered, is_full=is_full)
        else:
            limit = Limit()
            del self._limits[key]
        if limit.value != before:
            yield Order(f"set maxconn server {'/'.join(key)} {limit.value or NO_LIMIT}")


def _is_checked(key: Key, layout: Layout) -> bool:
    """Whether the server should have health checks."""
    backend = layout.backends.get(key[0])
    return backend is not None and key[1] in backend.servers and backend.servers[key[1]].is_checked


def _alone(worker: Worker) -> frozenset[Key]:
    """Servers that are the only one of their backend."""
    wanted = [key for key, there in worker.servers.items() if not there.is_draining]
    counts = Counter(backend for backend, _ in wanted)
    return frozenset(key for key in wanted if counts[key[0]] == 1)


def read_rows(answer: str) -> Mapping[Key, Row]:
    """Parse the answer to `show stat` by its headings."""
    lines = answer.splitlines()
    heading = lines[0].removeprefix("# ").split(",") if lines else []
    found: dict[Key, Row] = {}
    for line in lines[1:]:
        row = dict(zip(heading, line.split(","), strict=False))
        if len(row) > 1 and row["svname"] != NOBODY:
            found[row["pxname"], row["svname"]] = Row(
                waiting=int(row["qcur"] or 0),
                sessions=int(row["scur"] or 0),
                retries=int(row["wretr"] or 0),
                check=row["check_status"],
                limit=int(row.get("slim") or 0),
                chances=int(row.get("check_health") or 0),
                is_down=row.get("status", "").startswith("DOWN"),
            )
    return found


def acknowledged(connections: str) -> frozenset[Place]:
    """The places with connections whose peer has acknowledged all sent data, a sign of life, from
    the text of /proc/net/tcp."""
    found: dict[Place, None] = {}
    for line in connections.splitlines():
        words = line.split()
        if len(words) > 8 and words[3] == _ESTABLISHED:
            retransmitted, unanswered = int(words[6], 16), int(words[8])
            if not retransmitted and not unanswered:
                found[_place_of(words[2])] = None
    return frozenset(found)


def answered_in(connections: str) -> Counter[Place]:
    """The number of connections that have received data from each place, from the text of
    /proc/net/tcp."""
    rows = (line.split() for line in connections.splitlines())
    established = (row for row in rows if len(row) > _ACK_DELAY and row[3] == _ESTABLISHED)
    return Counter(_place_of(row[2]) for row in established if int(row[_ACK_DELAY]))


def _connecting(connections: str) -> frozenset[Place]:
    """The places that have not answered an attempt to connect, from the text of /proc/net/tcp."""
    rows = (line.split() for line in connections.splitlines())
    return frozenset(_place_of(row[2]) for row in rows if row[3:4] == [_SYN_SENT])


def _place_of(text: str) -> Place:
    """Parse an address and a port as the kernel writes them: words of four bytes, each in reverse
    order."""
    address, _, port = text.rpartition(":")
    raw = bytes.fromhex(address)
    turned = b"".join(raw[at : at + 4][::-1] for at in range(0, len(raw), 4))
    # Not `socket.inet_ntop`: pysyncobj replaces it for the whole process with a faulty version.
    found = ipaddress.ip_address(turned)
    inner = found.ipv4_mapped if isinstance(found, ipaddress.IPv6Address) else None
    return Place(str(inner or found), int(port, 16))


def _connections() -> str:
    return "".join(path.read_text() for path in CONNECTIONS if path.exists())
