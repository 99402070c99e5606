"""Finds data that a service may not use yet, because a task of another one still runs with it."""

from collections.abc import Collection, Iterable, Iterator, Sequence

from controlplane.reconcilers.data_moves import Services
from controlplane.reconcilers.fitting import fits_after
from controlplane.reconcilers.moving_databases import predecessors
from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import is_off, is_outgoing, own_name, volumes_of
from controlplane.state.kept_databases import is_on_each_node, may_be_kept
from controlplane.state.tables import Service, State, Task
from orb.data_folders import runs_database
from orb.ids import ServiceKey
from orb.lifecycle import Desired, NodeStatus
from orb.spec import Protocol, PublishMode, TaskSpec
from orb.work import written_paths


def data_in_use(survey: Survey, service: Service) -> str | None:
    """The reason to wait if another task may still write to the service's data without sharing it:
    that of a service that was removed, was renamed, or no longer has the volume; or its own
    database under another replica.

    This includes tasks on a silent node, until the node is given up. A service that another app
    removes is started again until that release is done, so it counts also while it is down.
    """
    task = next(holders_of_data(survey, service), None)
    if task is None:
        return None
    name = named_for(service, task)
    if _is_away(survey, task):
        return f"waits for the release that removes {name}, which could start again with its data"
    return f"waits for {name} to stop, which still has its data"


def holders_of_data(survey: Survey, service: Service) -> Iterator[Task]:
    """The tasks for which `data_in_use` waits."""
    wanted = survey.reached.claimed_by(service)
    if wanted:
        yield from _holders(survey, service, wanted, _leaving(survey, service))
        for data, tasks in _given_to_newest(survey, service, wanted):
            yield from _holders(survey, service, data, tasks)
        yield from _holders(survey, service, wanted, _switched_off(survey, service, wanted))
        yield from _holders(survey, service, wanted, predecessors(survey, service))


def _switched_off(survey: Survey, service: Service, wanted: frozenset[str]) -> Iterator[Task]:
    """Tasks of global services with the *wanted* data that stop because of a new placement, if the
    service runs nowhere yet. The two may take turns, like services that are scaled to 0 and up."""
    state = survey.state
    own = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    if any(task.wanted and task.node for task in own):
        return
    for other in survey.data_users(service.key.owner, wanted):
        may_leave = other.key != service.key and other.spec.is_global and not other.spec.is_job
        for place in survey.unsettled.get(other.key, ()) if may_leave else ():
            for task in (
                () if survey.keeps(other, place.replica) else (*place.wanted, *place.stopping)
            ):
                if state.spec_of(task).placement != other.spec.task.placement:
                    yield task


def is_kept_outside(survey: Survey, service: Service, ring: Services) -> bool:
    """Whether a task that was not yet told to stop has data of the service, and belongs to none of
    the services in *ring*, which exchange theirs. One that takes over data or ports of these
    does not count, if it can then be replaced: each would wait for the other."""
    wanted = survey.reached.claimed_by(service)
    if not wanted:
        return False
    given = _given_to_newest(survey, service, wanted)
    for data, tasks in [(wanted, list(_leaving(survey, service))), *given]:
        for task in tasks:
            is_outside = task.desired is Desired.RUN and task.replica.owner not in ring
            keeps = is_outside and _is_in_use(survey, service, data, [task])
            if keeps and (
                not _takes_from(survey, task.replica.owner, ring) or _stays(survey, task, ring)
            ):
                return True
    return False


def _stays(survey: Survey, task: Task, ring: Services) -> bool:
    """Whether the successor of an old task would find no node after those in *ring* stopped."""
    going = [place for key in ring for place in survey.kept.get(key, ())]
    places = (one for one in survey.kept.get(task.replica.owner, ()) if task in one.wanted)
    return any(
        task.revision != one.service.revision and not fits_after(survey, one, going)
        for one in places
    )


