"""What all commands share: the cluster, the environment, `--timeout`, and confirmation prompts."""

import functools
import os
import sys
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Concatenate, Final

import click
from click.core import ParameterSource

from cli.completion import completes
from cli.contexts import (
    CLUSTER_VARIABLES,
    FROM_VARIABLES,
    Context,
    all_contexts,
    has_contexts,
    resolve,
)
from cli.formatting import parse_duration
from cli.queries import Declined
from cli.screen import note, note_once
from cli.suggestions import OPTIONS, imply_environment, in_scope, named_context, suggest_variables
from orb.config_kinds import NAME
from orb.errors import InvalidInput, OrbError, Unavailable
from orb.spec import DEFAULT_ENVIRONMENT

if TYPE_CHECKING:
    from cli.client import Client


PATIENCE: Final = "10m"
ONE_LOOK_S: Final = 2.0
"""What `--timeout 0s` allows, in seconds: time to find out that the work is already done."""


class EnvironmentName(click.ParamType[str]):
    """The name of an environment."""

    name = "environment"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        """The name. An invalid one is a usage error."""
        try:
            return NAME.parse(value)
        except ValueError as error:
            return self.fail(str(error), param, ctx)


TYPED: Final = "orb.typed"
"""The key of the whole command line in the data of a command."""
ENVIRONMENT: Final = EnvironmentName()

SCOPE_OF_COMMAND: Final = "orb.scope"
"""The key of its scope in the data of a command."""
RUNNER: Final = "orb.runner"
"""The key of the event loop in the data of a command."""
LISTS: Final = ("events", "get", "top")
"""Commands that list objects, and whose argument is only a filter."""
READERS: Final = frozenset(
    {*LISTS, "authority", "config", "describe", "graph", "history", "list", "logs", "ls", "status"}
    | {"wait"}
)
"""Commands that change nothing, by their last word. `plan` may copy images to nodes."""


@dataclass(frozen=True, slots=True)
class Scope:
    """The values of `--context` and `--env`, before or after the command."""

    context_name: str | None = None
    environment_name: str | None = None
    changes: bool = False
    """Whether the command may change the cluster."""
    _found: list[Context] = field(default_factory=list, repr=False, compare=False)

    def context(self) -> Context:
        """The selected cluster. It stays the same until the command ends, even if another terminal
        selects a new context meanwhile. Raises NotFound, InvalidInput."""
        if not self._found:
            found = resolve(self.context_name, os.environ, Path.cwd(), changes=self.changes)
            self._found.append(found)
            imply_environment(found.environment)
            if found.name == FROM_VARIABLES and has_contexts():  # else no other cluster is known
                suggest_variables(found.servers, found.certificates)
            elif self.context_name is None and all(map(os.environ.get, CLUSTER_VARIABLES)):
                note_once(
                    f"warning: ORB_SERVERS is ignored, because ORB_CONTEXT names {found.name}\n"
                    "  → unset the one that you do not mean"
                )
        return self._found[0]

    @property
    def uses_cluster(self) -> bool:
        """Whether the command has already looked for its cluster."""
        return bool(self._found)

    @property
    def is_here(self) -> bool:
        """Whether all nodes are this machine, which is only certain for a local cluster: even
        `localhost` may be a tunnel."""
        from cli.devplan import holds_local_cluster

        return any(map(holds_local_cluster, self.context().certificates.absolute().parents))

    @property
    def environment(self) -> str:
        """The environment for changes: the option, else that of the context, else `default`."""
        return self.filter_environment or DEFAULT_ENVIRONMENT

    @property
    def filter_environment(self) -> str:
        """The environment for lists: empty for all."""
        return self.environment_name or self.context().environment

    @property
    def offline_environment(self) -> str:
        """Like `environment`, but works without a known cluster; warns if one was named."""
        try:
            return self.environment
        except OrbError as error:
            if self.context_name is not None or os.environ.get("ORB_CONTEXT"):
                note(f"warning: {error.message}\n  → using the environment {DEFAULT_ENVIRONMENT}")
            return DEFAULT_ENVIRONMENT

    def confirm(self, consequence: str, *, yes: bool) -> None:
        """Like `confirm`, before the first request: the question names the cluster too."""
        self.context()
        confirm(consequence, yes=yes)

    def run[T](self, work: Callable[[Client], Coroutine[None, None, T]]) -> T:
        """Run *work* with a client of the cluster. Raises OrbError."""
        from cli.channels import Channels
        from cli.client import Client

        context = self.context()

        async def whole() -> T:
            client = Client(context, Channels(context, warn=note))
            try:
                return await work(client)
            finally:
                await client.close()

        try:
            return _run(whole())
        except BaseExceptionGroup as group:
            raise _first(group) from group


def _run[T](work: Coroutine[None, None, T]) -> T:
    """Run *work* on the one event loop of this command. gRPC may report late that it gave up a dead
    server, and would print an error if that loop were closed and another one ran."""
    import asyncio

    command = click.get_current_context(silent=True)
    if command is None:  # the shell asks for completions
        return asyncio.run(work)
    if RUNNER not in command.meta:
        command.meta[RUNNER] = command.find_root().with_resource(asyncio.Runner())
    runner: asyncio.Runner = command.meta[RUNNER]
    return runner.run(work)


environment_option: Final = click.option(
    "-e",
    "--env",
    "environment_name",
    metavar="ENV",
    type=ENVIRONMENT,
    shell_complete=completes("environments"),
    help="The environment; `default` if not given.",
)

