"""Decides whether a release is done, has failed or must be rolled back."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice

from controlplane.reconcilers import started_again
from controlplane.reconcilers.absent_nodes import awaited_nodes
from controlplane.reconcilers.allowed_failures import failed_replicas, may_fail
from controlplane.reconcilers.awaited_databases import unless_it_loses_one
from controlplane.reconcilers.deadlines import is_at_work, overdue, result_awaited_until
from controlplane.reconcilers.delay_reasons import may_end, why_late
from controlplane.reconcilers.dependencies import unmet
from controlplane.reconcilers.failing import (
    NO_FAILURE,
    RELAPSE_MS,
    Failure,
    failed_at_first,
    has_ended_within,
    has_failed_with_newest,
    has_quit,
    is_watched,
    joins_failed,
    may_relapse,
    relapse,
    why_failed,
)
from controlplane.reconcilers.fitting import finds_data
from controlplane.reconcilers.last_logs import keeps_log
from controlplane.reconcilers.late_rollbacks import late_rollback
from controlplane.reconcilers.moving_databases import serves_alone
from controlplane.reconcilers.moving_sidecars import stays_behind
from controlplane.reconcilers.other_nodes import with_other_nodes
from controlplane.reconcilers.replaced_servers import is_awaited_back, why_none_would_serve
from controlplane.reconcilers.replica_tasks import Place, has_completed, is_between_runs, is_over
from controlplane.reconcilers.replicas import serves_for_ended
from controlplane.reconcilers.requests_of_release import serves_worse
from controlplane.reconcilers.rollbacks import rollback_for
from controlplane.reconcilers.silent_nodes import informed_at
from controlplane.reconcilers.split_data import why_it_cannot_join
from controlplane.reconcilers.steps import (
    leaves_a_doubt,
    wanted_new,
    watched_since,
    watched_until,
)
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.taken_room import taken_room
from controlplane.reconcilers.updated import watch_ms
from controlplane.state.commands import RollBack, SetReleaseStatus
from controlplane.state.counts import introduced_by
from controlplane.state.failed_steps import FAILED_STEPS_RULES, rejected
from controlplane.state.former_revisions import last_done
from controlplane.state.kept_databases import serves_without_agent
from controlplane.state.last_tasks import is_good_end
from controlplane.state.releases import ENDS_STEPS_RULES
from controlplane.state.restored import is_restored
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Release, Service
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction

Ruling = SetReleaseStatus | RollBack


def releases(survey: Survey) -> Iterator[Ruling]:
    """Judge rolling releases, completed ones that fail later, and failed ones that recover."""
    for app in survey.state.apps.values():
        release = survey.state.releases.get(app.key, {}).get(app.release)
        if release is None:
            continue
        if release.status is ReleaseStatus.ROLLING:
            yield from _judge(survey, release)
        elif release.status is ReleaseStatus.DONE:
            yield from _relapses(survey, release)
            yield from _fails_at_first(survey, release)
        elif _has_recovered(survey, release):
            yield _ruling(release, ReleaseStatus.DONE)
        elif release.status is ReleaseStatus.FAILED:
            services = list(_judged_services(survey, release))
            back = late_rollback(survey, release, services)
            yield from (back,) if back else islice(_failing_too(survey, release, services), 1)


def _failing_too(survey: Survey, release: Release, services: Sequence[Service]) -> Iterator[Ruling]:
    """Reject canaries that serve worse after the release has failed for another reason."""
    for service in services if survey.state.rules >= FAILED_STEPS_RULES else ():
        is_open = is_in_steps(service) and not service.rollout.has_failed
        if is_open and (why := serves_worse(survey, release, service)):
            both = Failure(
                f"{release.message}; {service.key.service}: {why}", release.failed_replica
            )
            yield _failed_by(survey, release, service, both)


def _judge(survey: Survey, release: Release) -> Iterator[Ruling]:
    services = list(_judged_services(survey, release))
    if why := started_again.why_it_ends(survey, release, services):
        yield _ruling(release, ReleaseStatus.DONE, Failure(why, None))
        return
    failed = next(_failures(survey, release, services), None)
    if failed is not None:
        yield _consequence(survey, release, *failed)
        return
    late = [
        service for service in services if not _is_settled_except_failed(survey, release, service)
    ]
    if late:
        stuck = overdue(survey, release, services, late)
        if stuck is not None:
            cause = _held_up_by(survey, stuck, late)
            yield _consequence(survey, release, cause, why_late(survey, release, stuck))
    elif (taken := taken_room(survey, release)) is not None:
        cause, why = taken
        if overdue(survey, release, [*services, cause], [cause]) is not None:
            fault = Failure(f"{why}: no progress within the deadline")
            yield _consequence(survey, release, cause, fault)
    elif not _is_being_watched(survey, release, services) and not keeps_log(survey, release):
        yield _end(survey, release, services)


def _end(survey: Survey, release: Release, services: Sequence[Service]) -> SetReleaseStatus:
    """The release is done if no more replicas failed than the services allow."""
    allowed = ""
    for service in services:
        failing = failed_replicas(survey, release, service)
        if failing and len(failing) > may_fail(survey, service):
            return _ruling(release, ReleaseStatus.FAILED, why_failed(release, failing[0]))
        if failing:
            allowed = f"as many may: {why_failed(release, failing[0]).why}"
    return _ruling(release, ReleaseStatus.DONE, Failure(allowed, None))


def _ruling(
    release: Release, status: ReleaseStatus, fault: Failure = NO_FAILURE
) -> SetReleaseStatus:
    return SetReleaseStatus(
        app=release.app,
        number=release.number,
        status=status,
        message=fault.why,
        failed_replica=fault.replica,
    )


def _consequence(survey: Survey, release: Release, service: Service, fault: Failure) -> Ruling:
    """Apply the service's failure action; without an earlier good release, only report it."""
    action, fault = service.spec.update.failure_action, with_other_nodes(survey, service, fault)
    if not release.automatic and last_done(survey.state, release.app, release.number) is None:
        return _failed_by(survey, release, service, fault)
    if action is FailureAction.PAUSE:
        return _ruling(release, ReleaseStatus.PAUSED, fault)
    is_back = release.automatic and is_restored(survey.state, release, service.key.service)
    if action is FailureAction.CONTINUE and not is_back:
        return _failed_by(survey, release, service, fault)
    return unless_it_loses_one(survey, release, rollback_for(survey, release, service, fault))


