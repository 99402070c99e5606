"""`orbctl get` and `orbctl events`: lists objects and events, once or after every change."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final, cast

import click

from cli.columns import about
from cli.completion import complete_name, completes
from cli.formatting import local_time, plain
from cli.naming import dotted, files_named, is_number, narrowed, with_container_name
from cli.output import (
    as_json,
    document_option,
    output_option,
    print_views,
    print_watched,
    watch_option,
    watch_views,
)
from cli.queries import Query
from cli.scope import Scope, with_scope
from cli.screen import note
from cli.suggestions import in_scope_of
from orb.cluster import EventView
from orb.errors import NotFound, OrbError
from orb.lifecycle import TERMINAL
from orb.passwords import discreet

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from cli.client import Client
    from cli.queries import View


WORDS: Final[Mapping[str, tuple[str, ...]]] = {
    "services": ("service", "svc", "deployments", "deployment", "deploy", "apps", "app"),
    "replicas": ("replica", "pods", "pod", "po", "tasks", "task", "containers", "ps", "rs"),
    "nodes": ("node", "no", "machines", "hosts"),
    "releases": ("release", "revisions", "history"),
    "rollouts": ("rollout",),
    "events": ("event", "ev"),
    "configs": ("config", "configmaps", "configmap", "cm"),
    "secrets": ("secret",),
    "certificates": ("certificate", "certs", "cert"),
    "environments": ("environment", "envs", "namespaces", "namespace", "ns"),
}
"""Kinds, with the names that other tools use for them."""
_ENDED: Final = frozenset(state.name.lower() for state in TERMINAL)
_FILES: Final = ("configs", "secrets")

MAY_KNOW_NOTHING: Final = (
    "warning: with --stale, a server answers that may be new or has just restarted, and then knows "
    "nothing yet; see `orbctl status --stale`"
)
NEWEST: Final = 50
_COLOURS: Final = {"failed": "red", "down": "red", "lost": "red", "suspect": "yellow"}


class Kind(click.ParamType[str]):
    """A kind of object, by our name or another tool's."""

    name = "kind"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        """Our name for the kind; an unknown one is a usage error that lists them."""
        word = str(value).lower()
        for kind, others in WORDS.items():
            if word == kind or word in others:
                return kind
        from orb.manifest.diagnostics import did_you_mean

        known = f"{word!r} is not one of {', '.join(WORDS)}"
        return self.fail(f"{known}. {did_you_mean(word, WORDS)}".rstrip(" ."), param, ctx)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[click.shell_completion.CompletionItem]:
        """Our names for the kinds."""
        from click.shell_completion import CompletionItem

        del ctx, param
        return [CompletionItem(kind) for kind in WORDS if kind.startswith(incomplete)]


def warn_of_idle_node(kind: str, node: str) -> None:
    """Say so if `--node` does not limit the list of that kind."""
    if node and kind not in {"nodes", "replicas", "events"}:
        note(f"warning: --node has no effect on {kind}: `replicas` lists what runs on a node")


def missing(kind: str, name: str, environment: str) -> NotFound:
    """The error for a missing name, which is only raised for people: scripts get an empty list."""
    if kind == "events":
        return NotFound(f"there are no events of {name!r}{_where(environment)}")
    return NotFound(
        f"there is no {kind.removesuffix('s')} {name!r}{_where(environment)}",
        remedy=f"`orbctl get {kind}` lists them all",
    )


async def _chosen(
    looks: AsyncIterator[tuple[View, ...]], kind: str, name: str
) -> AsyncIterator[tuple[View, ...]]:
    """The results, limited to configs or secrets with that name."""
    async for views in looks:
        yield files_named(name, views) if kind in _FILES else views


def _where(environment: str) -> str:
    return f" in the environment {environment!r}" if environment else ""


def _release_or_time(text: str) -> str:
    """A release number, or else a time. Raises InvalidInput."""
    if not text or is_number(text):
        return text
    from cli.formatting import now, parse_moment

    return f"@{parse_moment(text, now())}"


