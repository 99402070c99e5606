"""Describes the result of a simulation: the fate of each replica, its needs, and interruptions."""

from collections.abc import Iterator, Mapping
from typing import Final

from controlplane.reconcilers.single_sidecars import why_no_canary
from controlplane.rehearse.play import Course
from controlplane.state import claims
from controlplane.state.commands import Refused
from controlplane.state.diffs import same
from controlplane.state.former_folders import covered, volumes_of_plugins, without_name
from controlplane.state.last_tasks import is_periodic, runs_once
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.cluster import Amounts, PlannedReplica, PlanView
from orb.ids import AppKey, ReplicaKey, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.resources import Resources

NAMES_MAX: Final = 5
"""Replicas that one line names; the rest are counted."""
_FAILS: Final = 'fails: it has `restart: "no"`'
_ONE: Final = "with a volume there is only one at a time"
_NOWHERE: Final = "no node meets its `placement`, so all its replicas stop"


def plan_of(course: Course) -> PlanView:
    """The plan for a simulated course, which must not have been refused."""
    app, before, after = course.app, course.before, course.after
    known = before.apps.get(app)
    number = 0 if known is None else known.release
    answer = course.answer
    if isinstance(answer, Refused) or not answer.changed:
        return PlanView(environment=app.environment, app=app.app, release=number, changed=False)
    fates = list(_fates(course))
    was, will_be = _held(before, app), _held(after, app)
    most = max(was[0], will_be[0])
    surge = course.held_max - (will_be[1] if will_be[0] >= was[0] else was[1])
    return PlanView(
        environment=app.environment,
        app=app.app,
        release=number,
        changed=True,
        changes=answer.details,
        replicas=tuple(fates),
        kept=len({key.name for key in _main_tasks(after, app)} - {fate.name for fate in fates}),
        surge_tasks=max(0, course.tasks_max - most),
        surge=_amounts(surge) if course.tasks_max > most else Amounts(),
        lacking=tuple(_lacking(course)),
        down=tuple(_down(course)),
        others=tuple(_others(course)),
        next_release=answer.number,
        notes=(
            *_jobs_again(course, fates),
            *_nameless_data(course, fates),
            *_no_canaries(course, fates),
            *_notes(course),
        ),
    )


def _fates(course: Course) -> Iterator[PlannedReplica]:
    """What happens to each replica that changes, by name."""
    before, after = (_main_tasks(each, course.app) for each in (course.before, course.after))
    waiting = _left_waiting(course)
    for key in sorted({**before, **after, **waiting}):
        old, new = before.get(key), after.get(key)
        if key in waiting and (new is None or new is old or _is_same(old, new)):
            why = course.pending.get(waiting[key].id, "")
            where = old.node or "" if old is not None else ""
            verb = "create" if old is None else "replace"
            yield _fate(key, verb, from_node=where, why=why or "no node takes it")
        elif key in course.held_back and old is not None:
            yield _fate(key, "replace", from_node=old.node or "", why=course.held_back[key])
        elif old is None or new is None or not _is_same(old, new):
            yield _change(key, old, new)
        elif key in course.awaited_engines:
            yield _fate(key, "replace", from_node=old.node or "", why=course.awaited_engines[key])


def _change(key: ReplicaKey, old: Task | None, new: Task | None) -> PlannedReplica:
    there = "" if new is None else new.node or ""
    here = "" if old is None else old.node or ""
    if old is None or (new is not None and old.state is TaskState.FAILED):
        return _fate(key, "create", there)
    if new is None:
        return _fate(key, "remove", from_node=here)
    verb = "replace" if old.revision != new.revision else "move"
    return _fate(key, verb, there, here)


def _fate(
    key: ReplicaKey, verb: str, node: str = "", from_node: str = "", why: str = ""
) -> PlannedReplica:
    return PlannedReplica(
        name=key.name, service=key.service, verb=verb, node=node, from_node=from_node, why=why
    )


def _is_same(old: Task | None, new: Task | None) -> bool:
    return old is not None and new is not None and old.id == new.id


