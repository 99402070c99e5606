"""Ports and host names that a release moves: which service answers until it is done."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from math import inf
from typing import NamedTuple

from controlplane.routing import moved_names
from controlplane.routing.dropped_rules import dropped_rules, has_taken_over
from controlplane.routing.entry_points import (
    NO_ENTRY_POINTS,
    ByEntryPoint,
    EntryPoint,
    EntryPoints,
    claimed_by,
    entry_points_of,
    first_port,
)
from controlplane.routing.new_paths import NewPaths, has_served
from controlplane.routing.sleepers import lacks_node, wakes
from controlplane.state.former_revisions import last_done
from controlplane.state.indexes import served_by
from controlplane.state.release_tasks import without_finished
from controlplane.state.tables import App, Release, Service, State, Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import NodeStatus, ReleaseStatus
from orb.sidecars import inside_of, scaled_with
from orb.spec import AppSpec, ServiceSpec
from orb.traffic import Ingress


class Kept(NamedTuple):
    """What a service had in the last good release, and keeps until the new owner is ready."""

    release: AppSpec
    """That release, with the secrets that its rules use."""
    spec: ServiceSpec
    """The spec of the service in that release."""
    entry_points: dict[EntryPoint, None]


class MovedEntryPoints:
    """Which service answers at a port or host name that a release moves from one to another, even
    if it removes the old owner: the old one until all replicas of the new one are ready, and again
    if one of these fails. The successor of a removed service also waits for its sidecars."""

    def __init__(self, state: State) -> None:
        """The answers are valid as long as the state does not change."""
        self._state = state
        self._apps: dict[AppKey, _Claims] = {}
        self._moves: dict[AppKey, _Moves] = {}
        self._good: dict[AppKey, tuple[set[str], ByEntryPoint[bool]]] = {}
        self._sidecars: dict[AppKey, Mapping[str, Sequence[Service]]] = {}
        self._paths = NewPaths(state, self._left_to_owners, self._kept_rules)
        self._names: dict[AppKey, moved_names.Moves] = {}

    def names_in(self, app: AppKey) -> moved_names.Moves:
        """The network aliases that move between its services."""
        if app not in self._names:
            self._names[app] = moved_names.moves_in(
                self._state, app, partial(_ready_tasks, self._state)
            )
        return self._names[app]

    def _kept_rules(self, app: AppKey) -> Iterator[Ingress]:
        for kept in self._moves_in(app).kept.values():
            yield from (one for one in kept.spec.ingress if one.where in kept.entry_points)

    def left_by(self, service: Service) -> EntryPoints:
        """The entry points in the spec of the service at which others still answer."""
        return {**self._left_to_owners(service), **self._left_to_shorter_paths(service)}

    def _left_to_shorter_paths(self, service: Service) -> EntryPoints:
        """The new paths for which the service has had no task yet."""
        if not (new := list(self._paths.taken_over_by(service))):
            return NO_ENTRY_POINTS
        (is_current, ports), first = has_served(self._state, service), first_port(service.spec)
        early = (one for one in new if not is_current and (one.port or first) not in ports)
        return dict.fromkeys(one.where for one in early)

    def _left_to_owners(self, service: Service) -> EntryPoints:
        """Those that another service of its app has had."""
        moving = self._moves_in(service.key.owner).left.get(service.key.service, NO_ENTRY_POINTS)
        return {**self._left_by_outgoing(service), **moving}

    def kept_by(self, service: Service) -> Kept | None:
        """The entry points that are no longer in the spec of the service, but at which it still
        answers."""
        return self._moves_in(service.key.owner).kept.get(service.key.service)

    def exchanging(self, app: AppKey) -> Iterator[ServiceKey]:
        """The remaining services between which an entry point moves, and those that await one."""
        moves, state = self._moves_in(app), self._state
        yield from (ServiceKey(*app, name) for name in {**moves.left, **moves.kept})
        yield from (*self.names_in(app).left, *self.names_in(app).kept)
        known = state.apps.get(app)
        if known and state.releases[app][known.release].status is not ReleaseStatus.DONE:
            keys = (ServiceKey(*app, name) for name in state.services_of_app.get(app, ()))
            yield from (key for key in keys if self._left_to_shorter_paths(state.services[key]))

    def with_moving_sidecars(self, service: Service, tasks: list[Task]) -> list[Task]:
        """The tasks without those that lack a sidecar which moves from a removed service to another
        one. About half of them must remain, so that they are not overloaded."""
        state, app = self._state, service.key.owner
        if app not in self._sidecars:
            self._sidecars[app] = _moving_sidecars(state, app)
        complete = tasks
        for sidecar in self._sidecars[app].get(service.key.service, ()):
            joined = {each for task in _ready_tasks(state, sidecar.key) for each in task.beside}
            most = inf if sidecar.spec.is_global else sidecar.spec.replicas
            complete = [t for t in complete if t.id in joined or t.replica.number > most]
        are_enough = len(complete) >= max(1, len(tasks) // 2)
        return complete if are_enough and not service.is_stateful else tasks

    def _moves_in(self, app: AppKey) -> _Moves:
        if app not in self._moves:
            self._moves[app] = _moves(self._state, app)
        return self._moves[app]

    def _left_by_outgoing(self, service: Service) -> EntryPoints:
        """The same for entry points of services that the release removes."""
        state = self._state
        app = state.apps.get(service.key.owner)
        if app is None or not app.outgoing:
            return NO_ENTRY_POINTS
        claims_of_app = self._apps.get(app.key)
        if claims_of_app is None:
            claims_of_app = self._apps[app.key] = _claims(state, app)
        if service.key.service not in app.outgoing:
            if service.key.service in claims_of_app.whole:
                return NO_ENTRY_POINTS
            served = claims_of_app.served_outgoing
            widened = self._moves_in(app.key).widened.get(service.key.service, NO_ENTRY_POINTS)
            mine = (one for one in claimed_by(service) if one not in widened)
            return {one: None for one in mine if served.overlapping(one)}
        incoming = claims_of_app.incoming
        ready = claims_of_app.whole_incoming if _is_up(state, service) else incoming
        taken = (
            one
            for one in claimed_by(service)
            if (parts := incoming.overlapping(one)) and all(map(ready.get, parts))
        )
        return dict.fromkeys((*taken, *self._left_to_good(app, service)))

    def _left_to_good(self, app: App, service: Service) -> Iterator[EntryPoint]:
        """The entry points that a removed service got in a release that was never done, if their
        owner of the last good release still answers."""
        if app.key not in self._good:
            self._good[app.key] = _of_good(self._state, app, self._moves_in(app.key))
        names, held = self._good[app.key]
        if service.key.service not in names:
            yield from filter(held.overlapping, claimed_by(service))


def _of_good(state: State, app: App, moves: _Moves) -> tuple[set[str], ByEntryPoint[bool]]:
    """The services of the last good release, and the entry points that they are losing but at which
    they still answer."""
    good = last_done(state, app.key, app.release)
    names = set() if good is None else {one.name for one in good.spec.services}
    old = (state.services[ServiceKey(*app.key, name)] for name in app.outgoing if name in names)
    held = [e for one in old if _is_up(state, one) for e in claimed_by(one)]
    held += (e for kept in moves.kept.values() for e in kept.entry_points)
    return names, ByEntryPoint((one, True) for one in held)


class _Claims(NamedTuple):
    """The entry points of an app's services, by the state of these services."""

    served_outgoing: ByEntryPoint[bool]
    whole_incoming: ByEntryPoint[bool]
    incoming: ByEntryPoint[bool]
    whole: frozenset[str]
    """The incoming services that may take over their entry points."""


