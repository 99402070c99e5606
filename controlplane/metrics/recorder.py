"""Records the history of metrics: the leader stores a moment every ten seconds, and the other
servers copy it.

A moment has a row for each node and service.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from controlplane.metrics.copying import Ask, copy_from
from controlplane.metrics.database import FINE_S, Table
from controlplane.metrics.latest import Latest, Reported
from controlplane.metrics.packing import MISSING
from controlplane.metrics.store import Store
from controlplane.raft.log import Log, LogStatus, Role
from controlplane.routing.traffic import SLICE_MS, Slice, by_service, percentile
from controlplane.state.tables import Task
from controlplane.state.view import Measured, View
from orb.clock import Clock
from orb.errors import Unavailable
from orb.ids import Millis, NodeName, ServerName, ServiceKey, TaskId
from orb.lifecycle import RUNNING
from orb.logs import Logger
from orb.metric_history import METRICS, NODE, SERVICE
from orb.metrics import NodeMetrics, TaskMetrics

COPY_AFTER_S: Final = 2.0
"""How long after each moment the other servers request it, in seconds."""
HEARD_ALL_MS: Final = 10_000
"""A new leader records nothing before this time: not all nodes have reported to it."""
FAILURES_TOLD: Final = 6
"""More failures in a row than a change of leader explains (a minute); a warning is logged."""

log = Logger("metrics")

SILENT_MS_MAX: Final = 2 * FINE_S * 1000
"""An older report does not count: the graph of the node ends there."""
SLICES: Final = FINE_S * 1000 // SLICE_MS
"""Slices of traffic in a moment."""


class Leading(Protocol):
    """The leader's data that the recorder reads."""

    @property
    def metrics(self) -> Latest:
        """The newest reports of nodes."""
        ...

    @property
    def leads(self) -> bool:
        """Whether this server leads."""
        ...

    @property
    def view(self) -> View:
        """The view of the state, with the start of this server's leadership."""
        ...

    def counted(self, slices: int) -> list[Slice]:
        """The proxies' counts in the last completed slices."""
        ...


