"""Fetches the contents of configs and secrets from the servers for tasks that wait for them.

Contents are passed to the waiting tasks and not cached: a later task requests them again.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from orb.contents import digest_of

DIGESTS_PER_MESSAGE_MAX: Final = 1_000
"""Digests in one request; the rest goes into the next."""
ASK_AGAIN_SECONDS: Final = 10.0
"""Contents that have not arrived after this time are requested again: the server may not have known
the task yet."""


@dataclass(eq=False, slots=True)
class _Fetch:
    """One waiting task."""

    missing: set[str]
    found: dict[str, bytes] = field(default_factory=dict)
    complete: asyncio.Event = field(default_factory=asyncio.Event)


class Contents:
    """Tracks which task waits for which contents, and what was requested from the servers."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._fetches: list[_Fetch] = []
        self._asked: set[str] = set()

    async def fetch(self, digests: Collection[str]) -> Mapping[str, bytes]:
        """Return these contents once all have arrived. Has no timeout."""
        fetch = _Fetch(set(digests))
        self._fetches.append(fetch)
        try:
            while fetch.missing:
                self._wake()
                arrived = len(fetch.found)
                try:
                    async with asyncio.timeout(ASK_AGAIN_SECONDS):
                        await fetch.complete.wait()
                except TimeoutError:
                    if len(fetch.found) == arrived:  # else the rest is on its way over a slow link
                        self._asked -= fetch.missing
        finally:
            self._fetches.remove(fetch)
        return fetch.found

    def questions(self) -> Sequence[str]:
        """The next digests to request; they count as requested."""
        wanted = dict.fromkeys(
            digest
            for fetch in self._fetches
            for digest in sorted(fetch.missing)
            if digest not in self._asked
        )
        asked = list(islice(wanted, DIGESTS_PER_MESSAGE_MAX))
        self._asked.update(asked)
        return asked

    def restart(self) -> None:
        """Request everything again: a new session knows nothing of earlier requests."""
        self._asked.clear()
        if self._fetches:
            self._wake()

    def take(self, contents: Iterable[bytes]) -> None:
        """Accept contents that have arrived. Each is identified by its digest."""
        for content in contents:
            digest = digest_of(content)
            self._asked.discard(digest)
            for fetch in self._fetches:
                if digest in fetch.missing:
                    fetch.missing.discard(digest)
                    fetch.found[digest] = content
                    if not fetch.missing:
                        fetch.complete.set()
