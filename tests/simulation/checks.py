"""The invariants of a simulated cluster: safety at every step, and liveness after a quiet
period."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from controlplane.reconcilers.reap import READABLE_AT_ZERO_MAX
from controlplane.state import invariants
from controlplane.state.commands import AssignTasks, Single
from controlplane.state.former_revisions import earlier_spec, is_outgoing
from controlplane.state.last_tasks import runs_once
from controlplane.state.shares import is_in_steps
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import Desired, NodeStatus, ReleaseStatus, TaskState
from orb.spec import RestartCondition
from tests.simulation import hosts, placements
from tests.simulation.agents import Agent
from tests.simulation.features import may_end
from tests.simulation.fitting import (
    fits_nowhere,
    has_data_elsewhere,
    has_place,
    home_of,
    replicas_in_service,
    returns_to_data_on,
)
from tests.simulation.named_volumes import waits_for_own_volume
from tests.simulation.placements import crowded

SURPLUS_MAX_MS: Final = 60_000
"""How long two equal ready tasks of a replica may exist."""


class Violated(AssertionError):
    """An invariant is violated. The message says which."""


class Safety:
    """Checks each applied entry against the actual state of the machines."""

    def __init__(self, agents: Mapping[NodeName, Agent], every: int) -> None:
        self._agents, self._every = agents, every
        self._seen = 0
        self._doubled: dict[ReplicaKey, Millis] = {}

    def after(self, state: State, commands: Sequence[Single], now: Millis) -> None:
        """Raise Violated if the state or a machine breaks an invariant."""
        for command in commands:
            if isinstance(command, AssignTasks):
                self._placed(state, command)
        self._seen += 1
        if self._seen % self._every == 0:
            self._whole(state, now)

    def _placed(self, state: State, command: AssignTasks) -> None:
        suitability = Suitability(state.nodes)
        for task_id, name in zip(command.tasks, command.nodes, strict=True):
            task = state.tasks.get(task_id)
            if task is None or task.node != name or task.state is not TaskState.ASSIGNED:
                continue
            spec = state.spec_of(task)
            if not suitability.suits(spec.placement, name):
                raise Violated(f"{_words(task)} is on a node that does not suit it")
            most = spec.placement.max_replicas_per_node
            limited = (one for one in state.tasks_at(name) if _has_limit(state, one, most))
            if most and replicas_in_service(limited, task) > most:
                raise Violated(f"{_words(task)} is one of more than {most} replicas there")

    def _whole(self, state: State, now: Millis) -> None:
        wrong = [*invariants.check(state), *_internal(state), *_shared_data(self._agents)]
        wrong += [*placements.apart(state), *placements.joined_in_vain(self._agents)]
        wrong += self._surplus(state, now)
        if wrong:
            raise Violated("; ".join(wrong[:5]))

    def _surplus(self, state: State, now: Millis) -> Iterator[str]:
        """Except for stand-ins, updates and drains, a replica has only one ready task after a short
        time."""
        doubled = {key: None for key in state.replicas if _has_equal_copies(state, key)}
        self._doubled = {
            key: at for key, at in self._doubled.items() if key in doubled and _is_calm(state)
        }
        for key in doubled:
            since = self._doubled.setdefault(key, now)
            if now - since > SURPLUS_MAX_MS:
                yield f"{key.name} has had two equal ready copies for {(now - since) / 1000:.0f} s"


def _internal(state: State) -> list[str]:
    return [event.message for event in state.events if event.kind == "internal"]


def _shared_data(agents: Mapping[NodeName, Agent]) -> Iterator[str]:
    """No two containers on a machine use the data of one replica."""
    for agent in agents.values():
        users: Counter[ReplicaKey] = Counter()
        for container in agent.containers.values():
            if container.running and container.assignment.spec.named_volumes:
                users[container.assignment.replica] += 1
        for key, count in users.items():
            if count > 1:
                yield f"{count} containers on {agent.name} use the data of {key.name}"


def _has_equal_copies(state: State, key: ReplicaKey) -> bool:
    held = state.tasks_of_replica.get(key, ())
    if len(held) < 2:
        return False
    tasks = [state.tasks[task] for task in held]
    ready = [
        task
        for task in tasks
        if task.wanted
        and task.ready
        and task.node is not None
        and state.nodes[task.node].status is NodeStatus.READY
        and not placements.is_joined(state, task)
    ]
    return len(ready) > 1 and len({task.revision for task in ready}) < len(ready)


def _is_calm(state: State) -> bool:
    return state.brake_since is None and all(
        node.status is not NodeStatus.SUSPECT for node in state.nodes.values()
    )


def _has_limit(state: State, task: Task, most: int) -> bool:
    """Whether the limit applies. An older version may have had none, or a higher one: its tasks
    stay until the new ones are ready."""
    return 0 < state.spec_of(task).placement.max_replicas_per_node <= most


def unfinished(
    state: State, agents: Mapping[NodeName, Agent], waiting: Container[AppKey] = ()
) -> list[str]:
    """Everything that is not in the desired state after a long time without faults. Releases of
    apps in *waiting* may still be open."""
    found = [*_unwell(state, agents), *_orphans(state, agents), *placements.bereft(state)]
    found += hosts.without_certificate(state)
    for service in placements.maintained(state):
        found += _of_service(state, service)
    found += [*_releases(state, waiting), *crowded(state, possible_nodes)]
    for task in state.tasks.values():
        if task.desired is Desired.STOP and not task.ended:
            found.append(f"{_words(task)} was told to stop and has not")
        if task.state is TaskState.NEW:
            found += (
                f"{_words(task)} could be on {n}" for n in islice(possible_nodes(state, task), 1)
            )
    return found


def _unwell(state: State, agents: Mapping[NodeName, Agent]) -> Iterator[str]:
    if state.brake_since is not None:
        yield "the brake is still on"
    for node in state.nodes.values():
        agent = agents[node.name]
        expected = NodeStatus.READY if agent.up else NodeStatus.DOWN
        if node.status is not expected:
            yield f"{node.name} is {'up' if agent.up else 'off'}, and said to be {node.status.name}"
        if not agent.up:
            yield from (f"{_words(task)} is not given up" for task in state.tasks_at(node.name))


def _orphans(state: State, agents: Mapping[NodeName, Agent]) -> Iterator[str]:
    for agent in agents.values():
        if not agent.up:
            continue
        for container in agent.containers.values():
            task = state.tasks.get(container.assignment.task)
            if container.running and (task is None or task.ended or task.node != agent.name):
                yield f"{agent.name} runs {container.assignment.task}, which should not be"


def _is_readable(service: Service, key: ReplicaKey) -> bool:
    """Whether the output of replicas can still be read after their service was scaled to 0."""
    return not service.spec.replicas and key.number <= READABLE_AT_ZERO_MAX


def _of_service(state: State, service: Service) -> Iterator[str]:
    name = f"{service.key.app}.{service.key.service}"
    if not service.is_open:
        if not _waits_for_others(state, service) and not _has_failed(state, service):
            yield f"{name} was never opened for revision {service.revision}"
        return
    for replica in state.replicas_in(service.key):
        if not service.spec.is_global and replica.key.number > service.spec.replicas:
            held = [task for task in state.tasks_in(replica.key) if not task.ended]
            if held or not (service.is_stateful or _is_readable(service, replica.key)):
                yield f"{name} still has the replica {replica.key.number}"
    keys = list(_wanted_replicas(state, service))
    is_stuck = any(_is_held_up(state, task) for key in keys for task in state.tasks_in(key))
    for key in keys:
        yield from _of_replica(state, service, key, is_stuck=is_stuck)


def _is_held_up(state: State, task: Task) -> bool:
    """Whether no node fits the task or its successor, or it must wait for the successors of tasks
    that join it."""
    if task.state is TaskState.NEW:
        return True
    service = state.services[task.replica.owner]
    is_old = task.revision != service.revision
    is_held = placements.is_awaited(state, task) or (is_old and fits_nowhere(state, service, task))
    return task.wanted and is_held


def _waits_for_others(state: State, service: Service) -> bool:
    """Whether a dependency, or a service that still has its data, is missing or blocked."""
    holders = placements.waiting_holders(state, service)
    return any(_waits_for_dependency(state, one) for one in (service, *holders)) or (
        placements.waits_for_data(state, service)
    )


def _waits_for_dependency(state: State, service: Service) -> bool:
    names = [dependency.service for dependency in service.spec.depends_on]
    keys = [ServiceKey(*service.key.owner, name) for name in names]
    found = [state.services[key] for key in keys if key in state.services]
    if any(other.opened != other.revision or _has_ended(state, other) for other in found):
        return True
    others = (task for task in state.tasks.values() if task.replica.service in names)
    return any(task.wanted and _must_stay(state, task) for task in others)


def _must_stay(state: State, task: Task) -> bool:
    """Whether its node does not come back, others join it, or its successor fits nowhere."""
    service = state.services[task.replica.owner]
    is_held = _waits_for_its_node(state, task) or placements.is_awaited(state, task)
    return is_held or (task.revision != service.revision and fits_nowhere(state, service, task))


def _has_ended(state: State, service: Service) -> bool:
    """Whether a replica of it has ended for good: tasks that join it must wait."""
    held = (state.tasks_in(replica.key) for replica in state.replicas_in(service.key))
    return any(_is_done(service, tasks) for tasks in held)


def _releases(state: State, waiting: Container[AppKey]) -> Iterator[str]:
    """A release whose tasks are all on responding nodes must be done or have failed."""
    for app in state.apps.values():
        release = state.releases[app.key][app.release]
        tasks = [task for task in state.tasks.values() if task.replica.owner.owner == app.key]
        is_waiting = any(task.wanted and _waits_for_its_node(state, task) for task in tasks)
        is_waiting = is_waiting or app.key in waiting
        if release.status is ReleaseStatus.ROLLING and not is_waiting:
            yield f"release {release.number} of {app.key.app} never ends"
        if release.status is ReleaseStatus.PAUSED and not release.message:
            yield f"release {release.number} of {app.key.app} is paused, and nobody knows why"


def _wanted_replicas(state: State, service: Service) -> Iterator[ReplicaKey]:
    if not service.spec.is_global:
        for number in range(1, service.spec.replicas + 1):
            yield ReplicaKey(*service.key, number)
        return
    suitability = Suitability(state.nodes)
    homes = {replica.home: replica.key for replica in state.replicas_in(service.key)}
    for node in state.nodes.values():
        if node.schedulable and suitability.suits(service.spec.task.placement, node.name):
            yield homes.get(node.name, ReplicaKey(*service.key, 0))


def _of_replica(
    state: State, service: Service, key: ReplicaKey, *, is_stuck: bool
) -> Iterator[str]:
    """*is_stuck*: one of its replicas fits on no node, so that a rollout or drain cannot
    continue."""
    name = f"{service.key.app}.{key.name}"
    tasks = state.tasks_in(key)
    placed = [task for task in tasks if task.wanted and task.state is not TaskState.NEW]
    wanted = [task for task in placed if not placements.is_awaited(state, task)] or placed[-1:]
    is_needed = is_in_steps(service) or any(placements.is_joined(state, task) for task in wanted)
    if len(wanted) > 1 and not (is_stuck and is_needed):
        yield f"{name} has {len(wanted)} tasks"
    elif not wanted:
        is_new = any(task.state is TaskState.NEW for task in tasks)
        if not is_new and not _is_done(service, tasks):
            yield f"{name} has no task"
    elif wanted[0].revision == service.revision or not (is_stuck or _has_failed(state, service)):
        yield from _of_task(state, service, wanted[0])


def _of_task(state: State, service: Service, task: Task) -> Iterator[str]:
    if task.state is not TaskState.RUNNING or not task.ready:
        is_finishing = task.revision != service.revision and may_finish(state, service, task)
        if not (_waits_for_its_node(state, task) or is_finishing):
            yield f"{_words(task)} is not ready"
    elif task.revision != service.revision and not (
        is_outgoing(state, service.key)  # it serves as it is, until its release is done
        or fits_nowhere(state, service, task)
        or may_finish(state, service, task)
    ):
        yield f"{_words(task)} is still of revision {task.revision}"


def may_finish(state: State, service: Service, task: Task) -> bool:
    """Whether an older task that runs once may complete its work, as long as a release may be
    delayed."""
    old = earlier_spec(state, service, task.revision)
    return task.revision != service.revision and old is not None and runs_once(old)


def _is_done(service: Service, tasks: Sequence[Task]) -> bool:
    """Whether it has completed its work, or its restart policy permits no further attempt."""
    newest = [task for task in tasks if task.revision == service.revision] or tasks
    last, policy = (newest[-1] if newest else None), service.spec.restart
    if last is None:
        return False
    if last.state is TaskState.STOPPED and (service.spec.is_job or last.desired is Desired.RUN):
        return may_end(service.spec)
    gives_up = policy.condition is RestartCondition.NONE or policy.attempts_max or last.abandoned
    return bool(gives_up) and any(task.state is TaskState.FAILED for task in tasks)


def _waits_for_its_node(state: State, task: Task) -> bool:
    """Whether its data are on a node that does not come back."""
    node = state.nodes.get(task.node) if task.node is not None else None
    return node is None or node.status is not NodeStatus.READY


def _has_failed(state: State, service: Service) -> bool:
    app = state.apps[service.key.owner]
    held = {ReleaseStatus.FAILED, ReleaseStatus.PAUSED}
    return state.releases[app.key][app.release].status in held


def possible_nodes(
    state: State, task: Task, among: Iterable[NodeName] | None = None
) -> Iterator[NodeName]:
    """The nodes, *among* these or all, with enough resources, by a simple calculation."""
    spec, suitability = state.spec_of(task), Suitability(state.nodes)
    home, service = home_of(state, task, spec), state.services.get(task.replica.owner)
    home = home or _node_with_own_folder(state, task)
    if service and home and task.node is None and has_data_elsewhere(state, service, task, home):
        return
    for node in map(state.nodes.__getitem__, state.nodes if among is None else among):
        if (
            node.schedulable
            and node.name not in task.avoid
            and home in {None, node.name}
            and spec.reservations.fits(node.facts.capacity - state.reserved[node.name])
            and suitability.suits(spec.placement, node.name)
            and has_place(state, spec, task, node)
            and placements.may_go(state, task, node)
            and not waits_for_own_volume(state, task, node)
        ):
            yield node.name


def _node_with_own_folder(state: State, task: Task) -> NodeName | None:
    """The node where the old task of the replica runs and writes to a folder that this one binds
    too, if other nodes have separate copies of that and the node still suits it."""
    replica, spec = state.replicas[task.replica], state.spec_of(task)
    written = {one.source for one in spec.container.mounts if not one.read_only}
    node = state.nodes.get(replica.bound) if replica.bound else None
    if task.node or node is None or written.isdisjoint(replica.local_paths):
        return None
    runs = any(one.wanted and one.node == node.name for one in state.tasks_in(task.replica))
    suits = node.schedulable and Suitability(state.nodes).suits(spec.placement, node.name)
    return node.name if runs and suits else None


def still_there(state: State, name: NodeName) -> Iterator[tuple[str, NodeName]]:
    """The tasks on a drained node that would fit on another node, with that node. Tasks that may be
    ended, and those that wait for a node, can need more room."""
    for task in state.tasks_at(name):
        service = state.services.get(task.replica.owner)
        if task.wanted and service is not None and placements.is_moved(state, service):
            if returns_to_data_on(state, service, task, name):
                continue
            others = (one for one in state.tasks_in(task.replica) if one.wanted)
            next_one = next((one for one in others if one.state is TaskState.NEW), task)
            newest = replace(next_one, revision=service.revision)
            fit = possible_nodes(state, newest, possible_nodes(state, next_one))
            yield from ((_words(task), other) for other in islice(fit, 1))


def _words(task: Task) -> str:
    where = f" on {task.node}" if task.node else ""
    return f"{task.replica.app}.{task.replica.name} ({task.state.name}{where}, task {task.id})"
