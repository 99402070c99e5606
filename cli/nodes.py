"""`orbctl cordon, uncordon, drain`: commands for nodes."""

from typing import TYPE_CHECKING

import click

from cli import older_servers
from cli.completion import complete_name
from cli.down_nodes import may_still_stop, still_stopping, warn_of_down_nodes
from cli.fetching import fetch_for_drain
from cli.formatting import count, duration, listed, now, plain, until
from cli.outages import despite_outage
from cli.queries import Failed, Query
from cli.restores import fail_drain
from cli.safe_output import outlast_readers
from cli.scope import Duration, Scope, confirm, finish, timeout_option, with_scope, yes_option
from cli.screen import Screen, bar, note
from cli.signals import postponed_end
from cli.suggestions import in_scope, suggest_for_all
from cli.unplaced import warn_of_unplaced
from orb.cluster import NodeView
from orb.errors import NotFound
from orb.lifecycle import Availability
from orb.spec import DEFAULT_ENVIRONMENT

if TYPE_CHECKING:
    from asyncio import Event

    from cli.client import Client

JOBS_MAX = 5
"""Jobs or replicas that one line names; the rest are counted."""
DATA_MAX = 10
"""Services and apps with idle data that one line names; the rest are counted."""
FETCH_S_MAX = 300.0
"""The longest wait for images before a drain, in seconds."""

nodes_argument = click.argument(
    "nodes",
    nargs=-1,
    required=True,
    metavar="NODE…",
    shell_complete=complete_name,
    callback=lambda _context, _parameter, names: tuple(dict.fromkeys(names)),
)


@click.command()
@nodes_argument
@with_scope
def cordon(scope: Scope, *, nodes: tuple[str, ...]) -> None:
    """Keep new tasks off nodes; running ones stay."""
    _set(scope, nodes, Availability.CORDONED, "takes no new tasks; running ones stay")


@click.command()
@nodes_argument
@with_scope
def uncordon(scope: Scope, *, nodes: tuple[str, ...]) -> None:
    """Allow new tasks on nodes again; also ends a drain."""
    _set(scope, nodes, Availability.ACTIVE, "takes tasks again")


def _set(scope: Scope, nodes: tuple[str, ...], availability: Availability, words: str) -> None:
    async def work(client: Client) -> None:
        outlast_readers()
        for node in nodes:
            changed = await client.set_availability(node, availability)
            click.echo(f"{node} {words}" if changed else f"{node}: nothing to change, it {words}")

    scope.run(work)


@click.command()
@nodes_argument
@yes_option
@click.option("-d", "--detach", is_flag=True, help="Return at once; the drain continues.")
@click.option(
    "--fetch/--no-fetch",
    default=None,
    help="First fetch the images of replicas that stop first. Default: only without -y and -d.",
)
@click.option(
    "--job-timeout",
    type=Duration(),
    help=(
        "Stop jobs that still run after this time; they start again on other nodes. [default: "
        "never]"
    ),
)
@timeout_option
@with_scope
def drain(
    scope: Scope,
    *,
    nodes: tuple[str, ...],
    yes: bool,
    detach: bool,
    fetch: bool | None,
    job_timeout: float | None,
    timeout: float,
) -> None:
    """Move all tasks off nodes, and wait until these are empty.

    Each new task is ready before the old one stops. But a replica that stops first is down until
    its new node has the image and has started it; the drain waits for that. With --fetch, the
    likely nodes get such images first, for up to 5 minutes or half of --timeout. Running jobs are
    not interrupted: they finish first, or stop after --job-timeout. If only replicas are left
    whose volumes lie there, it fails and names them. Global services do not move: they stop there
    until `orbctl uncordon`, and their volumes stay. So does the data of replicas that are scaled
    down or have ended, and of deleted apps: a warning names them.

    A job that joins another container, as with `network_mode: service:…`, stops when that leaves.
    """
    import asyncio

    scope.run(suggest_for_all)
    consequence = scope.run(lambda client: _consequence(client, nodes))
    scope.run(lambda client: _name_global_services(client, nodes))
    confirm(consequence, yes=yes)
    fetches = not (yes or detach) if fetch is None else fetch  # a script may have little time

    async def work(client: Client) -> None:
        if job_timeout is not None:
            older_servers.check_supported(await client.status(), "--job-timeout")
        outlast_readers()
        waited = 0.0
        with postponed_end() as hurry:  # a drain outlasts orbctl, so it must have begun
            if timeout and fetches:
                waited = await _fetch_first(client, nodes, min(FETCH_S_MAX, timeout / 2), hurry)
            await _begin(client, nodes, None if job_timeout is None else job_timeout - waited)
            if hurry.is_set():
                note(f"{', '.join(nodes)}: the drain has just begun, and continues without orbctl")
        what = f"the drain of {', '.join(nodes)}"
        for node in nodes:
            view = await finish(_node(client, node), None, what)
            warn_of_last_images(view)
            warn_of_idle_data(view)
        if detach:
            click.echo(f"{', '.join(nodes)}: draining")
            return
        try:
            await finish(_until_empty(client, nodes), timeout, what, spent=waited)
        except asyncio.CancelledError:
            uncordon = f"`orbctl uncordon {' '.join(nodes)}`"
            note(f"\nStopped watching; the drain continues. {uncordon} ends it.")
            raise
        await warn_of_unplaced(client)

    scope.run(work)