def _failed_by(survey: Survey, release: Release, service: Service, fault: Failure) -> Ruling:
    is_named = is_in_steps(service) and survey.state.rules >= FAILED_STEPS_RULES
    ruling = _ruling(release, ReleaseStatus.FAILED, fault)
    return replace(ruling, in_steps=service.key.service) if is_named else ruling


def _held_up_by(survey: Survey, stuck: Service, late: Sequence[Service]) -> Service:
    """The late service that blocks this one, or this one itself."""
    others = {service.key: service for service in late if service.key != stuck.key}
    while stuck.opened != stuck.revision:
        found = [key for key, _ in unmet(survey, stuck) if key in others]
        if not found:
            break
        stuck = others.pop(found[0])
    return stuck


def _relapses(survey: Survey, release: Release) -> Iterator[RollBack]:
    """Roll back a recent release whose new revision fails repeatedly.

    Comparing releases is slow, so this is only done for apps with failing tasks.
    """
    if not has_ended_within(survey, release, RELAPSE_MS):
        return
    dying = [service for service in _services(survey, release.app) if may_relapse(survey, service)]
    first = introduced_by(survey.state, release) if dying else release
    if not has_ended_within(survey, first, RELAPSE_MS) or first.restores:
        return
    if first.status_since == first.at:  # a former leader may have corrected both: any age
        return
    for service in dying:
        fault = relapse(survey, first, service)
        if fault is not None and not started_again.has_stopped_some(survey.state, first):
            yield rollback_for(survey, release, service, fault)
            return