def _takes_from(survey: Survey, holder: ServiceKey, ring: Services) -> bool:
    """Whether the service gets data or ports that those in *ring* give up. In another app, the data
    of any service counts: one that is removed stays until the others run."""
    state, app = survey.state, holder.owner
    old = [(one, each) for one in ring.values() for each in state.revisions_of_service[one.key]]
    left = {data for one, revision in old for data in survey.left_data(one, revision)}
    service = state.services.get(holder)
    if service is not None and _waits_for_ports(survey, service, ring):
        return True
    if app == next(iter(ring)).owner:
        return service is not None and bool(left & survey.reached.of(holder, service.spec.task))
    left &= {name for one, revision in old for name in _own_names(state.specs[one.key, revision])}
    return any(survey.takes(other, left) for other in survey.data_users(app, sorted(left)))


def _waits_for_ports(survey: Survey, service: Service, ring: Services) -> bool:
    """Whether the service gets a port that those in *ring* give up, and then finds a node.
    Otherwise its old tasks stay, and the others would stop in vain."""
    state, wanted = survey.state, _ports(service.spec.task)
    old = ((one, each) for one in ring.values() for each in state.revisions_of_service[one.key])
    had = (_ports(state.specs[one.key, revision]) - _ports(one.spec.task) for one, revision in old)
    if not any(ports & wanted for ports in had):
        return False
    going = [place for key in ring for place in survey.kept.get(key, ())]
    return all(fits_after(survey, place, going) for place in survey.kept.get(service.key, ()))


def _ports(spec: TaskSpec) -> set[tuple[int, Protocol]]:
    """The ports of its node that a task takes."""
    own = (port for port in spec.ports if port.mode is PublishMode.HOST)
    return {(port.published, port.protocol) for port in own if port.published}


def waits_for_givers(survey: Survey, service: Service) -> bool:
    """Whether another service of the app, which may be removed by now, got the data of this one
    while it had no replicas, and still has to give it back. One whose new version waits for this
    service does not count, unless it stops for it (`keeps_down`): each would wait for the other.
    Only data of the open revision counts, because the newest one waits in `data_in_use`."""
    wanted = survey.reached.claimed_by(service)
    if wanted and service.opened not in {0, service.revision}:
        wanted &= survey.data_moves.data(service.key, service.opened)
    if not wanted:
        return False
    for data, tasks in _given(survey, service, wanted):
        others = [task for task in tasks if not _waits_for(survey.state, task, service)]
        if _is_in_use(survey, service, data, others):
            return True
    removed = [task for task in survey.swept.orphans if not task.ended]
    mine = (task for task in removed if task.replica.owner.owner == service.key.owner)
    left = ((_unshared(survey, service, task, wanted), [task]) for task in mine)
    return any(_is_in_use(survey, service, *each) for each in left)


def _waits_for(state: State, task: Task, service: Service) -> bool:
    """Whether the task stays for a new version of its service that has to wait for *service*."""
    other = state.services[task.replica.owner]
    if is_off(other.spec) or _is_down(state, service):
        return False
    awaited = (each.service for each in other.spec.depends_on)
    return other.opened != other.revision and service.key.service in awaited


def keeps_down(survey: Survey, giver: Service, service: Service) -> bool:
    """Whether old tasks of the *giver* have data without which the service starts no task."""
    wanted = survey.reached.claimed_by(service)
    given = _given(survey, service, wanted) if wanted and _is_down(survey.state, service) else ()
    return any(
        _is_in_use(survey, service, data, (one for one in tasks if one.replica.owner == giver.key))
        for data, tasks in given
    )


