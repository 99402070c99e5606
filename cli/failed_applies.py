"""Tells `undo` that an `apply` of this user has just failed, as in `apply || undo`.

The servers cannot: an `apply` with a wrong manifest or without a connection never reaches them.
"""

import json
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Final

import click

from cli.contexts import home
from cli.formatting import now
from cli.read_notes import write_json
from cli.scope import SCOPE_OF_COMMAND, Scope
from cli.signals import before_end
from orb.errors import OrbError

if TYPE_CHECKING:
    from collections.abc import Iterator

FOLLOWS_WITHIN_MS: Final = 30_000
"""An undo within this time is probably the next step of a script. A later one is somebody's
decision, and may be urgent."""

_FILE: Final = "failed-applies.json"
_ATTEMPT: Final = "orb.attempt"
_ENVIRONMENT: Final = "orb.environment-of-plan"
"""Keys in the data of a command."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """An `apply`. What it has not found out before its failure is empty."""

    place: str = ""
    """The cluster and environment."""
    app: str = ""
    release: int = 0
    """The release that it has made."""
    ended: int = 0
    changed_since: tuple[str, ...] = ()
    """The apps that this user has changed since, each after its place."""

    def may_concern(self, place: str, app: str) -> bool:
        """Whether it may have been meant for this app."""
        is_outdated = f"{place} {app}" in self.changed_since
        return self.place in {"", place} and self.app in {"", app} and not is_outdated


def place_of(scope: Scope, environment: str | None = None) -> str:
    """The cluster and environment of a command, or that *environment*. Raises OrbError."""
    return f"{','.join(sorted(scope.context().servers))} {environment or scope.environment}"


def note_environment(environment: str) -> None:
    """Remember the environment of a saved plan, which may not be that of the command. Empty while
    it is unknown."""
    if command := click.get_current_context(silent=True):
        command.meta[_ENVIRONMENT] = environment


def note_attempt(app: str, release: int = 0) -> None:
    """Remember the app that this command changes, and the release once it has made one."""
    if command := click.get_current_context(silent=True):
        command.meta[_ATTEMPT] = Attempt(app=app, release=release)


@contextmanager
def recording_apply(root: click.Context) -> Iterator[None]:
    """Store the failure of an `apply` in this block, also that of a wrong option. After a change
    of an app, such records no longer concern that app: its undo refers to the change."""
    try:
        yield
    except Exception as error:
        if root.invoked_subcommand == "apply" and not isinstance(error, click.exceptions.Exit):
            _store_failure(root)
        raise
    has_changed = root.meta.get(_ATTEMPT, Attempt()).release or root.invoked_subcommand == "apply"
    if has_changed and (before := just_failed()):
        done = _attempt(root)
        changed = f"{done.place} {done.app}"
        _store([replace(one, changed_since=(*one.changed_since, changed)) for one in before])


def record_end_by_signal(root: click.Context) -> None:
    """Store a failure if a signal, such as that of `timeout`, ends this command's `apply`."""
    if root.invoked_subcommand == "apply":
        root.with_resource(before_end(lambda: _store_failure(root)))


def _store_failure(root: click.Context) -> None:
    _store([*just_failed(), _attempt(root)])


def _attempt(root: click.Context) -> Attempt:
    scope: Scope | None = root.meta.get(SCOPE_OF_COMMAND)
    planned: str | None = root.meta.get(_ENVIRONMENT)
    place = place_of(scope, planned) if scope and scope.uses_cluster and planned != "" else ""
    known: Attempt = root.meta.get(_ATTEMPT, Attempt())
    return replace(known, place=place, ended=now())


def _store(attempts: list[Attempt]) -> None:
    with suppress(OrbError, OSError):  # a pipeline may have no home
        write_json(home() / _FILE, [asdict(one) for one in attempts])


def just_failed() -> list[Attempt]:
    """The attempts that have just failed; none if that cannot be read."""
    with suppress(OrbError, OSError, ValueError, TypeError):
        stored = (Attempt(**one) for one in json.loads((home() / _FILE).read_bytes()))
        return [
            replace(one, changed_since=tuple(one.changed_since))
            for one in stored
            if abs(now() - one.ended) < FOLLOWS_WITHIN_MS
        ]
    return []