def _main_tasks(state: State, app: AppKey) -> dict[ReplicaKey, Task]:
    """The task that represents each replica: a ready one, else one with a node, or a completed
    job."""
    found: dict[ReplicaKey, Task] = {}
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        for replica in state.replicas_in(service.key):
            tasks = state.tasks_in(replica.key)
            is_job = runs_once(service.spec) or is_periodic(service.spec)
            placed = [task for task in tasks if task.node and (task.wanted or is_job)]
            if placed:
                found[replica.key] = max(placed, key=lambda task: (task.ready, task.id))
    return found


def _waiting(state: State, app: AppKey) -> dict[ReplicaKey, Task]:
    tasks = (state.tasks[each] for each in state.unplaced)
    return {t.replica: t for t in tasks if t.wanted and t.replica.owner.owner == app}


def _left_waiting(course: Course) -> dict[ReplicaKey, Task]:
    """Tasks that find no node because of the change; not those that already wait for one."""
    now = _waiting(course.before, course.app)
    after = _waiting(course.after, course.app)
    return {key: task for key, task in after.items() if key not in now or now[key].id != task.id}


def _held(state: State, app: AppKey) -> tuple[int, Resources]:
    count, held = 0, Resources()
    for name in state.services_of_app.get(app, ()):
        for replica in state.replicas_in(ServiceKey(*app, name)):
            for task in state.tasks_in(replica.key):
                if task.wanted:
                    count += 1
                    held += state.spec_of(task).reservations
    return count, held


def _amounts(held: Resources) -> Amounts:
    devices = {kind: count for kind, count in held.devices.items() if count > 0}
    return Amounts(
        cpus=max(0, held.milli_cpus) / 1000,
        memory_bytes=max(0, held.memory_bytes),
        devices=devices,
    )


def _lacking(course: Course) -> Iterator[str]:
    """The replicas that would find no node, with the reason."""
    for names, why in _by_reason(course, _left_waiting(course)):
        yield f"{names}: {why}"
    yield from course.held_back.values()


def _waiting_already(course: Course) -> Iterator[str]:
    left, all_of_them = _left_waiting(course), _waiting(course.after, course.app)
    others = {key: task for key, task in all_of_them.items() if key not in left}
    for names, why in _by_reason(course, others):
        yield f"{names} would wait as now: {why}"


def _by_reason(course: Course, waiting: Mapping[ReplicaKey, Task]) -> Iterator[tuple[str, str]]:
    """The names for each reason, with that reason."""
    reasons: dict[str, list[str]] = {}
    for key, task in sorted(waiting.items()):
        why = course.pending.get(task.id, "no node takes it")
        reasons.setdefault(why, []).append(key.name)
    for why, names in reasons.items():
        yield _listed(names), why


def _down(course: Course) -> Iterator[str]:
    """Services that would be interrupted, and what would be removed."""
    services: dict[ServiceKey, list[str]] = {}
    nowhere = list(_left_without_node(course))
    for key in course.unserved:
        if not _is_displaced(course, key) and key.owner not in nowhere:
            services.setdefault(key.owner, []).append(key.name)
    yield from (f"{key.service}: {_NOWHERE}" for key in nowhere)
    yield from _displaced(course)
    for service_key, names in services.items():
        service = course.after.services[service_key]
        pace = _pace(len(names), course.down_at_once.get(service_key, 1))
        yield f"{_listed(names)}: {_why_down(service, pace)}"
    now = set(course.after.services_of_app.get(course.app, ()))
    for name in course.before.services_of_app.get(course.app, ()):
        if name not in now:
            heirs = _successors(course, ServiceKey(*course.app, name))
            if not heirs:
                yield f"{name}: the service is removed"
            elif _stops_before(course, name, heirs):
                then = f"{', '.join(heirs)} replaces it when ready"
                yield f"{name}: the service is removed first; {then}"


