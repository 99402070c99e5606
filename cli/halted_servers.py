"""Marks the servers of a local cluster that a restart cannot help, until `orbctl dev` runs again.

The mark is a file, so that the supervisor and every `orbctl` see it.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

from cli.devplan import Plan

EXIT_DAMAGED: Final = 4
"""The exit code of a server whose data is damaged."""


def halt(plan: Plan, name: str) -> None:
    """Mark the server, unless the disk is full."""
    with suppress(OSError):
        _mark(plan, name).touch()


def halted(plan: Plan) -> list[str]:
    """The names of the marked servers."""
    with suppress(OSError):  # the supervisor must go on
        return [server.name for server in plan.servers if _mark(plan, server.name).exists()]
    return []


def try_again(plan: Plan) -> None:
    """Let the marked servers start once more."""
    for name in halted(plan):
        _mark(plan, name).unlink(missing_ok=True)


def _mark(plan: Plan, name: str) -> Path:
    return plan.directory / "config" / f"{name}.halted"
