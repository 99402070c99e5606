"""Creates missing replicas and stops surplus ones."""

from collections.abc import Container, Iterator, Mapping, Sequence
from itertools import count
from typing import Final

from controlplane.reconcilers.braked import is_kept_serving
from controlplane.reconcilers.dependencies import is_opening, starts_no_tasks
from controlplane.reconcilers.drain import is_awaited
from controlplane.reconcilers.moving_databases import is_predecessor
from controlplane.reconcilers.replica_tasks import Place, is_cut_off, is_over, place_of
from controlplane.reconcilers.successor import Successor, tasks_of
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.tied_numbers import numbers_of_tied
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.last_uses import former_number, node_with, number_key
from controlplane.state.records import Cause
from controlplane.state.shares import is_in_steps
from controlplane.state.sidecars import is_forbidden_copy, surplus_around
from controlplane.state.tables import Replica, Service, Task
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Availability, TaskState

FINDS_ROOM_MS: Final = Millis(3_000)
"""A task that has waited for a node for this long may need the room of a surplus task."""
TRIED_MAX: Final = 3
"""Waiting tasks of a service for which that is checked: most have the same needs."""


def replicas(survey: Survey) -> Iterator[CreateTasks | StopTasks]:
    """Give every service exactly the replicas that it specifies."""
    yield from _untried_numbers(survey)
    for service in survey.global_services:
        yield from _nodes_without(survey, service)
    yield from _surplus(survey)


def exchanges_replicas(survey: Survey, service: Service) -> bool:
    """Whether the service loses replicas and is about to get others, as when its mode changes."""
    places = survey.unsettled.get(service.key, ())
    if all(survey.keeps(service, one.replica) for one in places):
        return False
    if service.spec.is_global:
        return any(_nodes_without(survey, service))
    return bool(survey.untried.get(service.key)) and not starts_no_tasks(survey, service)


def _untried_numbers(survey: Survey) -> Iterator[CreateTasks]:
    for key, numbers in survey.untried.items():
        service = survey.state.services[key]
        if not service.opened or is_opening(survey, service) or starts_no_tasks(survey, service):
            continue
        for revision, its in _by_revision(survey, service, numbers).items():
            for home, some in survey.named_homes.by_home(service, revision, its).items():
                yield CreateTasks(
                    service=key,
                    revision=revision,
                    numbers=tuple(some),
                    cause=Cause.NEW,
                    reason="new",
                    home=home,
                )


def _by_revision(survey: Survey, service: Service, numbers: Sequence[int]) -> dict[int, list[int]]:
    """The additional replicas by revision. Those that may not run the older one get the newest,
    once that is open."""
    found: dict[int, list[int]] = {}
    revision = _revision_of_new(survey, service)
    for number in numbers:
        if not is_forbidden_copy(survey.state, service, revision, number):
            found.setdefault(revision, []).append(number)
        elif service.is_open:
            found.setdefault(service.revision, []).append(number)
    return found


def _revision_of_new(survey: Survey, service: Service) -> int:
    """The revision of additional replicas: the older one that stays for now, if any. Replicas that
    a release adds along with its new revision get the new one."""
    stays = survey.retained_revision(service)
    is_of_release = service.release == service.revision == service.opened
    is_plain = not is_in_steps(service) and not survey.is_held(service)
    return service.opened if stays is None or (is_of_release and is_plain) else stays


def _nodes_without(survey: Survey, service: Service) -> Iterator[CreateTasks]:
    """Create a task on every suitable node without a task of the global service."""
    if not service.opened or _comes_next_pass(survey, service) or starts_no_tasks(survey, service):
        return
    known = survey.state.replicas_in(service.key)
    homes = {each.home: each for each in known if each.home is not None}
    nodes: dict[NodeName, Replica | None] = {}
    held_up = [one for one in _joined(survey, service) if starts_no_tasks(survey, one)]
    homes_of_joined = [{each.home for each in survey.state.replicas_in(one.key)} for one in held_up]
    for node in survey.state.nodes.values():
        replica = homes.get(node.name)
        if replica is not None and survey.state.tasks_of_replica.get(replica.key):
            continue
        if any(node.name not in one for one in homes_of_joined):
            continue  # it would start without the container that it joins
        if node.schedulable and survey.belongs_on(service, node.name):
            nodes[node.name] = replica
    for name, number in _numbered(survey, service, nodes) if nodes else ():
        for revision in _by_revision(survey, service, [number]):
            yield _at_home(service, revision, number, name)