Addresses = Callable[[LogStatus], Mapping[ServerName, str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Known:
    """Copies of the leader's current data, which another thread can read."""

    now: Millis
    nodes: Mapping[NodeName, Reported]
    used: Mapping[TaskId, TaskMetrics]
    tasks: Mapping[TaskId, Task]
    services: Sequence[ServiceKey]
    traffic: Sequence[Slice]
    """The last SLICES completed slices."""


class Recorder:
    """Fills the store of one server."""

    def __init__(
        self,
        store: Store,
        leader: Leading,
        agreement: Log,
        others: tuple[Addresses, Ask],
        clock: Clock,
    ) -> None:
        """*others* has the addresses of the servers and a function that asks one."""
        self._store, self._leader = store, leader
        self._agreement, self._clock = agreement, clock
        self._addresses, self._ask = others
        self._failures = 0
        """Consecutive attempts in which no server answered."""
        self._asked_in = (0, 0)
        """The term in which *_to_ask* was filled, and the number of files replaced by then."""
        self._to_ask: list[ServerName] = []
        """Servers that may have moments that this one lacks, while it leads."""

    async def run(self) -> None:
        """Record the history until cancelled; then close it. Errors never end it."""
        try:
            while True:
                now = self._clock.now() / 1000
                await self._clock.sleep(FINE_S - now % FINE_S)
                try:
                    await self._one_turn()
                except Exception as error:  # noqa: BLE001 - the history is not worth a server
                    log.failure("a gap in the history of metrics", error)
        finally:
            await self._store.close()

    async def _one_turn(self) -> None:
        status = self._agreement.status()
        if self._leader.leads:
            await self._record()
            await self._ask_others(status)
        elif status.leader is not None:
            await self._clock.sleep(COPY_AFTER_S)
            await self._copy(status.leader, status)

    async def _record(self) -> None:
        now = self._clock.now()
        view = self._leader.view
        if now - view.leading_since >= HEARD_ALL_MS * view.patience:
            known = self._known(now)
            at = now // 1000 // FINE_S * FINE_S - FINE_S
            await self._store.record(at, lambda: sample(known))

    async def _ask_others(self, status: LogStatus) -> None:
        """At the start of its term, and after its file was damaged, copy missing moments from other
        servers."""
        if (current := (status.term, self._store.replaced)) != self._asked_in:
            others = [one.name for one in status.members if one.role is not Role.LEADER]
            self._asked_in, self._to_ask = current, others
        if self._to_ask and not await self._copy(self._to_ask[0], status):
            del self._to_ask[0]

    async def _copy(self, name: ServerName, status: LogStatus) -> int:
        """Copy moments from a server; returns their number."""
        address = self._addresses(status).get(name, "")
        try:
            copied = await copy_from(address, self._store, self._ask, self._clock) if address else 0
        except (Unavailable, OSError) as error:
            self._failures += 1
            if self._failures == FAILURES_TOLD:
                log.warning(
                    "the history of metrics cannot be copied from another server",
                    server=name,
                    why=error,
                    remedy=f"allow the servers to reach each other at {address}",
                )
            return 0
        if self._failures >= FAILURES_TOLD:
            log.info("the history of metrics is copied again", server=name)
        self._failures = 0
        return copied

    def _known(self, now: Millis) -> Known:
        latest, state = self._leader.metrics, self._leader.view.state
        return Known(
            now=now,
            nodes=dict(latest.nodes),
            used=dict(latest.tasks),
            tasks=dict(state.tasks),
            services=list(state.services),
            traffic=self._leader.counted(SLICES),
        )


def name_of(service: ServiceKey) -> str:
    """The name of a service in the history."""
    return "/".join(service)


def sample(known: Known) -> list[Table]:
    """The tables of the current moment."""
    since = known.now - SILENT_MS_MAX
    nodes = {
        str(name): _of_node(one.metrics) for name, one in known.nodes.items() if one.at >= since
    }
    return [
        Table.of(NODE, list(METRICS[NODE]), nodes),
        Table.of(SERVICE, list(METRICS[SERVICE]), dict(_services(known, since))),
    ]


def _of_node(node: NodeMetrics) -> Sequence[float]:
    """The values of a node in the order of METRICS."""
    pressures = (node.cpu_pressure, node.memory_pressure, node.io_pressure)
    return (
        *(node.cpu_millis / 1000, node.memory_bytes, node.load),
        *(one if one >= 0 else MISSING for one in pressures),
        *(node.received_bytes_s, node.sent_bytes_s),
        min((disk.free_bytes for disk in node.disks), default=MISSING),
    )


def _services(known: Known, since: int) -> Iterator[tuple[str, Sequence[float]]]:
    ready = dict.fromkeys(known.services, 0)
    running = dict.fromkeys(known.services, 0)
    used: dict[ServiceKey, list[TaskMetrics]] = {}
    for task in known.tasks.values():
        service = task.replica.owner
        if task.state is RUNNING and service in ready:
            running[service] += 1
            ready[service] += task.ready
            metrics = known.used.get(task.id)
            if metrics is not None and metrics.at >= since:
                used.setdefault(service, []).append(metrics)
    traffic = by_service(known.traffic)
    for service in known.services:
        is_known = service in used or not running[service]
        amounts = _sums(used.get(service, ())) if is_known else (MISSING,) * 6
        yield name_of(service), (ready[service], *amounts, *_of_traffic(traffic.get(service)))


def _sums(tasks: Iterable[TaskMetrics]) -> Sequence[float]:
    cpu_millis = memory = received = sent = read = written = 0
    for task in tasks:
        cpu_millis += task.cpu_millis
        memory += task.memory_bytes
        received += task.received_bytes_s
        sent += task.sent_bytes_s
        read += task.read_bytes_s
        written += task.written_bytes_s
    return cpu_millis / 1000, memory, received, sent, read, written


def _of_traffic(counted: Measured | None) -> Sequence[float]:
    """Requests and errors per second, and two percentiles."""
    if counted is None:
        return 0, 0, MISSING, MISSING
    half, most = (percentile(counted.latency_ms, share) for share in (0.5, 0.99))
    return (
        counted.requests / FINE_S,
        counted.errors / FINE_S,
        MISSING if half is None else half,
        MISSING if most is None else most,
    )
