"""Checks that completed or lost work is not repeated, that tasks are not replaced in a loop, and
that data have one user."""

from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import combinations
from typing import Final

from controlplane.reconcilers.replica_tasks import came_since, repeats_work
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.lost_work import ABANDONS_RULES
from controlplane.state.one_time_tasks import is_tied
from controlplane.state.records import Cause
from controlplane.state.release_tasks import STAYS_FINISHED_RULES
from controlplane.state.tables import Service, State, Task
from controlplane.state.written_volumes import CHECKS_VOLUMES_RULES
from orb.contents import FileKind
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, NodeStatus, ReleaseStatus, TaskState
from orb.one_time_work import looks_like_work
from orb.spec import Condition, MountKind, RestartCondition, TaskSpec, VolumeSpec
from tests.simulation.agents import Agent
from tests.simulation.checks import Violated
from tests.simulation.clockwork import Clockwork
from tests.simulation.ended_servers import has_paused_by_ending
from tests.simulation.features import VOLUMES_OF_ALL, may_end, unnamed_volumes
from tests.simulation.inherited import is_shared_at

TASKS_MAX: Final = 12
WITHIN_MS: Final = 4_000
"""More tasks of a replica in this time are a loop: the shortest back-off is a second."""


_Worker = tuple[ReplicaKey, NodeName | None]
"""The unit that completes work: a replica, or for a global service any replica on a node."""


class Finished:
    """Remembers completed work, and checks that it is not repeated."""

    def __init__(self) -> None:
        self._by: dict[tuple[_Worker, int], TaskId] = {}
        """The task that has completed the work of a replica in a revision."""
        self._seen: dict[TaskId, None] = {}
        self._beside: dict[TaskId, None] = {}
        """Tasks that existed beside the one that completed the work; see `_is_beside`."""
        self._ends: dict[tuple[ServiceKey, int], bool] = {}
        """Whether a revision may end, by its service's last spec."""
        self._newest: dict[ServiceKey, tuple[int, TaskSpec]] = {}
        self._paused: dict[ServiceKey, int] = {}
        """The paused release that a server has failed."""

    def after(self, state: State) -> None:
        """Raise Violated if a replica runs again although nobody has requested that."""
        self._by = {key: task for key, task in self._by.items() if _is_wanted(state, *key[0])}
        for each in state.services.values():
            self._carry_over(state, each)
            self._follow_resume(state, each)
            is_worker = each.spec.may_finish and not each.may_finish  # it was one in a good release
            self._ends[each.key, each.revision] = may_end(each.spec) and not is_worker
        for task in state.tasks.values():
            service = state.services.get(task.replica.owner)
            if service is None:
                continue
            is_work = self._ends.get((service.key, task.revision))  # the policy of its own version
            if is_work and not _is_undone(state, service):
                self._look_at(state, service, task)
            elif task.ended:  # it counts for nothing in later releases either
                self._seen[task.id] = None

    def rename(self, old: NodeName, new: NodeName) -> None:
        """Follow a node to its new name."""
        self._by = {
            ((key, new if node == old else node), revision): task
            for ((key, node), revision), task in self._by.items()
        }

    def _look_at(self, state: State, service: Service, task: Task) -> None:
        worker = _worker(state, service, task)
        by = self._by.get((worker, task.revision))
        is_newer = by is not None and task.id > by
        if is_newer and task.wanted and task.id not in self._beside:
            name = f"{task.replica.app}.{task.replica.name}"
            raise Violated(f"{name} had done its work, and runs again: {task.reason}")
        if task.state is TaskState.STOPPED and task.id not in self._seen:
            self._seen[task.id] = None
            if task.desired is Desired.RUN and _is_complete(state, service, worker, task):
                self._by[worker, task.revision] = task.id
                others = state.tasks_in(task.replica)
                same = (one for one in others if one.revision == task.revision)
                self._beside.update(dict.fromkeys(one.id for one in same if _is_beside(one)))

    def _follow_resume(self, state: State, service: Service) -> None:
        """Forget the tasks of a server when a user resumes the release that it has failed. Their
        exit code 0 is a failure, so they are tried again (docs/releases.md)."""
        app = state.apps[service.key.owner]
        release = state.releases[app.key][app.release]
        was_paused = self._paused.pop(service.key, None) == release.number
        stays_paused = was_paused and release.status is ReleaseStatus.PAUSED
        if stays_paused or has_paused_by_ending(state, service):
            self._paused[service.key] = release.number
        elif release.status is ReleaseStatus.ROLLING and was_paused:
            tried = dict.fromkeys(
                task.id
                for task in state.tasks.values()
                if (task.replica.owner, task.revision) == (service.key, service.revision)
            )
            self._seen.update(tried)
            self._by = {key: task for key, task in self._by.items() if task not in tried}

    def _carry_over(self, state: State, service: Service) -> None:
        """Keep the record of completed work if a revision changes only the content of a secret. A
        release that changes more repeats the work, also if it returns to an older revision."""
        before = self._newest.get(service.key)
        self._newest[service.key] = service.revision, service.spec.task
        if before is None or before[0] == service.revision or before[1] == service.spec.task:
            return
        if state.rules < STAYS_FINISHED_RULES:
            return
        is_repeated = _without_contents(before[1]) != _without_contents(service.spec.task)
        for (worker, revision), task in list(self._by.items()):
            if worker[0].owner != service.key:
                continue
            if is_repeated and revision == service.revision:
                del self._by[worker, revision]
            elif not is_repeated and revision == before[0]:
                self._by[worker, service.revision] = task


