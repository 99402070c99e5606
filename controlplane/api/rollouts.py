"""Views of rollouts: the progress of each service in the current release of its app."""

from collections.abc import Iterator
from dataclasses import replace
from functools import cache, partial
from typing import Final

from controlplane.api.former_secrets import before_new_secrets, only_restarts
from controlplane.api.look import Filter, Look, option_for, reported
from controlplane.api.majorities import majority_problems
from controlplane.api.nodes import listed, natural
from controlplane.api.paused_services import why_down_in_pause, why_no_return
from controlplane.api.replicas import NO_REASON, StateReason, state_reason
from controlplane.api.rollbacks import not_restored, storage_left
from controlplane.api.rollout_phases import (
    ALL_UPDATED,
    awaits_node,
    completed,
    how_far,
    phase_of,
    watched_ms,
)
from controlplane.api.services import count_of
from controlplane.api.shares import remarks, routed_share
from controlplane.entries import AUTHOR
from controlplane.reconcilers.cluster_members import WAITS_MS_MAX, awaited_members
from controlplane.reconcilers.delay_reasons import way_out, why_it_stays, why_sidecar_holds
from controlplane.reconcilers.dependencies import unmet, why_work_is_stuck
from controlplane.reconcilers.drain import why_it_does_not_grow
from controlplane.reconcilers.health import health_of
from controlplane.reconcilers.impossible_exchange import why_exchange_waits
from controlplane.reconcilers.long_stops import why_it_serves_on
from controlplane.reconcilers.releases import is_settled
from controlplane.reconcilers.replaced_servers import why_none_would_serve
from controlplane.reconcilers.replica_tasks import stops_first
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.survey import look as survey_of
from controlplane.reconcilers.taken_room import taken_room
from controlplane.reconcilers.unmet_placement import why_no_node
from controlplane.state.commands import UndoRelease
from controlplane.state.former_revisions import last_done, left_by_rollback
from controlplane.state.last_tasks import is_success
from controlplane.state.restored import target
from controlplane.state.shares import is_in_steps, steps_of
from controlplane.state.tables import Release, Service, State
from controlplane.state.view import View
from orb.cluster import RolloutView
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus
from orb.spec import DEFAULT_ENVIRONMENT

AS_IT_SHOULD_BE: Final = "as it should be"
START_MS: Final = Millis(5_000)
"""A younger task is still starting, so it does not count as an obstacle."""
PHASES_MAX: Final = 5
"""Services of a release that one sentence names; the rest are counted."""


def rollouts(look: Look, wanted: Filter) -> Iterator[RolloutView]:
    """The rollouts of the requested services, by app and service."""
    survey, index = _survey(look), look.state.index
    majorities = cache(partial(majority_problems, look.state))
    for key in wanted.services(look.state):
        if index != look.state.index:  # it changes while a long list is made
            survey, index = _survey(look), look.state.index
            majorities.cache_clear()
        service, app = look.state.services.get(key), look.state.apps.get(key.owner)
        if service is None or app is None or key.service in app.outgoing:
            continue
        if wanted.name in {"", key.service}:
            release = look.state.releases[app.key][app.release]
            health, why = health_of(survey, service)
            held = _held_by_brake(survey, service, release)
            view = _view(look, survey, service, release, ALL_UPDATED if held else AS_IT_SHOULD_BE)
            stays = "" if view.message else held or why_service_stays(survey, service, release)
            if stays:
                view = replace(view, message=stays, cause=stays)
            if not held and (way := _way_out(survey, service, release)):
                message = "; ".join(filter(None, (view.message, way)))
                view = replace(view, message=message, cause=view.cause or way)
            if risk := majorities(app.key).get(key.service):
                message = "; ".join(filter(None, (view.message, risk)))
                view = replace(view, message=message, cause=view.cause or risk)
            yield replace(view, health=health.value, failure=why)


def _survey(look: Look) -> Survey:
    view = View(
        state=look.state,
        heard=look.heard,
        why_data_waits=look.why_data_waits,
        watching_since=look.watching_since,
        jumps=look.jumps,
        arrived_at=look.arrived_at,
        patience=look.patience,
    )
    return survey_of(view, look.now)


