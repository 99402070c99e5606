"""Measures the load of services that autoscale; only in the leader's memory.

Requests count when they arrive: the answered ones, plus the increase of those in progress. So an
overloaded service does not seem to have just enough load.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import islice
from math import ceil
from statistics import median
from typing import Final

from controlplane.autoscale.load import START_S, Load, Metric, Workload
from controlplane.autoscale.targets import cpu_target, memory_target
from controlplane.metrics.backlog import Backlog, bounds_at
from controlplane.metrics.latency import Latency
from controlplane.metrics.proxy_counts import ProxyCount
from controlplane.routing.traffic import REPORT_MS
from controlplane.state.homes import absent_numbers
from controlplane.state.tables import Service, State, Task
from controlplane.state.view import View
from orb.autoscale import Autoscale, Lag
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import NodeStatus
from orb.routes import NO_REVISION, Traffic
from orb.work import HEARTBEAT_EVERY_MS

MINUTE_MS: Final = 60_000
USAGE_MS: Final = 10_000
"""How often agents measure the usage of tasks."""
SILENT_MS: Final = 5_000
"""After this silence of a node, its counts are unknown."""
START_MS_MAX: Final = 300_000
"""A longer start of a replica is ignored in the estimate for the next one."""
RATE_MIN: Final = 5.0
"""With fewer requests per second, the CPU per request is not estimated."""
MORE: Final = 1.3
"""The factor from which more requests are not treated as chance."""
STARTS: Final = 5
"""Replicas from which the start time of the next one is estimated."""
TURN_MIN: Final = 50
"""At least this many services are sampled in a pass, …"""
TURNS: Final = 6
"""… or this fraction of all: a pass runs every 250 ms and should not process everything."""
_STEADY: Final = 0.02
"""The minimum relative variation of CPU and memory."""


@dataclass(slots=True)
class _Record:
    """The data of a service that autoscales."""

    workload: Workload = field(default_factory=Workload)
    proxies: dict[NodeName, ProxyCount] = field(default_factory=dict)
    latency: Latency = field(default_factory=Latency)
    backlog: Backlog = field(default_factory=Backlog)
    wanted: tuple[int, int] | None = None
    """The replicas, and the backlog allowed for each; None if the service does not scale by lag."""
    lag: Lag | None = None
    """The queue that the measurements of waiting work are of."""
    sampled_at: Millis = Millis(0)
    is_by_latency: bool = False
    replicas: int = 0
    """The wanted replicas at the last sample."""
    keep_s: float = 0.0
    """How long peaks are remembered, in seconds."""
    bounds_of: tuple[int, Autoscale] | None = None
    """The minute and the spec for which the limits were evaluated."""
    used_at: Millis = Millis(0)
    """When CPU and memory were last sampled."""
    rates: deque[float] = field(default_factory=lambda: deque(maxlen=USAGE_MS // REPORT_MS))
    """Requests per second during one measurement of CPU."""
    cpu_for: tuple[float, float] | None = None
    """The last measured CPU, and the requests per second at that time."""

    def note_lag(self, lag: Lag | None) -> None:
        """Drop what another queue has said. Its answer may still arrive after a release."""
        if lag is None or self.lag not in {None, lag}:
            self.workload.useful, self.backlog = None, Backlog()
            self.workload.loads.pop(Metric.LAG, None)
        self.lag = lag

    def note_replicas(self, service: Service) -> None:
        """Drop samples that follow from a higher number of replicas. Those of memory and lag are
        not too high for a number that autoscaling has chosen."""
        if service.spec.replicas < self.replicas:
            self.workload.loads.pop(Metric.LATENCY, None)
            if service.choice is not None and service.choice.author:
                self.workload.loads.pop(Metric.MEMORY, None)
                if Metric.LAG in self.workload.loads:  # a missing one would stop all adding
                    self.workload.loads[Metric.LAG] = Load()
        self.replicas = service.spec.replicas

    def note_cpu(self, now: Millis) -> None:
        """Record the request rate during the last measurement of CPU."""
        load = self.workload.loads.get(Metric.CPU)
        newest = None if load is None else load.newest
        is_new = newest is not None and newest[0] == now / 1000
        if newest is not None and is_new and len(self.rates) == self.rates.maxlen:
            self.cpu_for = (newest[1], sum(self.rates) / len(self.rates))


class Workloads:
    """Samples the load of each autoscaling service every two seconds from the nodes' reports."""

    def __init__(self) -> None:
        self.known: dict[ServiceKey, Workload] = {}
        """The loads of services sampled in this pass, and of those for which requests wait; for the
        others there is nothing new to decide."""
        self._records: dict[ServiceKey, _Record] = {}
        """The records; the one sampled longest ago comes first."""
        self._sampled_at = Millis(0)

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        self.known.clear()
        self._records, self._sampled_at = {}, Millis(0)

    def counted(self, node: NodeName, traffic: Iterable[Traffic], now: Millis) -> None:
        """Record what the proxy of a node has counted since its last report. Refused requests
        are no load: more replicas would not answer them, and their clients repeat them."""
        sums: dict[ServiceKey, tuple[int, int]] = {}
        for one in traffic:
            record = self._records.get(one.service)
            if record is not None and one.revision != NO_REVISION:
                if record.is_by_latency:
                    record.latency.add(one.latency_ms)
                if record.is_by_latency and one.retried_ms:
                    record.latency.add_retried(one.retried_ms, now)
                requests, sessions = sums.get(one.service, (0, 0))
                requests += one.requests + one.cancelled
                sums[one.service] = (requests, sessions + one.sessions)
        for service, (requests, sessions) in sums.items():
            proxies = self._records[service].proxies
            old = proxies.get(node)
            since = REPORT_MS if old is None else now - old.at
            seconds = (since if REPORT_MS / 2 < since < REPORT_MS * 3 / 2 else REPORT_MS) / 1000
            more = 0 if old is None else sessions - old.under_way
            arrived = max(0, requests + more) / seconds
            proxies[node] = ProxyCount(now, arrived, sessions)
            if arrived or sessions:  # on a slow leader, the count may expire before a sample
                self._records[service].workload.idle_since_s = None

    def waiting(
        self, service: ServiceKey, amount: float | None, most: int | None, now: Millis
    ) -> None:
        """Record the waiting work (None if unknown) and the most replicas that are of use."""
        record = self._records.get(service)
        if record is None:
            return
        load = record.workload.loads.setdefault(Metric.LAG, Load())
        if amount is not None or most is not None:  # the limit changes rarely, but commands fail
            record.workload.useful = most
        if amount is None or record.wanted is None:
            load.interrupt()
            return
        record.workload.backlog = amount
        replicas, target = record.wanted
        least = target * record.backlog.least(now, amount, target, replicas)
        load.add(now / 1000, max(amount, least), (amount * _STEADY) ** 2, record.keep_s)

    def sample(self, view: View, now: Millis) -> None:
        """Sample the services whose turn it is."""
        if now < self._sampled_at - REPORT_MS:
            self.clear()  # the clock was set back, so all data seems to be from the future
        self._sampled_at = now
        self._know_services(view.state, now)
        self.known.clear()
        turn = self._turn(now)
        if turn:
            are_heard, can_call = _are_proxies_heard(view, now), _can_call(view.state)
            for key in turn:
                record = self._records[key] = self._records.pop(key)
                record.sampled_at = now
                self.known[key] = record.workload
                _sample(record, view, key, now, is_whole=are_heard)
                record.workload.can_wake = can_call
                if not can_call:
                    record.workload.idle_since_s = None
        for key in view.waiting:
            if key in self._records:
                self.known[key] = self._records[key].workload
                self.known[key].idle_since_s = None  # a client that gives up is never counted

    def _know_services(self, state: State, now: Millis) -> None:
        """Create records for services that autoscale, and drop others. Their samples of CPU and
        memory are spread over time."""
        for key, service in state.services.items():
            if service.spec.autoscale is None:
                self._records.pop(key, None)
            elif key not in self._records:
                later = len(self._records) * REPORT_MS % USAGE_MS
                self._records[key] = _Record(used_at=Millis(now - USAGE_MS + later))
        for key in [key for key in self._records if key not in state.services]:
            del self._records[key]

    def _turn(self, now: Millis) -> Sequence[ServiceKey]:
        """The services that were sampled longest ago, if that is long enough."""
        most = max(TURN_MIN, ceil(len(self._records) / TURNS))
        first = islice(self._records.items(), most)
        return [key for key, record in first if now - record.sampled_at >= REPORT_MS]