def _claims(state: State, app: App) -> _Claims:
    services = [
        state.services[ServiceKey(*app.key, name)] for name in state.services_of_app[app.key]
    ]
    outgoing = [one for one in services if one.key.service in app.outgoing]
    incoming = [one for one in services if one.key.service not in app.outgoing]
    whole = [one for one in incoming if any(claimed_by(one)) and _is_whole(state, one)]
    waiting = _awaiting_sidecars(state, app, whole, incoming)
    whole = [one for one in whole if one.key.service not in waiting]
    return _Claims(
        _claimed(one for one in outgoing if _is_up(state, one)),
        _claimed(whole),
        _claimed(incoming),
        frozenset(one.key.service for one in whole),
    )


def _awaiting_sidecars(
    state: State, app: App, whole: Sequence[Service], incoming: Iterable[Service]
) -> set[str]:
    """The new ones of the *whole* services that lack more of their sidecars than the removed ones.
    Once these have moved or given up their data, waiting would not save any request."""
    good = last_done(state, app.key, app.release)
    if good is None or not whole:
        return set()
    before, now = _Specs(good.spec.services), _Specs(one.spec for one in incoming)
    had = _share_with_sidecars(state, app.key, app.outgoing, before)
    new = (one.key.service for one in whole if one.key.service not in before.named)
    return {name for name in new if _share_with_sidecars(state, app.key, [name], now) < had}