@click.command()
@click.argument("kind", type=Kind(), default="services")
@click.argument("name", default="", shell_complete=complete_name)
@output_option
@watch_option
@click.option(
    "--node", default="", shell_complete=completes("nodes"), help="Replicas on this node only."
)
@click.option("--app", default="", shell_complete=completes("apps"), help="Only of this app.")
@click.option(
    "--limit",
    type=click.IntRange(0, 5_000),
    default=0,
    help="At most this many; of releases and events the newest, by default 20 per app and 200.",
)
@click.option(
    "--at",
    default="",
    metavar="RELEASE|TIME",
    help="As declared by a release or at a time: 12, 2h, 2024-05-01T12:00:00Z.",
)
@click.option("-a", "--all", "with_ended", is_flag=True, hidden=True)
@click.option("-q", "--quiet", is_flag=True, hidden=True)
@click.option(
    "--stale", is_flag=True, help="Accept the answer of any server, also without a leader."
)
@with_scope
def get(
    scope: Scope,
    *,
    kind: str,
    name: str,
    output: str,
    watch: bool,
    node: str,
    app: str,
    limit: int,
    at: str,
    with_ended: bool,
    quiet: bool,
    stale: bool,
) -> None:
    """List services, replicas, nodes, releases, events, configs or secrets.

    NAME limits the list: `get replicas web`, `get replicas web/3`, `get releases shop`. The words
    of other tools work too: pods, tasks, deployments.
    """
    warn_of_idle_node(kind, node)
    output = "name" if quiet else output
    query = narrowed(
        Query(
            kind=kind,
            environment="" if kind in {"nodes", "environments"} else scope.filter_environment,
            app=app,
            node=node,
            limit=limit,
            at=_release_or_time(at),
            stale=stale,
        ),
        name,
    )

    async def work(client: Client) -> None:
        meant = await with_container_name(client, query, name)
        if watch:
            await watch_views(kind, _chosen(client.watch(meant), kind, name), output)
            return
        views = await client.get(meant)
        views = files_named(name, views) if kind in _FILES else views
        if quiet and kind == "replicas" and not with_ended:  # scripts ask whether it runs
            views = tuple(one for one in views if getattr(one, "state", "") not in _ENDED)
        if name and not views and output in {"table", "wide"}:
            raise missing(kind, name, query.environment)
        is_past = bool(at and views) and kind == "services" and output in {"table", "wide"}
        print_views("declared" if is_past else kind, views, output)
        if not views and stale:
            note(MAY_KNOW_NOTHING)
        elif not views:  # the check needs a leader
            await warn_of_unknown(client, meant)

    scope.run(work)


@click.command()
@click.argument("name", default="", shell_complete=complete_name)
@document_option
@watch_option
@click.option(
    "--node", default="", shell_complete=completes("nodes"), help="Only events of this node."
)
@click.option(
    "-n",
    "--limit",
    type=click.IntRange(1, 5_000),
    default=NEWEST,
    show_default=True,
    help="The newest this many.",
)
@with_scope
def events(scope: Scope, *, name: str, output: str, watch: bool, node: str, limit: int) -> None:
    """Show events of the cluster, or of a service, replica, node or app."""
    query = narrowed(
        Query(kind="events", environment=scope.filter_environment, node=node, limit=limit), name
    )

    async def work(client: Client) -> None:
        meant = await with_container_name(client, query, name)
        own = dotted(name) if meant == query else ""  # else it is a known `container_name`
        if watch:
            await _for_ever(client, meant, output, own)
            return
        print_views("events", views := await client.get(meant), output)
        if not views:
            await warn_of_unknown(client, meant, own)

    scope.run(work)


async def warn_of_unknown(client: Client, query: Query, name: str = "") -> None:
    """Say if the name or the node of a query without results does not exist. That is no error: a
    script may ask before it applies the app."""
    for environment, word, kind in ((query.environment, name, ""), ("", query.node, "node")):
        with suppress(OrbError):
            try:
                if word:
                    await client.describe(environment, word, kind)
            except NotFound as error:
                note(f"warning: {error.message}\n  → {error.remedy}")


async def _for_ever(client: Client, query: Query, output: str, name: str = "") -> None:
    """Print each event once, when it happens; JSON has one per line."""
    newest, is_first = 0, True
    async for views in client.watch(replace(query, after=0)):
        if is_first and not views:
            await warn_of_unknown(client, query, name)
        is_first = False
        for view in cast("tuple[EventView, ...]", views):
            if view.sequence <= newest:
                continue
            newest = view.sequence
            if output in {"json", "yaml"}:
                print_watched(as_json(view), output)
            else:
                click.echo(line(view))


def line(view: EventView) -> str:
    """An event in one line."""
    colour = _COLOURS.get(view.kind.rpartition(".")[2])
    kind = click.style(view.kind.ljust(18), fg=colour) if colour else view.kind.ljust(18)
    message = in_scope_of(view, discreet(plain(view.message)))
    return f"{local_time(view.time)}  {kind}  {about(view).ljust(16)}  {message}"
