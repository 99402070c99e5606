"""Validates what agents send: it must concern their own node and fit into the log."""

import re
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from operator import le
from typing import Final

from orb.address_blocks import OFF, ROUTED_MAX, container_network, is_ip, span_of
from orb.errors import InvalidInput
from orb.ids import NodeName
from orb.metrics import UNKNOWN, MetricsReport, NodeMetrics, TaskMetrics
from orb.passwords import discreet
from orb.routes import LATENCY_BOUNDS_MS, Seen, Traffic
from orb.work import (
    IPS_MAX,
    MESSAGE_CHARACTERS_MAX,
    REPORT_FOLDERS_MAX,
    REPORT_PORTS_MAX,
    NodeFacts,
    Report,
)

FACTS_BYTES_MAX: Final = 64 * 1024
"""The size of the facts about a machine; larger ones are refused."""
ID_CHARACTERS_MAX: Final = 256
"""The longest name of a container, image or address in a report; a longer one is refused."""
PORTS_MAX: Final = REPORT_PORTS_MAX
"""Ports in one report; more are refused."""
FOLDERS_MAX: Final = REPORT_FOLDERS_MAX
"""Folders with data in one report; more are refused."""
PATH_CHARACTERS_MAX: Final = 4_096
"""The longest path of such a folder, which is the limit of Linux."""
TROUBLES_MAX: Final = 1_000
"""Errors that one proxy reports; more are refused."""
TROUBLE_CHARACTERS_MAX: Final = 300
"""The longest error message; a longer one is cut."""
NAME_CHARACTERS_MAX: Final = 63
BUSY_MAX: Final = 10_000
"""Tasks that a proxy may report as busy; more are refused."""
COUNTS_PER_MESSAGE_MAX: Final = 10_000
"""Services and revisions in one report of traffic; more are refused."""
TASKS_MEASURED_MAX: Final = 10_000
"""Tasks in one report of metrics; more are refused."""
DISKS_MAX: Final = 1_000
"""Disks of one node; more are refused."""
COUNT_MAX: Final = 2**53
_MACHINE: Final = re.compile(r"([0-9a-f]{1,32}-[0-9a-f]{1,32})?")
BYTES_PER_CHARACTER: Final = 4
"""The maximum in UTF-8."""
RECORD_BYTES: Final = 256
"""An upper limit for a port or facts without their texts."""
REPORT_BYTES: Final = 384
"""The same for a report."""


def checked_facts(facts: NodeFacts, node: NodeName) -> NodeFacts:
    """The facts, if they are plausible for *node*. Raises InvalidInput."""
    if facts.name != node:
        raise InvalidInput(
            f"the agent has the name {facts.name!r}, but its certificate is for {node!r}",
            remedy="set `name` in the agent's configuration to the name in its certificate",
        )
    if not _MACHINE.fullmatch(facts.machine):
        raise InvalidInput(f"the agent of {node} sent an invalid machine identity")
    if size_of_facts(facts) > FACTS_BYTES_MAX:
        raise InvalidInput(f"the facts of {node} take more than {FACTS_BYTES_MAX} bytes")
    amounts = (facts.capacity.milli_cpus, facts.capacity.memory_bytes, facts.disk_bytes)
    if min(*amounts, *facts.capacity.devices.values()) < 0:
        raise InvalidInput(f"{node} reports a negative amount")
    if len(facts.routed) > ROUTED_MAX or not all(map(_is_network, facts.routed)):
        raise InvalidInput(f"{node} says in a way that none does which networks it reaches")
    if len(facts.ips) > IPS_MAX or not all(map(is_ip, facts.ips)):
        raise InvalidInput(f"{node} reports invalid IP addresses, or more than {IPS_MAX}")
    if facts.container_network and not _is_container_network(facts.container_network):
        raise InvalidInput(f"{node} reports an invalid container network")
    return facts


def _is_container_network(text: str) -> bool:
    try:
        return container_network(text) == text != OFF
    except ValueError:
        return False


def _is_network(text: str) -> bool:
    try:
        span_of(text)
    except ValueError:
        return False
    return True


def checked_report(report: Report) -> Report:
    """The report, with a long message cut. Raises InvalidInput."""
    texts = (
        report.container_id,
        report.image_id,
        *(port.address for port in report.ports),
        *(port.direct for port in report.ports),
    )
    if len(report.ports) > PORTS_MAX or max(map(len, texts)) > ID_CHARACTERS_MAX:
        raise InvalidInput(f"the report of task {report.task} is too large")
    for folders in _folders(report):
        if len(folders) > FOLDERS_MAX or max(map(len, folders), default=0) > PATH_CHARACTERS_MAX:
            raise InvalidInput(f"the report of task {report.task} is too large")
    if not report.message:
        return report
    return replace(report, message=_hidden(report.message[:MESSAGE_CHARACTERS_MAX]))


@lru_cache(maxsize=1024)  # it costs more than the rest of a report, and replicas fail alike
def _hidden(message: str) -> str:
    """Older agents send passwords."""
    return discreet(message)[:MESSAGE_CHARACTERS_MAX]


def _folders(report: Report) -> tuple[tuple[str, ...], ...]:
    return report.keeps or (), report.made_paths, report.missing_paths, report.found_paths


def of_own_blocks(report: Report, blocks: Sequence[str]) -> Report:
    """The report without container addresses outside of the node's *blocks*: they would receive
    requests for other containers."""
    if not any(port.direct for port in report.ports):
        return report
    ports = (
        port if _is_in(port.direct, blocks) else replace(port, direct="") for port in report.ports
    )
    return replace(report, ports=tuple(ports))