class LostWork:
    """Checks that work which runs at most once gets no successor when its node is given up, unless
    a user has changed the app or tried its release again since."""

    def __init__(self) -> None:
        self._at_work: dict[TaskId, None] = {}
        self._lost: dict[ReplicaKey, tuple[Task, tuple[int, ReleaseStatus]]] = {}
        """The lost task of a replica, and the release at that time."""

    def after(self, state: State) -> None:
        """Raise Violated if a replica runs such work again."""
        for task in filter(None, map(state.tasks.get, self._at_work)):
            node = None if task.node is None else state.nodes.get(task.node)
            is_given_up = node is None or node.status is NodeStatus.DOWN
            if task.ended and task.desired is Desired.RUN and is_given_up:
                self._lost[task.replica] = task, _release_of(state, task)
        self._at_work = {task.id: None for task in state.tasks.values() if _is_unique(state, task)}
        for key, (lost, release) in list(self._lost.items()):
            now = _release_of(state, lost)
            if now != release or now[1] is not ReleaseStatus.ROLLING:
                del self._lost[key]  # an apply may repeat it from now on
            elif any(t.id > lost.id and t.revision == lost.revision for t in state.tasks_in(key)):
                raise Violated(f"{key.app}.{key.name} was lost with {lost.node}, and runs again")


class MadeAgain:
    """Checks that no replica gets new tasks in a loop without a pause."""

    def __init__(self, clockwork: Clockwork) -> None:
        self._clockwork = clockwork
        self._newest = TaskId(0)
        self._made: dict[ReplicaKey, deque[Millis]] = {}

    def after(self, state: State) -> None:
        """Raise Violated if a replica got too many new tasks in a short time."""
        new = [task for task in state.tasks.values() if task.id > self._newest]
        self._newest = max([self._newest, *(task.id for task in new)])
        for task in new:
            times = self._made.setdefault(task.replica, deque(maxlen=TASKS_MAX))
            times.append(self._clockwork.now)  # the leader's clock may stand still
            if len(times) == TASKS_MAX and times[-1] - times[0] < WITHIN_MS:
                name = f"{task.replica.app}.{task.replica.name}"
                raise Violated(f"{name} is made again and again: {task.reason}")


def secrets_are_current(state: State) -> None:
    """Raise Violated if the current release of an app has another content of a secret than the
    stored one: only a user may restore an old content."""
    for app in state.apps.values():
        for secret in state.releases[app.key][app.release].spec.secrets:
            stored = state.secrets.get((app.key.environment, secret.stored_name))
            if secret.external and stored is not None and secret.digest != stored.digest:
                raise Violated(f"{app.key.app} has an old content of the secret {secret.name}")