def _left_without_node(course: Course) -> Iterator[ServiceKey]:
    """The global services of the app that run now and would stop because no node suits them."""
    suitability = Suitability(course.after.nodes)
    for name in course.after.services_of_app.get(course.app, ()):
        key = ServiceKey(*course.app, name)
        spec = course.after.services[key].spec
        has_no_node = spec.is_global and not suitability.count(spec.task.placement, 1)
        if has_no_node and _has_tasks(course.before, key) and not _has_tasks(course.after, key):
            yield key


def _has_tasks(state: State, key: ServiceKey) -> bool:
    return any(task.wanted for one in state.replicas_in(key) for task in state.tasks_in(one.key))


def _displaced(course: Course) -> Iterator[str]:
    """Replicas of the app that a higher priority would stop."""
    waiting = _waiting(course.after, course.app)
    fates: dict[str, list[str]] = {}
    for key in dict.fromkeys((*course.unserved, *_work_of_app(course))):
        if _is_displaced(course, key):
            then = "finds no other node" if key in waiting else "moves"
            fates.setdefault(_FAILS if _fails(course, key) else then, []).append(key.name)
    for then, names in fates.items():
        yield f"{_listed(names)}: makes room for a higher priority, and {then}"


def _work_of_app(course: Course) -> Iterator[ReplicaKey]:
    """The replicas of its jobs and one-time tasks, which need not be ready to lose their work."""
    before = course.before
    for name in before.services_of_app.get(course.app, ()):
        key = ServiceKey(*course.app, name)
        if key in course.after.services and runs_once(before.services[key].spec):
            yield from (replica.key for replica in before.replicas_in(key))


def _is_displaced(course: Course, key: ReplicaKey) -> bool:
    """Whether a task that the replica has now would be preempted."""
    now = (course.after.tasks.get(task.id) for task in course.before.tasks_in(key) if task.wanted)
    return any(task is not None and task.makes_room_for for task in now)


def _fails(course: Course, key: ReplicaKey) -> bool:
    """Whether preemption would end work of the replica that is not repeated."""
    now = (course.after.tasks.get(task.id) for task in course.before.tasks_in(key) if task.wanted)
    return any(task is not None and task.fails_as and task.abandoned for task in now)


def _successors(course: Course, gone: ServiceKey) -> list[str]:
    """New services with a port or host name of a removed one, which may have been renamed."""
    before, after = course.before, course.after
    had = before.services[gone]
    places, hosts = claims.ports_of(had), claims.hosts_of(had.spec)
    now = [key for place in places for key in after.published.get(place, ())]
    now += [key for host in hosts for key in after.hosted.get(host, ())]
    return [key.service for key in dict.fromkeys(now) if key not in before.services]


def _stops_before(course: Course, name: str, heirs: list[str]) -> bool:
    """Whether a removed service stops serving before each of its heirs has a ready replica."""
    ready = course.stopped_early.get(name)
    return name not in course.outgoing or (ready is not None and not ready.issuperset(heirs))


def _pace(count: int, at_once: int) -> str:
    """How many of *count* replicas are down together, as the start of a sentence."""
    if count == 1:
        return ""
    if at_once == 1:
        return "one after the other, "
    return "all at once, " if at_once >= count else f"{at_once} at a time, "


def _why_down(service: Service, pace: str) -> str:
    if service.is_stateful:
        return f"{pace}the old task stops before the new one starts: {_ONE}"
    if service.stops_first:
        return f"{pace}the old task stops before the new one starts: `order: stop-first`"
    return "not served for a while"


def _others(course: Course) -> Iterator[str]:
    """Replicas of other apps that would be stopped or moved."""
    waits = {task.replica: None for task in _all_waiting(course.after)}
    waited = {task.replica: None for task in _all_waiting(course.before)}
    for task in course.before.tasks.values():
        key = task.replica
        if key.owner.owner == course.app or not task.wanted or task.node is None:
            continue
        after = course.after.tasks.get(task.id)
        if after is not None and after.wanted:
            continue
        if _fails(course, key):
            yield f"{key.app}.{key.name} makes room on {task.node}, and {_FAILS}"
        elif key in waits and key not in waited:
            yield f"{key.app}.{key.name} makes room on {task.node}, and finds no other node"
        elif after is not None and after.makes_room_for:
            yield f"{key.app}.{key.name} makes room on {task.node}, and moves"


