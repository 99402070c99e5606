"""Metrics that only the leader has: nodes, services, requests and tasks."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from controlplane.api.ended_servers import why_ended
from controlplane.api.look import Look
from controlplane.api.services import counting, why_nowhere
from controlplane.api.traffic import unanswered
from controlplane.metrics.latest import Total
from controlplane.state.counts import same_but_counts
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import Node, Release, SpecKey, State
from orb.lifecycle import NodeStatus, ReleaseStatus, TaskState
from orb.metric_tables import Distribution, Family, Kind, Row, Table, Value, single
from orb.metrics import TaskMetrics
from orb.resources import Resources
from orb.routes import LATENCY_BOUNDS_MS

SERVICE: Final = ("environment", "app", "service")
"""The labels of a service."""
BOUNDS_MS: Final = (5, 10, 20, 50, 100, 200, 300, 500, 1_000, 2_000, 5_000, 10_000)
"""Every second bound of the proxies' histogram: each bucket is a time series per revision."""
assert set(BOUNDS_MS) <= set(LATENCY_BOUNDS_MS), "buckets can only be added up"  # noqa: S101


def cluster_tables(look: Look, totals: Mapping[SpecKey, Total]) -> Iterator[Table]:
    """The metric families of the leader; those that alerts need come first."""
    state = look.state
    statuses = Counter(node.status for node in state.nodes.values())
    yield Table(
        ["status"],
        [Family("orb_nodes", "Nodes by state.")],
        [([one.name.lower()], [statuses[one]]) for one in NodeStatus],
    )
    yield single(
        "orb_foreign_nodes",
        "Nodes that try to connect but belong to another cluster.",
        len(look.of_others),
    )
    brake = int(state.brake_since is not None)
    yield single(
        "orb_brake_engaged",
        "1: more than half of the nodes are unreachable, evictions are paused.",
        brake,
    )
    yield single(
        "orb_failing_decisions",
        "Decisions that fail because of an internal error.",
        len(look.faults),
    )
    yield Table(["node"], _NODE, _nodes(look))
    yield Table(["node"], _PROXY, _proxies(look))
    yield Table(["node"], _PROBLEM, _problems(look))
    yield Table(SERVICE, _SERVICE, _services(look))
    yield Table(SERVICE, _LAG, _lags(look))
    yield Table(["environment", "app"], _APP, _apps(look))
    yield Table(["node", "path"], _DISK, _disks(look))
    tasks = Counter(task.state for task in list(state.tasks.values()))
    yield Table(
        ["state"],
        [Family("orb_tasks", "Tasks by state, including ended ones that are still kept.")],
        [([one.name.lower()], [tasks[one]]) for one in TaskState],
    )
    yield Table([*SERVICE, "revision"], _TRAFFIC, _traffic(totals))
    yield Table(["node"], _NODE_USE, _uses_of_nodes(look))
    restarts = "Tasks of the replica that replaced an ended one."
    yield Table(
        [*SERVICE, "replica"],
        [Family("orb_replica_restarts_total", restarts, Kind.COUNTER)],
        (
            ([*key[:3], str(key.number)], [one.restarts])
            for key, one in list(state.replicas.items())
        ),
    )
    yield Table([*SERVICE, "replica", "node"], _TASK, _tasks(look))


_NODE: Final = (
    Family("orb_node_up", "1: the agent of the node answers."),
    Family("orb_node_runtime_up", "1: its engine answered when the agent last reported."),
    Family("orb_node_schedulable", "1: the node accepts new tasks."),
    Family("orb_node_cpu_cores", "CPUs that the node offers."),
    Family("orb_node_cpu_reserved_cores", "CPUs that its tasks reserve."),
    Family("orb_node_memory_bytes", "Memory that the node offers."),
    Family("orb_node_memory_reserved_bytes", "Memory that its tasks reserve."),
    Family("orb_node_tasks", "Tasks on the node that have not ended."),
)


def _nodes(look: Look) -> Iterator[Row]:
    for name, node in list(look.state.nodes.items()):
        yield [name], _of_node(look, node)


