"""`orbctl env` and `orbctl secret`: permissions and secrets of environments."""

import codecs
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.completion import completes
from cli.output import output_option, print_views
from cli.queries import Query
from cli.safe_output import outlast_readers
from cli.scope import ENVIRONMENT, Scope, with_scope, yes_option
from cli.screen import note
from cli.suggestions import in_scope, suggest_environment
from orb.contents import ends_with_a_line_break
from orb.errors import InvalidInput, NotFound, OrbError
from orb.trust import Trust

if TYPE_CHECKING:
    from cli.client import Client


KNOWN: Final = (*sorted(each.value for each in Trust), "all")

words_argument = click.argument(
    "words", nargs=-1, required=True, metavar="PERMISSION…", type=click.Choice(KNOWN)
)

READ_BYTES_MAX: Final = 1024 * 1024
"""The largest content that is read; the servers have a lower limit."""


@click.group()
def env() -> None:
    """Allow or deny apps of an environment access to their nodes.

    The permissions are capabilities (of the kernel), devices, engine-socket, host-namespaces,
    host-network, host-paths (binds), privileged, unconfined, and `all`. By default `prod` and
    environments that start with `prod-` or `production` allow nothing, and all others everything.
    Changes apply to later releases, and those of `restart` and of `scale` to more replicas too.
    `orbctl get environments` lists what is allowed.
    """


@env.command()
@click.argument("environment", type=ENVIRONMENT, shell_complete=completes("environments"))
@words_argument
@with_scope
def allow(scope: Scope, *, environment: str, words: tuple[str, ...]) -> None:
    """Allow access: `env allow prod devices`."""
    _set(scope, environment, allow=_permissions(words))


@env.command()
@click.argument("environment", type=ENVIRONMENT, shell_complete=completes("environments"))
@words_argument
@with_scope
def deny(scope: Scope, *, environment: str, words: tuple[str, ...]) -> None:
    """Deny access: `env deny staging privileged`."""
    _set(scope, environment, deny=_permissions(words))


def _permissions(words: tuple[str, ...]) -> tuple[str, ...]:
    return KNOWN[:-1] if "all" in words else words


def _set(
    scope: Scope, environment: str, allow: tuple[str, ...] = (), deny: tuple[str, ...] = ()
) -> None:
    if environment in KNOWN and scope.environment_name not in {None, environment}:
        raise InvalidInput(
            f"{environment!r} would be the environment here, because -e has no effect",
            remedy=f"write {scope.environment_name} before the permissions",
        )

    async def work(client: Client) -> tuple[bool, tuple[str, ...], bool]:
        changed, allowed = await client.set_trust(environment, allow, deny)
        is_used = True
        with suppress(OrbError):  # the change is made, even if this check fails
            is_used = bool(await client.get(Query(kind="services", environment=environment)))
        return changed, allowed, is_used

    suggest_environment(None)
    changed, allowed, is_used = scope.run(work)
    now = f"{environment} allows {', '.join(allowed) or 'no access to its nodes'}"
    click.echo(now if changed else f"nothing to change: {now}")
    if not is_used:
        note(f"{environment} has no apps yet; `orbctl get environments` lists the others")


@click.group()
def secret() -> None:
    """Store secrets for apps that declare them as `external`.

    Contents are never shown again. Only nodes that run a service with the secret receive it.
    """