def _is_down(state: State, service: Service) -> bool:
    """Whether its newest revision may start, and it has no task, as after it was scaled to 0."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    is_due = service.opened == service.revision and not is_off(service.spec)
    return is_due and all(task.ended for task in tasks)


def waits_for_other_apps(survey: Survey, service: Service) -> bool:
    """Whether a task of another app still has a volume of the service, which may have had no
    replicas for a while."""
    wanted = volumes_of(service.spec.task) if survey.releasing else ()
    others = _of_other_apps(survey, service) if wanted else ()
    return _is_in_use(survey, service, wanted, others)


def _is_in_use(
    survey: Survey, service: Service, wanted: Collection[str], tasks: Iterable[Task]
) -> bool:
    return any(True for _ in _holders(survey, service, wanted, tasks))


def _holders(
    survey: Survey, service: Service, wanted: Collection[str], tasks: Iterable[Task]
) -> Iterator[Task]:
    for task in tasks:
        if _is_away(survey, task) and not _comes_back(survey, service, task):
            continue
        if any(each in wanted for each in _held(survey, service, task)):
            yield task


def _is_away(survey: Survey, task: Task) -> bool:
    node = survey.node_of(task)
    return node is None or (node.status is NodeStatus.DOWN and not _is_kept(survey, task))


def _is_kept(survey: Survey, task: Task) -> bool:
    return not task.ended and may_be_kept(survey.state, task)


def _comes_back(survey: Survey, service: Service, task: Task) -> bool:
    """Whether another app keeps the replica of the task until its release has removed it."""
    owner = task.replica.owner
    is_removed = owner.owner != service.key.owner and is_outgoing(survey.state, owner)
    return is_removed and any(one.id == task.id for one in survey.about_to_leave)


def named_for(service: Service, task: Task) -> str:
    """The replica of the task, with its app and environment where these are others."""
    mine, app = service.key.owner, task.replica.owner.owner
    name = task.replica.name
    if app.environment != mine.environment:
        return f"{name} of {app.app} in {app.environment}"
    return name if app == mine else f"{name} of {app.app}"


def _held(survey: Survey, service: Service, task: Task) -> Iterator[str]:
    """The data of a stopping task, by the names that *service* may use for it. Folders and
    explicitly named volumes have the same name in all apps. Every node has the folders, so others
    can use them elsewhere while the task's node is silent, unless it is a database."""
    spec, node = survey.state.spec_of(task), survey.node_of(task)
    if task.replica.owner.owner == service.key.owner:
        yield from volumes_of(spec)
    yield from _own_names(spec)
    if node is not None and (node.status is NodeStatus.READY or _may_run_database(survey, task)):
        yield from written_paths(spec)
        yield from survey.reached.inside(task.replica.owner, spec)


def _may_run_database(survey: Survey, task: Task) -> bool:
    """Whether it is kept, or is a database on a suspect node. That may have started since its last
    report, which then has no ports."""
    if task.ended or _is_away(survey, task) or is_on_each_node(survey.state, task):
        return False
    return _is_kept(survey, task) or runs_database(survey.state.spec_of(task))


def _own_names(spec: TaskSpec) -> Iterator[str]:
    """Volumes with an explicit name, such as `name: pgdata`, which is independent of the app."""
    yield from filter(None, map(own_name, spec.container.mounts))


def _leaving(survey: Survey, service: Service) -> Iterator[Task]:
    """Tasks of removed services, and tasks of other apps that lose their data."""
    yield from (task for task in survey.swept.orphans if not task.ended)
    yield from _of_other_apps(survey, service)
    yield from _replaced_in_other_apps(survey, service)


def _given_to_newest(
    survey: Survey, service: Service, wanted: frozenset[str]
) -> Iterator[tuple[frozenset[str], Sequence[Task]]]:
    """`_given` for a revision that is about to open."""
    return _given(survey, service, wanted, is_newest=True)


def _given(
    survey: Survey, service: Service, wanted: frozenset[str], *, is_newest: bool = False
) -> Iterator[tuple[frozenset[str], Sequence[Task]]]:
    """The *wanted* data that other services of the app no longer have, with their tasks that still
    use it. One that was scaled to zero has none. Data that it has shared with them only counts
    if the newest revision gains it."""
    state, moves = survey.state, survey.data_moves
    for other in survey.data_users(service.key.owner, wanted):
        given = wanted if is_off(other.spec) else wanted - moves.data(other.key, other.revision)
        if other.key == service.key or not (given or service.key in moves.present_heirs(other)):
            continue
        for replica in state.replicas_in(other.key):
            for task in (one for one in state.tasks_in(replica.key) if not one.ended):
                old = (other.key, task.revision)
                left = wanted.intersection(moves.heirs(old).get(service.key, ()))
                left |= _unshared(survey, service, task, given)
                if is_newest:
                    left |= moves.gained(service, given & moves.data(*old), old)
                if left:
                    yield left, [task]


