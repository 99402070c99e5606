"""Keeps the majority of a database cluster when a release replaces an unfinished one.

The new release begins with the first member again. That one waits while a later member is still
down for its update. Members ran the same program, each with its own volumes at the same paths, and
the later ones need the earlier ones healthy. The wait has a limit, because the new release may be
their only repair.
"""

from typing import Final

from controlplane.reconcilers.indirect_dependencies import needed_healthy
from controlplane.reconcilers.replica_tasks import Place, ended_by_itself
from controlplane.reconcilers.survey import Survey
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import last_done
from controlplane.state.tables import Release, Service
from orb.ids import Millis, ServiceKey
from orb.images import repository_of
from orb.spec import MountKind, ServiceSpec, TaskSpec

WAITS_MS_MAX: Final = Millis(5 * 60_000)
"""How long a member waits at most; never more than half of its deadline."""


def awaited_members(survey: Survey, service: Service) -> list[Place]:
    """The replicas of later members that must be ready before this one, which serves, stops."""
    state, release, paths = survey.state, survey.release_of(service), _data_paths(service.spec)
    if release is None or not paths or service.opened in {0, service.revision}:
        return []
    good = last_done(state, release.app, release.number)
    if good is None or good.number == release.number - 1 or not _serves(survey, service):
        return []
    half = 0 if service.spec.rollout is None else service.spec.rollout.deadline_ms // 2
    began = survey.now - min(half or WAITS_MS_MAX, WAITS_MS_MAX)
    if not began < service.since <= survey.now:
        return []
    return [
        place
        for member in _later_members(survey, service, good)
        for place in survey.kept.get(member.key, ())
        if _is_down_for_update(place, since=good.number) and _is_expected(place, began)
    ]


def _serves(survey: Survey, service: Service) -> bool:
    state = survey.state
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return any(task.wanted and task.ready for task in tasks)


def _is_down_for_update(place: Place, since: int) -> bool:
    """Whether it is not ready, and a release after the good one *since* has changed its tasks."""
    if any(task.ready for task in place.wanted):
        return False
    tasks = (*place.wanted, *place.stopping, *place.ended)
    return any(max(task.revision, task.successor) > since for task in tasks)


def _is_expected(place: Place, began: int) -> bool:
    """Whether it may return by itself: its start *began* no earlier, and is no retry of a version
    that has just failed."""
    if any(task.created_at <= began for task in place.wanted):
        return False
    last = place.ended[-1] if place.ended else None
    if last is None or not ended_by_itself(last):
        return True
    return any(task.revision != last.revision for task in place.wanted)


def _later_members(survey: Survey, first: Service, good: Release) -> list[Service]:
    """The members that need the *first* one healthy, perhaps through other members."""
    state, app, specs = survey.state, first.key.owner, by_name(good.spec)
    own = specs.get(first.key.service)
    alike = {name for name, spec in specs.items() if own and _are_members(own, spec)}
    services = (state.services[ServiceKey(*app, name)] for name in state.services_of_app[app])
    others = [one for one in services if one.key.service in alike]
    found = {first.key.service: first}
    while more := {
        one.key.service: one
        for one in others
        if one.key.service not in found and any(name in found for name in needed_healthy(one))
    }:
        found |= more
    return list(found.values())[1:]


def _are_members(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Paths alone do not tell: many programs use `/data`, and workers share their app's volume."""
    return (
        _data_paths(one) == _data_paths(other)
        and {*one.task.named_volumes} != {*other.task.named_volumes}
        and _run_the_same(one.task, other.task)
    )


def _run_the_same(one: TaskSpec, other: TaskSpec) -> bool:
    """The health check tells too: `build` without `image` names each image after its service."""
    check, other_check = (each.healthcheck and each.healthcheck.test for each in (one, other))
    if check and check == other_check:
        return True
    return repository_of(one.container.image) == repository_of(other.container.image)


def _data_paths(spec: ServiceSpec) -> frozenset[str]:
    mounts = spec.task.container.mounts
    return frozenset(mount.target for mount in mounts if mount.kind is MountKind.VOLUME)
