"""Finds services of an app that must share a node, and the replicas that belong together.

A service *follows* another one when its container joins that of the other: its network, processes,
memory or mounts. Two services *share* when they mount a volume that exists on one node only.
Replicas are paired by their numbers; if the other service has fewer, they are distributed in turn,
so that all of them are with a service that has one replica.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from orb.spec import ContainerSpec, Mount, ServiceSpec, TaskSpec
from orb.volumes import is_in_folder

SERVICE_PREFIX: Final = "service:"
"""The prefix of a mode that names the service whose container is joined."""
VOLUMES_FROM: Final = "volumes_from"
"""The Compose key that joins only mounts: the container keeps running without the other one."""

Numbered = tuple[str, int]
"""A service and the number of a replica."""
SHARING: Final = None
JOINING: Final = "joining"
_Kind = tuple[str, ...] | str | None
"""What connects a group: shared data (SHARING), joined containers (JOINING), or any tie, without
these services."""


def service_in(mode: str) -> str:
    """The service that a mode joins: `service:db`; empty if there is none."""
    return mode.removeprefix(SERVICE_PREFIX) if mode.startswith(SERVICE_PREFIX) else ""


def joined_by(container: ContainerSpec) -> Mapping[str, str]:
    """The services whose containers this one joins, each with the Compose key."""
    security = container.security
    found = {
        "network_mode": service_in(container.networking.mode),
        "ipc": service_in(security.ipc),
        "pid": service_in(security.pid),
    }
    keys: dict[str, str] = {}
    for key, service in found.items():
        if service:
            keys.setdefault(service, key)
    for text in container.volumes_from:
        keys.setdefault(text.partition(":")[0], VOLUMES_FROM)
    return dict(sorted(keys.items()))


def is_local(mount: Mount) -> bool:
    """Whether it is a named volume whose data is on one node, as far as its driver shows."""
    return mount.is_local


def local_volumes(task: TaskSpec, *, disks: bool) -> tuple[str, ...]:
    """The named volumes whose data is on one node; without *disks* only folders and memory."""
    return tuple(
        mount.source
        for mount in task.container.mounts
        if mount.is_local
        and (
            disks
            or mount.volume is None
            or is_in_folder(mount.volume.driver, mount.volume.driver_opts)
        )
    )


@dataclass(frozen=True, slots=True)
class Ties:
    """The relations between the services of one app."""

    follows: Mapping[str, tuple[str, ...]]
    """For each service, those whose containers it joins, by name."""
    followers: Mapping[str, tuple[str, ...]]
    """The reverse relation."""
    shares: Mapping[str, tuple[str, ...]]
    """For each service, the others that mount one of its local volumes."""
    counts: Mapping[str, int]
    """The number of replicas of each related service; global ones have none."""
    _known: dict[tuple[_Kind, Numbered], tuple[Numbered, ...]] = field(
        default_factory=dict, repr=False, compare=False
    )
    """Groups that were found, for each of their replicas. Many services may share a volume: to
    search for each of them again would take hours."""
    _related: dict[str, tuple[str, ...]] = field(default_factory=dict, repr=False, compare=False)
    """The same for services."""
    outgoing: frozenset[str] = frozenset()
    """The services that a release removes. They lead no further replicas to their data."""

    def __contains__(self, service: str) -> bool:
        return service in self.counts

    def leaders(self, service: str, number: int) -> Iterator[Numbered]:
        """The replicas whose containers this one joins; if that service has none, the first."""
        for other in self.follows.get(service, ()):
            count = self.counts[other]
            yield other, (number - 1) % count + 1 if count else 1

    def followed_by(self, service: str, number: int) -> Iterator[Numbered]:
        """The replicas that join the container of this one."""
        count = self.counts[service]
        if not 1 <= number <= count:
            return
        for other in self.followers.get(service, ()):
            yield from ((other, each) for each in range(number, self.counts[other] + 1, count))

    def sharing(self, service: str, number: int) -> tuple[Numbered, ...]:
        """The replicas of other services that share data with this one, directly or through
        others."""
        found = self._group((service, number), SHARING, self._sharing)
        return tuple(each for each in found if each != (service, number))

    def _sharing(self, one: Numbered) -> Iterator[Numbered]:
        service, number = one
        for other in self.shares.get(service, ()):
            least = min(self.counts[service], self.counts[other])
            fewer = min(service, other, key=self.counts.__getitem__)
            if fewer in self.outgoing and self.counts[service] != self.counts[other]:
                yield from [(other, number)] if number <= least else ()
            elif least:
                first = (number - 1) % least + 1
                numbers = range(first, self.counts[other] + 1, least)
                yield from ((other, each) for each in numbers)

    def joined(self, service: str, number: int) -> tuple[Numbered, ...]:
        """The replicas that joined containers connect with this one, including itself."""
        return self._group((service, number), JOINING, self._joining)

    def _joining(self, one: Numbered) -> Iterator[Numbered]:
        yield from self.leaders(*one)
        yield from self.followed_by(*one)

    def group(
        self, service: str, number: int, without: Collection[str] = ()
    ) -> tuple[Numbered, ...]:
        """All replicas that must be on the same node as this one, including itself; without those
        of some services, and those that are only connected through them."""

        def near(one: Numbered) -> Iterator[Numbered]:
            return (each for each in self._directly_tied(one) if each[0] not in without)

        return self._group((service, number), tuple(without), near)

    def _group(
        self, one: Numbered, kind: _Kind, near: Callable[[Numbered], Iterable[Numbered]]
    ) -> tuple[Numbered, ...]:
        """The closure of *near* from a replica. It is the same from each replica in it, unless one
        is surplus."""
        if (kind, one) not in self._known:
            found = _closure(one, near)
            is_mutual = all(1 <= number <= self.counts[service] for service, number in found)
            self._known.update(((kind, each), found) for each in (found if is_mutual else [one]))
        return self._known[kind, one]

    def _directly_tied(self, one: Numbered) -> Iterator[Numbered]:
        yield from self._joining(one)
        yield from self._sharing(one)

    def related_services(self, service: str) -> tuple[str, ...]:
        """All services with replicas that must share a node with one of this service, including
        itself."""
        if service not in self._related:
            found = _closure(service, self._directly_related)
            self._related.update(dict.fromkeys(found, found))
        return self._related[service]

    kin = related_services  # the former name

    def _directly_related(self, service: str) -> Iterator[str]:
        for table in (self.follows, self.followers, self.shares):
            yield from table.get(service, ())


def _closure[Named: (str, Numbered)](
    start: Named, near: Callable[[Named], Iterable[Named]]
) -> tuple[Named, ...]:
    found: dict[Named, None] = {start: None}
    waiting = [start]
    while waiting:
        fresh = [other for other in near(waiting.pop()) if other not in found]
        found.update(dict.fromkeys(fresh))
        waiting.extend(fresh)
    return tuple(sorted(found))


def ties_of(
    services: Iterable[ServiceSpec], *, disks: bool = True, outgoing: Iterable[str] = ()
) -> Ties | None:
    """The relations between these services of one app; None if there are none. *disks*: services
    that mount a disk of the node share it."""
    specs = {service.name: service for service in services}
    follows = dict(_follows(specs))
    shares = _shares(specs, disks=disks)
    if not follows and not shares:
        return None
    followers: dict[str, list[str]] = {}
    for name, others in follows.items():
        for other in others:
            followers.setdefault(other, []).append(name)
    tied = sorted({*follows, *followers, *shares})
    return Ties(
        follows=follows,
        followers={name: tuple(sorted(others)) for name, others in followers.items()},
        shares=shares,
        counts={name: 0 if specs[name].is_global else specs[name].replicas for name in tied},
        outgoing=frozenset(outgoing),
    )


def _follows(specs: Mapping[str, ServiceSpec]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Which service follows which. If a service joins two others, the later one follows the
    earlier, so that all share a node.

    A container never joins one that joins it, directly or indirectly: no task waits in a circle.
    """
    found: dict[str, dict[str, None]] = {}
    for name, spec in specs.items():
        others = [each for each in joined_by(spec.task.container) if each in specs]
        others = [each for each in others if each != name]
        if others:
            found.setdefault(name, {}).update(dict.fromkeys(others))
    for name in list(found):
        first, *rest = list(found[name])
        for other in rest:
            if not _reaches(found, first, other):
                found.setdefault(other, {})[first] = None
    yield from ((name, tuple(sorted(others))) for name, others in sorted(found.items()))


def _reaches(follows: Mapping[str, Mapping[str, None]], start: str, goal: str) -> bool:
    seen, waiting = {start}, [start]
    while waiting:
        for other in follows.get(waiting.pop(), ()):
            if other == goal:
                return True
            if other not in seen:
                seen.add(other)
                waiting.append(other)
    return False


def _shares(specs: Mapping[str, ServiceSpec], *, disks: bool) -> dict[str, tuple[str, ...]]:
    """Which services mount a local volume together. Global ones have one on every node."""
    users: dict[str, list[str]] = {}
    for name, spec in specs.items():
        if not spec.is_global:
            for volume in dict.fromkeys(local_volumes(spec.task, disks=disks)):
                users.setdefault(volume, []).append(name)
    found: dict[str, dict[str, None]] = {}
    for names in users.values():
        for name in names if len(names) > 1 else ():
            found.setdefault(name, {}).update((other, None) for other in names if other != name)
    return {name: tuple(sorted(found[name])) for name in sorted(found)}