async def _begin(client: Client, nodes: tuple[str, ...], job_s: float | None) -> None:
    limit = None if job_s is None else round(max(0, job_s) * 1000)
    await _cordon(client, nodes[1:])  # or tasks of the first node would leave for these
    for node in nodes:
        await client.set_availability(node, Availability.DRAINING, job_timeout_ms=limit)


async def _cordon(client: Client, nodes: tuple[str, ...]) -> None:
    """Cordon those that take tasks; a drain that has begun goes on."""
    for view in await client.nodes():
        if view.name in nodes and view.availability == "active":
            await client.set_availability(view.name, Availability.CORDONED)


async def _fetch_first(
    client: Client, nodes: tuple[str, ...], seconds: float, hurry: Event
) -> float:
    """Wait for the images of replicas that stop first, and return for how long. Meanwhile the nodes
    are cordoned: tasks of another drain must not move to them. Raises Failed."""
    import asyncio

    names, is_cordoned = ", ".join(nodes), False
    again, end = (f"`orbctl {verb} {' '.join(nodes)}" for verb in ("drain", "uncordon"))

    async def before_wait() -> None:
        nonlocal is_cordoned
        await _cordon(client, nodes)
        is_cordoned = True
        limit = duration(round(seconds * 1000))
        note(f"{names}: cordoned; the drain begins within {limit}, and not after Ctrl-C")

    views = [view for view in await client.nodes() if view.name in nodes]
    if not any(x.tasks and x.runtime == "docker" and x.availability != "draining" for x in views):
        return 0
    if any(x.tasks and x.state != "ready" for x in views):
        return 0  # its replicas may be down already
    try:
        waited = await fetch_for_drain(client, nodes, seconds, before_wait, hurry)
    except asyncio.CancelledError:
        cordon = f"; {end}` ends the cordon" if is_cordoned else ""
        note(f"\nThe drain has not begun. {again} --no-fetch` begins it at once{cordon}.")
        raise
    for view in await client.nodes() if is_cordoned else ():
        if view.name in nodes and view.availability == "active":
            said = f"another command has uncordoned {view.name}, so the drain has not begun"
            await fail_drain(client, view.name, said)
    return waited


def warn_of_last_images(view: NodeView) -> None:
    """Name the services whose image may leave with the node."""
    if view.last_images:
        note(
            f"warning: {view.name} may have the last copy of the image of these services, which "
            f"are scaled to 0 or between two runs: {plain(', '.join(view.last_images))}. To start "
            "them without this node, apply them again from a machine that has or builds the image"
        )


def warn_of_idle_data(view: NodeView) -> None:
    """Name the data on the node that no replica uses."""
    if view.idle_data:
        names = plain(listed([*view.idle_data], DATA_MAX))
        if len(view.idle_data) > DATA_MAX:
            names += f" (`orbctl get nodes {view.name} -o json` lists all)"
        note(
            f"warning: {view.name} may have the only copy of the data of {names}. A drain does not "
            "move the data of replicas that are scaled down or have ended: copy it before you wipe "
            "the machine"
        )


async def _node(client: Client, name: str) -> NodeView:
    found = await client.nodes(name)
    if not found:
        raise NotFound(f"there is no node {name!r}", remedy="`orbctl get nodes` lists them all")
    return found[0]


async def _consequence(client: Client, nodes: tuple[str, ...]) -> str:
    """What a drain would move, and what has no other node."""
    views = [await _node(client, name) for name in nodes]
    others = [
        view
        for view in await client.nodes()
        if view.name not in nodes and view.state == "ready" and view.availability == "active"
    ]
    tasks = sum(view.tasks for view in views)
    start = f"This moves {count(tasks, 'task')} off {', '.join(nodes)}"
    if not others:
        return f"{start}, but no other node is ready: the tasks wait for one."
    return f"{start} to {count(len(others), 'other ready node')}."