def _all_waiting(state: State) -> Iterator[Task]:
    return (state.tasks[each] for each in state.unplaced if state.tasks[each].wanted)


def _jobs_again(course: Course, fates: list[PlannedReplica]) -> Iterator[str]:
    """Jobs that would run again, such as a migration during an undo."""
    for name in dict.fromkeys(fate.service for fate in fates if fate.verb == "replace"):
        key = ServiceKey(*course.app, name)
        both = (state.services.get(key) for state in (course.before, course.after))
        if all(service is not None and service.spec.is_job for service in both):
            how = "be stopped before it has finished, and " if _is_interrupted(course, key) else ""
            yield f"{name} is a job and would {how}run again"


def _is_interrupted(course: Course, key: ServiceKey) -> bool:
    """Whether a task of the service that runs now would be told to stop."""
    tasks = (t for one in course.before.replicas_in(key) for t in course.before.tasks_in(one.key))
    then = (
        course.after.tasks.get(t.id) for t in tasks if t.wanted and t.state is TaskState.RUNNING
    )
    return any(task is not None and task.desired is Desired.STOP for task in then)


def _nameless_data(course: Course, fates: list[PlannedReplica]) -> Iterator[str]:
    """Data in volumes that only the image declares, which may be unknown to the user. Not if the
    service loses it: "keeps" would sound like a promise."""
    for name in dict.fromkeys(fate.service for fate in fates if fate.verb != "create"):
        key = ServiceKey(*course.app, name)
        service, then = course.before.services.get(key), course.after.services.get(key)
        others: set[str] = set()
        if then is not None:
            task = then.spec.task
            others = covered(task, course.after.rules).union(volumes_of_plugins(task))
        if service is not None and (kept := [f for f in without_name(service) if f not in others]):
            verb = "leaves" if then is None else "keeps"
            told = f"{name} {verb} data on its node in volumes without a name: {_listed(kept)}"
            is_open = then is not None and _is_up_to_image(service, then, kept)
            yield f"{told}, if its image has them as `VOLUME`" if is_open else told


def _is_up_to_image(old: Service, new: Service, folders: list[str]) -> bool:
    """Whether the manifest lacks one of the folders, and the image may lack it too."""
    was, now = old.spec.task.container, new.spec.task.container
    is_other = (was.image, was.image_digest) != (now.image, now.image_digest)
    left = {*folders} - {one.target for one in now.mounts}
    return bool(left) and (is_other or any(one.target in left for one in was.mounts))


def _no_canaries(course: Course, fates: list[PlannedReplica]) -> Iterator[str]:
    """Services with steps whose new version would get all requests at once."""
    for name in dict.fromkeys(fate.service for fate in fates if fate.verb == "replace"):
        service = course.after.services.get(ServiceKey(*course.app, name))
        if service is not None and (why := why_no_canary(course.after, service, service.since)):
            yield f"{name} would have no canary: {why}"


def _notes(course: Course) -> Iterator[str]:
    yield from _waiting_already(course)
    yield from dict.fromkeys(course.awaited_engines.values())
    if course.is_coarse:
        yield (
            "simulated with more replicas at a time than will be replaced: the release needs "
            "less room"
        )
    if course.is_cut:
        yield "the simulation of this release stopped early: it takes too many steps"
    app = course.after.apps.get(course.app)
    if app is None:
        return
    made = course.after.releases[course.app][app.release]
    if made.status is ReleaseStatus.ROLLING and not course.is_cut:
        yield "the release would not finish in the present state"
    for release in reversed([*course.before.releases.get(course.app, {}).values()]):
        if release.status is ReleaseStatus.FAILED and same(release.spec, made.spec):
            yield f"release {release.number} wanted the same and has failed: {release.message}"
            return


def _listed(names: list[str]) -> str:
    more = len(names) - NAMES_MAX
    return ", ".join(names[:NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