def _of_node(look: Look, node: Node) -> list[Value]:
    offered, reserved = node.facts.capacity, look.state.reserved.get(node.name, Resources())
    return [
        int(node.status is NodeStatus.READY),
        int(not node.facts.trouble),
        int(node.schedulable),
        offered.milli_cpus / 1000,
        reserved.milli_cpus / 1000,
        offered.memory_bytes,
        reserved.memory_bytes,
        len(look.state.tasks_on_node.get(node.name, ())),
    ]


_PROBLEM: Final = (
    Family(
        "orb_node_problem", "1: its agent reports a problem, such as a read-only disk of volumes."
    ),
)


def _problems(look: Look) -> Iterator[Row]:
    """An engine that does not answer has a metric of its own."""
    for name, node in list(look.state.nodes.items()):
        usage = look.usage.get(name)
        yield [name], [int(bool(usage and usage.trouble) and not node.facts.trouble)]


_PROXY: Final = (
    Family("orb_node_proxy_problems", "Problems of its proxy, such as a port that is taken."),
)


def _proxies(look: Look) -> Iterator[Row]:
    """Requests that reach no proxy are not counted as errors, so only this tells of them."""
    proxies, is_missing = look.proxies, any(unanswered(look.state))
    for name in list(look.state.nodes):
        yield [name], [len(proxies.troubles.get(name, ())) + (name in proxies.late) + is_missing]


_NODE_USE: Final = (
    Family("orb_node_cpu_used_cores", "CPU in use."),
    Family("orb_node_memory_used_bytes", "Memory in use that cannot be reclaimed."),
    Family("orb_node_load1", "The load average of one minute."),
    Family("orb_node_cpu_pressure_ratio", "Share of 10 s in which a process waited for CPU."),
    Family("orb_node_memory_pressure_ratio", "The same for memory."),
    Family("orb_node_io_pressure_ratio", "The same for disks."),
    Family("orb_node_network_receive_bytes_per_second", "What the node receives."),
    Family("orb_node_network_transmit_bytes_per_second", "What the node sends."),
)


def _uses_of_nodes(look: Look) -> Iterator[Row]:
    for name, reported in list(look.metrics.nodes.items()):
        one = reported.metrics
        pressures = (one.cpu_pressure, one.memory_pressure, one.io_pressure)
        yield (
            [name],
            [
                one.cpu_millis / 1000,
                one.memory_bytes,
                one.load,
                *(None if pressure < 0 else pressure / 100 for pressure in pressures),
                one.received_bytes_s,
                one.sent_bytes_s,
            ],
        )


_DISK: Final = (
    Family("orb_node_disk_size_bytes", "A disk of the node that holds data."),
    Family("orb_node_disk_free_bytes", "Its free space."),
    Family("orb_node_disk_inodes_used_ratio", "The used share of its inodes; 0 if unknown."),
)


def _disks(look: Look) -> Iterator[Row]:
    for name, reported in list(look.metrics.nodes.items()):
        for disk in reported.metrics.disks:
            yield [name, disk.path], [disk.total_bytes, disk.free_bytes, disk.used_inodes_share]


_SERVICE: Final = (
    Family("orb_service_desired_replicas", "Desired replicas."),
    Family("orb_service_running_replicas", "Replicas with a running task."),
    Family("orb_service_ready_replicas", "Replicas that are ready or completed."),
    Family("orb_service_global", "1: it desires a replica on each suitable node, unless drained."),
    Family("orb_service_stopped", "1: a server has ended for good, or a global one has no node."),
)


def _services(look: Look) -> Iterator[Row | None]:
    for key in list(look.state.services):
        service = look.state.services.get(key)
        if service is not None and not is_outgoing(look.state, key):
            is_global = int(service.spec.is_global)
            for count in counting(look, service):
                if count is None:
                    yield None
                else:
                    stopped = int(
                        bool(why_ended(look, key, count) or why_nowhere(look, key, count))
                    )
                    yield key, [count.desired, count.running, count.ready, is_global, stopped]


_LAG: Final = (
    Family("orb_service_lag_unknown", "1: it autoscales by `lag`, and the measurements fail."),
)


