"""`orbctl completion`, and the names that a shell completes for each command."""

import io
import os
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import redirect_stderr
from typing import TYPE_CHECKING, Final, cast

import click
from click.shell_completion import get_completion_class

from cli.queries import Query
from cli.screen import note
from orb.errors import OrbError

if TYPE_CHECKING:
    from cli.client import Client
    from cli.scope import Scope


SHELLS: Final = ("bash", "zsh", "fish")
HOW: Final = {
    "bash": 'add to ~/.bashrc:  eval "$(orbctl completion bash)"',
    "zsh": 'add to ~/.zshrc:  eval "$(orbctl completion zsh)"',
    "fish": "orbctl completion fish > ~/.config/fish/completions/orbctl.fish",
}

COMPLETE_WITHIN_S: Final = 1.0
"""The timeout for completion, in seconds; then nothing is offered."""

Offer = Callable[["click.Context", "click.Parameter", str], list[str]]
_KINDS_OF_VERBS: Final = {
    "cordon": "nodes",
    "uncordon": "nodes",
    "drain": "nodes",
    "label": "nodes",
    "forget": "nodes",
    "rename": "nodes",
    "exec": "replicas",
    "graph": "services and nodes",
    "describe": "everything",
    "delete": "apps",
    "wait": "apps",
    "scale": "counts",
}
_KINDS_OF_LISTS: Final = {"releases": "apps", "rollouts": "apps", "events": "services"}
_LISTED: Final = ("configs", "secrets", "environments", "certificates")
"""Kinds whose objects have names without an app."""


@click.command()
@click.argument("shell", type=click.Choice(SHELLS), default=None, required=False)
@click.pass_context
def completion(context: click.Context, *, shell: str | None) -> None:
    """Print the completion script of a shell: bash, zsh or fish.

    Names of services, replicas and nodes are completed from the cluster.
    """
    chosen = shell or os.path.basename(os.environ.get("SHELL", ""))  # noqa: PTH119 - a name, no file
    if chosen not in SHELLS:
        raise click.UsageError(f"name a shell: {', '.join(SHELLS)}", context)
    kind = get_completion_class(chosen)
    if kind is None:
        raise click.ClickException(f"this version of click does not support {chosen}")
    root = context.find_root()
    click.echo(kind(root.command, {}, "orbctl", "_ORBCTL_COMPLETE").source())
    if os.isatty(1):
        note(f"# {HOW[chosen]}")


def complete_name(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """The names that the command accepts; empty if no server answers."""
    del param
    verb = ctx.info_name or ""
    said = ctx.params.get("what" if verb == "top" else "kind") or _described_kind(ctx)
    kind = str(said or _KINDS_OF_VERBS.get(verb, "services"))
    kind = _KINDS_OF_LISTS.get(kind, kind)
    if kind == "services" and "/" in incomplete:
        kind = "replicas"
    return _matching_names(ctx, kind, incomplete)


def completes(kind: str) -> Offer:
    """A completion of names of that kind."""

    def complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
        del param
        return _matching_names(ctx, kind, incomplete)

    return complete


def _described_kind(ctx: click.Context) -> str:
    """The kind before the name, as in `describe node n1`."""
    words = ctx.params.get("words") or ()
    return f"{words[0]}s" if ctx.info_name == "describe" and words else ""


def _matching_names(ctx: click.Context, kind: str, incomplete: str) -> list[str]:
    with redirect_stderr(io.StringIO()):  # a warning would land in the line that is being typed
        return [name for name in _known(ctx, kind) if name.startswith(incomplete)]


def _known(ctx: click.Context, kind: str) -> list[str]:
    import asyncio

    from cli.contexts import all_contexts
    from cli.scope import Scope

    if kind == "contexts":
        return [context.name for context in all_contexts()]
    said = ctx.find_root().params  # options before the verb; later ones go first
    context = ctx.params.get("context_name") or said.get("context_name")
    scope = Scope(context, ctx.params.get("environment_name") or said.get("environment_name"))

    async def work(client: Client) -> list[str]:
        async with asyncio.timeout(COMPLETE_WITHIN_S):
            return await _names(client, scope, kind)

    try:
        return scope.run(work)
    except OrbError, OSError, TimeoutError:
        return []


async def _names(client: Client, scope: Scope, kind: str) -> list[str]:
    environment = scope.filter_environment
    if kind == "nodes":
        return [view.name for view in await client.nodes()]
    if kind == "servers":
        return [view.name for view in (await client.status()).servers]
    if kind in _LISTED:
        where = "" if kind == "environments" else environment
        return _unique_names(await client.get(Query(kind=kind, environment=where)))
    if kind == "registries":
        return await _registries(client, environment)
    if kind == "replicas":
        query = Query(kind="replicas", environment=environment)
        return _unambiguous_names((view.app, view.name) for view in await client.replicas(query))
    return await _services(client, environment, kind)


async def _services(client: Client, environment: str, kind: str) -> list[str]:
    """Services, their apps, and nodes if the command accepts them."""
    services = await client.services(Query(kind="services", environment=environment))
    apps = sorted({view.app for view in services})
    if kind == "apps":
        return apps
    names = _unambiguous_names((view.app, view.name) for view in services)
    if kind == "counts":
        return [f"{name}=" for name in names]
    nodes = [] if kind == "services" else [view.name for view in await client.nodes()]
    return [*names, *nodes] if kind == "services and nodes" else [*names, *apps, *nodes]


async def _registries(client: Client, environment: str) -> list[str]:
    from orb.images import LOGIN_PREFIX

    names = _unique_names(await client.get(Query(kind="secrets", environment=environment)))
    return [name.removeprefix(LOGIN_PREFIX) for name in names if name.startswith(LOGIN_PREFIX)]


def _unique_names(views: Iterable[object]) -> list[str]:
    names = (getattr(view, "name", "") or getattr(view, "host", "") for view in views)
    return list(dict.fromkeys(cast("Iterable[str]", names)))


def _unambiguous_names(names: Iterable[tuple[str, str]]) -> list[str]:
    """Names of services or replicas, with the app where several apps have the same one."""
    known = list(names)
    counts = Counter(name for _, name in known)
    return [name if counts[name] == 1 else f"{app}.{name}" for app, name in known]
