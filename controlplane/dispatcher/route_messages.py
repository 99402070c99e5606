"""Builds the messages that bring a node's routes up to date. All nodes with the same routes share
them."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from controlplane.dispatcher.versions import after, put_last
from orb.checksums import GROUPS
from orb.ids import ServiceKey, TaskId
from orb.route_checksums import RouteChecksums, group_of_route, group_of_target
from orb.route_encoding import encoded, encoded_key
from orb.routes import Route, Target
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

ROUTES_PER_MESSAGE_MAX: Final = 1_000
"""Routes in one message; more are split."""
MESSAGE_BYTES_AIM: Final = 512 * 1024
"""A message with more bytes of routes than this is split."""
GONE_MAX: Final = 10_000
"""Removed services that are remembered; beyond that, every node gets the complete list."""
MADE_MAX: Final = 16
"""Encoded messages that are kept for other sessions; the oldest are dropped first."""
FEW_TARGETS: Final = 8
"""A route with at most so many targets is always sent whole."""

_Messages = tuple[pb.ServerMessage, ...]
_Part = types_pb2.Route | pb.RouteChange


class Receiver(NamedTuple):
    """What an agent has said of its routes in its hello."""

    takes_changes: bool = False
    """It completes routes that come without their unchanged targets."""
    checksums: bytes = b""
    """Those of its routes from an earlier session; empty: it wants all."""


OLDER: Final = Receiver()
"""An agent that takes only whole routes."""


@dataclass(slots=True)
class RoutesTold:
    """What the agent of a session has been told."""

    version: int | None = None
    receiver: Receiver = OLDER


@dataclass(slots=True)
class _History:
    """The changes of one route's targets after the version *begins*. The oldest are dropped beyond
    the number of its targets: the whole route is shorter then."""

    begins: int
    changed: dict[TaskId, int] = field(default_factory=dict)
    """The version at which each task last came, changed or left; newest last."""


class RouteMessages:
    """Remembers when each route has changed. The owner of *routes* reports each change."""

    def __init__(self, routes: Mapping[ServiceKey, Route]) -> None:
        self.network = ""
        self._routes = routes
        self._version = self._forgotten_at = -1
        self._changed: dict[ServiceKey, int] = {}
        self._histories: dict[ServiceKey, _History] = {}
        self._encoded: dict[ServiceKey, types_pb2.Route] = {}
        self._checksums = RouteChecksums()
        self._made: dict[tuple[int, Receiver], _Messages] = {}

    def start_afresh(self, version: int, network: str) -> None:
        """Send every node the complete list."""
        self._version = self._forgotten_at = version
        self.network = network
        self._made.clear()

    def note(self, key: ServiceKey, old: Route | None, new: Route | None, version: int) -> None:
        """Record that a route changes, appears or disappears in this version."""
        if len(self._changed) > len(self._routes) + GONE_MAX:
            self._changed = {one: at for one, at in self._changed.items() if one in self._routes}
            self._forgotten_at = version
        self._version = version
        put_last(self._changed, key, version)
        self._encoded.pop(key, None)
        self._made.clear()
        if new is None or len(new.targets) <= FEW_TARGETS:
            self._histories.pop(key, None)
        elif old is None or key not in self._histories:
            self._histories[key] = _History(version)
        else:
            _extend(self._histories[key], old.targets, new.targets, version)

    def since(self, told: int | None, receiver: Receiver) -> _Messages:
        """The messages for a node that has the routes of version *told*; None: it has got none in
        this session."""
        since = -1 if told is None or told < self._forgotten_at else told
        if since == self._version:
            return ()
        if told is not None:  # its checksums are outdated
            receiver = receiver._replace(checksums=b"")
        if since < 0 and not receiver.checksums:
            receiver = OLDER
        if (since, receiver) not in self._made:
            made = self._resumed(receiver.checksums) if receiver.checksums else None
            made = made or (self._differences(since, receiver) if since >= 0 else self._all())
            if len(self._made) >= MADE_MAX:
                del self._made[next(iter(self._made))]
            self._made[since, receiver] = made
        return self._made[since, receiver]

    def _all(self) -> _Messages:
        made = self._made.get((-1, OLDER))
        return made or self._split(map(self._whole, self._routes), is_full=True)

    def _resumed(self, checksums: bytes) -> _Messages | None:
        """The groups in which the node's routes differ; None if most of them do."""
        groups = frozenset(self._checksums.of(self._routes).differing(checksums))
        if len(groups) > GROUPS // 2:
            return None
        parts: list[_Part] = []
        for key, route in self._routes.items() if groups else ():
            targets = tuple(one for one in route.targets if group_of_target(one) in groups)
            if targets or group_of_route(key) in groups:
                parts.append(pb.RouteChange(route=encoded(replace(route, targets=targets))))
        messages = self._split(parts, is_full=True)
        messages[-1].routes.only.CopyFrom(pb.Groups(numbers=sorted(groups)))
        return messages

    def _differences(self, since: int, receiver: Receiver) -> _Messages:
        changed = after(self._changed, since)
        there = (key for key in changed if key in self._routes)
        parts = (
            self._change(k, since) if receiver.takes_changes else self._whole(k) for k in there
        )
        messages = self._split(parts, is_full=False)
        messages[-1].routes.remove.extend(encoded_key(k) for k in changed if k not in self._routes)
        return messages

    def _whole(self, key: ServiceKey) -> types_pb2.Route:
        if key not in self._encoded:
            self._encoded[key] = encoded(self._routes[key])
        return self._encoded[key]

    def _change(self, key: ServiceKey, since: int) -> _Part:
        history, route = self._histories.get(key), self._routes[key]
        if history is None or since < history.begins:
            return self._whole(key)
        tasks = frozenset(after(history.changed, since))
        targets = tuple(one for one in route.targets if one.task in tasks)
        left = sorted(tasks.difference(one.task for one in targets))
        return pb.RouteChange(route=encoded(replace(route, targets=targets)), left=left)

    def _split(self, parts: Iterable[_Part], *, is_full: bool) -> _Messages:
        batches = list(_batches(parts)) or [[]]
        return tuple(
            pb.ServerMessage(
                routes=pb.Routes(
                    version=self._version,
                    full=is_full,
                    more=batch is not batches[-1],
                    set=[one for one in batch if isinstance(one, types_pb2.Route)],
                    changes=[one for one in batch if isinstance(one, pb.RouteChange)],
                    network=self.network,
                )
            )
            for batch in batches
        )


def _extend(
    history: _History, old: Iterable[Target], new: tuple[Target, ...], version: int
) -> None:
    before = {one.task: one for one in old}
    changed = [one.task for one in new if before.pop(one.task, None) != one]
    for task in (*changed, *before):
        put_last(history.changed, task, version)
    for task in list(history.changed)[: -len(new)]:
        history.begins = history.changed.pop(task)


def _batches(parts: Iterable[_Part]) -> Iterator[list[_Part]]:
    batch: list[_Part] = []
    size = 0
    for part in parts:
        size += part.ByteSize()
        if batch and (size > MESSAGE_BYTES_AIM or len(batch) >= ROUTES_PER_MESSAGE_MAX):
            yield batch
            batch, size = [], part.ByteSize()
        batch.append(part)
    if batch:
        yield batch