def _sample(record: _Record, view: View, key: ServiceKey, now: Millis, *, is_whole: bool) -> None:
    """Sample one service. *is_whole* tells whether all proxies have reported."""
    service = view.state.services[key]
    autoscale = service.spec.autoscale
    if autoscale is None:
        return
    record.keep_s = autoscale.down_after_ms / 1000
    record.is_by_latency = autoscale.latency_ms is not None
    lag = autoscale.lag
    record.note_lag(lag)
    record.note_replicas(service)
    record.wanted = None if lag is None else (_able_to_run(view.state, service), lag.target)
    _take_time(record, autoscale, now)
    _take_requests(record, view.state, service, now, is_whole=is_whole)
    if now - record.used_at >= USAGE_MS:
        record.used_at = now
        _take_usage(record.workload, view, service, autoscale, now)
        record.note_cpu(now)


def _able_to_run(state: State, service: Service) -> int:
    """The number of replicas that can take load. The policy adds the others to what it needs."""
    return service.spec.replicas - len(absent_numbers(state, service))


def _are_proxies_heard(view: View, now: Millis) -> bool:
    """Whether every proxy that may receive requests has reported recently. Only heartbeats may be
    further apart under overload: counts expire as usual, and missing ones look like no load."""
    nodes = view.state.nodes.values()
    proxies = [one for one in nodes if one.facts.proxy and one.status is not NodeStatus.DOWN]
    silent_ms = SILENT_MS + HEARTBEAT_EVERY_MS * (view.patience - 1)
    return bool(proxies) and all(
        node.status is NodeStatus.READY and now - view.heard.get(node.name, Millis(0)) < silent_ms
        for node in proxies
    )


