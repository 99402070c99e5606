"""Entry points for requests, and a table that knows which of them overlap."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from controlplane.state import claims
from controlplane.state.tables import Service
from orb.spec import Protocol, PublishMode, ServiceSpec

EntryPoint = claims.PortPlace | str
"""An entry point for requests: a port of the nodes, or a host name with its path."""
EntryPoints = Mapping[EntryPoint, None]
NO_ENTRY_POINTS: Final[EntryPoints] = {}


class ByEntryPoint[T]:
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


def claimed_by(service: Service) -> Iterator[EntryPoint]:
    """The ports and host names of the service."""
    yield from claims.places_of(service)
    yield from (one.where for one in service.spec.ingress)


def entry_points_of(spec: ServiceSpec) -> Mapping[EntryPoint, tuple[int, str]]:
    """The entry points of a service, with the container port that answers each."""
    first = first_port(spec)
    entry_points: dict[EntryPoint, tuple[int, str]] = {
        rule.where: (rule.port or first, "tcp") for rule in spec.ingress
    }
    for port in spec.task.ports:
        if port.published and port.mode is PublishMode.INGRESS:
            protocol = port.protocol.name.lower()
            entry_points[claims.place_of(port, port.published)] = port.target, protocol
    return entry_points


def first_port(spec: ServiceSpec) -> int:
    """The default port of the service; 0 if it has none."""
    return next((port.target for port in spec.task.ports if port.protocol is Protocol.TCP), 0)