def _numbered(
    survey: Survey, service: Service, nodes: Mapping[NodeName, Replica | None]
) -> Iterator[tuple[NodeName, int]]:
    """The number for each node: that of its replica, of its data, of tied services, or a free one.
    Nodes whose tied number is taken come last, so that the other free numbers match."""
    taken = {each.key.number for each in survey.state.replicas_in(service.key)}
    tied = numbers_of_tied(survey, service)
    reserved = {*tied.values()}
    free = (n for n in count(1) if n not in reserved and _is_free(survey, service, n, taken))
    for name in sorted(nodes, key=lambda one: tied.get(one) in taken):
        number = former_number(survey.state.nodes[name], service.key)
        if (replica := nodes[name]) is not None:
            number = replica.key.number
        elif number is None or number in taken:
            follows = name in tied and _is_free(survey, service, tied[name], taken)
            number = tied[name] if follows else next(free)
        taken.add(number)
        yield name, number


def _comes_next_pass(survey: Survey, service: Service) -> bool:
    """Whether the service, or one that it joins, is opened in this pass. A global sidecar fails on
    a node where the other one has no replica yet."""
    return any(is_opening(survey, one) for one in (service, *_joined(survey, service)))


def _joined(survey: Survey, service: Service) -> list[Service]:
    """The services whose containers it joins, also through others."""
    app, services = service.key.owner, survey.state.services
    ties = survey.state.ties.get(app)
    follows = {} if ties is None else ties.follows
    names = [service.key.service]
    for name in names:
        names += [other for other in follows.get(name, ()) if other not in names]
    return [services[ServiceKey(*app, name)] for name in names[1:]]


def _at_home(service: Service, revision: int, number: int, home: NodeName) -> CreateTasks:
    return CreateTasks(
        service=service.key,
        revision=revision,
        numbers=(number,),
        cause=Cause.NEW,
        reason=f"new on {home}",
        home=home,
    )


def _is_free(survey: Survey, service: Service, number: int, taken: Container[int]) -> bool:
    """Whether the number is not *taken*, and no suitable node has had data with it."""
    if number in taken:
        return False
    node = node_with(survey.state, number_key(ReplicaKey(*service.key, number)))
    return node is None or not survey.belongs_on(service, node)


def _surplus(survey: Survey) -> Iterator[StopTasks]:
    reasons: dict[str, list[TaskId]] = {}
    for places in survey.unsettled.values():
        for place in places:
            for why, task in _surplus_of(survey, place):
                reasons.setdefault(why, []).append(task.id)
    orphans = [task.id for task in survey.swept.orphans if task.wanted]
    if orphans:
        reasons["its service was deleted"] = orphans
    for why, tasks in reasons.items():
        yield StopTasks(tasks=tuple(tasks), reason=why)


def _surplus_of(survey: Survey, place: Place) -> Iterator[tuple[str, Task]]:
    """Surplus tasks, and tasks of global services that wait for a node that takes none.

    The latter are created again when the node takes tasks. Until then, they would look like an
    unfinished step of a rollout and block it.
    """
    keeps = survey.keeps(place.service, place.replica)
    may_start = survey.may_start(place.service, place.replica)
    for task in place.wanted:
        if not keeps:
            if task.ready and _serves_on(survey, place, task):
                continue
            if place.service.spec.is_global and _stays_for_now(survey, task):
                continue
            yield _why_surplus(survey, place.service, place.replica), task
        elif not may_start and task.state is TaskState.NEW:
            yield f"node {place.replica.home} takes no tasks now", task


def _stays_for_now(survey: Survey, task: Task) -> bool:
    """Whether a surplus task of a global service stays."""
    works = is_awaited(survey, task) and not is_cut_off(survey.state, task)
    return works or is_kept_serving(survey, task)


