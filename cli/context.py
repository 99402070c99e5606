"""`orbctl context`: lists and selects the known clusters."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import click

from cli import contexts
from cli.completion import completes
from cli.contexts import Context
from cli.output import JSON_VERSION, document_option, print_document
from cli.scope import ENVIRONMENT, Scope
from cli.screen import note
from cli.tables import table
from orb.errors import InvalidInput, NotFound, OrbError
from orb.file_permissions import reachable


@click.group()
def context() -> None:
    """Show and select clusters."""


@context.command(name="list")
@document_option
@click.pass_obj
def list_(scope: Scope, *, output: str) -> None:
    """List the contexts; * marks the selected one."""
    known = contexts.all_contexts()
    here = _current_context(scope)
    if output != "table":
        print_document(
            {
                "version": JSON_VERSION,
                "kind": "contexts",
                "items": [
                    {
                        "name": each.name,
                        "servers": list(each.servers),
                        "certificates": str(each.certificates),
                        "environment": each.environment,
                        "folder": str(each.folder) if each.folder else None,
                        "current": each.name == here,
                    }
                    for each in known
                ],
            },
            output,
        )
        return
    rows = [
        [
            "*" if each.name == here else "",
            each.name,
            ",".join(each.servers),
            each.environment or "-",
            str(each.folder) if each.folder else "-",
        ]
        for each in known
    ]
    for line in table(["", "NAME", "SERVERS", "ENV", "USED IN"], rows):
        click.echo(line)


@context.command()
@click.argument("name", shell_complete=completes("contexts"))
def use(name: str) -> None:
    """Select a context."""
    contexts.use(name)
    click.echo(f"{name} is the current context")
    if cause := _why_not_used(name):
        note(
            f"warning: in this folder commands still use another cluster: {cause}\n"
            f"  → pass --context {name}"
        )


def _why_not_used(name: str) -> str:
    """Why commands in this folder do not use the current context; empty if they do."""
    for variable in contexts.CLUSTER_VARIABLES:
        if os.environ.get(variable, name) not in {"", name}:
            return f"{variable} is set"
    with suppress(OrbError):
        meant = contexts.resolve(None, os.environ, Path.cwd())
        if meant.name != name:
            return f"the local cluster of {meant.folder}, {meant.name}, goes first there"
    return ""


@context.command()
@click.argument("name")
@click.option("--server", "servers", multiple=True, required=True, metavar="HOST:PORT")
@click.option(
    "--certs",
    required=True,
    type=click.Path(path_type=Path, file_okay=False),
    help="A folder with ca.pem, cert.pem and key.pem.",
)
@click.option(
    "-e",
    "--env",
    "environment",
    metavar="ENV",
    type=ENVIRONMENT,
    default=None,
    help="The default environment.",
)
@click.pass_obj
def add(
    scope: Scope, name: str, *, servers: tuple[str, ...], certs: Path, environment: str | None
) -> None:
    """Add or change a context.

    A changed context keeps its folder, and its environment unless you pass -e.
    """
    if len(servers) > (most := contexts.SERVERS_PER_CONTEXT_MAX):
        raise InvalidInput(f"a context has at most {most} servers", remedy="name fewer of them")
    known = next((each for each in contexts.all_contexts() if each.name == name), None)
    made = Context(
        name=name,
        servers=tuple(contexts.checked_address(server) for server in servers),
        certificates=certs.absolute(),
        environment=environment or scope.environment_name or (known.environment if known else ""),
        folder=known.folder if known else None,
    )
    with telling_switch():
        contexts.save(made)
        if not contexts.current_name():
            contexts.use(name)
        where = f" for the environment {made.environment}" if made.environment else ""
        click.echo(f"{name} is saved{where}")
    if not reachable(certs / "ca.pem").is_file():
        note(f"warning: {certs} has no ca.pem\n  → copy the folder of your certificate there")


@context.command()
@click.argument("name", shell_complete=completes("contexts"))
def remove(name: str) -> None:
    """Remove a context; the cluster is not changed."""
    with telling_switch():
        if not contexts.remove(name):
            raise NotFound(f"there is no context {name!r}", remedy="see `orbctl context list`")
        click.echo(f"{name} is removed")


@contextmanager
def telling_switch() -> Iterator[None]:
    """Say if commands in this folder reach another cluster afterwards."""
    before = _used_here()
    yield
    if before and (after := _used_here()) not in {"", before}:
        note(f"warning: commands now use the context {after} instead of {before}")


def _used_here() -> str:
    with suppress(OrbError, OSError):  # the folder may have been deleted
        return contexts.resolve(None, os.environ, Path.cwd()).name
    return ""


def _current_context(scope: Scope) -> str:
    try:
        return contexts.resolve(scope.context_name, os.environ, Path.cwd()).name
    except NotFound:
        return ""
