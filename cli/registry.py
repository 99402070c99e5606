"""`orbctl registry`: stores credentials for private registries in an environment."""

import sys
from typing import TYPE_CHECKING, Final

import click

from cli.completion import completes
from cli.output import output_option, print_views
from cli.queries import Query
from cli.scope import Scope, with_scope, yes_option
from orb.encodings import decoded
from orb.errors import InvalidInput
from orb.images import (
    LOGIN_CHARACTERS_MAX,
    LOGIN_NAME,
    LOGIN_PREFIX,
    Login,
    canonical_host,
    login_name,
)

if TYPE_CHECKING:
    from cli.client import Client
    from cli.queries import View

PASSWORD_BYTES_MAX: Final = 16 * 1024
"""The longest password that is read; some are long tokens."""


@click.group()
def registry() -> None:
    """Store logins for private registries.

    They are secrets of an environment. Only nodes that pull an image of that environment from that
    registry receive them.
    """


@registry.command("login")
@click.argument("host", shell_complete=completes("registries"))
@click.option("-u", "--username", required=True, metavar="USER", help="The user name.")
@with_scope
def login(scope: Scope, *, host: str, username: str) -> None:
    """Store the login with which nodes pull images from the registry HOST.

    The password comes from standard input; on a terminal you are asked for it. It is not an
    argument, because other users and the shell's history could see it.
    """
    if not username.strip():
        raise InvalidInput("the user name is empty", remedy="check whether a variable is unset")
    name = _name(host)
    password = _password()
    environment = scope.environment
    content = Login(username, password).content
    if len(content) > LOGIN_CHARACTERS_MAX:
        raise _too_long()

    async def work(client: Client) -> bool:
        return await client.set_secret(environment, name, content) is not None

    if scope.run(work):
        click.echo(f"nodes log in to {canonical_host(host)} as {username}, for {environment}")
    else:
        click.echo(f"{canonical_host(host)}: nothing to change")


@registry.command("logout")
@click.argument("host", shell_complete=completes("registries"))
@yes_option
@with_scope
def logout(scope: Scope, *, host: str, yes: bool) -> None:
    """Delete the login for the registry HOST."""
    name, environment = _name(host), scope.environment
    scope.confirm(
        f"Nodes will ask {canonical_host(host)} for {environment} without a login.", yes=yes
    )
    scope.run(lambda client: client.remove_secret(environment, name))
    click.echo(f"the login for {canonical_host(host)} is removed")


@registry.command("ls")
@output_option
@with_scope
def ls(scope: Scope, *, output: str) -> None:
    """List the registries with a stored login."""
    query = Query(kind="secrets", environment=scope.filter_environment)

    async def work(client: Client) -> list[View]:
        found = await client.get(query)
        return [one for one in found if getattr(one, "name", "").startswith(LOGIN_PREFIX)]

    found = scope.run(work)
    if not found and output in {"table", "wide"}:
        click.echo("There are no logins.", err=True)
    else:
        print_views("secrets", found, output)


def _name(host: str) -> str:
    """The name of the registry's secret. Raises InvalidInput for an invalid host."""
    name = login_name(host)
    if not LOGIN_NAME.fullmatch(name):
        raise InvalidInput(
            f"{host[:80]!r} is not a valid registry host",
            remedy="write it as in the names of images: `registry.example.com:5000`",
        )
    return name


def _password() -> str:
    """The password, also from a file with a byte order mark. Raises InvalidInput."""
    content = _typed() if sys.stdin.isatty() else sys.stdin.buffer.read(PASSWORD_BYTES_MAX + 1)
    if len(content) > PASSWORD_BYTES_MAX:
        raise _too_long()
    try:
        password = decoded(content).rstrip("\r\n")
    except UnicodeDecodeError:
        raise InvalidInput(
            "the password is not UTF-8 text: nothing was stored", remedy="save it as UTF-8"
        ) from None
    if not password:
        raise InvalidInput("the password is missing", remedy="pass it on standard input")
    return password


def _typed() -> bytes:
    from cli.terminal import hidden_line  # imports asyncio, which help does without

    if (line := hidden_line("Password: ")) is None:
        raise InvalidInput(
            "the password has several lines, or is too long for a terminal: nothing was stored",
            remedy="save it in a file, and pass that on standard input",
        )
    return line


def _too_long() -> InvalidInput:
    return InvalidInput(
        f"the user name and the password are longer than {LOGIN_CHARACTERS_MAX // 1024} KiB",
        remedy="use a shorter token, or `docker login` on the nodes",
    )