class _Specs:
    """The services of a release by name, and the sidecars of each one."""

    def __init__(self, services: Iterable[ServiceSpec]) -> None:
        self.named = {one.name: one for one in services}
        self.sidecars: dict[str, list[ServiceSpec]] = {}
        for one in self.named.values():
            for name, _ in () if one.is_job else inside_of(one):
                self.sidecars.setdefault(name, []).append(one)


def _share_with_sidecars(state: State, app: AppKey, names: Iterable[str], specs: _Specs) -> float:
    """The smallest share of the ready replicas of these services that have a sidecar which *specs*
    give them, or of these that have theirs. One that has completed is not missing."""
    leaders, share = list(names), 1.0
    for name in leaders:
        tasks = _ready_tasks(state, ServiceKey(*app, name))
        count = len({task.replica for task in tasks})
        for sidecar in specs.sidecars.get(name, ()):
            if not without_finished(state, app, [sidecar.name]):
                continue
            beside = _ready_tasks(state, ServiceKey(*app, sidecar.name))
            joined = {each for task in beside for each in task.beside}
            is_in_all = sidecar.is_global or scaled_with(sidecar, specs.named) is not None
            wanted = count if is_in_all else min(count, sidecar.replicas)
            if (have := len({task.replica for task in tasks if task.id in joined})) < wanted:
                share = min(share, have / wanted)
            if sidecar.name not in leaders:
                leaders.append(sidecar.name)
    return share


def _moving_sidecars(state: State, key: AppKey) -> Mapping[str, Sequence[Service]]:
    """The sidecars that move from a removed service to another one, by the names of both."""
    app = state.apps.get(key)
    good = last_done(state, key, app.release) if app and app.outgoing else None
    if app is None or good is None:
        return {}
    found: dict[str, list[Service]] = {}
    for before in good.spec.services:
        sidecar = state.services.get(ServiceKey(*key, before.name))
        left = [name for name, _ in inside_of(before) if name in app.outgoing]
        if sidecar is None or not left or before.name in app.outgoing:
            continue
        gets = [name for name, _ in inside_of(sidecar.spec)]
        for name in dict.fromkeys((*left, *gets)) if gets else ():
            found.setdefault(name, []).append(sidecar)
    return found


def _ready_tasks(state: State, key: ServiceKey) -> list[Task]:
    tasks = (task for replica in state.replicas_in(key) for task in state.tasks_in(replica.key))
    return [task for task in tasks if task.ready and task.wanted and is_reached(state, task)]


def _claimed(services: Iterable[Service]) -> ByEntryPoint[bool]:
    return ByEntryPoint((one, True) for service in services for one in claimed_by(service))


def _is_whole(state: State, service: Service, revision: int | None = None) -> bool:
    """Whether all replicas get requests; with *revision*, only tasks of that revision count."""
    served = list(_served(state, service, revision))
    is_short = not service.spec.is_global and len(served) < service.spec.replicas
    return bool(served) and all(served) and not is_short


def _is_up(state: State, service: Service) -> bool:
    """Whether a replica gets requests, or a request starts one."""
    return any(_served(state, service)) or _will_start(state, service, _heirs(state, service))


def _will_start(state: State, service: Service, heirs: Iterable[Service]) -> bool:
    """Whether it wakes. While it has no node, one of its *heirs* that serves is the better one."""
    if not wakes(state, service):
        return False
    return not (lacks_node(state, service) and any(any(_served(state, one)) for one in heirs))


def _heirs(state: State, service: Service) -> Iterator[Service]:
    """The other services of its app that claim one of its entry points."""
    app, mine = service.key.owner, _claimed([service])
    for name in state.services_of_app[app]:
        other = state.services[ServiceKey(*app, name)]
        if other is not service and any(map(mine.overlapping, claimed_by(other))):
            yield other


def _served(state: State, service: Service, revision: int | None = None) -> Iterator[bool]:
    """For each replica, whether it gets requests."""
    for replica in state.replicas_in(service.key):
        tasks = state.tasks_in(replica.key)
        yield any(is_served(state, t) and revision in {None, t.revision} for t in tasks)


