"""Explains why a service is down while its release is paused."""

from collections.abc import Sequence

from controlplane.api.former_secrets import before_new_secrets
from controlplane.api.look import option_for
from controlplane.api.nodes import listed
from controlplane.reconcilers.dependencies import unmet, why_work_waits
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.updated import keeps_new_version
from controlplane.state.finishing import is_meant_to_end
from controlplane.state.former_revisions import HELD, last_done
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.lost_work import is_awaited
from controlplane.state.predecessors import awaited_by
from controlplane.state.tables import Service, Task
from orb.lifecycle import TaskState


def why_down_in_pause(survey: Survey, service: Service) -> str:
    """The cause and the remedy if the service has no task, and gets none before its release is
    resumed; else empty. A renamed service is down then if its predecessor has stopped."""
    state, app = survey.state, survey.state.apps.get(service.key.owner)
    if app is None or service.is_open or not state.releases[app.key][app.release].paused_by:
        return ""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    if service.spec.is_job or is_awaited(state, service) or any(task.wanted for task in tasks):
        return ""
    if awaited_by(state, service):
        return ""
    held = _held_dependency(survey, service)
    if held is None:
        return ""
    resume = f"orbctl rollout resume {app.key.app}{option_for(state, app.key.environment)}"
    return f"it is down until `{resume}`: it waits for {held.key.service}, which the pause holds"


def why_no_return(survey: Survey, service: Service) -> str:
    """Why replicas that are down with the new version do not get the old one, although their
    release is paused or has failed, and what a person can do; empty if there are none."""
    state, app, release = survey.state, service.key.owner, survey.release_of(service)
    if release is None or release.status not in HELD or release.automatic:
        return ""
    good, old = last_done(state, app, release.number), survey.returnable_revision(service)
    if good is None or old is None or state.specs[service.key, old].runs_as(service.spec.task):
        return ""  # after a restart or an undo, an older revision is the same version
    names = [
        one.key.name
        for one in state.replicas_in(service.key)
        if survey.keeps(service, one) and keeps_new_version(state, one.key, old)
        if _is_down_by_itself(survey, state.tasks_in(one.key))
    ]
    if not names:
        return ""
    secrets = " --with-secrets" if before_new_secrets(state, release) else ""
    option = option_for(state, app.environment)
    undo = f"orbctl undo {app.app} {good.number}{secrets}{option}"
    return (
        f"{listed(names)} {'is' if len(names) == 1 else 'are'} down, and the old version does not "
        "return by itself, because the new one may have upgraded the data: apply a corrected "
        f"version, or use `{undo}` if the old one can still read the data"
    )


def _is_down_by_itself(survey: Survey, tasks: Sequence[Task]) -> bool:
    """Whether the replica is not ready, and its program is the cause, not its node."""
    wanted = (task for task in tasks if task.wanted)
    if any(task.ready or task.node is None or task.node in survey.silent for task in wanted):
        return False
    for task in sorted(tasks, key=lambda task: -task.id):
        if task.state is TaskState.LOST:
            return False
        if task.state is TaskState.FAILED or ended_by_itself(task):
            return not is_meant_to_end(survey.state.services[task.replica.owner].spec, task)
        if task.served_since:
            return True
    return False


def _held_dependency(survey: Survey, service: Service) -> Service | None:
    """A service that the pause holds, and for which this one waits, perhaps through others."""
    waiting, seen = [service], {service.key}
    while waiting:
        for key, _ in unmet(survey, waiting.pop()):
            other = survey.state.services.get(key)
            if other is None or key in seen:
                continue
            if why_work_waits(survey, other) or _keeps_old_version(survey, other):
                return other
            seen.add(key)
            waiting += [] if other.is_open else [other]
    return None


def _keeps_old_version(survey: Survey, service: Service) -> bool:
    """Whether a replica has only tasks of an older revision, which the pause leaves as they are."""
    places = survey.kept.get(service.key, ())
    return any(place.wanted and not place.count(service.revision) for place in places)