def _unshared(survey: Survey, service: Service, task: Task, data: frozenset[str]) -> frozenset[str]:
    """The part of the data that the task has, and does not share with the service."""
    moves = survey.data_moves
    held = data & moves.data(task.replica.owner, task.revision)
    return held - moves.shared_since(service, (task.replica.owner, task.revision), held)


def _of_other_apps(survey: Survey, service: Service) -> Iterator[Task]:
    app = service.key.owner
    yield from (task for task in survey.releasing if task.replica.owner.owner != app)


def _replaced_in_other_apps(survey: Survey, service: Service) -> Iterator[Task]:
    """Tasks of other apps that a release replaces or removes, and whose volume the service takes
    over; also those that have failed and will be started again. It does not wait for those
    with which it has shared the volume."""
    if any(_own_names(service.spec.task)):
        for task in survey.about_to_leave:
            is_of_other = task.replica.owner.owner != service.key.owner
            if is_of_other and survey.takes(service, [*_own_names(survey.state.spec_of(task))]):
                yield task


def takes_back(survey: Survey, other: Service, service: Service, revision: int) -> bool:
    """Whether *other* has data of an older revision of a service whose newest one waits, and does
    not share it. After an undo, `Survey.takes` misses that: the last good release had it so too."""
    if service.opened == service.revision or other.key.owner != service.key.owner:
        return False
    return has_left_data(survey, other, other.revision, service, revision)


def is_old_data_in_use(survey: Survey, service: Service, revision: int) -> bool:
    """Whether an old version of another service runs or is about to return with data that only an
    older revision of this one has. If no newest one has it, nothing else makes them take turns."""
    key = (service.key, revision)
    if key not in survey.old_data_in_use:
        survey.old_data_in_use[key] = _is_old_data_in_use(survey, service, revision)
    return survey.old_data_in_use[key]


def _is_old_data_in_use(survey: Survey, service: Service, revision: int) -> bool:
    left = survey.left_data(service, revision)
    if not left or revision == survey.retained_revision(service):
        return False
    for other in survey.data_users(service.key.owner, left):
        places = survey.kept.get(other.key, ()) if other.key != service.key else ()
        parts = (part for place in places for part in survey.parts(place))
        old = max((part.stays_at for part in parts if not part.wanted), default=0)
        if old and has_left_data(survey, other, old, service, revision):
            return True
    return any(_is_in_use(survey, service, *each) for each in _given(survey, service, left))


def has_left_data(survey: Survey, other: Service, its: int, service: Service, old: int) -> bool:
    """Whether *its* revision of *other* has unshared data that an *old* one has left."""
    moves = survey.data_moves
    held = survey.left_data(service, old) & moves.data(other.key, its)
    return not is_off(other.spec) and held != moves.shared_since(other, (service.key, old), held)


def has_released_data(survey: Survey, service: Service) -> bool:
    """Whether other services now run with the data of the old tasks. These must not start again,
    even if the newest revision still waits for its dependencies."""
    state = survey.state
    if service.opened in {0, service.revision}:
        return False
    moves = survey.data_moves
    left = survey.left_data(service, service.opened)
    others = survey.data_users(service.key.owner, left)
    if not any(
        other.opened == other.revision
        and not left.isdisjoint(moves.data(other.key, other.revision))
        for other in others
    ):
        return False
    replicas = state.replicas_in(service.key)
    tasks = (task for replica in replicas for task in state.tasks_in(replica.key))
    return any(task.successor > service.opened for task in tasks)


def has_lost_data(survey: Survey, service: Service) -> bool:
    """Whether another service runs with data of the older revision that would start now. This is so
    if an exchange of data is undone, and paused before the other one has returned."""
    old, moves = survey.retained_revision(service) or service.opened, survey.data_moves
    return bool(old) and moves.is_elsewhere(service, moves.data(service.key, old))