def _lags(look: Look) -> Iterator[Row]:
    for key, service in list(look.state.services.items()):
        if service.spec.autoscale is not None and service.spec.autoscale.lag is not None:
            yield key, [int(key in look.unknown_lags)]


_APP: Final = (
    Family("orb_app_release_failed", "1: its current release has failed, or failures paused it."),
    Family(
        "orb_app_rollback_timestamp_seconds",
        "When its last automatic rollback began, if only numbers of replicas differ from that.",
    ),
)


def _apps(look: Look) -> Iterator[Row]:
    for key in list(look.state.apps):
        if (app := look.state.apps.get(key)) is not None:
            release = look.state.releases[key][app.release]
            is_halted = release.status is ReleaseStatus.PAUSED and not release.paused_by
            has_failed = is_halted or release.status is ReleaseStatus.FAILED
            yield key, [int(has_failed), _rollback_seconds(look.state, release)]


def _rollback_seconds(state: State, current: Release) -> int | None:
    """When the rollback began whose version has run ever since; None without one."""
    kept = state.releases[current.app].values()
    back = max((one for one in kept if one.automatic), key=lambda one: one.number, default=None)
    if back is None:
        return None
    later = (one for one in kept if one.number > back.number)
    return back.at // 1000 if all(same_but_counts(back.spec, one.spec) for one in later) else None


_TRAFFIC: Final = (
    Family(
        "orb_service_requests_total",
        "Requests to it through proxies. Revision 0 has those that reached no replica.",
        Kind.COUNTER,
    ),
    Family(
        "orb_service_errors_total",
        "Requests that ended with a status of 500 or more or no answer, and failed gRPC calls.",
        Kind.COUNTER,
    ),
    Family("orb_service_open_requests", "Requests and connections that are open at proxies."),
    Family(
        "orb_service_request_duration_seconds",
        "How long requests took.",
        Kind.HISTOGRAM,
        [bound / 1000 for bound in BOUNDS_MS],
    ),
)


def _traffic(totals: Mapping[SpecKey, Total]) -> Iterator[Row]:
    for (service, revision), total in list(totals.items()):
        latency = Distribution(_merged(total.latency))
        yield [*service, str(revision)], [total.requests, total.errors, total.open, latency]


def _merged(counts: list[int]) -> list[int]:
    """The proxies' counts, merged into the buckets of BOUNDS_MS."""
    merged, waiting = [], 0
    for bound, count in zip(LATENCY_BOUNDS_MS, counts, strict=False):
        waiting += count
        if bound in BOUNDS_MS:
            merged.append(waiting)
            waiting = 0
    return [*merged, waiting + counts[-1]]


_TASK: Final = (
    Family("orb_task_cpu_used_cores", "CPU in use."),
    Family(
        "orb_task_cpu_throttled_ratio", "Share of the time in which its CPU limit throttled it."
    ),
    Family("orb_task_memory_used_bytes", "Memory in use that cannot be reclaimed."),
    Family("orb_task_memory_limit_bytes", "Its memory limit."),
    Family("orb_task_network_receive_bytes_per_second", "What it receives."),
    Family("orb_task_network_transmit_bytes_per_second", "What it sends."),
    Family("orb_task_disk_read_bytes_per_second", "What it reads from disks."),
    Family("orb_task_disk_written_bytes_per_second", "What it writes to disks."),
    Family("orb_task_processes", "Its processes."),
    Family(
        "orb_task_oom_kills_total", "Processes killed because of the memory limit.", Kind.COUNTER
    ),
)


def _tasks(look: Look) -> Iterator[Row]:
    """The usage of tasks; of two tasks of a replica on one node, the newer one."""
    for number, used in sorted(look.metrics.tasks.items()):
        task = look.state.tasks.get(number)
        if task is not None and task.node is not None:
            key = task.replica
            yield [*key[:3], str(key.number), task.node], _of_task(used)


def _of_task(used: TaskMetrics) -> list[Value]:
    return [
        used.cpu_millis / 1000,
        used.throttled_share,
        used.memory_bytes,
        used.memory_limit_bytes or None,
        used.received_bytes_s,
        used.sent_bytes_s,
        used.read_bytes_s,
        used.written_bytes_s,
        used.processes,
        used.oom_kills,
    ]