class DataUsers:
    """Checks that only declared services use a volume, also across apps, and that its data stay in
    place."""

    def __init__(self, agents: Mapping[NodeName, Agent]) -> None:
        self._agents = agents
        self._declared: dict[tuple[str, ServiceKey, ServiceKey], None] = {}
        """Pairs of services that declared one volume at the same time."""
        self._homes: dict[tuple[ReplicaKey, str], dict[NodeName, None]] = {}
        """The nodes on which a replica has used a volume."""

    def after(self, state: State) -> None:
        """Raise Violated if a volume has a wrong user or place."""
        self.declare(state)
        self._forget_removed(state)
        for agent in self._agents.values():
            for volume, services in _used_on(agent).items():
                for one, other in combinations(sorted(services), 2):
                    if (volume, one, other) not in self._declared:
                        users = " and ".join(f"{each.app}.{each.service}" for each in (one, other))
                        raise Violated(f"{volume} on {agent.name} is used by {users}")
        for task in state.tasks.values():
            if task.state is TaskState.RUNNING and task.node is not None:
                self._stay(state, task, task.node)

    def rename(self, old: NodeName, new: NodeName) -> None:
        """Follow a node to its new name."""
        for used in self._homes.values():
            if old in used:
                used[new] = used.pop(old)

    def declare(self, state: State) -> None:
        """Note the services that share volumes on purpose. The first rules allow that to any."""
        users: dict[str, dict[ServiceKey, None]] = {}
        for app in state.apps.values():  # removed services are in no manifest
            for spec in state.releases[app.key][app.release].spec.services:
                key = ServiceKey(*app.key, spec.name)
                for volume in _volumes(key, spec.task):
                    users.setdefault(volume, {})[key] = None
        for volume, services in users.items():
            for one, other in combinations(sorted(services), 2):
                if state.rules < CHECKS_VOLUMES_RULES or _may_share(volume, one, other):
                    self._declared[volume, one, other] = None

    def _forget_removed(self, state: State) -> None:
        """A replica starts with empty unnamed volumes after the removal of their node, and with
        empty named ones if its service was deleted too."""
        for (replica, volume), used in self._homes.items():
            if volume.startswith("/") or replica not in state.replicas:
                for node in [node for node in used if node not in state.nodes]:
                    del used[node]

    def _stay(self, state: State, task: Task, node: NodeName) -> None:
        """The only replica of a service never starts without its data while their node is known."""
        service, spec = state.services.get(task.replica.owner), state.spec_of(task)
        unnamed = () if service is None or service.spec.is_job else unnamed_volumes(spec.container)
        for volume in (*spec.local_volumes, *unnamed):
            used = self._homes.setdefault((task.replica, volume), {})
            is_single = service is not None and service.spec.replicas == 1
            is_single = is_single and service is not None and not service.spec.is_global
            is_single = is_single and not is_outgoing(state, task.replica.owner)  # it soon goes
            if is_single and task.wanted and len(used) == 1 and node not in used:
                (home,) = used
                both = any(
                    one.node == home and not one.ended for one in state.tasks_in(task.replica)
                )
                if home in state.nodes and not (both or is_shared_at(state, task, volume)):
                    # else neither had data when both were placed, or it follows whom it shares with
                    name = f"{task.replica.app}.{task.replica.name}"
                    raise Violated(f"{name} runs on {node}, and its data is on {home}")
            if service is not None and task.revision == service.revision and task.wanted:
                used[node] = None  # else it was about to be replaced, or to stop, when it started


def _release_of(state: State, task: Task) -> tuple[int, ReleaseStatus]:
    app = state.apps.get(task.replica.owner.owner)
    if app is None:
        return 0, ReleaseStatus.DONE
    return app.release, state.releases[app.key][app.release].status