def _fails_at_first(survey: Survey, release: Release) -> Iterator[RollBack]:
    """A first release is done as soon as its tasks are ready. It has failed if a replica starts to
    fail within the time of the monitoring period, and keeps failing."""
    if not has_ended_within(survey, release, RELAPSE_MS):
        return
    if release.status_since == release.at:  # both were corrected, like the times of failures
        return
    if last_done(survey.state, release.app, release.number) is None:
        for service in _services(survey, release.app):
            for place in survey.unsettled.get(service.key, ()):
                if failed_at_first(survey, release, place):
                    yield rollback_for(survey, release, service, why_failed(release, place))
                    return


def _has_recovered(survey: Survey, release: Release) -> bool:
    """Whether all services of a failed release have been ready for a while. Many first releases
    fail only because a database starts slowly; later ones must be able to return to them."""
    if release.status is not ReleaseStatus.FAILED:
        return False
    services = list(_services(survey, release.app))
    if survey.state.rules < ENDS_STEPS_RULES and any(map(is_in_steps, services)):
        return False  # its steps would stay open, and the older version would return
    if rejected(survey.state, release):
        return False
    has_recovered = all(has_converged(survey, service) for service in services) and all(
        survey.now >= watched_since(survey, service) + watch_ms(service)
        and survey.now >= informed_at(survey, watch_ms(service))
        and not _has_old(survey, service)
        for service in services
    )
    if not has_recovered or _has_unfinished_work(survey, release):
        return False
    if any(serves_worse(survey, release, one) for one in _judged_services(survey, release)):
        return False
    return taken_room(survey, release) is None


def _has_unfinished_work(survey: Survey, release: Release) -> bool:
    """Whether a job of the release still runs, or was lost with a node since the release was made,
    even with one that is still away."""
    services = list(_judged_services(survey, release))
    lasts = (place.last for one in services for place in survey.unsettled.get(one.key, ()))
    is_lost = any(last and last.abandoned and last.since >= release.at for last in lasts)
    return is_lost or any(is_at_work(survey, service) for service in services)


def _has_old(survey: Survey, service: Service) -> bool:
    """Whether an older task is still wanted, maybe on a silent node, where it is not updated."""
    return any(
        task.wanted and task.revision != service.revision
        for replica in survey.state.replicas_in(service.key)
        for task in survey.state.tasks_in(replica.key)
        if not stays_behind(survey, task)
    )


def _judged_services(survey: Survey, release: Release) -> Iterator[Service]:
    """The services that have changed since the last good release, because what a failed one left
    broken must be repaired too; and those that return after a failed rename."""
    good = last_done(survey.state, release.app, release.number)
    floor = 0 if good is None else good.number
    for service in _services(survey, release.app):
        if service.release > floor or is_awaited_back(survey.state, service):
            yield service


def _services(survey: Survey, app: AppKey) -> Iterator[Service]:
    """The services of the current release, without those that it removes."""
    for name in survey.state.services_of_app.get(app, ()):
        if name not in survey.state.apps[app].outgoing:
            yield survey.state.services[ServiceKey(*app, name)]


def has_converged(survey: Survey, service: Service) -> bool:
    """Whether every wanted replica runs the newest revision and is ready, or has completed. If one
    does, those are excluded that lack a node for another reason than the release."""
    if not service.is_open or survey.untried.get(service.key):
        return False
    if serves_alone(survey, service):
        return True
    if service.spec.is_global and (
        survey.old_homes(service)
        or not _is_everywhere(survey, service)
        or why_none_would_serve(survey, service)
    ):
        return False
    places = survey.unsettled.get(service.key, ())
    return all(is_settled(survey, place) for place in _with_node(survey, service, places))


def _with_node(survey: Survey, service: Service, places: Sequence[Place]) -> Sequence[Place]:
    """The replicas without those for which a release must not wait, if another one serves it."""
    found = [one for one in places if not survey.lacks_node(one) or _has_data_apart(survey, one)]
    return found if len(found) < len(places) and survey.serves_newest(service) else places


