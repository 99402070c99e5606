"""The columns that `get` shows for each kind, in one table."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, cast

from cli.formatting import age, coloured, cpus, local_time, memory, per_second, plain, until
from cli.queries import View
from cli.suggestions import in_scope_of
from cli.tables import table
from orb.cluster import (
    CertificateView,
    EndpointView,
    EnvironmentView,
    EventView,
    FileView,
    NodeView,
    PublishedView,
    ReleaseView,
    ReplicaView,
    RolloutView,
    ServiceView,
    TaskView,
    TrafficView,
)
from orb.passwords import discreet
from orb.routes import BEYOND_MS, LATENCY_BOUNDS_MS
from orb.spec import DEFAULT_ENVIRONMENT
from orb.work import BoundPort


class Column(NamedTuple):
    """A column: its heading, a function of a view and the time (ms), and if it is for `wide`."""

    heading: str
    cell: Callable[..., str]
    wide: bool = False


ENVIRONMENT: Final = Column("ENV", lambda view, _now: view.environment)

NODES: Final = (
    Column("NAME", lambda view, _now: view.name),
    Column("STATE", lambda view, _now: coloured(view.state)),
    Column("AVAILABILITY", lambda view, _now: coloured(view.availability)),
    Column("ZONE", lambda view, _now: view.zone or "-"),
    Column("TASKS", lambda view, _now: str(view.tasks)),
    Column("CPUS", lambda view, _now: _part(cpus, view.reserved.cpus, view.resources.cpus)),
    Column(
        "MEMORY",
        lambda view, _now: _part(memory, view.reserved.memory_bytes, view.resources.memory_bytes),
    ),
    Column("DEVICES", lambda view, _now: _devices(view), wide=True),
    Column("ADDRESS", lambda view, _now: view.address),
    Column("RUNTIME", lambda view, _now: f"{view.runtime} {view.runtime_version}".strip()),
    Column("OS/ARCH", lambda view, _now: f"{view.os}/{view.arch}", wide=True),
    Column("KERNEL", lambda view, _now: view.kernel or "-", wide=True),
    Column("AGENT", lambda view, _now: view.agent_version or "-", wide=True),
    Column("PROXY", lambda view, _now: proxy_of(view), wide=True),
    Column("SINCE", lambda view, now: age(view.state_since, now)),
    Column("LABELS", lambda view, _now: labels(view.labels), wide=True),
)
SERVICES: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("SERVICE", lambda view, _now: view.name),
    Column("MODE", lambda view, _now: view.mode),
    Column("READY", lambda view, _now: readiness(view)),
    Column("UPDATED", lambda view, _now: str(view.updated), wide=True),
    Column("RUNNING", lambda view, _now: str(view.running), wide=True),
    Column("RELEASE", lambda view, _now: str(view.release)),
    Column("IMAGE", lambda view, _now: view.image),
    Column("PORTS", lambda view, _now: published(view.ports)),
    Column("ADDRESS", lambda view, _now: view.address or "-", wide=True),
    Column("REQUESTS", lambda view, _now: rate(view.traffic), wide=True),
    Column("ERRORS", lambda view, _now: errors(view.traffic), wide=True),
    Column("P50", lambda view, _now: latency(view.traffic, "p50_ms"), wide=True),
    Column("P99", lambda view, _now: latency(view.traffic, "p99_ms"), wide=True),
    Column("MESSAGE", lambda view, _now: plain(view.message) or work_done(view)),
)
DECLARED: Final = (
    *SERVICES[:3],
    Column("REPLICAS", lambda view, _now: "-" if "global" in view.mode else str(view.desired)),
    *(column for column in SERVICES if column.heading in {"RELEASE", "IMAGE", "PORTS"}),
)
"""The columns for services of an earlier release, without any tasks."""
REPLICAS: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("REPLICA", lambda view, _now: view.name),
    Column("STATE", lambda view, _now: coloured(view.state)),
    Column("READY", lambda view, _now: yes(view.ready)),
    Column("NODE", lambda view, _now: view.node or "-"),
    Column("STARTED", lambda view, now: age(view.started_at, now)),
    Column("RESTARTS", lambda view, _now: str(view.restarts)),
    Column("RELEASE", lambda view, _now: str(view.release), wide=True),
    Column("PORTS", lambda view, _now: bound(view.ports)),
    Column("IMAGE", lambda view, _now: view.image, wide=True),
    Column("CONTAINER", lambda view, _now: view.container_id[:12] or "-", wide=True),
    Column("TASK", lambda view, _now: view.task or "-", wide=True),
    Column("MESSAGE", lambda view, _now: plain(view.message)),
)
RELEASES: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("RELEASE", lambda view, _now: f"{view.number}{' *' if view.current else ''}"),
    Column("STATUS", lambda view, _now: coloured(view.status)),
    Column("TIME", lambda view, _now: local_time(view.time)),
    Column("AUTHOR", lambda view, _now: plain(view.author)),
    Column("REASON", lambda view, _now: plain(view.reason) or "-"),
    Column("CHANGES", lambda view, _now: discreet("; ".join(map(plain, view.changes))), wide=True),
    Column("MESSAGE", lambda view, _now: plain(view.message)),
)
ROLLOUTS: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("SERVICE", lambda view, _now: view.service),
    Column("RELEASE", lambda view, _now: str(view.release)),
    Column("STATUS", lambda view, _now: coloured(view.status)),
    Column("UPDATED", lambda view, _now: f"{view.updated}/{view.desired}"),
    Column("OLD", lambda view, _now: str(view.old)),
    Column("STEP", lambda view, _now: f"{view.step}/{len(view.steps)}" if view.step else "-"),
    Column("WEIGHT", lambda view, _now: f"{view.weight}%" if view.step else "-"),
    Column("PHASE", lambda view, _now: phase_of(view)),
    Column("JUDGED", lambda view, _now: plain(view.judged) or "-", wide=True),
)
EVENTS: Final = (
    Column("TIME", lambda view, _now: local_time(view.time)),
    Column("KIND", lambda view, _now: view.kind),
    Column("ABOUT", lambda view, _now: about(view)),
    Column("MESSAGE", lambda view, _now: discreet(plain(view.message))),
    Column("AUTHOR", lambda view, _now: plain(view.author), wide=True),
)
ENDPOINTS: Final = (
    Column("REPLICA", lambda view, _now: view.replica),
    Column("STATE", lambda view, _now: coloured(view.state)),
    Column("NODE", lambda view, _now: view.node or "-"),
    Column("RELEASE", lambda view, _now: str(view.release)),
    Column("WEIGHT", lambda view, _now: percent(view.weight)),
    Column("ADDRESS", lambda view, _now: bound(view.ports)),
)
TASKS: Final = (
    Column("TASK", lambda view, _now: view.task),
    Column("STATE", lambda view, _now: coloured(view.state)),
    Column("READY", lambda view, _now: yes(view.ready)),
    Column("NODE", lambda view, _now: view.node or "-"),
    Column("RELEASE", lambda view, _now: str(view.release)),
    Column("CREATED", lambda view, now: age(view.created_at, now)),
    Column("MADE FOR", lambda view, _now: plain(view.reason) or "-"),
    Column("MESSAGE", lambda view, _now: task_message(view)),
)
CONFIGS: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("CONFIG", lambda view, _now: view.name),
    Column("DIGEST", lambda view, _now: view.digest),
    Column("SIZE", lambda view, _now: memory(view.size_bytes)),
    Column("USERS", lambda view, _now: ", ".join(view.users) or "-"),
)
SECRETS: Final = (
    Column("APP", lambda view, _now: view.app or "(stored)"),
    Column("SECRET", lambda view, _now: view.name),
    Column("EXTERNAL", lambda view, _now: yes(view.external) if view.app else "-"),
    Column("SIZE", lambda view, _now: memory(view.size_bytes)),
    Column("USERS", lambda view, _now: ", ".join(view.users) or "-"),
    Column("CHANGED", lambda view, now: age(view.changed_at, now)),
    Column("AUTHOR", lambda view, _now: plain(view.author), wide=True),
)
ENVIRONMENTS: Final = (
    Column("NAME", lambda view, _now: view.name),
    Column("APPS", lambda view, _now: str(view.apps)),
    Column("SERVICES", lambda view, _now: str(view.services)),
    Column("SINCE", lambda view, now: age(view.created_at, now)),
    Column("ALLOWS", lambda view, _now: ", ".join(view.allowed) or "-"),
)
CERTIFICATES: Final = (
    Column("HOST", lambda view, _now: view.host),
    Column("STATE", lambda view, _now: coloured(view.state)),
    Column("EXPIRES", lambda view, now: until(view.expires_at, now)),
    Column("SOURCE", lambda view, _now: plain(view.source)),
    Column("NEXT", lambda view, now: until(view.next_at, now), wide=True),
    Column("USERS", lambda view, _now: ", ".join(view.users) or "-"),
    Column("MESSAGE", lambda view, _now: plain(view.message)),
)
COLUMNS: Final[Mapping[str, tuple[Column, ...]]] = {
    "nodes": NODES,
    "services": SERVICES,
    "declared": DECLARED,
    "replicas": REPLICAS,
    "releases": RELEASES,
    "rollouts": ROLLOUTS,
    "events": EVENTS,
    "configs": CONFIGS,
    "secrets": SECRETS,
    "environments": ENVIRONMENTS,
    "certificates": CERTIFICATES,
    "tasks": TASKS,
    "endpoints": ENDPOINTS,
}


def view_table(
    kind: str, views: Sequence[View | TaskView | EndpointView], now: int, *, wide: bool = False
) -> list[str]:
    """The views of one kind as a table."""
    return table_of([column for column in COLUMNS[kind] if wide or not column.wide], views, now)


def table_of(given: Sequence[Column], views: Sequence[object], now: int) -> list[str]:
    """The views in these columns; leaves out empty columns at the end."""
    columns = list(given)
    if any(getattr(view, "environment", "") not in {"", DEFAULT_ENVIRONMENT} for view in views):
        columns.insert(0, ENVIRONMENT)
    rows = [[in_scope_of(view, column.cell(view, now)) for column in columns] for view in views]
    while columns and rows and not any(row[-1] for row in rows):
        columns.pop()
        rows = [row[:-1] for row in rows]
    return table([column.heading for column in columns], rows)


def name_of(kind: str, view: View) -> str:
    """The name of the object as a user would type it, unambiguous within its environment."""
    match kind:
        case "nodes" | "environments":
            return cast("NodeView | EnvironmentView", view).name
        case "services":
            service = cast("ServiceView", view)
            return f"{service.app}.{service.name}"
        case "replicas":
            replica = cast("ReplicaView", view)
            return f"{replica.app}.{replica.name}"
        case "releases":
            release = cast("ReleaseView", view)
            return f"{release.app}@{release.number}"
        case "rollouts":
            rollout = cast("RolloutView", view)
            return f"{rollout.app}.{rollout.service}"
        case "certificates":
            return cast("CertificateView", view).host
        case "configs" | "secrets":
            file = cast("FileView", view)
            return f"{file.app}.{file.name}" if file.app else file.name
        case _:
            return str(cast("EventView", view).sequence)


def readiness(view: ServiceView) -> str:
    """The ready and desired replicas, such as `2/3`, in a colour."""
    text = f"{view.ready}/{view.desired}"
    if view.ready >= view.desired:
        return coloured_as(text, "ready")
    return coloured_as(text, "degraded" if view.ready else "failed")


def work_done(view: ServiceView) -> str:
    """How much work of a service that ends by itself is done; empty for others."""
    if not view.completed:
        return ""
    return "completed" if view.completed >= view.desired else f"{view.completed} completed"


def phase_of(view: RolloutView) -> str:
    """The phase of the rollout, and what blocks it, if anything."""
    if view.status not in {"rolling", "paused"}:
        return plain(view.message or view.phase)
    return plain("; ".join(filter(None, (view.phase, view.message))))


def coloured_as(text: str, state: str) -> str:
    """*text* in the colour of *state*."""
    return coloured(state).replace(state, text)


def published(ports: Sequence[PublishedView]) -> str:
    """The ports of a service as in Compose: `8080:80`, `53:53/udp`, `9000` (inside). Three or more
    consecutive ports are a range: `9000-9010:9000-9010`."""
    rows: list[list[PublishedView]] = []
    for port in ports:
        if rows and _follows(rows[-1][-1], port):
            rows[-1].append(port)
        else:
            rows.append([port])
    parts = (((row[0], row[-1]),) if len(row) > 2 else [(one, one) for one in row] for row in rows)
    return ", ".join(_range(first, last) for row in parts for first, last in row)


def _follows(one: PublishedView, other: PublishedView) -> bool:
    outside = None if one.published is None else one.published + 1
    return replace(one, target=one.target + 1, published=outside) == other


def _range(first: PublishedView, last: PublishedView) -> str:
    def shown(low: int, high: int) -> str:
        return f"{low}" if low == high else f"{low}-{high}"

    outside = f"{shown(first.published, last.published or 0)}:" if first.published else ""
    address = f"[{first.host_ip}]" if ":" in first.host_ip else first.host_ip
    outside = f"{address}:{outside}" if address and outside else outside
    protocol = "" if first.protocol == "tcp" else f"/{first.protocol}"
    return f"{outside}{shown(first.target, last.target)}{protocol}"


def bound(ports: Sequence[BoundPort]) -> str:
    """The addresses of a replica: `10.0.0.2:32768->80`."""
    return ", ".join(
        f"{port.address}:{port.host}->{port.container}"
        + ("" if port.protocol == "tcp" else f"/{port.protocol}")
        for port in ports
    )


def labels(given: Mapping[str, str]) -> str:
    """The labels, such as `gpu=a100,zone=a`."""
    return ",".join(f"{key}={given[key]}" for key in sorted(given)) or "-"


def proxy_of(view: NodeView) -> str:
    """The proxy of a node, or how to install one."""
    late = " (takes no new routes)" if view.proxy_late else ""
    return f"{view.proxy}{late}" if view.proxy else "no proxy: apt-get install haproxy"


def rate(traffic: TrafficView | None) -> str:
    """Requests per second, such as `12.5/s`; `-` without traffic."""
    return per_second(None if traffic is None else traffic.requests_per_second)


def errors(traffic: TrafficView | None) -> str:
    """The share of failed requests, such as `0.2%`."""
    return percent(traffic.error_ratio) if traffic is not None else "-"


def latency(traffic: TrafficView | None, which: str) -> str:
    """The latency, such as `5 ms`; `>10 s` beyond the last bucket, `-` if unknown."""
    found: int | None = None if traffic is None else getattr(traffic, which)
    if found is None:
        return "-"
    return f">{LATENCY_BOUNDS_MS[-1] // 1000} s" if found >= BEYOND_MS else f"{found} ms"


def percent(part: float) -> str:
    """A share as `0.2%` or `50%`."""
    return f"{part * 100:.3g}%"


def yes(flag: bool) -> str:  # noqa: FBT001 - it has one meaning
    """`yes` or `no`."""
    return click_yes if flag else "no"


click_yes: Final = coloured("ready").replace("ready", "yes")


def about(view: EventView) -> str:
    """The object of an event, as a user would type it."""
    if view.service:
        number = f"/{view.replica}" if view.replica else ""
        return f"{view.app}.{view.service}{number}"
    return view.app or view.node or "-"


def task_message(view: TaskView) -> str:
    """Why a task ended or waits, in one line."""
    if view.oom_killed:
        return plain(f"out of memory. {view.message}")
    if view.message:
        return plain(view.message)
    return plain(view.stop_reason)


def _part(write: Callable[[float], str] | Callable[[int], str], part: float, whole: float) -> str:
    writer = cast("Callable[[float], str]", write)
    return f"{writer(part)}/{writer(whole)}"


def _devices(view: NodeView) -> str:
    held = view.reserved.devices
    return (
        ",".join(f"{kind} {held.get(kind, 0)}/{n}" for kind, n in view.resources.devices.items())
        or "-"
    )
