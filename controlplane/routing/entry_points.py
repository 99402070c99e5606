"""Entry points for requests, and a table that knows which of them overlap."""

from collections.abc import Iterable, Mapping
from typing import Final, Generic, TypeVar

from controlplane.state import claims

T = TypeVar("T")
EntryPoint = claims.PortPlace | str
"""An entry point for requests: a port of the nodes, or a host name with its path."""
EntryPoints = Mapping[EntryPoint, None]
NO_ENTRY_POINTS: Final[EntryPoints] = {}


class ByEntryPoint(Generic[T]):
    """Values by entry point. Services may have the same port at different addresses; a port at all
    addresses is also that of each one."""

    def __init__(self, found: Iterable[tuple[EntryPoint, T]]) -> None:
        self._found: dict[EntryPoint, T] = {}
        self._of_port: dict[tuple[int, str], dict[EntryPoint, T]] = {}
        """The values of a port at each of its addresses."""
        for entry_point, value in found:
            self._found[entry_point] = value
            if not isinstance(entry_point, str):
                self._of_port.setdefault(entry_point[:2], {})[entry_point] = value

    def overlapping(self, entry_point: EntryPoint) -> Mapping[EntryPoint, T]:
        """The entry points that this one is, contains or is part of, with their values."""
        if isinstance(entry_point, str):
            wanted: tuple[EntryPoint, ...] = (entry_point,)
        elif entry_point[2]:
            wanted = (entry_point, (*entry_point[:2], ""))
        else:
            return self._of_port.get(entry_point[:2], {})
        return {one: self._found[one] for one in wanted if one in self._found}

    def get(self, entry_point: EntryPoint) -> T | None:
        """The value of this entry point, or else of one that overlaps it."""
        found = self.overlapping(entry_point)
        return found.get(entry_point, next(iter(found.values()), None))