def is_served(state: State, task: Task) -> bool:
    """Whether the task gets requests: it is ready and wanted, and its node answers."""
    return bool(served_by(task)) and is_reached(state, task)


def is_reached(state: State, task: Task) -> bool:
    """Whether the node of the task answers."""
    node = None if task.node is None else state.nodes.get(task.node)
    return node is not None and node.status is NodeStatus.READY


# --- between services that stay ----------------------------------------------------------------
class _Moves(NamedTuple):
    """The entry points that move, by the names of the services."""

    left: dict[str, dict[EntryPoint, None]]
    kept: dict[str, Kept]
    widened: dict[str, dict[EntryPoint, None]]
    """Ports that a service had at one address and gets at all. It does not leave them to others:
    its own address would be closed meanwhile."""


def _moves(state: State, key: AppKey) -> _Moves:
    moves, app = _Moves({}, {}, {}), state.apps.get(key)
    if app is None or state.releases[key][app.release].status is ReleaseStatus.DONE:
        return moves
    good = last_done(state, key, app.release)
    if good is None:
        return moves
    stay = [name for name in state.services_of_app.get(key, ()) if name not in app.outgoing]
    had = ByEntryPoint(
        (entry_point, one)
        for one in good.spec.services
        if one.name in stay
        for entry_point in entry_points_of(one)
    )
    for name in stay:
        service = state.services[ServiceKey(*key, name)]
        moves.widened[name] = widened = dict.fromkeys(_widened(state, service, had))
        others = [
            (now, before, spec)
            for now in entry_points_of(service.spec)
            for before, spec in had.overlapping(now).items()
            if spec.name != name and now not in widened
        ]
        if not others or _is_whole(state, service, service.revision):
            continue
        for now, before, spec in others:
            if _answers(state, ServiceKey(*key, spec.name), entry_points_of(spec)[before], service):
                moves.left.setdefault(name, {})[now] = None
                kept = moves.kept.setdefault(spec.name, Kept(good.spec, spec, {}))
                kept.entry_points[before] = None
    _keep_dropped(state, good, [state.services[ServiceKey(*key, one)] for one in stay], moves)
    return moves


def _keep_dropped(state: State, good: Release, staying: Sequence[Service], moves: _Moves) -> None:
    """A service keeps requests that another one gets by another rule, until that has been ready."""
    services, parts = state.services, dict[str, list[Ingress]]()
    is_due = cache(lambda key: has_taken_over(state, services[key], good.number))
    answers = cache(lambda key, port, heir: _answers(state, key, (port, "tcp"), services[heir]))
    for owner, rule, heir in dropped_rules(state, good.spec, staying):
        key, port = ServiceKey(*heir.key.owner, owner.name), rule.port or first_port(owner)
        if key != heir.key and not is_due(heir.key) and answers(key, port, heir.key):
            kept = moves.kept.setdefault(owner.name, Kept(good.spec, owner, {}))
            kept.entry_points[rule.where] = None
            moves.left.setdefault(heir.key.service, {})[rule.where] = None
            parts.setdefault(owner.name, []).append(rule)
    for name, more in parts.items():
        kept = moves.kept[name]
        rules = {one.where: one for one in (*kept.spec.ingress, *more)}
        moves.kept[name] = kept._replace(spec=replace(kept.spec, ingress=tuple(rules.values())))


def _widened(
    state: State, service: Service, had: ByEntryPoint[ServiceSpec]
) -> Iterator[EntryPoint]:
    """The ports of a service that answers at which it *had* other addresses."""
    for now in entry_points_of(service.spec):
        found = had.overlapping(now)
        is_own = now not in found and any(one.name == service.spec.name for one in found.values())
        if is_own and _is_up(state, service):
            yield now


def _answers(state: State, key: ServiceKey, port: tuple[int, str], heir: Service) -> bool:
    """Whether a task of the service gets requests at that container port, or one would start."""
    service = state.services[key]
    declared = ((one.target, one.protocol.name.lower()) for one in service.spec.task.ports)
    return (_will_start(state, service, [heir]) and port in declared) or any(
        is_served(state, task) and any((one.container, one.protocol) == port for one in task.ports)
        for replica in state.replicas_in(key)
        for task in state.tasks_in(replica.key)
    )