def _held_by_brake(survey: Survey, service: Service, release: Release) -> str:
    """For which silent nodes the release waits while the brake is on; empty if for none."""
    if release.status is not ReleaseStatus.ROLLING or survey.state.brake_since is None:
        return ""
    good = last_done(survey.state, release.app, release.number)
    if good is not None and service.release <= good.number:
        return ""  # the release does not change it
    nodes = {
        str(task.node)
        for place in survey.unsettled.get(service.key, ())
        for task in (*place.wanted, *place.stopping)
        if task.node in survey.silent and not is_settled(survey, place)
        # An old task that may run beside its successor is updated without its node.
        if stops_first(survey.state, place) or (task.wanted and task.revision == service.revision)
    }
    if not nodes:
        return ""
    return (
        f"the release waits for {listed(sorted(nodes, key=natural))} to answer, because evictions "
        "are paused; `orbctl forget` gives up a node that is lost for good"
    )


def _way_out(survey: Survey, service: Service, release: Release) -> str:
    """How a person can keep the service from missing the deadline of a rolling release."""
    return way_out(survey, service) if release.status is ReleaseStatus.ROLLING else ""


def why_service_stays(survey: Survey, service: Service, release: Release) -> str:
    """Why the first outdated task that must stop first still runs, or whose room the service has
    taken; empty if neither is so."""
    if release.status is not ReleaseStatus.ROLLING:
        return ""
    if survey.old_homes(service):
        return why_no_node(service)
    exchanging = survey.data_moves.exchanging(service)
    if why := why_none_would_serve(survey, service) or why_exchange_waits(survey, exchanging):
        return why
    if why := _indirect_wait(survey, service) or why_it_serves_on(survey, service.key):
        return why
    places = survey.kept.get(service.key, ())
    stays = next((why for place in places if (why := why_it_stays(survey, place))), "")
    taken = None if stays else taken_room(survey, release)
    if taken is not None and taken[0].key == service.key:
        return taken[1]
    stays = stays or why_sidecar_holds(survey, service)
    return stays or (why_it_does_not_grow(survey, places) if survey.drains else "")


def _indirect_wait(survey: Survey, service: Service) -> str:
    """The update for which the service waits although its own dependencies are met; else empty."""
    first = None if service.is_open else next(unmet(survey, service), None)
    if first is None or any(one.service == first[0].service for one in service.spec.depends_on):
        return ""
    if down := [one for one in awaited_members(survey, service) if one.service.key == first[0]]:
        return (
            f"{service.key.service} waits for {down[0].replica.key.name}, which is down for its "
            f"update; after {WAITS_MS_MAX // 60_000} minutes at most it stops without that"
        )
    return f"{service.key.service} needs {first[0].service} through others, which is updated first"


def under_way(look: Look, wanted: Filter) -> Iterator[str]:
    """The requested apps whose release is rolling, paused, failed or was rolled back."""
    survey = _survey(look)
    for key in wanted.apps(look.state):
        try:
            line = _status_of(look, survey, key)
        except Exception as error:  # noqa: BLE001 - one faulty record must not hide other apps
            line = f"{key.app}: {reported(error, '/'.join(key))}"
        if line:
            yield line


def _status_of(look: Look, survey: Survey, key: AppKey) -> str:
    """The status of the app's release; empty if there is nothing to report."""
    release = look.state.releases[key][look.state.apps[key].release]
    where = "" if key.environment == DEFAULT_ENVIRONMENT else f" in {key.environment}"
    name = f"{key.app}{where}: release {release.number}"
    if release.status is ReleaseStatus.ROLLING:
        return f"{name} is rolling: {_listed(look, survey, release)}"
    if release.status in {ReleaseStatus.PAUSED, ReleaseStatus.FAILED}:
        if release.paused_by:
            return f"{name} is paused by {release.paused_by}: {_listed(look, survey, release)}"
        moved = storage_left(look.state, release) if release.automatic else ""
        why = f"{release.message}{moved}{_ways_on(look, release)}"
        return f"{name} {_WORDS[release.status]}: {why}"
    if release.automatic:
        return (
            f"{name} returned to release {release.restores} because release "
            f"{release.number - 1} failed{not_restored(look.state, release)}"
        )
    ends_trial = release.restores and release.author == AUTHOR
    return f"{name}: {release.reason}" if ends_trial else ""


def _ways_on(look: Look, release: Release) -> str:
    """The commands that continue or undo a release that was paused because of failures."""
    if release.status is not ReleaseStatus.PAUSED:
        return ""
    app, option = release.app.app, option_for(look.state, release.app.environment)
    resume = f"; `orbctl rollout resume {app}{option}` tries again"
    left = look.state.releases[release.app].get(release.number - 1)
    if release.automatic and left is not None and left.was_done:
        undo = f"orbctl undo {app} {left.number}{option}"
        names = list(_not_rolled_back(look.state, release.app))
        runs = f"; release {left.number} still serves for {listed(names)}" if names else ""
        return f"{runs}{resume}, `{undo}` returns to the release that was rolled back"
    good = before_new_secrets(look.state, release)
    has_target = good or target(look.state, UndoRelease(app=release.app))
    if not has_target or only_restarts(look.state, release):
        return resume
    undo = f"orbctl undo {app}{'' if good is None else f' {good.number} --with-secrets'}{option}"
    return f"{resume}, `{undo}` goes back"


