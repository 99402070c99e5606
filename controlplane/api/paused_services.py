"""Explains why a service is down while a person has paused its release."""

from controlplane.api.look import Look, option_for
from controlplane.reconcilers.dependencies import unmet, why_work_waits
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.survey import look as survey_of
from controlplane.state.lost_work import is_awaited
from controlplane.state.predecessors import awaited_by
from controlplane.state.tables import Service
from controlplane.state.view import View


def why_down_in_pause(look: Look, service: Service) -> str:
    """The cause and the remedy if the service has no task, and gets none before its release is
    resumed; else empty. A renamed service is down then if its predecessor has stopped."""
    state, app = look.state, look.state.apps.get(service.key.owner)
    if app is None or service.is_open or not state.releases[app.key][app.release].paused_by:
        return ""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    if service.spec.is_job or is_awaited(state, service) or any(task.wanted for task in tasks):
        return ""
    if awaited_by(state, service):
        return ""
    held = _held_dependency(survey_of(View(state=state), look.now), service)
    if held is None:
        return ""
    resume = f"orbctl rollout resume {app.key.app}{option_for(state, app.key.environment)}"
    return f"it is down until `{resume}`: it waits for {held.key.service}, which the pause holds"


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