def _is_unique(state: State, task: Task) -> bool:
    """Whether the task is on a node with work that is known to end, and must not be repeated."""
    service = state.services.get(task.replica.owner)
    if service is None or not task.wanted or task.node is None or state.rules < ABANDONS_RULES:
        return False
    policy, app = service.spec.restart, service.key.owner
    is_once = policy.condition is RestartCondition.NONE or policy.ends_if_lost
    if not is_once or task.revision != service.revision:
        return False
    specs = [state.services[ServiceKey(*app, name)].spec for name in state.services_of_app[app]]
    if not task.ports and looks_like_work(specs, service.spec) and not is_tied(specs, service.spec):
        return True
    return service.spec.is_job or any(
        (each.service, each.condition) == (service.key.service, Condition.COMPLETED)
        for one in specs
        for each in one.depends_on
    )


def _is_beside(task: Task) -> bool:
    """Whether a task was made before the end of another one was known: it already runs, or it is a
    stand-in, whose node may have become silent before it started."""
    return task.state is TaskState.RUNNING or task.cause is Cause.STAND_IN


def _without_contents(spec: TaskSpec) -> TaskSpec:
    """The spec without the digests of its secrets."""
    files = tuple(
        replace(one, digest="") if one.kind is FileKind.SECRET else one
        for one in spec.container.files
    )
    return replace(spec, container=replace(spec.container, files=files))


def _worker(state: State, service: Service, task: Task) -> _Worker:
    replica = state.replicas.get(task.replica)
    if not service.spec.is_global or replica is None:
        return task.replica, None
    return ReplicaKey(*service.key, 0), replica.home


def _is_wanted(state: State, key: ReplicaKey, node: NodeName | None) -> bool:
    """Whether a user wants the work to be repeated: after an undo, after scaling down and up, or
    after removing a node that joins again."""
    service = state.services.get(key.owner)
    if service is None or service.spec.is_global != (node is not None):
        return False
    if _is_undone(state, service):
        return False
    return node in state.nodes if service.spec.is_global else key.number <= service.spec.replicas


def _is_complete(state: State, service: Service, worker: _Worker, ended: Task) -> bool:
    """Whether a task that has ended completed the work. A server that still runs elsewhere goes on,
    and is started again if it fails. A service that returns to an older version repeats its
    work."""
    if ended.revision == service.revision and not came_since(service, ended, Millis(1 << 62)):
        return False
    others = (one for one in state.tasks_in(ended.replica) if one.revision == ended.revision)
    goes_on = not repeats_work(service) and any(one.wanted for one in others)
    return _is_wanted(state, *worker) and not goes_on


def _is_undone(state: State, service: Service) -> bool:
    """Whether an older release was restored: its jobs run again (docs/releases.md)."""
    app = state.apps[service.key.owner]
    return state.releases[app.key][app.release].restores != 0


def _used_on(agent: Agent) -> Mapping[str, dict[ServiceKey, None]]:
    """The services with running containers on a machine, by the volumes of these."""
    found: dict[str, dict[ServiceKey, None]] = {}
    for container in agent.containers.values():
        if container.running:
            owner = container.assignment.replica.owner
            for volume in _volumes(owner, container.assignment.spec):
                found.setdefault(volume, {})[owner] = None
    return found


def _volumes(service: ServiceKey, spec: TaskSpec) -> Iterator[str]:
    """The volumes of a task as its engine knows them: `shop.data`, or `pgdata` for any app."""
    for mount in spec.container.mounts:
        if mount.kind is MountKind.VOLUME:
            volume = mount.volume or VolumeSpec(name=mount.source)
            name = volume.outside_name or (volume.name if volume.external else "")
            yield name or f"{service.app}.{mount.source}"


def _may_share(volume: str, one: ServiceKey, other: ServiceKey) -> bool:
    """Whether two services may use a volume if both declare it. The same service of two apps may
    not, because these are usually copies of one manifest, unless the volume is external."""
    is_external = volume not in VOLUMES_OF_ALL.values()
    return one.owner == other.owner or is_external or one.service != other.service
