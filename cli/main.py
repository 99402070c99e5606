"""`orbctl`: the commands, and the only place where errors become messages and exit codes."""

import contextlib
import errno
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any, Final

import click

from cli.app_commands import delete, scale, wait
from cli.apply import apply
from cli.certificate import certificate
from cli.completion import completes, completion
from cli.context import context
from cli.contexts import from_environment, has_contexts
from cli.describe import describe
from cli.dev import dev
from cli.environment_commands import env, secret
from cli.exec import exec_
from cli.failed_applies import record_end_by_signal, recording_apply
from cli.forget import forget
from cli.formatting import system_error
from cli.get import events, get
from cli.graph import graph
from cli.init import init
from cli.labels import label
from cli.logs import logs
from cli.manifest_commands import config, new, schema
from cli.nodes import cordon, drain, uncordon
from cli.other_tools import ALIASES, INSTEAD, unknown_option
from cli.plan import plan
from cli.queries import PlanFailed, StillGoing
from cli.registry import registry
from cli.rename import rename
from cli.rollout import rollout
from cli.safe_output import harmless_output
from cli.scope import ENVIRONMENT, TYPED, Scope, context_option
from cli.server import server
from cli.status import status
from cli.suggestions import as_typed, in_scope, suggest_variables
from cli.top import top
from cli.undo import undo
from orb.errors import InvalidInput, OrbError
from orb.pipes import pipes_kept

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2
EXIT_STILL_GOING: Final = 3
EXIT_INTERRUPTED: Final = 130
EXIT_CODES: Final[Mapping[type[OrbError], int]] = {
    StillGoing: EXIT_STILL_GOING,
    InvalidInput: EXIT_USAGE,
    PlanFailed: EXIT_USAGE,
}
"""The exit code of an error, by its class or a base class; all others exit with 1."""

_NO_TEXT: Final = "a word of the command or a path is not UTF-8 text, and only that can be sent"


class ShownError(click.ClickException):
    """Shows an error of Orb: the problem, the reason, and the remedy."""

    def __init__(self, error: OrbError) -> None:
        super().__init__(in_scope(error.message))
        self.remedy = in_scope(error.remedy)
        codes = (code for kind, code in EXIT_CODES.items() if isinstance(error, kind))
        self.exit_code = next(codes, EXIT_FAILED)  # type: ignore[misc]  # click means it so

    def show(self, _file: IO[Any] | None = None) -> None:
        """Write it to stderr."""
        click.echo(f"{click.style('error:', fg='red', bold=True)} {self.message}", err=True)
        if self.remedy:
            click.echo(f"  {click.style('→', fg='cyan')} {self.remedy}", err=True)


class Interrupted(click.ClickException):
    """Ctrl-C, without a message."""

    exit_code = EXIT_INTERRUPTED

    def show(self, _file: IO[Any] | None = None) -> None:
        """End the line, so that the prompt starts on a new one."""
        click.echo(err=True)


