"""Counts the requests through the proxy, which logs each of them in a datagram.

The kernel drops datagrams that arrive faster than they are read. The rest still gives the share of
errors and the latency.
"""

import asyncio
import contextlib
import socket
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from itertools import islice
from time import monotonic
from typing import Final

from agent.network.layout import TCP_END, server_name, service_of
from agent.network.parts import NOBODY
from agent.network.proxy.grpc_calls import NO_DEADLINE, has_expired
from agent.network.route_table import Table
from orb.ids import ServiceKey
from orb.logs import Logger
from orb.routes import LATENCY_BOUNDS_MS, NO_REVISION, Traffic

NAME_BYTES: Final = 108
"""The proxy pads the names of abstract sockets to the full length of an address."""
BUFFER_BYTES: Final = 4 * 1024 * 1024
RETRY_SECONDS: Final = 5.0
"""The interval of attempts to take the socket's name while another program has it."""
LINES_PER_TURN_MAX: Final = 500
"""Datagrams that are read before other work gets its turn."""
LINE_BYTES_MAX: Final = 1_024
COUNTED_MAX: Final = 10_000
"""Revisions of services that are counted at the same time; further ones are ignored. Servers end a
session with more of them in one message."""
COLD_S: Final = 5.0
"""The latency of a task is ignored for this long after its first request: its caches are empty, and
a new version would always seem slower than the old one. The proxy also sends it fewer requests
during this time."""
SERVERS_MAX: Final = 20_000
"""Servers whose first request is remembered; beyond that the oldest count as new again."""
REVISIONS_MAX: Final = 50_000
"""Servers whose revisions are remembered; the oldest are dropped first."""
EXPIRED_MAX_US: Final = 15_000_000
"""A gRPC call that its client ends at a later deadline is no error: it may be a long poll. By then
`agent.network.unanswered` has seen it. A longer wait of another client is no response time."""
_BOUNDS_US: Final = tuple(bound * 1_000 for bound in LATENCY_BOUNDS_MS)
_ANSWERED: Final = frozenset({b"-", b"D", b"L"})
"""The termination state of a request whose target had sent response headers."""
_NO_HTTP: Final = b"PH"
"""The termination state of a request whose answer has no HTTP headers."""
_SENT: Final = _ANSWERED | {b"H"}
"""The termination state of a request that a server has got."""
_NO_SERVER: Final = "<NOSRV>"
"""The server of a request that the proxy has answered before it chose one."""
_GIVEN_UP: Final = b"499"
"""The status that stands for a request whose client has left before the answer. It is no error."""
_CONNECTING: Final = b"C"
"""The termination state of a request whose server accepted no connection."""

Revision = Callable[[ServiceKey, str], int | None]
"""Returns the revision of a server (`t7`) of a service; None: not known."""
log = Logger("traffic")


class Revisions:
    """The revisions of the proxy's current and recent servers."""

    def __init__(self) -> None:
        self._of: dict[str, int] = {}

    def remember(self, table: Table) -> None:
        """Add servers. Those that have left are kept: they still answer open requests."""
        for route in table.routes.values():
            for target in route.targets:
                name = server_name(target.task)
                self._of.pop(name, None)
                self._of[name] = target.revision
        for name in list(islice(self._of, max(0, len(self._of) - REVISIONS_MAX))):
            del self._of[name]

    def of(self, service: ServiceKey, server: str) -> int | None:  # noqa: ARG002 - part of the interface
        """The revision of a server; None: not known."""
        return self._of.get(server)