def _is_in(address: str, blocks: Sequence[str]) -> bool:
    return _is_network(address) and any(map(span_of(address).overlaps, map(span_of, blocks)))


def checked_seen(seen: Seen, newest: int) -> Seen:
    """The routes that a proxy has applied, with long messages cut. A version above *newest* comes
    from another cluster and is ignored. Raises InvalidInput."""
    busy = max(map(len, (seen.busy, seen.requests, seen.endless)))
    if len(seen.troubles) > TROUBLES_MAX or busy > BUSY_MAX:
        raise InvalidInput("the report of the proxy is too large")
    if any(len(name) > NAME_CHARACTERS_MAX for one in seen.troubles for name in one.service):
        raise InvalidInput("a problem reported by the proxy names no service")
    version = seen.version if 0 <= seen.version <= newest else -1
    return replace(
        seen,
        version=version,
        settled=min(seen.settled, version),
        troubles=tuple(
            replace(one, message=one.message[:TROUBLE_CHARACTERS_MAX]) for one in seen.troubles
        ),
    )


def checked_size[Row](rows: Sequence[Row]) -> Sequence[Row]:
    """The rows of a traffic report, unless there are too many. Raises InvalidInput."""
    if len(rows) > COUNTS_PER_MESSAGE_MAX:
        raise InvalidInput(f"more than {COUNTS_PER_MESSAGE_MAX} services in one report of traffic")
    return rows


def checked_counts(counts: Traffic) -> Traffic:
    """The request counts of a proxy, if they are plausible. Raises InvalidInput."""
    numbers = (counts.revision, counts.requests, counts.errors, counts.sessions, *counts.latency_ms)
    numbers += (counts.attempts, counts.dropped, counts.hung, counts.cancelled, *counts.expired_ms)
    numbers += counts.retried_ms
    buckets = len(counts.latency_ms)
    is_one = 0 <= min(numbers) <= max(numbers) <= COUNT_MAX and counts.errors <= counts.requests
    is_one = is_one and counts.dropped <= counts.attempts and len(counts.retried_ms) in {0, buckets}
    if expired := counts.expired_ms:
        is_one = is_one and len(expired) == buckets and sum(expired) <= counts.errors
        is_one = is_one and all(map(le, expired, counts.latency_ms, strict=False))
    if not is_one or buckets not in {0, len(LATENCY_BOUNDS_MS) + 1}:
        raise InvalidInput(f"the request counts of {counts.service.service} are out of range")
    return counts


def checked_metrics(report: MetricsReport) -> MetricsReport:
    """The measurements of an agent, if they are plausible. Raises InvalidInput."""
    disks = report.node.disks
    if len(report.tasks) > TASKS_MEASURED_MAX or len(disks) > DISKS_MAX:
        raise InvalidInput("the metrics report is too large")
    if max((len(disk.path) for disk in disks), default=0) > PATH_CHARACTERS_MAX:
        raise InvalidInput("the metrics report has a path of a disk that is too long")
    amounts = (_amounts_of_node(report.node), *map(_amounts_of_task, report.tasks))
    if not all(0 <= one <= COUNT_MAX for some in amounts for one in some):  # NaN fails this test
        raise InvalidInput("the metrics report has a value out of range")
    return report


def _amounts_of_node(node: NodeMetrics) -> tuple[float, ...]:
    pressures = (node.cpu_pressure, node.memory_pressure, node.io_pressure)
    return (
        *(node.cpu_millis, node.memory_bytes, node.load, node.received_bytes_s, node.sent_bytes_s),
        *(one for one in pressures if one != UNKNOWN),
        *(amount for disk in node.disks for amount in (disk.total_bytes, disk.free_bytes)),
        *(disk.used_inodes_share for disk in node.disks),
    )


def _amounts_of_task(task: TaskMetrics) -> tuple[float, ...]:
    return (
        *(task.cpu_millis, task.memory_bytes, task.memory_limit_bytes, task.processes),
        *(task.received_bytes_s, task.sent_bytes_s, task.read_bytes_s, task.written_bytes_s),
        *(task.throttled_share, task.oom_kills),
    )


def size_of_report(report: Report) -> int:
    """An upper limit of the report's size in a log entry, in bytes."""
    texts = len(report.message) + len(report.container_id) + len(report.image_id)
    ports = sum(len(port.address) + len(port.direct) + RECORD_BYTES for port in report.ports)
    folders = sum(8 + BYTES_PER_CHARACTER * len(one) for some in _folders(report) for one in some)
    return REPORT_BYTES + BYTES_PER_CHARACTER * texts + ports + folders


def size_of_facts(facts: NodeFacts) -> int:
    """An upper limit of the facts' size in a log entry, in bytes."""
    words = [
        *(facts.name, facts.address, facts.os, facts.arch, facts.kernel),
        *(facts.runtime, facts.runtime_version, facts.agent_version, facts.trouble, facts.proxy),
        *facts.labels.keys(),
        *facts.labels.values(),
        *facts.capacity.devices.keys(),
        *facts.volumes,
        *facts.outside_volumes,
        *facts.routed,
        *facts.ips,
        facts.container_network,
    ]
    return RECORD_BYTES + sum(8 + BYTES_PER_CHARACTER * len(word) for word in words)