@secret.command("set")
@click.argument("name", shell_complete=completes("secrets"))
@click.option(
    "-f",
    "--file",
    type=click.Path(path_type=Path, allow_dash=True),
    help="Read the content from this file; default: standard input.",
)
@click.option(
    "--from-env", metavar="VARIABLE", help="Read the content from this environment variable."
)
@click.option(
    "--interrupt",
    is_flag=True,
    help="Change it although a job or migration runs with it; that starts from the beginning.",
)
@with_scope
def set_(
    scope: Scope, *, name: str, file: Path | None, from_env: str | None, interrupt: bool
) -> None:
    """Store or change the secret NAME of an environment.

    A change makes a release of every app that uses the secret and updates its services. The content
    is not an argument, because other users and the shell's history could see it. On a terminal you
    are asked for it: one line, without its line break.
    """
    content = _content(file, from_env)
    if ends_with_a_line_break(content):
        note(
            f"{name} ends with a line break, which programs may read as a part of it: "
            "`printf %s` writes none, `echo` does"
        )
    if content.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE)):
        note(
            f"{name} starts with a byte order mark, which programs may read as a part of it: "
            "save it as UTF-8 without one"
        )
    if b"PRIVATE KEY-----" in content:  # a bundle of authorities may well have an expired one
        _warn_if_invalid(name, content)
    environment = scope.environment

    async def work(client: Client) -> tuple[bool, tuple[str, ...]]:
        return await client.store_secret(environment, name, content, spare_work=not interrupt)

    outlast_readers()  # a release may begin, so the exit code must still be the result
    changed, lines = scope.run(work)
    if not changed and not lines:
        click.echo(f"{name}: nothing to change")
        return
    click.echo(f"{name} {'is' if changed else 'was already'} stored in {environment}")
    for line in lines:
        click.echo(f"  {in_scope(line)}")
    if not lines:
        note(f"no app has changed: only those in {environment} with {name} as `external` get it")


@secret.command("ls")
@output_option
@with_scope
def ls(scope: Scope, *, output: str) -> None:
    """List stored secrets and those of apps with their users, never contents."""
    query = Query(kind="secrets", environment=scope.filter_environment)
    print_views("secrets", scope.run(lambda client: client.get(query)), output)


@secret.command("rm")
@click.argument("name", shell_complete=completes("secrets"))
@yes_option
@with_scope
def rm(scope: Scope, *, name: str, yes: bool) -> None:
    """Delete the secret NAME. Refused while a service uses it."""
    environment = scope.environment
    scope.confirm(f"This deletes the secret {name} of {environment}.", yes=yes)
    scope.run(lambda client: client.remove_secret(environment, name))
    click.echo(f"{name} is removed")


def _warn_if_invalid(name: str, content: bytes) -> None:
    from cli.formatting import now
    from orb import pem
    from orb.tls_renewal import day

    with suppress(Exception):  # any content may be stored, whatever the parser makes of it
        span = pem.read_certificate(content).span
        if span.not_after <= now():
            note(f"warning: the certificate in {name} expired on {day(span.not_after)}")
        elif span.not_before > now():
            note(f"warning: the certificate in {name} is not valid before {day(span.not_before)}")


def _content(file: Path | None, variable: str | None) -> bytes:
    """The content to store. Raises InvalidInput, NotFound."""
    if file is not None and variable is not None:
        raise InvalidInput("the secret has two sources", remedy="give --file or --from-env")
    if variable is not None:
        found = os.environb.get(os.fsencode(variable))
        if found is None:
            raise NotFound(f"the environment variable {variable} is not set")
        return found
    if file is not None and str(file) != "-":
        try:
            with file.open("rb") as opened:
                return opened.read(READ_BYTES_MAX)
        except OSError as error:
            raise NotFound(f"cannot read {file}: {error.strerror}") from error
    if sys.stdin.isatty():
        return _typed()
    content = sys.stdin.buffer.read(READ_BYTES_MAX)
    if content in {b"\n", b"\r\n"}:
        raise InvalidInput(
            "the secret is only a line break",
            remedy="check whether a variable is unset; `--file` stores a file as it is",
        )
    return content


def _typed() -> bytes:
    """The content from the terminal. Raises InvalidInput rather than store a part of a key."""
    from cli.terminal import hidden_line  # imports asyncio, which help does without

    if (line := hidden_line("Secret: ")) is None:
        raise InvalidInput(
            "the secret has several lines, or is too long for a terminal: nothing was stored",
            remedy="save it in a file, and pass that with --file",
        )
    return line
