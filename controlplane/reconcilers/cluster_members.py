"""Keeps the majority of a database cluster when a release replaces an unfinished one.

The new release begins with the first member again. That one waits while a later member is still
down for its update. The wait has a limit, because the new release may be its only repair.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from controlplane.reconcilers.member_likeness import data_by_path, later_members, member_links
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import last_done
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.tables import Service, State
from orb.ids import AppKey, Millis, ServiceKey

WAITS_MS_MAX: Final = Millis(5 * 60_000)
"""How long a member waits at most; never more than half of its deadline."""


def awaited_members(survey: Survey, service: Service) -> list[Place]:
    """The replicas of later members that must be ready before this one, which serves, stops."""
    state, release, data = survey.state, survey.release_of(service), data_by_path(service.spec.task)
    if release is None or not data or service.opened in {0, service.revision}:
        return []
    good = last_done(state, release.app, release.number)
    if good is None or good.number == release.number - 1 or not _serves(survey, service):
        return []
    half = 0 if service.spec.rollout is None else service.spec.rollout.deadline_ms // 2
    most_ms = min(half or WAITS_MS_MAX, WAITS_MS_MAX)
    if survey.waited_ms(service.since) >= most_ms:  # `clock` soon corrects a time in the future
        return []
    return [
        place
        for member in _later_members(survey, service)
        for place in survey.kept.get(member, ())
        if _is_down_for_update(place, since=good.number) and _is_expected(survey, place, most_ms)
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


def _is_expected(survey: Survey, place: Place, most_ms: int) -> bool:
    """Whether it may return by itself: its start has taken less than *most_ms*, and is no retry of
    a version that has just failed."""
    if any(survey.waited_ms(task.created_at) >= most_ms for task in place.wanted):
        return False
    last = place.ended[-1] if place.ended else None
    if last is None or not ended_by_itself(last):
        return True
    return any(task.revision != last.revision for task in place.wanted)


def leaves_members_short(survey: Survey, service: Service) -> bool:
    """Whether the service is a member that is down altogether, so that no later one may stop."""
    return not _serves(survey, service) and bool(_later_members(survey, service))


def links_of(state: State, app: AppKey) -> dict[str, list[str]]:
    """The members of the app's clusters with those that they need; none before a good release."""
    good = last_done(state, app, state.apps[app].release + 1) if app in state.apps else None
    if good is None:
        return {}
    names = state.services_of_app.get(app, ())
    return member_links(good.spec, (state.services[ServiceKey(*app, one)].spec for one in names))


def is_member(survey: Survey, service: Service) -> bool:
    """Whether the service is a member of a database cluster."""
    if not data_by_path(service.spec.task):
        return False
    name, links = service.key.service, _links(survey, service.key.owner)
    return name in links or any(name in needed for needed in links.values())


def _later_members(survey: Survey, first: Service) -> list[ServiceKey]:
    app = first.key.owner
    names = later_members(_links(survey, app), first.key.service)
    return [ServiceKey(*app, name) for name in names]


def _links(survey: Survey, app: AppKey) -> Mapping[str, Sequence[str]]:
    if app not in survey.member_links:
        survey.member_links[app] = links_of(survey.state, app)
    return survey.member_links[app]
