"""Makes the command for a rollback, with the databases that must keep their new image."""

from collections.abc import Iterator
from dataclasses import replace

from controlplane.reconcilers.dependencies import is_opening
from controlplane.reconcilers.failing import Failure
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.reconcilers.updated import watch_ms
from controlplane.scheduler.amounts import listed
from controlplane.state import externals
from controlplane.state.commands import RollBack
from controlplane.state.diffs import by_name
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.new_secrets import is_down_with_new_secrets
from controlplane.state.rollouts import after_rollback, last_good
from controlplane.state.tables import Release, Service, State, Task
from controlplane.state.upgraded_databases import (
    KEEPS_UPGRADES_RULES,
    has_same_image,
    upgraded_since,
)
from orb.ids import ServiceKey
from orb.lifecycle import TaskState
from orb.spec import FailureAction, ServiceSpec


def rollback_for(survey: Survey, release: Release, service: Service, fault: Failure) -> RollBack:
    """The rollback of the *release* in which this *service* has failed."""
    state = survey.state
    rollback = RollBack(
        app=release.app,
        number=release.number,
        cause=fault.why,
        failed_replica=fault.replica,
        service=service.key.service,
    )
    if state.rules < KEEPS_UPGRADES_RULES:
        return rollback
    back = after_rollback(state, release, rollback)
    if back == release.spec:
        rollback = replace(rollback, cause=fault.why + _note_on_secrets(state, release, service))
    had, names = by_name(back), upgraded_since(state, release.app, back, release.spec)
    staying = (name for name in names if _stays(survey, release, had[name], rollback.service))
    return replace(rollback, upgraded=tuple(staying))


def _note_on_secrets(state: State, release: Release, service: Service) -> str:
    """The way out if the service fails with new stored secrets and keeps them; else empty. Only a
    person knows whether their former content has leaked or was revoked."""
    name = service.key.service
    good = last_good(state, release, name)
    if good is None or release.restores or is_down_with_new_secrets(state, release, name):
        return ""
    now = {one.stored_name: one.digest for one in release.spec.secrets if one.external}
    had = {one.stored_name: one.digest for one in good.spec.secrets if one.external}
    changed = [one for one in now if had.get(one) not in {None, now[one]}]
    if not (own := [one for one in changed if name in externals.users(release.spec, one)]):
        return ""
    what = f"secrets {listed(own)} have" if own[1:] else f"secret {own[0]} has"
    return (
        f"; its {what} changed, which is not rolled back: if that is the cause, store a working "
        f"content with `orbctl secret set {own[0]} -e {release.app.environment}`"
    )


def _stays(survey: Survey, release: Release, old: ServiceSpec, failed: str) -> bool:
    """Whether a database keeps its new image. One that has worked stays even if it fails in a
    rollback: the cause may be its node, or a setting that has returned."""
    tasks = list(_since(survey.state, release, old))
    has_worked = any(_has_worked(survey, task) for task in tasks)
    if old.name == failed:
        return has_worked and release.automatic
    if has_worked or any(_may_be_converting(survey.state, task) for task in tasks):
        return True
    places = survey.kept.get(ServiceKey(*release.app, old.name), ())
    return any(_is_about_to_start(survey, place) for place in places)


def _is_about_to_start(survey: Survey, place: Place) -> bool:
    """Whether the old task was stopped for a first attempt. That one can start in this very pass,
    or while the rollback waits for a dependency."""
    service = place.service
    if service.spec.update.failure_action is FailureAction.CONTINUE:
        return False
    if service.opened != service.revision and not is_opening(survey, service):
        return False  # it has only given up a volume to a step that it waits for
    if any(task.revision == service.revision for task in place.ended):
        return False
    return any(task.successor == service.revision for task in (*place.stopping, *place.ended))


def _since(state: State, release: Release, old: ServiceSpec) -> Iterator[Task]:
    """The tasks with another image since their replica last served with that of *old*."""
    for replica in state.replicas_in(ServiceKey(*release.app, old.name)):
        for task in sorted(state.tasks_in(replica.key), key=lambda one: -one.id):
            if not has_same_image(old.task, state.spec_of(task)):
                yield task
            elif task.served_since:
                break


def _has_worked(survey: Survey, task: Task) -> bool:
    """An image that only crashes has probably refused the data, and is the cause of the failure."""
    if task.served_since is None:
        return False
    served = (task.since if task.ended else survey.now) - task.served_since
    watched = watch_ms(survey.state.services[task.replica.owner]) if ended_by_itself(task) else 0
    return served > max(PROVE_MS, watched)


def _may_be_converting(state: State, task: Task) -> bool:
    """Whether it is a first attempt that is under way, and that is taken back if it fails."""
    action = state.services[task.replica.owner].spec.update.failure_action
    is_active = task.state >= TaskState.ASSIGNED and not task.ended  # reports come late
    failures, tasks = state.replicas[task.replica].failures, state.tasks_in(task.replica)
    is_first = not any(one.revision == task.revision and one.since in failures for one in tasks)
    return is_active and is_first and (task.ready or action is not FailureAction.CONTINUE)
