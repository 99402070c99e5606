"""Lets releases take turns if they can reach the same data.

Their checks compare them with the other apps. Two that are checked at once miss each other.
"""

import asyncio
from contextlib import AbstractAsyncContextManager, nullcontext

from orb.spec import AppSpec, MountKind


class Turns:
    """The turns at one server. Only the leader proposes releases."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        """Held while such a release, or any undo, is checked and proposed."""

    def of(self, spec: AppSpec) -> AbstractAsyncContextManager[object]:
        """The context in which to check and propose the app. Most apps wait for nobody."""
        return self.lock if _may_share(spec) else nullcontext()


def _may_share(spec: AppSpec) -> bool:
    mounts = (one for service in spec.services for one in service.task.container.mounts)
    return any(
        one.volume is not None or (one.kind is MountKind.BIND and not one.read_only)
        for one in mounts
    )
