"""Removes a renamed service once the one that takes over its data waits for nothing else."""

from collections.abc import Iterator

from controlplane.reconcilers.dependencies import unmet, why_work_waits
from controlplane.reconcilers.moving_sidecars import lacks_room
from controlplane.reconcilers.survey import Survey
from controlplane.state.own_commands import RemovePredecessor
from controlplane.state.predecessors import awaited_by
from controlplane.state.tables import Service
from orb.ids import ServiceKey


def renamed(survey: Survey) -> Iterator[RemovePredecessor]:
    """Remove the predecessors of the services that could start without them."""
    state = survey.state
    for app in state.apps.values():
        for name in state.services_of_app[app.key] if app.outgoing else ():
            service = state.services[ServiceKey(*app.key, name)]
            if (awaited := awaited_by(state, service)) and _is_due(survey, service):
                for old in awaited:
                    yield RemovePredecessor(service=ServiceKey(*app.key, old), release=app.release)


def _is_due(survey: Survey, service: Service) -> bool:
    """Whether its dependencies are met, or may need the room of its predecessor for that."""
    if why_work_waits(survey, service):
        return False
    if not any(unmet(survey, service)):
        return True
    return not survey.is_held(service) and lacks_room(survey, service.key.owner)