class TrafficLog:
    """Counts requests since the last `take`."""

    def __init__(self, revision: Revision, now: Callable[[], float] = monotonic) -> None:
        self._revision, self._now = revision, now
        self._first: dict[str, float] = {}
        """When each server got its first request."""
        self._spoken: frozenset[str] = frozenset()
        """The backends whose targets have answered by HTTP."""
        self._unspoken: frozenset[str] = frozenset()
        """The backends whose targets have answered a request by another protocol, such as SSH."""
        self._ended: set[tuple[ServiceKey, int]] = set()
        """The backends with ended TCP connections: short ones would go unnoticed otherwise."""
        self._counts: dict[tuple[ServiceKey, int], list[int]] = {}
        """Requests, errors and latency histogram."""
        self._expired: dict[tuple[ServiceKey, int], list[int]] = {}
        """The expired gRPC calls in each histogram."""
        self._retried: dict[tuple[ServiceKey, int], list[int]] = {}
        """The histogram of the requests that needed several attempts."""
        self._cancelled: Counter[tuple[ServiceKey, int]] = Counter()
        """The calls that are only load."""
        self._rescued: Counter[str] = Counter()
        """The requests of each backend that were answered after a failed attempt."""

    @property
    def is_empty(self) -> bool:
        """Whether nothing was counted."""
        return not (self._counts or self._ended or self._cancelled)

    def learned(self, known: frozenset[str]) -> frozenset[str]:
        """The backends that speak HTTP, given those *known* before."""
        return (known - self._unspoken) | self._spoken

    def keep_learned(self, services: Container[ServiceKey]) -> None:
        """Forget the protocols of other services. A new one with their name may speak another."""
        self._spoken = frozenset(one for one in self._spoken if service_of(one) in services)
        self._unspoken = frozenset(one for one in self._unspoken if service_of(one) in services)

    def add(self, line: bytes) -> None:
        """Count one request: `backend server status microseconds how-it-ended retries timeout
        lasted`. Former workers of Orb 0.1 omit the last two."""
        words = line.split()
        if len(words) not in {6, 8}:
            return
        if _has_left(words):
            words[2:4] = b"-", b"-"
        words[2:4] = _given_up(words) or words[2:4]
        words, expired_us = words[:6], _expired_after(words)
        backend, server = (word.decode(errors="replace") for word in words[:2])
        if backend.count(".") == 3 and _is_refused(server, status=words[2], ended=words[4]):
            self._count((service_of(backend), NO_REVISION), words)
            return
        key = self._key(backend.removesuffix(TCP_END), server)
        if key is not None and backend.endswith(TCP_END):
            if len(self._ended) < COUNTED_MAX:
                self._ended.add(key)
        elif key is not None:
            self._add_request(key, words, expired_us)

    def _add_request(
        self, key: tuple[ServiceKey, int], words: Sequence[bytes], expired_us: int | None
    ) -> None:
        if expired_us is not None:
            self._count_expired(key, words, expired_us)
        elif _is_cancelled(status=words[2], ended=words[4]):
            self._count_cancelled(key)
        else:
            self._count(key, words)

    def _count_expired(
        self, key: tuple[ServiceKey, int], words: Sequence[bytes], lasted_us: int
    ) -> None:
        """A gRPC call that got no answer until its deadline counts like a timeout of the proxy,
        unless its task is cold."""
        backend, server, status, _, _, retries = words
        # Any such call begins the warm-up, or a task that answers none would stay cold.
        is_warm = self._is_warm(server.decode(errors="replace"))
        if not is_warm or (lasted_us > EXPIRED_MAX_US and not status.isdigit()):
            self._count_cancelled(key)
            return
        self._count(key, (backend, server, b"504", b"%d" % lasted_us, b"sH", retries))
        if key in self._counts:
            expired = self._expired.setdefault(key, [0] * (len(_BOUNDS_US) + 1))
            expired[bisect_left(_BOUNDS_US, lasted_us)] += 1

    def _count(self, key: tuple[ServiceKey, int], words: Sequence[bytes]) -> None:
        backend, server, status, took, ended, retries = words
        # A client that left before a task had its request, or fell silent, is no fault.
        if not status.isdigit() and ended[:1] in {b"C", b"c", b"-"}:
            return
        if not self._hear(backend.decode(), status, ended):
            return
        counts = self._counts.get(key)
        if counts is None:
            if len(self._counts) >= COUNTED_MAX:
                return
            counts = self._counts[key] = [0] * (2 + len(_BOUNDS_US) + 1)
        counts[0] += 1
        if not status.isdigit() or int(status) >= 500:
            counts[1] += 1
        elif retries != b"0":
            self._rescued[backend.decode()] += 1
        if took.isdigit() and key[1] != NO_REVISION and self._is_timed(server.decode(), status):
            self._count_time(key, int(took), is_retried=retries != b"0")

    def _count_time(self, key: tuple[ServiceKey, int], took_us: int, *, is_retried: bool) -> None:
        """The time of a retried request counts apart: it includes the wait for other tasks."""
        bucket = bisect_left(_BOUNDS_US, took_us)
        if is_retried:
            self._retried.setdefault(key, [0] * (len(_BOUNDS_US) + 1))[bucket] += 1
        else:
            self._counts[key][2 + bucket] += 1

    def _count_cancelled(self, key: tuple[ServiceKey, int]) -> None:
        if key in self._cancelled or len(self._cancelled) < COUNTED_MAX:
            self._cancelled[key] += 1

    def _hear(self, name: str, status: bytes, ended: bytes) -> bool:
        """Record whether the target has answered by HTTP; errors that the proxy sends in its place
        do not count. Returns False if the target never speaks HTTP: then the client used the wrong
        protocol, and the request is not a failure."""
        # If a request breaks off, a status from 400 on may be the proxy's own in any state.
        is_theirs = status.isdigit() and (ended[:1] == b"-" or int(status) < 400)
        if is_theirs and ended[1:2] in _ANSWERED:
            if name not in self._spoken:
                self._spoken |= {name}
                self._unspoken -= {name}
        elif ended[:2] == _NO_HTTP and name not in self._spoken:
            self._unspoken |= {name}
            return False
        return True

    def take(self, sessions: Mapping[tuple[ServiceKey, int], int]) -> tuple[Traffic, ...]:
        """The counts and the open connections since the last call."""
        counts, self._counts = self._counts, {}
        ended, self._ended = self._ended, set()
        expired, self._expired = self._expired, {}
        retried, self._retried = self._retried, {}
        cancelled, self._cancelled = self._cancelled, Counter()
        nothing = [0] * (2 + len(_BOUNDS_US) + 1)
        return tuple(
            Traffic(
                service=key[0],
                revision=key[1],
                requests=(found := counts.get(key, nothing))[0],
                errors=found[1],
                latency_ms=tuple(found[2:]),
                sessions=sessions.get(key, 0) or int(key in ended),
                expired_ms=tuple(expired.get(key, ())),
                cancelled=cancelled[key],
                retried_ms=tuple(retried.get(key, ())),
            )
            for key in sorted({*counts, *sessions, *ended, *cancelled})[:COUNTED_MAX]
        )

    def take_rescued(self) -> Counter[str]:
        """The requests of each backend that were answered after a failed attempt, since the last
        call."""
        rescued, self._rescued = self._rescued, Counter()
        return rescued

    def has_warmed_up(self, server: str) -> bool:
        """Whether the latency of a server counts by now."""
        return server in self._first and self._is_warm(server)

    def _is_timed(self, server: str, status: bytes) -> bool:
        """Whether the time of a request counts. Clients that leave have a warm-up of their own:
        the others may still wait for the task's first answer."""
        if status != _GIVEN_UP:
            return self._is_warm(server)
        return self.has_warmed_up(server) or self._is_warm(f"{server} left")

    def _is_warm(self, server: str) -> bool:
        now = self._now()
        if len(self._first) >= SERVERS_MAX and server not in self._first:
            del self._first[next(iter(self._first))]
        return now - self._first.setdefault(server, now) >= COLD_S

    def _key(self, backend: str, server: str) -> tuple[ServiceKey, int] | None:
        if backend.count(".") != 3:
            return None
        service = service_of(backend)
        revision = self._revision(service, server)
        return None if revision is None else (service, revision)