def _not_rolled_back(state: State, app: AppKey) -> Iterator[str]:
    """The services with a ready task of the version that an unfinished rollback should replace."""
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        left = left_by_rollback(state, service)
        tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
        if any(task.wanted and task.ready and task.revision == left for task in tasks):
            yield name


_WORDS: Final = {ReleaseStatus.PAUSED: "is paused", ReleaseStatus.FAILED: "has failed"}


def _listed(look: Look, survey: Survey, release: Release) -> str:
    """The phases of the release's services; services that are up to date are left out."""
    phases: list[str] = []
    for name in look.state.services_of_app.get(release.app, ()):
        if name in look.state.apps[release.app].outgoing:
            continue
        service = look.state.services[ServiceKey(*release.app, name)]
        count = count_of(look, service)
        phase = phase_of(look, survey, service, release, count)
        if release.status is ReleaseStatus.PAUSED:
            phase = how_far(look, service, count) + remarks(look.state, service, look.now)
        if not phase and why_sidecar_holds(survey, service):
            phase = ALL_UPDATED
        if held := _held_by_brake(survey, service, release):
            phases.append(f"{name} {phase or ALL_UPDATED} ({held})")
        elif phase and len(phases) >= PHASES_MAX:
            phases.append(name)  # it is only counted, and its obstacle may be costly to find
        elif phase:
            is_problem = count.ready < count.desired  # `status` tells why below
            obstacle = "" if is_problem else _obstacle(look, service, release).message
            obstacle = obstacle or why_service_stays(survey, service, release)
            said = "; ".join(filter(None, (obstacle, _way_out(survey, service, release))))
            phases.append(f"{name} {phase}{f' ({said})' if said else ''}")
    more = f"; and {len(phases) - PHASES_MAX} more" if len(phases) > PHASES_MAX else ""
    return "; ".join(phases[:PHASES_MAX]) + more or AS_IT_SHOULD_BE


def _view(
    look: Look, survey: Survey, service: Service, release: Release, last_phase: str
) -> RolloutView:
    count, rollout, at_step = count_of(look, service), service.rollout, is_in_steps(service)
    why = StateReason(release.message, release.message)
    why = why if release.message else _obstacle(look, service, release)
    down = "" if count.ready else why_down_in_pause(survey, service)
    if count.ready < count.desired:
        down = down or why_no_return(survey, service)
    return RolloutView(
        environment=service.key.environment,
        app=service.key.app,
        service=service.key.service,
        release=release.number,
        status=release.status.name.lower(),
        phase=phase_of(look, survey, service, release, count) or last_phase,
        desired=count.desired,
        updated=completed(service, count) if service.spec.is_job else count.updated,
        old=_old(look.state, service),
        step=rollout.step + 1 if at_step else 0,
        steps=steps_of(service),
        weight=routed_share(look.state, service),
        since=rollout.reached_at,
        message="; ".join(filter(None, (why.message, down))),
        cause=why.cause,
        judged=rollout.judged,
        unjudged_steps=rollout.unjudged,
        watched=watched_ms(look, survey, service, release, count) > 0
        or bool(awaits_node(survey, service, release, count)),
    )


def _old(state: State, service: Service) -> int:
    """How many replicas still have a task of another revision."""
    revision = service.revision
    return sum(
        any(t.revision != revision and not t.ended for t in state.tasks_in(replica.key))
        for replica in state.replicas_in(service.key)
    )


def _obstacle(look: Look, service: Service, release: Release) -> StateReason:
    """Why the first outdated replica is not updated: the message of its new task. The old task may
    still serve, so no other message reports this."""
    if release.status is not ReleaseStatus.ROLLING or look.survey.old_homes(service):
        return NO_REASON
    if service.opened != service.revision:
        why = why_work_is_stuck(look.survey, service)
        return StateReason(why, why)
    for replica in look.state.replicas_in(service.key):
        for task in reversed(look.state.tasks_in(replica.key)):
            if task.revision != service.revision or task.ready:
                break
            if task.desired is Desired.STOP or is_success(service.spec, task):
                break  # what was before does not matter any more
            is_new = not task.ended and look.now - task.created_at < START_MS
            said = NO_REASON if is_new else state_reason(look, task)
            if said.message:
                return StateReason(f"{replica.key.name}: {said.message}", said.cause)
    return NO_REASON
