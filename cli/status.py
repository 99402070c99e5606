"""`orbctl status`: a summary of the cluster, with its problems and their remedies."""

import re
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

import click

from cli.columns import name_of, view_table
from cli.formatting import coloured, count, duration, now, plain, share
from cli.outages import despite_outage
from cli.output import output_option, print_document, print_watched, single, watch_option
from cli.queries import Query, View
from cli.scope import Scope, with_scope
from cli.screen import Screen
from cli.suggestions import in_scope, suggest_environment, suggest_for_all
from cli.tables import table
from orb.cluster import ServiceView, StatusView

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from cli.client import Client

SERVICES_SHOWN_MAX: Final = 50
"""Services in the summary; of more, only those with problems. `wide` lists them all."""


@click.command()
@output_option
@watch_option
@click.option(
    "--stale", is_flag=True, help="Accept the answer of any server, also without a leader."
)
@with_scope
def status(scope: Scope, *, output: str, watch: bool, stale: bool) -> None:
    """Show the leader, servers, nodes, services and problems.

    It covers all environments.
    `wide` shows more of each service and all nodes; `name` only the names of the services.
    """
    suggest_environment(None)

    async def once(client: Client) -> None:
        view = await client.status(stale=stale)
        if output in {"json", "yaml"}:
            print_document(single("status", view), output)
            return
        for line in await _summary_lines(client, view, output, stale=stale):
            click.echo(line)

    async def for_ever(client: Client) -> None:
        screen = Screen()
        async for view in client.watch_status(stale=stale):
            if output in {"json", "yaml"}:
                print_watched(single("status", view), output)
            else:
                lines = partial(_summary_lines, client, view, output, stale=stale)
                screen.draw(await despite_outage(lines))

    scope.run(for_ever if watch else once)


async def _summary_lines(
    client: Client, view: StatusView, output: str, *, stale: bool
) -> list[str]:
    services = await client.services(Query(kind="services", stale=stale))
    if output == "name":
        return [name_of("services", service) for service in services]
    await suggest_for_all(client, stale=stale)
    wide = output == "wide"
    nodes = await client.get(Query(kind="nodes", stale=stale)) if wide else ()
    return page(client.context.name, view, services, nodes, wide=wide)


def page(
    context: str,
    view: StatusView,
    services: Sequence[ServiceView],
    nodes: Sequence[View] = (),
    *,
    wide: bool = False,
) -> list[str]:
    """The summary as lines, including *nodes*."""
    lines = [
        _row("cluster", context),
        _row("leader", view.leader or click.style("none: nothing can be changed now", fg="red")),
        _row("nodes", _nodes(view.nodes)),
        _row("services", _services(view.services)),
        _row("reserved", share(view.reserved, view.resources)),
    ]
    if view.age_ms is not None:
        lines.append(_row("as of", f"{duration(view.age_ms)} ago, according to one server"))
    lines += ["", *_servers(view)]
    if nodes:
        lines += ["", *view_table("nodes", nodes, now(), wide=wide)]
    if view.rollouts:
        lines += ["", *(f"{click.style('→', fg='cyan')} {plain(one)}" for one in view.rollouts)]
    shown = _without_problems(view, services if wide else _selected_services(services))
    if shown:
        lines += ["", *view_table("services", shown, now(), wide=wide)]
    if len(shown) < len(services):
        more = count(len(services) - len(shown), "more service")
        lines += ["", f"{more}: `orbctl get services` lists them all"]
    lines += ["", *_problems(view)]
    return [in_scope(line) for line in lines]


def _without_problems(view: StatusView, services: Sequence[ServiceView]) -> Sequence[ServiceView]:
    """The services without messages that the problems repeat."""
    told = "\n".join(view.problems)
    return [replace(one, message="") if one.message in told else one for one in services]


def _selected_services(services: Sequence[ServiceView]) -> Sequence[ServiceView]:
    """All services; if there are very many, only those with problems."""
    if len(services) <= SERVICES_SHOWN_MAX:
        return services
    unwell = [view for view in services if view.ready < view.desired or view.message]
    return unwell[:SERVICES_SHOWN_MAX]


def _row(title: str, text: str) -> str:
    return f"{click.style(title.ljust(9), bold=True)} {text}"


def _nodes(counts: Mapping[str, int]) -> str:
    total, ready = counts.get("total", 0), counts.get("ready", 0)
    others = [
        f"{number} {coloured(state)}"
        for state in ("suspect", "down", "cordoned", "draining")
        if (number := counts.get(state, 0))
    ]
    return ", ".join([f"{ready} of {total} ready", *others])


def _services(counts: Mapping[str, int]) -> str:
    total, healthy = counts.get("total", 0), counts.get("healthy", 0)
    replicas = f"{counts.get('ready', 0)} of {counts.get('desired', 0)} replicas ready"
    return f"{healthy} of {total} healthy, {replicas}" if total else "none yet"


def _servers(view: StatusView) -> list[str]:
    rows = [
        [
            server.name,
            coloured(server.role),
            coloured("healthy" if server.healthy else "unreachable"),
            server.version or "-",
            server.address,
        ]
        for server in view.servers
    ]
    return table(["SERVER", "ROLE", "HEALTH", "VERSION", "ADDRESS"], rows)


def _problems(view: StatusView) -> list[str]:
    if not view.problems and view.nodes.get("total") == 0:
        return ["Nothing can run without a node: start `orb-agent` on a machine."]
    if not view.problems:
        return [click.style("No problems.", fg="green")]
    left_out = re.fullmatch(r"and (\d+) more problems", view.problems[-1])
    total = len(view.problems) + (int(left_out[1]) - 1 if left_out else 0)
    title = click.style(f"{count(total, 'problem')}:", fg="red", bold=True)
    lines = [f"  - {plain(problem)}" for problem in view.problems]
    return [
        title,
        *lines,
        "  → `orbctl describe NAME` has the details of a service, replica or node",
    ]