context_option = click.option(
    "--context",
    "context_name",
    metavar="NAME",
    shell_complete=completes("contexts"),
    help="The cluster to talk to.",
)


def with_scope[**P](command: Callable[Concatenate[Scope, P], None]) -> Callable[..., None]:
    """Add `--context` and `-e/--env` to a command, which gets a Scope as its first argument."""
    return environment_option(with_scope_of(command))


def with_scope_of[**P](command: Callable[Concatenate[Scope, P], None]) -> Callable[..., None]:
    """Like `with_scope`, for a command that defines its own option for `environment_name`."""

    @context_option
    @click.pass_context
    @functools.wraps(command)
    def wrapped(
        context: click.Context,
        /,
        context_name: str | None,
        environment_name: str | None,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> None:
        _refuse_empty(context)
        outer = context.find_object(Scope) or Scope()
        scope = Scope(
            outer.context_name if context_name is None else context_name,
            environment_name or outer.environment_name,
            changes=context.command.name not in READERS,
        )
        context.meta[SCOPE_OF_COMMAND] = scope
        context.meta[OPTIONS] = named_context(scope.context_name), scope.environment_name
        command(scope, *args, **kwargs)

    return wrapped


def _refuse_empty(context: click.Context) -> None:
    """Refuse empty names: `undo "$APP"` must not undo another app if the variable is unset. Raises
    InvalidInput.

    In a list, an empty name is no filter: `get services "$NAME"` shows all.
    """
    if context.command.name in LISTS:
        return
    for one in context.command.params:
        if not isinstance(one, click.Argument) or one.type is click.UNPROCESSED or not one.name:
            continue
        value = context.params.get(one.name)
        is_given = context.get_parameter_source(one.name) is ParameterSource.COMMANDLINE
        if is_given and "" in (value if isinstance(value, tuple) else (value,)):
            what = one.make_metavar(context).strip("[]….")
            raise InvalidInput(
                f"{'an argument' if ' ' in what else what} is empty: nothing was changed",
                remedy="remove it, or check whether a shell variable is unset",
            )


SCOPE: Final = ("environment_name", "context_name")
"""The options that `with_scope` adds to each command."""

yes_option = click.option("-y", "--yes", is_flag=True, help="Do not ask.")


def confirm(consequence: str, *, yes: bool) -> None:
    """Ask before an irreversible change. Raises Declined for no, or without a terminal."""
    if yes:
        return
    if not sys.stdin.isatty():
        raise Declined(consequence, remedy="not a terminal: pass -y to confirm")
    question = f"{_which_cluster()}{in_scope(consequence)} Continue?"
    if not click.confirm(question, default=False, err=True):
        raise Declined("nothing was changed")


def _which_cluster() -> str:
    """The cluster that the command uses, for people with several."""
    command = click.get_current_context(silent=True)
    scope = None if command is None else command.meta.get(SCOPE_OF_COMMAND)
    if not isinstance(scope, Scope) or not scope.uses_cluster or len(all_contexts()) < 2:
        return ""
    return f"Cluster {scope.context().name}: "


async def finish[T](
    work: Awaitable[T],
    seconds: float | None,
    what: str,
    verb: str = "orbctl status",
    *,
    accepted: bool = True,
    spent: float = 0,
) -> T:
    """Wait at most *seconds* for the work. Raises StillGoing, which says *what* continues and with
    which *verb* to follow it; also if no server answers any more, once they have *accepted* it.
    *spent* of these seconds are over."""
    import asyncio

    from cli.formatting import duration
    from cli.queries import StillGoing

    left = None if seconds is None else max(0, seconds - spent)
    try:
        async with asyncio.timeout(ONE_LOOK_S if left == 0 else left):
            return await work
    except TimeoutError:
        waited = duration(round((seconds or 0) * 1000))
        raise StillGoing(
            f"timed out after {waited}, still in progress: {what}",
            remedy=f"follow it with `{verb}`, or wait longer with --timeout",
        ) from None
    except (OrbError, BaseExceptionGroup) as error:
        if not accepted or (silence := lost_contact(error)) is None:
            raise
        raise StillGoing(
            f"the servers no longer answer, and the result is unknown: {what}\n{silence.message}",
            remedy=f"once they answer, follow it with `{verb}`",
        ) from error


def lost_contact(error: BaseException) -> OrbError | None:
    """The error of servers that do not answer, alone or in a group; None for any other."""
    from cli.queries import Unreachable

    found = _first(error) if isinstance(error, BaseExceptionGroup) else error
    return found if isinstance(found, Unavailable | Unreachable) else None


def _first(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """The error of a group that the user should see: ours before others."""
    leaves = list(_single_errors(group))
    return next((leaf for leaf in leaves if isinstance(leaf, OrbError)), leaves[0])


def _single_errors(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for part in error.exceptions for leaf in _single_errors(part)]
    return [error]


class Duration(click.ParamType[float]):
    """A duration as users write it, converted to seconds."""

    name = "duration"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """The seconds. An invalid duration is a usage error."""
        if isinstance(value, float):
            return value
        try:
            return parse_duration(str(value)) / 1000
        except InvalidInput as error:
            self.fail(str(error.message), param, ctx)


timeout_option = click.option(
    "--timeout",
    type=Duration(),
    default=PATIENCE,
    show_default=True,
    help="How long to wait; after that, exit with 3 while the work continues.",
)