async def _name_global_services(client: Client, nodes: tuple[str, ...]) -> None:
    """Name the global services that run on the nodes: a drain stops them, with or without data."""
    found = []
    for view in await client.services(Query(kind="services")):
        if view.mode != "global":
            continue
        own = Query(kind="replicas", environment=view.environment, app=view.app, service=view.name)
        if any(one.node in nodes and one.state == "running" for one in await client.replicas(own)):
            where = "" if view.environment == DEFAULT_ENVIRONMENT else f" in {view.environment}"
            found.append(f"{view.app}.{view.name}{where}")
    if found:
        note(
            f"these global services stop on {', '.join(nodes)} until `orbctl uncordon`, and any "
            f"data in their volumes stays there: {plain(', '.join(found))}"
        )


async def _until_empty(client: Client, nodes: tuple[str, ...]) -> None:
    screen = Screen()
    most: dict[str, int] = {}
    told: set[str] = set()
    begun: set[str] = set()
    returned: set[str] = set()
    async for views in client.watch(Query(kind="nodes")):
        draining = [view for view in views if isinstance(view, NodeView) and view.name in nodes]
        await _check_not_ended(client, draining, begun)
        for view in draining:
            most[view.name] = max(most.get(view.name, 0), view.tasks)
        # The count of a drain that has failed would include the replicas that are down.
        counted = [view for view in draining if view.tasks > view.tied_tasks or not view.obstacles]
        lines = [_line(view, most[view.name], bars=screen.live) for view in counted]
        lines += [_awaited(view) for view in draining if view.jobs]
        lines += [_moving(view) for view in draining if view.moving]
        returned.update(view.name for view in draining if view.stops_lost_tasks)
        stopping = [one.name for one in draining if one.name in returned and may_still_stop(one)]
        lines += [still_stopping(stopping)] if stopping else []
        is_empty = not (stopping or any(view.tasks or view.obstacles for view in draining))
        obstacles = [] if is_empty else [plain(why) for why in await _obstacles(client, draining)]
        is_stuck = not (is_empty or stopping) and all(
            view.tasks == view.tied_tasks for view in draining
        )
        lines += [] if is_stuck else [f"  {why}" for why in obstacles]
        if screen.live:
            screen.draw(lines)
        else:
            for line in lines:
                if line not in told:
                    screen.say(line)
            told.update(lines)
        if is_stuck:
            screen.keep()
            again, end = (f"`orbctl {verb} {' '.join(nodes)}`" for verb in ("drain", "uncordon"))
            raise Failed(
                "\n".join(obstacles),
                remedy=f"if these services may stop on all nodes, stop them and run {again} again; "
                f"{end} ends the drain",
            )
        if is_empty:
            screen.keep()
            _say_done(nodes, draining)
            return


def _say_done(nodes: tuple[str, ...], views: list[NodeView]) -> None:
    data = listed([*dict.fromkeys(name for view in views for name in view.idle_data)], DATA_MAX)
    how = f"without tasks, but with the data of {plain(data)}" if data else "empty"
    click.echo(in_scope(f"done: {', '.join(nodes)} {how}; `orbctl uncordon` allows tasks again"))
    warn_of_down_nodes(views)


async def _check_not_ended(client: Client, views: list[NodeView], begun: set[str]) -> None:
    """Raises Failed if a node with tasks no longer drains. Adds those that drain to *begun*."""
    for view in views:
        if view.availability == "draining":
            begun.add(view.name)
        elif view.name in begun and view.tasks:
            said = f"another command has ended the drain of {view.name}: tasks still run there"
            await fail_drain(client, view.name, said)


def _line(view: NodeView, most: int, *, bars: bool) -> str:
    moved = most - view.tasks
    gauge = f"{bar(moved, most)}  " if bars else ""
    return f"{view.name}  {gauge}{moved}/{most} moved"


def _moving(view: NodeView) -> str:
    names = plain(listed([*view.moving], JOBS_MAX))
    return f"  down until another node has the image and starts it (keep {view.name} on): {names}"


def _awaited(view: NodeView) -> str:
    """The jobs for which a drain waits, and how to stop them."""
    names = ", ".join(view.jobs[:JOBS_MAX])
    more = f" and {len(view.jobs) - JOBS_MAX} more" if len(view.jobs) > JOBS_MAX else ""
    start = f"  {view.name} waits for {plain(names)}{more} to finish"
    them, they_are = ("it", "it is") if len(view.jobs) == 1 else ("them", "they are")
    if view.jobs_until is None:
        stop = f"`orbctl drain {view.name} --job-timeout 0s` stops {them}"
        return f"{start}; {stop}, unless data keeps {them} on the node"
    return f"{start}; {they_are} stopped {until(view.jobs_until, now())}"


async def _obstacles(client: Client, draining: list[NodeView]) -> list[str]:
    """Why replicas cannot leave, as in `status`."""
    found = [f"{view.name} cannot be drained: {why}" for view in draining for why in view.obstacles]
    names = [view.name for view in draining]
    return found or older_servers.obstacles((await despite_outage(client.status)).problems, names)
