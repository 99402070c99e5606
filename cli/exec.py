"""`orbctl exec`: runs a command inside a replica, and exits with its exit code."""

import sys
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from cli.completion import complete_name
from cli.naming import from_here, is_number, refuse_service_of_here
from cli.queries import ExecQuery, Query
from cli.scope import ENVIRONMENT, Scope, with_scope_of
from cli.screen import note
from orb.errors import InvalidInput

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from cli.client import Client


def _split_variables(
    context: click.Context, parameter: click.Parameter, given: tuple[str, ...]
) -> str | None:
    """In all orbctl commands, `--env` is an environment, but in `exec` of other tools a variable:
    treat `NAME=VALUE` as a variable."""
    context.params["variables"] = tuple(word for word in given if "=" in word)
    names = [word for word in given if "=" not in word]
    return ENVIRONMENT.convert(names[-1], parameter, context) if names else None


@click.command(
    name="exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False}
)
@click.option("-i", "--interactive", is_flag=True, help="Connect stdin to the command.")
@click.option("-t", "--tty", is_flag=True, help="Give the command a terminal.")
@click.option(
    "-T",
    "--no-tty",
    "--no-TTY",
    is_flag=True,
    help="Give it no terminal, and connect stdin if that is a file or a pipe.",
)
@click.option("-u", "--user", default="", metavar="USER", help="Run it as this user[:group].")
@click.option("-w", "--workdir", default="", metavar="PATH", help="Run it in this folder.")
@click.option("--index", type=click.IntRange(min=1), metavar="N", help="In replica N of a service.")
@click.option(
    "-e",
    "--env",
    "environment_name",
    metavar="NAME=VALUE|ENV",
    multiple=True,
    callback=_split_variables,
    help="A variable for the command; without `=` the environment of the app.",
)
@with_scope_of
@click.argument("name", shell_complete=complete_name)
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def exec_(
    scope: Scope,
    *,
    interactive: bool,
    tty: bool,
    no_tty: bool,
    user: str,
    workdir: str,
    index: int | None,
    variables: tuple[str, ...],
    name: str,
    command: tuple[str, ...],
) -> None:
    """Run a command in a replica: `exec web/1 -- ls /`, `exec -it web/1 -- sh`.

    The name of a service stands for its first ready replica. If replicas have their own data, name
    one for a dump or a restore. Exits with the code of the command.

    During a release without steps, the name of a service stands for its new version. Without -t,
    a command in the first two minutes waits for that, and is refused if it does not come.

    Do not use -t for a dump or other data: a terminal changes the bytes.
    """
    from cli.terminal import has_input, is_redirected  # imports asyncio, which help does without

    if name.startswith("-"):
        raise click.NoSuchOption(name.partition("=")[0], ctx=click.get_current_context())
    tty = tty and not no_tty
    if tty and interactive and not sys.stdin.isatty():
        raise InvalidInput("-t needs a terminal, but stdin is not one", remedy="remove -t")
    if index is not None and is_number(name.rpartition("/")[2]):
        raise InvalidInput(f"{name!r} is already a replica", remedy="remove --index")
    query = ExecQuery(
        environment=scope.environment,
        name=name if index is None else f"{name}/{index}",
        command=_words(command),
        tty=tty,
        stdin=interactive or (no_tty and is_redirected(sys.stdin)),
        user=user,
        working_dir=workdir,
        variables=_variables(variables),
    )

    async def work(client: Client) -> int:
        from cli.execution import execute

        full = await from_here(client, query.environment, query.name, changes=True)
        await _check_app(client, query.environment, full)
        return await execute(client, replace(query, name=full))

    code = scope.run(work)
    if not query.stdin and has_input(sys.stdin):
        note("warning: the command did not get the data on stdin\n  → pass -i to connect it")
    if tty and not sys.stdout.isatty():
        note(
            "warning: -t changes the output: it turns each line feed into CR LF, and mixes in "
            "stderr\n  → if this is a dump or other data, it is damaged: repeat the command "
            "without -t"
        )
    sys.exit(code)


async def _check_app(client: Client, environment: str, name: str) -> None:
    """Servers take the name of an app for any of its services. Warns of that, and raises
    InvalidInput if a service of the manifest here may be meant."""
    views = await client.services(Query(kind="services", environment=environment, app=name))
    services = sorted(view.name for view in views if view.app == name)
    if not services or name in services:
        return
    await refuse_service_of_here(client, environment, name, "write {} for the service")
    if len(services) > 1:
        note(
            f"warning: {name} is an app, and stands for any of its ready services\n"
            f"  → name one of {', '.join(services)}"
        )


def _words(command: tuple[str, ...]) -> tuple[str, ...]:
    words = command[1:] if command[0] == "--" else command
    if not words:
        raise InvalidInput("the command is missing", remedy="write `exec NAME -- COMMAND`")
    return words


def _variables(words: Iterable[str]) -> Mapping[str, str]:
    """Raises InvalidInput for a value without a name."""
    found = dict(word.split("=", 1) for word in words)
    if "" in found:
        raise InvalidInput("a variable needs a name", remedy="write --env NAME=VALUE")
    return found
