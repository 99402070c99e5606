"""Remembers how long the engine has refused something that may come right by itself."""

import asyncio
from typing import Final

FORGETS_S: Final = 300.0
"""What was not refused for this long counts as refused for the first time."""


class Refusals:
    """The first and the last time of each refusal. It outlasts a task: the next one would
    otherwise wait as long again."""

    def __init__(self) -> None:
        self._times: dict[str, tuple[float, float]] = {}

    def note(self, name: str) -> float:
        """Record a refusal; return the seconds since the first one."""
        now = asyncio.get_running_loop().time()
        self._times = {one: at for one, at in self._times.items() if now - at[1] < FORGETS_S}
        first, _ = self._times.get(name, (now, now))
        self._times[name] = first, now
        return now - first