def _serves_on(survey: Survey, place: Place, task: Task) -> bool:
    """Whether a surplus task stays until others are ready. Not if these wait for its data."""
    is_needed = _is_needed(survey, place.service) or _serves_needed(survey, task)
    return is_needed and not is_predecessor(survey, place, task)


def _is_needed(survey: Survey, service: Service) -> bool:
    """Whether a surplus task must keep serving because none of the remaining replicas is ready, for
    example during an update. Not if they need its room, or if it writes data that would be lost."""
    spec = service.spec
    if spec.is_global or spec.is_job or service.is_stateful or not spec.replicas:
        return False
    keys = [ReplicaKey(*service.key, number) for number in range(1, spec.replicas + 1)]
    is_server = bool(spec.task.ports or spec.ingress)
    if not is_server and _ended_for_good(survey, service):
        return False  # one has completed or failed for good, so do not wait for the others
    wanted = [task for key in keys for task in survey.state.tasks_in(key) if task.wanted]
    if any(map(survey.is_proven, wanted)):
        return False
    waiting = (task for task in wanted if task.state is TaskState.NEW)
    late = [task for task in waiting if survey.now - task.since > FINDS_ROOM_MS]
    if late and service.key not in survey.needs_surplus_room:
        survey.needs_surplus_room[service.key] = _would_fit(survey, service, late)
    return not (late and survey.needs_surplus_room[service.key])


def _would_fit(survey: Survey, service: Service, waiting: Sequence[Task]) -> bool:
    """Whether one of these tasks gets a node once the surplus replicas of its app have stopped."""
    app = service.key.owner
    places = (one for key, its in survey.unsettled.items() if key.owner == app for one in its)
    going = tasks_of([one for one in places if not survey.keeps(one.service, one.replica)])
    return any(
        not Successor(survey, place, task.revision, going).objection
        for task in waiting[:TRIED_MAX]
        if (place := place_of(survey.state, service, task.replica)) is not None
    )


def _ended_for_good(survey: Survey, service: Service) -> ReplicaKey | None:
    """The first of the remaining replicas that gets no further task."""
    keys = (ReplicaKey(*service.key, number) for number in range(1, service.spec.replicas + 1))
    places = filter(None, (place_of(survey.state, service, key) for key in keys))
    over = (one for one in places if not one.wanted and is_over(one, survey.now))
    return next((one.replica.key for one in over), None)


def serves_for_ended(survey: Survey, place: Place) -> bool:
    """Whether a surplus replica stays with the newest revision, for one that has ended for good."""
    service = place.service
    if place.count(service.revision) < len(place.wanted):
        return False
    return _is_needed(survey, service) and _ended_for_good(survey, service) is not None


def kept_as_surplus(survey: Survey, key: ServiceKey) -> dict[ReplicaKey, ReplicaKey]:
    """The surplus replicas that serve on, each with a remaining one that has ended for good."""
    places = survey.unsettled.get(key, ())
    surplus = [one for one in places if one.wanted and not survey.keeps(one.service, one.replica)]
    if not surplus or not _is_needed(survey, surplus[0].service):
        return {}
    ended = _ended_for_good(survey, surplus[0].service)
    return {} if ended is None else {one.replica.key: ended for one in surplus}


def _serves_needed(survey: Survey, task: Task) -> bool:
    """Whether the task is a sidecar of a surplus task that must keep serving."""
    state = survey.state
    if not state.services[task.replica.owner].spec.replicas:
        return False
    return any(
        _is_needed(survey, state.services[one.replica.owner]) or _serves_needed(survey, one)
        for one in surplus_around(state, task)
        if one.wanted and one.ready
    )


def _why_surplus(survey: Survey, service: Service, replica: Replica) -> str:
    if not service.spec.is_global:
        return f"scaled to {service.spec.replicas}"
    if replica.home is None:
        return "the service is global now"
    node = survey.state.nodes.get(replica.home)
    if node is not None and node.availability is Availability.DRAINING:
        return f"drain of {node.name}"
    return f"node {replica.home} does not suit it any more"
