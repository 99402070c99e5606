"""`orbctl top`: shows the current usage of nodes, services and replicas."""

import sys
from typing import TYPE_CHECKING, Final

import click

from cli.columns import Column, table_of
from cli.completion import complete_name, completes
from cli.formatting import cpus, memory, now, per_second
from cli.get import Kind, missing, warn_of_idle_node, warn_of_unknown
from cli.naming import narrowed, with_container_name
from cli.output import (
    JSON_VERSION,
    Json,
    as_json,
    headings,
    print_document,
    print_sheet,
    print_watched,
    rfc3339,
    sheet_option,
    watch_option,
)
from cli.queries import USES, Query, Unsupported, UseView
from cli.scope import Scope, with_scope
from cli.screen import Screen
from orb.cluster import Amounts
from orb.metrics import DiskMetrics, NodeMetrics, TaskMetrics
from orb.usage_views import NodeUseView, ReplicaUseView, ServiceUseView

if TYPE_CHECKING:
    from cli.client import Client


class Measured(Kind):
    """A kind of object with measured usage, by our name or another tool's."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        """Our name for the kind. An unknown one is a usage error."""
        kind = super().convert(value, param, ctx)
        if kind not in COLUMNS:
            self.fail(f"{str(value)!r} is not one of {', '.join(COLUMNS)}", param, ctx)
        return kind


def _cpus(used: Amounts | None) -> str:
    return "-" if used is None else cpus(used.cpus)


def _memory(used: Amounts | None) -> str:
    return "-" if used is None else memory(used.memory_bytes)


def _network(metrics: NodeMetrics | TaskMetrics | None) -> str:
    """Received and sent bytes per second: `12K/3M`."""
    return f"{memory(metrics.received_bytes_s)}/{memory(metrics.sent_bytes_s)}" if metrics else "-"


def _disk(metrics: TaskMetrics | None) -> str:
    """Read and written bytes per second."""
    return f"{memory(metrics.read_bytes_s)}/{memory(metrics.written_bytes_s)}" if metrics else "-"


def _pressure(metrics: NodeMetrics | None) -> str:
    """The pressure on CPU, memory and disks: `12/0/3`."""
    if metrics is None:
        return "-"
    each = (metrics.cpu_pressure, metrics.memory_pressure, metrics.io_pressure)
    return "/".join("-" if one < 0 else f"{one:.0f}" for one in each)


def _fullest(metrics: NodeMetrics | None) -> str:
    """The disk with the smallest share of free space or inodes: `/data 76G/252G`."""
    disks = [disk for disk in metrics.disks if disk.total_bytes] if metrics else []
    if not disks:
        return "-"
    disk = min(disks, key=_free_share)
    space = f"{disk.path} {memory(disk.free_bytes)}/{memory(disk.total_bytes)}"
    if disk.used_inodes_share > 1 - disk.free_bytes / disk.total_bytes:
        return f"{space}, {disk.used_inodes_share:.0%} of inodes used"
    return space


def _free_share(disk: DiskMetrics) -> float:
    return min(disk.free_bytes / disk.total_bytes, 1 - disk.used_inodes_share)


def _of_limit(view: ReplicaUseView) -> str:
    if view.metrics is None or not view.metrics.memory_limit_bytes:
        return "-"
    return f"{100 * view.metrics.memory_bytes / view.metrics.memory_limit_bytes:.0f}%"


def _suggested(view: ServiceUseView) -> str:
    """The suggested reservation: `0.1 cpus, 96M`; `-` without enough data."""
    if view.suggested_each is None:
        return "-"
    return f"{cpus(view.suggested_each.cpus)} cpus, {memory(view.suggested_each.memory_bytes)}"


NODES: Final = (
    Column("NODE", lambda view, _now: view.name),
    Column("CPUS USED", lambda view, _now: f"{_cpus(view.used)}/{cpus(view.resources.cpus)}"),
    Column("RESERVED", lambda view, _now: cpus(view.reserved.cpus)),
    Column(
        "MEMORY USED",
        lambda view, _now: f"{_memory(view.used)}/{memory(view.resources.memory_bytes)}",
    ),
    Column("RESERVED", lambda view, _now: memory(view.reserved.memory_bytes)),
    Column("LOAD", lambda view, _now: f"{view.metrics.load:.2f}" if view.metrics else "-"),
    Column("PRESSURE", lambda view, _now: _pressure(view.metrics)),
    Column("NETWORK", lambda view, _now: _network(view.metrics)),
    Column("FREE DISK", lambda view, _now: _fullest(view.metrics)),
)
SERVICES: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("SERVICE", lambda view, _now: view.name),
    Column("REPLICAS", lambda view, _now: str(view.replicas)),
    Column("CPUS USED", lambda view, _now: _cpus(view.used)),
    Column("RESERVED", lambda view, _now: cpus(view.reserved.cpus)),
    Column("MEMORY USED", lambda view, _now: _memory(view.used)),
    Column("RESERVED", lambda view, _now: memory(view.reserved.memory_bytes)),
    Column("REQUESTS", lambda view, _now: per_second(view.requests_per_second)),
    Column("SUGGESTED EACH", lambda view, _now: _suggested(view)),
)
REPLICAS: Final = (
    Column("APP", lambda view, _now: view.app),
    Column("REPLICA", lambda view, _now: view.name),
    Column("NODE", lambda view, _now: view.node or "-"),
    Column("CPUS USED", lambda view, _now: _cpus(view.used)),
    Column("RESERVED", lambda view, _now: cpus(view.reserved.cpus)),
    Column("MEMORY USED", lambda view, _now: _memory(view.used)),
    Column("RESERVED", lambda view, _now: memory(view.reserved.memory_bytes)),
    Column("OF LIMIT", lambda view, _now: _of_limit(view)),
    Column("NETWORK", lambda view, _now: _network(view.metrics)),
    Column("DISK", lambda view, _now: _disk(view.metrics)),
    Column("PROCESSES", lambda view, _now: str(view.metrics.processes) if view.metrics else "-"),
    Column(
        "THROTTLED",
        lambda view, _now: f"{100 * view.metrics.throttled_share:.0f}%" if view.metrics else "-",
    ),
    Column("OOM KILLS", lambda view, _now: str(view.metrics.oom_kills) if view.metrics else "-"),
)
COLUMNS: Final = {"nodes": NODES, "services": SERVICES, "replicas": REPLICAS}


@click.command()
@click.argument("what", type=Measured(), default="nodes")
@click.argument("name", default="", shell_complete=complete_name)
@sheet_option
@watch_option
@click.option(
    "--node", default="", shell_complete=completes("nodes"), help="Replicas on this node only."
)
@with_scope
def top(scope: Scope, *, what: str, name: str, output: str, watch: bool, node: str) -> None:
    """Show what nodes, services or replicas use and reserve.

    NAME limits the list: `top replicas web`. After an hour of measurements services also have a
    suggested reservation. PRESSURE is the share of time in which processes waited for CPU, memory
    and disks; NETWORK and DISK are bytes per second, in and out.
    """
    warn_of_idle_node(what, node)
    environment = "" if what == "nodes" else scope.filter_environment
    query = narrowed(Query(kind=what, environment=environment, node=node), name)

    async def work(client: Client) -> None:
        meant = await with_container_name(client, query, name)
        if not watch:
            await _print_once(client, meant, name, output)
            return
        screen = Screen()
        is_first = True
        async for views in client.watch_top(meant):
            if output == "table":
                screen.draw(table_of(COLUMNS[what], views, now()))
            elif output == "csv":
                moment = rfc3339(now())
                rows = ({"time": moment, **item} for item in _items(views))
                print_sheet(("time", *headings(USES[what])), rows, with_headings=is_first)
            elif output in {"json", "yaml"}:
                print_watched(_document(what, views), output)
            else:
                _print(what, views, output)
            sys.stdout.flush()
            is_first = False

    scope.run(work)


async def _print_once(client: Client, query: Query, name: str, output: str) -> None:
    found = await _fetch_usage(client, query)
    if name and not found and output == "table":
        raise missing(query.kind, name, query.environment)
    _print(query.kind, found, output)
    if not found:
        await warn_of_unknown(client, query)


async def _fetch_usage(client: Client, query: Query) -> tuple[UseView, ...]:
    """The usage; older servers only know that of nodes."""
    try:
        return await client.top(query)
    except Unsupported:
        if query.kind != "nodes":
            raise
        return tuple(
            NodeUseView(
                name=view.name, used=view.used, reserved=view.reserved, resources=view.resources
            )
            for view in await client.nodes(query.name)
        )


def _print(what: str, views: tuple[UseView, ...], output: str) -> None:
    if output == "csv":
        print_sheet(headings(USES[what]), _items(views))
    elif output != "table":
        print_document(_document(what, views), output)
    elif views:
        for line in table_of(COLUMNS[what], views, now()):
            click.echo(line)
    else:
        click.echo(f"There are no {what}.", err=True)


def _document(what: str, views: tuple[UseView, ...]) -> dict[str, Json]:
    return {"version": JSON_VERSION, "kind": f"top-{what}", "items": list(_items(views))}


def _items(views: tuple[UseView, ...]) -> list[dict[str, Json]]:
    return [item for item in map(as_json, views) if isinstance(item, dict)]