def _has_data_apart(survey: Survey, place: Place) -> bool:
    """Whether no node has all that the newest revision needs: its data, and what it joins."""
    revision = place.service.revision
    if why_it_cannot_join(survey.state, place, revision):
        return True
    if place.replica.home is not None and place.replica.home not in survey.state.nodes:
        return False  # its data went with a removed node, so no revision would find it
    return not place.count(revision) and not finds_data(survey, place)


def is_settled(survey: Survey, place: Place) -> bool:
    """Whether the replica runs the newest revision and is ready, completed, or cannot run now."""
    service = place.service
    if not survey.keeps(service, place.replica):
        is_left = all(stays_behind(survey, task) for task in place.wanted)
        return is_left or serves_for_ended(survey, place)
    if not place.wanted:
        if is_between_runs(place):
            return True
        is_at_fault = has_quit(survey, place) and survey.status_for(service) != ReleaseStatus.DONE
        is_done = is_over(place, survey.now) and not is_at_fault
        return not survey.may_start(service, place.replica) or (
            is_done and place.last is not None and is_good_end(service.spec, place.last)
        )
    if not survey.may_start(service, place.replica):
        return True  # it is updated when its node takes tasks again
    if has_completed(place, survey.now) and may_end(survey, place):
        return True
    tasks = [task for task in place.wanted if not stays_behind(survey, task)]
    kept = (serves_without_agent(survey.state, task, survey.now) for task in tasks)
    serves = any(map(survey.is_proven, tasks)) or any(kept)
    return serves and all(t.revision == service.revision for t in tasks)


def _is_everywhere(survey: Survey, service: Service) -> bool:
    """Whether every suitable node that takes new tasks has a replica of the global service."""
    state = survey.state
    homes = {
        replica.home: None
        for replica in state.replicas_in(service.key)
        if state.tasks_of_replica.get(replica.key)
    }
    return all(
        node.name in homes
        for node in state.nodes.values()
        if node.schedulable and survey.belongs_on(service, node.name)
    )


def _failures(
    survey: Survey, release: Release, services: Sequence[Service]
) -> Iterator[tuple[Service, Failure]]:
    """The services with too many failed replicas, or whose new revision serves worse."""
    for service in services:
        failing = failed_replicas(survey, release, service)
        if failing and _are_too_many(survey, service, len(failing)):
            yield service, why_failed(release, failing[0])
        elif why := serves_worse(survey, release, service):
            yield service, Failure(f"{service.key.service}: {why}")


def _are_too_many(survey: Survey, service: Service, failed: int) -> bool:
    """Whether so many failed replicas end the release. With `continue`, they do only if none is
    left to take the next step with."""
    if service.spec.update.failure_action is FailureAction.CONTINUE:
        return is_in_steps(service) and failed >= wanted_new(survey, service)
    return failed > may_fail(survey, service)


def _is_settled_except_failed(survey: Survey, release: Release, service: Service) -> bool:
    """Whether the service has converged except for failed replicas, and has no steps left."""
    if is_in_steps(service) or is_at_work(survey, service):
        return False
    if has_converged(survey, service):
        return True
    places = survey.unsettled.get(service.key, ())
    given_up = [
        place
        for place in places
        if has_failed_with_newest(survey, release, place) or joins_failed(survey, release, place)
    ]
    if not given_up or service.opened != service.revision or survey.untried.get(service.key):
        return False
    return all(
        place in given_up or is_settled(survey, place)
        for place in _with_node(survey, service, places)
    )


def _is_being_watched(survey: Survey, release: Release, services: Sequence[Service]) -> bool:
    """Whether a new task is in its monitoring period or yet to come, or a migration runs."""
    return any(
        survey.now < watched_until(survey, service)
        or survey.now < result_awaited_until(survey, service)
        or leaves_a_doubt(survey, service)
        or awaited_nodes(survey, service)
        for service in services
        if is_watched(survey.state, release, service)
    )