class CommandGroup(click.Group):
    """The group of all commands: supports aliases, and shows errors."""

    def main(self, *arguments: Any, **options: Any) -> Any:
        """Run a command line with filtered output."""
        _open_what_is_closed()
        with _blocking_streams(), harmless_output(), pipes_kept():
            return super().main(*arguments, **options)

    def make_context(
        self,
        info_name: str | None,
        args: list[str],
        parent: click.Context | None = None,
        **extra: Any,
    ) -> click.Context:
        """Parse the options before the command, of which some print and end the program."""
        typed = tuple(args)  # click consumes them
        with _shown_errors(), self._naming_alternatives(typed):
            made = super().make_context(info_name, args, parent, **extra)
        made.meta[TYPED] = typed
        return made

    @contextlib.contextmanager
    def _naming_alternatives(self, typed: Sequence[str]) -> Iterator[None]:
        """Name the alternative to an option of another tool."""
        try:
            yield
        except click.NoSuchOption as error:
            if (known := unknown_option(error, self)) is None:
                raise
            known.remedy = _repeated(known.remedy, typed)
            raise ShownError(known) from None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by section."""
        del ctx
        wide = max(len(name) for name in self.commands)
        for title, commands in SECTIONS.items():
            with formatter.section(title):
                rows = [
                    (str(command.name).ljust(wide), command.get_short_help_str(90))
                    for command in commands
                ]
                formatter.write_dl(rows)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """The command with that name or alias. An unknown one raises InvalidInput with similar
        names or a replacement."""
        words = ALIASES.get(args[0])
        if words is not None:
            return super().resolve_command(ctx, [*words, *args[1:]])
        if (instead := INSTEAD.get(args[0])) is not None and not ctx.resilient_parsing:
            remedy = _repeated(instead, ctx.meta[TYPED])
            raise InvalidInput(f"there is no command `orbctl {args[0]}`", remedy=remedy)
        return super().resolve_command(ctx, args)

    def invoke(self, ctx: click.Context) -> object:
        """Run the command."""
        with recording_apply(ctx), _shown_errors(), self._naming_alternatives(ctx.meta[TYPED]):
            try:
                return super().invoke(ctx)
            except click.Abort as error:  # a question raises it for both Ctrl-C and Ctrl-D
                if isinstance(error.__context__, KeyboardInterrupt):
                    raise Interrupted("") from None
                raise


def _repeated(remedy: str, typed: Sequence[str]) -> str:
    """The remedy for a command line that cannot be parsed, with its cluster and environment."""
    with click.Context(click.Command(None)):  # keeps the variables from the error's message
        with contextlib.suppress(InvalidInput):  # they are not set, or name no cluster
            found = from_environment(os.environ)
            if has_contexts():
                suggest_variables(found.servers, found.certificates)
        return as_typed(remedy, typed)


@contextlib.contextmanager
def _shown_errors() -> Iterator[None]:
    """Convert our errors to a message and an exit code."""
    try:
        yield
    except OrbError as error:
        raise ShownError(error) from error
    except OSError as error:
        if error.errno == errno.EPIPE:  # `orbctl … | head`: click ends quietly
            raise
        raise ShownError(OrbError(system_error(error))) from error
    except UnicodeEncodeError as error:
        if not _is_no_character(error.object[error.start]):
            raise
        raise ShownError(InvalidInput(_NO_TEXT, remedy="write it in UTF-8")) from None
    except KeyboardInterrupt:
        raise Interrupted("") from None


def _open_what_is_closed() -> None:
    """Replace closed standard streams (`>&-`) by empty ones, so that no file gets their numbers."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, mode, encoding="utf-8"))  # noqa: PTH123, SIM115 - open until the end


@contextlib.contextmanager
def _blocking_streams() -> Iterator[None]:
    """Make the standard streams blocking until the command ends. A program that starts this one may
    have made them non-blocking, as Node.js does: a read then returns only a part of a manifest, and
    a write fails."""
    changed = []
    for descriptor in range(3):
        with contextlib.suppress(OSError):  # it is closed
            if not os.get_blocking(descriptor):
                os.set_blocking(descriptor, True)
                changed.append(descriptor)
    try:
        yield
    finally:
        for descriptor in changed:
            with contextlib.suppress(OSError):
                os.set_blocking(descriptor, False)


def _is_no_character(character: str) -> bool:
    """Whether the character is a surrogate escape: an invalid UTF-8 byte in the command line."""
    return "\ud800" <= character <= "\udfff"


def _version(context: click.Context, _parameter: click.Parameter, wanted: bool) -> None:  # noqa: FBT001 - click calls it so
    if wanted:
        from importlib import metadata

        click.echo(f"orbctl {metadata.version('orb')}")
        context.exit()


@click.group(
    cls=CommandGroup,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Aliases: up, deploy = apply; ps = get replicas; ls = get services; down = delete; "
    "rollback = undo; diff = plan; releases = rollout history; restart = rollout restart.",
)
@context_option
@click.option(
    "-e",
    "--env",
    "environment_name",
    metavar="ENV",
    type=ENVIRONMENT,
    shell_complete=completes("environments"),
    help="The environment.",
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_version,
    help="Show the version.",
)
@click.pass_context
def main(
    click_context: click.Context, context_name: str | None, environment_name: str | None
) -> None:
    """Run your compose.yaml on a fleet of machines and keep it running."""
    click_context.obj = Scope(context_name, environment_name)
    record_end_by_signal(click_context)
    if os.environ.get("NO_COLOR"):
        click_context.color = False


SECTIONS: Final[Mapping[str, tuple[click.Command, ...]]] = {
    "Daily": (
        apply,
        plan,
        status,
        get,
        describe,
        logs,
        graph,
        exec_,
        scale,
        undo,
        rollout,
        wait,
        events,
        secret,
        certificate,
        delete,
    ),
    "Nodes": (drain, cordon, uncordon, label, rename, forget, top),
    "Servers": (server,),
    "Setting up": (dev, init, context, new, config, schema, completion, env, registry),
}
"""The commands by section, as `--help` lists them."""

rollout.add_command(undo)
for section in SECTIONS.values():
    for command in section:
        main.add_command(command)


if __name__ == "__main__":
    main(prog_name="orbctl")
