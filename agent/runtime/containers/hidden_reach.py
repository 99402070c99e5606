"""Finds symbolic links through which a task would reach more of this machine than its manifest
says."""

from collections.abc import Callable, Sequence
from functools import partial
from os.path import realpath

from agent.runtime.base import RuntimeFailure
from orb.lookups import Lookups
from orb.trust import needs_of, normal
from orb.work import Assignment

Found = Sequence[tuple[str, str]]
"""The required permissions, each with the mount that requires it."""


def hidden(assignment: Assignment) -> Found:
    """Permissions that are required only after links are followed."""
    accepted = {*(assignment.allowed or ()), *needs_of(assignment.spec)}
    # An engine resolves the `..` of a bind before links, the kernel afterwards.
    seen = {**needs_of(assignment.spec, _followed), **needs_of(assignment.spec, _followed_whole)}
    return [(trust, key) for trust, key in seen.items() if trust not in accepted]


def _followed(path: str) -> str:
    return normal(realpath(normal(path)))


def _followed_whole(path: str) -> str:
    return normal(realpath(f"/{path}"))


class HiddenReach:
    """Follows the links of tasks. A network file system may never respond: such a task blocks only
    one thread of its own."""

    def __init__(self, look: Callable[[Assignment], Found] = hidden) -> None:
        self._look = look
        self._lookups: Lookups[Found] = Lookups()

    async def refuse(self, assignment: Assignment) -> None:
        """Raise RuntimeFailure if a mount leads to a path that the manifest does not name and that
        is not permitted.

        Servers check the text of paths when an app is applied; only its node can follow links.
        """
        if assignment.allowed is None:
            return
        for trust, key in await self._found(assignment):
            environment = assignment.replica.environment
            raise RuntimeFailure(
                f"`{key}` leads through a link to what needs {trust}, which the environment "
                f"{environment} does not allow: `orbctl env allow {environment} {trust}`"
            )

    async def _found(self, assignment: Assignment) -> Found:
        try:
            return await self._lookups.result(assignment.task, partial(self._look, assignment))
        except TimeoutError:
            why = "a bound path does not respond; check its network file system"
            raise RuntimeFailure(why, temporary=True) from None