def _has_left(words: Sequence[bytes]) -> bool:
    """Whether the status is the 400 that HAProxy gives to a client that has left: version 3 always,
    2.6 at services on demand. There (`CH`) a request without a deadline keeps it, because its
    wait is the only sign of a slow task."""
    _, _, status, _, ended, _, timeout = (*words, b"-")[:7]
    has_deadline = timeout not in {b"-", NO_DEADLINE.encode()}
    return status == b"400" and ended[:1] == b"C" and (ended[:2] != b"CH" or has_deadline)


def _is_cancelled(*, status: bytes, ended: bytes) -> bool:
    """Whether a client has left while a task had its request and had not answered."""
    return not status.isdigit() and ended[:1] == b"C" and ended[1:2] in _SENT


def _given_up(words: Sequence[bytes]) -> tuple[bytes, bytes] | None:
    """The status and microseconds of a request whose client has left while a task had it; None for
    others and for gRPC calls. With HTTP/2 that ends the request at once, so nothing else would show
    that the task is slow or overloaded."""
    _, _, status, _, ended, retries, timeout, lasted = (*words, b"-", b"-")[:8]
    is_own = retries == b"0" and lasted.isdigit()
    if not _is_cancelled(status=status, ended=ended) or not is_own or timeout != b"-":
        return None
    return _GIVEN_UP, lasted if int(lasted) <= EXPIRED_MAX_US else b"-"


def _expired_after(words: Sequence[bytes]) -> int | None:
    """The microseconds of a gRPC call that has failed at its deadline; None for other requests.
    Both sides know the deadline, so either may be the first to end the call."""
    _, _, status, _, ended, retries, timeout, lasted = (*words, b"-", b"-")[:8]
    has_failed = not status.isdigit() or int(status) >= 500
    is_own = ended[1:2] in _SENT and retries == b"0" and lasted.isdigit()
    return int(lasted) if has_failed and is_own and has_expired(timeout, int(lasted)) else None


def _is_refused(server: str, *, status: bytes, ended: bytes) -> bool:
    """Whether the proxy has answered with an error because it reached no task. A request that was
    sent in again through `NOBODY` is logged once more, and counts there."""
    is_last = server == _NO_SERVER or (server == NOBODY and ended[1:2] == _CONNECTING)
    return is_last and status.isdigit() and int(status) >= 500


async def listen(name: str, *readers: Callable[[bytes], None]) -> None:
    """Pass on the datagrams of the abstract socket *name* until cancelled; each reader takes the
    lines that are meant for it."""
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as mine:
        mine.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        await _bind(mine, name)

        def read() -> None:
            with contextlib.suppress(BlockingIOError):
                for _ in range(LINES_PER_TURN_MAX):
                    line = mine.recv(LINE_BYTES_MAX)
                    for add in readers:
                        add(line)

        loop.add_reader(mine, read)
        try:
            await asyncio.Event().wait()
        finally:
            loop.remove_reader(mine)


async def _bind(mine: socket.socket, name: str) -> None:
    """Take the name as soon as no other program has it. Without it, rollouts have no figures and
    services that are started on demand are not started."""
    is_told = False
    while True:
        try:
            mine.bind(abstract(name))
        except OSError as error:
            if not is_told:
                log.warning("requests are not counted: retrying", socket=name, why=error)
            is_told = True
            await asyncio.sleep(RETRY_SECONDS)
        else:
            return


def abstract(name: str) -> str:
    """An abstract socket address as the proxy pads it."""
    return f"\0{name}".ljust(NAME_BYTES, "\0")