def _can_call(state: State) -> bool:
    """Whether all proxies hold requests until a service has a task, and report that; those of older
    agents reject them."""
    return all(node.facts.can_hold for node in state.nodes.values() if node.facts.proxy)


def _take_time(record: _Record, autoscale: Autoscale, now: Millis) -> None:
    """Evaluate the scheduled limits once a minute."""
    bounds_of = (now // MINUTE_MS, autoscale)
    if autoscale.schedule and record.bounds_of != bounds_of:
        record.bounds_of = bounds_of
        record.workload.least, record.workload.most = bounds_at(autoscale, now)
    elif not autoscale.schedule:
        record.workload.least = record.workload.most = record.bounds_of = None


def _take_requests(
    record: _Record, state: State, service: Service, now: Millis, *, is_whole: bool
) -> None:
    autoscale = service.spec.autoscale
    if autoscale is None:
        return
    for node in [node for node, one in record.proxies.items() if now - one.at >= SILENT_MS]:
        del record.proxies[node]
    rate = sum(one.rate(now) for one in record.proxies.values())
    is_asked = any(one.arrived or one.under_way for one in record.proxies.values())
    _note_idle(record.workload, now, is_idle=is_whole and not is_asked)
    if autoscale.cpu is not None:
        _foresee_cpu(record, autoscale, now, rate)
    record.rates.append(rate)
    if autoscale.requests is not None or autoscale.latency_ms is not None:
        tasks = _ready_tasks(state, service.key)
        ready = min(service.spec.replicas, len({task.replica for task in tasks}))
        counts = (len(tasks), ready, service.spec.replicas)
        _take_answers(record, autoscale, counts, now, rate, is_whole=is_whole)


def _take_answers(
    record: _Record,
    autoscale: Autoscale,
    counts: tuple[int, int, int],
    now: Millis,
    rate: float,
    *,
    is_whole: bool,
) -> None:
    """Sample the request rate and response times. *counts*: ready tasks, ready replicas, and
    wanted replicas."""
    tasks, ready, wanted = counts
    if wanted and not ready:
        is_whole = False  # refused requests are not part of the rate
    if autoscale.requests is not None:
        chance = max(1.0, rate) * 1000 / REPORT_MS
        _add(record.workload, Metric.REQUESTS, now, (rate, chance), autoscale, is_whole=is_whole)
    if autoscale.latency_ms is not None:
        needed = record.latency.needed(now, autoscale.latency_ms, ready, rate, tasks - ready)
        record.workload.p99_ms = record.latency.p99_ms
        if needed is None:
            record.workload.loads.setdefault(Metric.LATENCY, Load()).interrupt()
            return
        if ready < wanted and needed > ready:
            is_whole = False  # the few ready replicas are overloaded
        sample = (needed, (needed * _STEADY) ** 2)
        _add(record.workload, Metric.LATENCY, now, sample, autoscale, is_whole=is_whole)


def _foresee_cpu(record: _Record, autoscale: Autoscale, now: Millis, rate: float) -> None:
    """Estimate the CPU for an increase of requests before it is measured."""
    if record.cpu_for is None or now - record.used_at >= USAGE_MS:
        return
    used, usual = record.cpu_for
    if usual >= RATE_MIN and rate > MORE * usual:
        foreseen = used * rate / usual
        sample = (foreseen, foreseen**2 * REPORT_MS / 1000 / rate)
        _add(record.workload, Metric.CPU, now, sample, autoscale, is_whole=True)


def _note_idle(workload: Workload, now: Millis, *, is_idle: bool) -> None:
    if not is_idle:
        workload.idle_since_s = None
    elif workload.idle_since_s is None:
        workload.idle_since_s = now / 1000


def _take_usage(
    workload: Workload, view: View, service: Service, autoscale: Autoscale, now: Millis
) -> None:
    """Sample the usage of replicas that have been ready for a while: a start costs more. Two tasks
    of a replica, as in a rollout, share its work, but each needs the whole memory."""
    tasks = _ready_tasks(view.state, service.key)
    workload.start_s = _start_s(tasks)
    serving = [
        task
        for task in tasks
        if task.ready_since is not None and now - task.ready_since > 2 * USAGE_MS
    ]
    count = len({task.replica for task in serving})
    known = [task for task in serving if task.id in view.usage]
    cpu: dict[ReplicaKey, int] = {}
    memory: dict[ReplicaKey, int] = {}
    for task in known:
        key, used = task.replica, view.usage[task.id]
        cpu[key] = cpu.get(key, 0) + used.cpu_millis
        memory[key] = max(memory.get(key, 0), used.memory_bytes)
    for metric, target, amounts in (
        (Metric.CPU, cpu_target(autoscale.cpu, service.spec.task), cpu.values()),
        (Metric.MEMORY, memory_target(autoscale.memory, service.spec.task), memory.values()),
    ):
        if target is None:
            continue
        if amounts:
            # Replicas that are about to go leave their work to the others, but not their memory.
            counted = count if metric is Metric.CPU else min(count, service.spec.replicas)
            total = sum(amounts) / len(amounts) * counted
            chance = (total * _STEADY) ** 2
            # If the few ready replicas are overloaded, the load of the others is unknown.
            hides = count < service.spec.replicas and total > target * count
            is_whole = len(known) == len(serving) and not hides
            _add(workload, metric, now, (total, chance), autoscale, is_whole=is_whole)
        elif metric in workload.loads:
            workload.loads[metric].interrupt()


def _add(
    workload: Workload,
    metric: Metric,
    now: Millis,
    sample: tuple[float, float],
    autoscale: Autoscale,
    *,
    is_whole: bool,
) -> None:
    load = workload.loads.setdefault(metric, Load())
    load.add(now / 1000, *sample, autoscale.down_after_ms / 1000)
    if not is_whole:
        load.interrupt()


def _ready_tasks(state: State, key: ServiceKey) -> Sequence[Task]:
    tasks = (task for replica in state.replicas_in(key) for task in state.tasks_in(replica.key))
    return [task for task in tasks if task.ready and task.wanted]


def _start_s(tasks: Sequence[Task]) -> float:
    """The median start time of the newest tasks, in seconds."""
    newest = sorted(tasks, key=lambda task: task.created_at)[-STARTS:]
    took = [
        task.served_since - task.created_at
        for task in newest
        if task.served_since is not None and task.served_since - task.created_at < START_MS_MAX
    ]
    return (median(took) + REPORT_MS) / 1000 if took else START_S
