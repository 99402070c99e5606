"""Finds services whose data a release gives to others, and those that exchange data.

The results are kept for one pass: in a large app, each service may be connected with all others.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

from controlplane.reconcilers.reached_data import ReachedData
from controlplane.reconcilers.replica_tasks import Place, is_over
from controlplane.state.former_revisions import is_off, is_outgoing, own_name
from controlplane.state.last_tasks import ended_by_itself, runs_once
from controlplane.state.tables import Replica, Service, SpecKey, State, Task
from controlplane.state.written_volumes import may_meet
from orb.data_folders import database_mounts
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Mount, TaskSpec
from orb.volume_users import role_left, taken_over, written_by_both

Services = Mapping[ServiceKey, Service]
NONE: Final[Services] = {}


class DataMoves:
    """The data that moves between the services of a state."""

    def __init__(
        self,
        state: State,
        reached: ReachedData,
        data_users: Callable[[AppKey, Iterable[str]], Iterator[Service]],
    ) -> None:
        self._state = state
        self._reached = reached
        self._data_users = data_users
        self._data: dict[SpecKey, frozenset[str]] = {}
        self._data_at: dict[tuple[AppKey, int], Mapping[str, frozenset[str]]] = {}
        self._data_in_use_at: dict[tuple[AppKey, int], Mapping[str, frozenset[str]]] = {}
        self._former_users: dict[ServiceKey, Services] = {}
        self._data_had: dict[ServiceKey, list[frozenset[str]]] = {}
        self._givers_of: dict[AppKey, frozenset[ServiceKey]] = {}
        self._heirs: dict[SpecKey, Mapping[ServiceKey, frozenset[str]]] = {}
        self._present_heirs: dict[ServiceKey, set[ServiceKey]] = {}
        self._exchanging: dict[ServiceKey, Services] = {}

    def data(self, service: ServiceKey, revision: int) -> frozenset[str]:
        """The data of a stored revision."""
        key = (service, revision)
        if key not in self._data:
            self._data[key] = self._reached.of(service, self._state.specs[key])
        return self._data[key]

    def data_at(self, app: AppKey, release: int) -> Mapping[str, frozenset[str]] | None:
        """The data of each service in a release; None if that is no longer kept."""
        kept, key = self._state.releases.get(app, {}).get(release), (app, release)
        if kept is not None and key not in self._data_at:
            self._data_at[key] = {
                one.name: self._reached.of(ServiceKey(*app, one.name), one.task)
                for one in kept.spec.services
            }
        return self._data_at.get(key)

    def heirs(self, old: SpecKey) -> Mapping[ServiceKey, frozenset[str]]:
        """The other services that get the role of an *old* revision, each with the data concerned.
        Its own service gives that data up, even if it keeps the mounts for another purpose."""
        if old not in self._heirs:
            self._heirs[old] = dict(self._find_heirs(old))
        return self._heirs[old]

    def present_heirs(self, giver: Service) -> Collection[ServiceKey]:
        """The heirs of all revisions of which it has tasks that have not ended."""
        if giver.key not in self._present_heirs:
            state = self._state
            tasks = (
                task for one in state.replicas_in(giver.key) for task in state.tasks_in(one.key)
            )
            each = (self.heirs((giver.key, task.revision)) for task in tasks if not task.ended)
            self._present_heirs[giver.key] = set(chain.from_iterable(each))
        return self._present_heirs[giver.key]

    def _find_heirs(self, old: SpecKey) -> Iterator[tuple[ServiceKey, frozenset[str]]]:
        giver, spec = self._state.services.get(old[0]), self._state.specs.get(old)
        if giver is None or spec is None or old[1] == giver.revision:
            return
        has_role = role_left(spec, giver.spec.task)
        if has_role is None or is_outgoing(self._state, giver.key):  # that stays until the end
            return
        for other in self._data_users(giver.key.owner, self.data(*old)):
            if other.key != giver.key and not is_off(other.spec) and has_role(other.spec.task):
                mounts = written_by_both(spec, other.spec.task)
                if mounts and not self._were_twins(old, other, has_role):
                    yield other.key, _names(mounts)

    def _were_twins(
        self, old: SpecKey, heir: Service, has_role: Callable[[TaskSpec], bool]
    ) -> bool:
        """Whether a release since the *old* revision has run both in its role, on common data, and
        the heir stays as it was there."""
        names, spec = {old[0].service, heir.key.service}, self._state.specs[old]
        for number, release in self._state.releases.get(heir.key.owner, {}).items():
            specs = release.spec.services if number >= old[1] else ()
            both = {one.name: one.task for one in specs if one.name in names and not is_off(one)}
            if len(both) > 1 and all(map(has_role, both.values())):
                had = both[heir.key.service]
                if not taken_over(heir.spec.task, had, spec):
                    return True
        return False

    def rivals(self, service: Service, revision: int, left: frozenset[str]) -> Iterator[Service]:
        """The services that may take over the data *left* by an older revision: its users in the
        app, and those of other apps that got such a volume only after this service gave it up."""
        if not left:
            return
        state, app = self._state, service.key.owner
        yield from self._data_users(app, left)
        old = state.specs[service.key, revision]
        names = left & _with_own_name(old)
        if not names:
            return
        since = self._given_up_at(service, names)
        for other in state.services.values():
            is_later = other.key.owner != app and other.since >= since
            runs = other.spec.replicas or other.spec.is_global
            if is_later and runs and names & _in_reach(old, other.spec.task):
                yield other

    def _given_up_at(self, service: Service, data: frozenset[str]) -> Millis:
        """Since when the releases of its app have declared the service without this data."""
        app, since = service.key.owner, service.since
        for number, release in sorted(self._state.releases.get(app, {}).items(), reverse=True):
            if data & (self.data_at(app, number) or {}).get(service.key.service, frozenset()):
                break
            since = min(since, release.at)
        return since

    def is_elsewhere(self, service: Service, data: frozenset[str]) -> bool:
        """Whether a task of another service runs with any of this data, which it does not share."""
        state = self._state
        for other in self._data_users(service.key.owner, data) if data else ():
            for replica in state.replicas_in(other.key) if other.key != service.key else ():
                for task in state.tasks_in(replica.key):
                    held = () if task.ended else data & self.data(other.key, task.revision)
                    if held and self.shares(service, task, held) is False:
                        return True
        return False

    def shares(self, service: Service, task: Task, held: Collection[str]) -> bool | None:
        """Whether the service had any of the data that a task of another service *held* in the
        release of that task: then they share it on purpose. None if that release is no longer
        kept."""
        then = self.data_at(service.key.owner, task.revision)
        mine = None if then is None else then.get(service.key.service, frozenset())
        return None if mine is None else not mine.isdisjoint(held)

    def shared_since(self, service: Service, old: SpecKey, held: frozenset[str]) -> frozenset[str]:
        """The part of the data that an *old* revision of another service *held* that both had in
        one release, that of the revision or a later one, as far as these are kept. A release in
        which one of them had no replicas does not count: they may take turns. A good release in
        which the service did without the data ends the sharing, and so does an
        exchange of roles."""
        mine, other, revision = service.key, old[0].service, old[1]
        found: frozenset[str] = frozenset()
        held = held.difference(self.heirs(old).get(mine, ()))
        kept = self._state.releases.get(mine.owner, {})
        for number in sorted((one for one in kept if one >= revision), reverse=True):
            if held <= found:
                break
            then = self._in_use_at(mine.owner, number)
            had = held.intersection(then.get(mine.service, ()))
            found |= had.intersection(then.get(other, ()))
            if kept[number].status is ReleaseStatus.DONE:
                held = had
        return found

    def gained(self, service: Service, data: frozenset[str], giver: SpecKey) -> frozenset[str]:
        """The part of this data of a *giver* that a service only gets when its newest revision
        opens: not each of its present versions has it, or it has it in another role, or it is
        work on the files of a database. It moves there, even if an earlier release shared it."""
        if service.opened == service.revision or not data:
            return frozenset()
        specs = self._state.specs
        had = specs.get((service.key, service.opened))
        taken = taken_over(service.spec.task, had, specs[giver]) if had else []
        if is_outgoing(self._state, giver[0]):
            taken = []  # it stays until the release is done
        if runs_once(service.spec):  # such as an upgrade, after a trial beside the database
            taken += database_mounts(specs[giver])
        kept = data.intersection(*self._each_had(service))
        return data - (kept - _names(taken))

    def _in_use_at(self, app: AppKey, release: int) -> Mapping[str, frozenset[str]]:
        """The data of each service that had replicas in a release."""
        key = (app, release)
        if key not in self._data_in_use_at:
            data, specs = self.data_at(*key) or {}, self._state.releases[app][release].spec.services
            self._data_in_use_at[key] = {
                one.name: data[one.name] for one in specs if one.replicas or one.is_global
            }
        return self._data_in_use_at[key]

    def former_users(self, service: Service) -> Services:
        """Services that still run with data that moves from them to *service*."""
        if service.opened == service.revision:
            return NONE
        if service.key not in self._former_users:
            data = self._reached.claimed_by(service)
            self._former_users[service.key] = {
                other.key: other
                for other in self._data_users(service.key.owner, data)
                if other.key != service.key and self._gives(other, service, data)
            }
        return self._former_users[service.key]

    def _gives(self, other: Service, service: Service, data: frozenset[str]) -> bool:
        """Whether *other* has any of this data of the service, and no longer in its newest
        revision. Data that they share does not move, if the service has it already."""
        if other.opened == other.revision:
            return False
        if service.key in {*self.present_heirs(other), *self.heirs((other.key, other.opened))}:
            return True
        if not other.opened:
            return False
        left = data & self._had(other) - self.data(other.key, other.revision)
        shared = self.shared_since(service, (other.key, other.opened), left)
        return left != shared or bool(self.gained(service, left, (other.key, other.opened)))

    def _had(self, service: Service) -> frozenset[str]:
        """The data of the open revision, and of older ones that it has not replaced everywhere."""
        return frozenset().union(*self._each_had(service))

    def _each_had(self, service: Service) -> list[frozenset[str]]:
        """The same for each of these revisions; a service that was never open had no data."""
        if service.key not in self._data_had:
            state = self._state
            tasks = (
                task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)
            )
            revisions = {service.opened, *(task.revision for task in tasks if not task.ended)}
            self._data_had[service.key] = [
                self.data(service.key, each) if each else frozenset()
                for each in revisions - {service.revision}
            ]
        return self._data_had[service.key]

    def exchanging(self, service: Service) -> Services:
        """The services that wait for each other because of data, including this one; empty if there
        are none."""
        if not self.former_users(service) and service.key not in self._givers(service.key.owner):
            return NONE
        if service.key not in self._exchanging:
            self._find_exchange(service)
        return self._exchanging[service.key]

    def _givers(self, app: AppKey) -> frozenset[ServiceKey]:
        """The services of an app whose data moves to others."""
        if app not in self._givers_of:
            keys = (ServiceKey(*app, name) for name in self._state.services_of_app.get(app, ()))
            users = (self.former_users(self._state.services[key]) for key in keys)
            self._givers_of[app] = frozenset(chain.from_iterable(users))
        return self._givers_of[app]

    def _find_exchange(self, service: Service) -> None:
        """Follow the services that block each other. All that also lead back to this one have the
        same result, so it is found once for all of them."""
        reached, waiting = {service.key: service}, [service]
        blocks: dict[ServiceKey, list[ServiceKey]] = {}
        while waiting:
            one = waiting.pop()
            for other in self._blocked(one):
                blocks.setdefault(other.key, []).append(one.key)
                if other.key not in reached:
                    reached[other.key] = other
                    waiting.append(other)
        members: dict[ServiceKey, Service] = {}
        leading = [service.key]
        while leading:
            for key in blocks.get(leading.pop(), ()):
                if key not in members:
                    members[key] = reached[key]
                    leading.append(key)
        if service.key in members:
            self._exchanging.update(dict.fromkeys(members, members))
        else:
            self._exchanging[service.key] = NONE

    def _blocked(self, service: Service) -> Iterator[Service]:
        """The services that still have its data, and those on which it depends: its old tasks stay
        until new ones of these run."""
        yield from self.former_users(service).values()
        for dependency in service.spec.depends_on:
            other = self._state.services.get(ServiceKey(*service.key.owner, dependency.service))
            if other is not None:
                yield other


def given_up(
    state: State, place: Place, keeps: Callable[[Service, Replica], bool]
) -> Iterator[Task]:
    """The tasks of a replica that stop, or are surplus, with a volume that has the same name in all
    apps and that their service no longer uses. *keeps* tells whether it wants the replica."""
    spec = place.service.spec
    used = _with_own_name(spec.task) if spec.replicas or spec.is_global else frozenset()
    surplus = () if keeps(place.service, place.replica) else place.wanted
    for task in (*place.stopping, *surplus):
        if not _with_own_name(state.spec_of(task)) <= used:
            yield task


def leaving(
    state: State, place: Place, keeps: Callable[[Service, Replica], bool], now: Millis
) -> Iterator[Task]:
    """The wanted tasks of a replica with a volume that has the same name in all apps, if the newest
    version of their service has it no longer, or a release removes the service. A task that has
    failed counts too, until the next one replaces it; of a removed service, so does any last task.
    *keeps* tells whether there will be a next one."""
    used = _with_own_name(place.service.spec.task)
    is_removed = is_outgoing(state, place.service.key)
    last = place.stopping[-1] if is_removed and place.stopping else place.last
    is_followed = last is not None and (is_removed or ended_by_itself(last))
    returns = is_followed and not is_over(place, now) and keeps(place.service, place.replica)
    for task in place.wanted or ((last,) if last is not None and returns else ()):
        has = _with_own_name(state.spec_of(task))
        if has and (is_removed or not has <= used):
            yield task


def _names(mounts: Iterable[Mount]) -> frozenset[str]:
    """The mounts by the names that `data_of` has for them."""
    return frozenset(own_name(mount) or mount.source for mount in mounts)


def _in_reach(spec: TaskSpec, other: TaskSpec) -> frozenset[str]:
    """The volumes of *spec* that *other* may write to. Each node has a local volume of its own."""
    names = _with_own_name(other)
    if not names or may_meet(spec, other):
        return names
    return names - {own_name(mount) for mount in spec.container.mounts if mount.is_local}


def _with_own_name(spec: TaskSpec) -> frozenset[str]:
    """The volumes with such a name that the task may write to."""
    names = (own_name(mount) for mount in spec.container.mounts if not mount.read_only)
    return frozenset(filter(None, names))
