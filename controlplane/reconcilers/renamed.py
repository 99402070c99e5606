"""Removes a renamed service once the one that takes over its data waits for nothing else."""

from collections.abc import Iterator

from controlplane.reconcilers.dependencies import unmet
from controlplane.reconcilers.moving_sidecars import lacks_room
from controlplane.reconcilers.survey import Survey
from controlplane.state.own_commands import RemovePredecessors
from controlplane.state.tables import Service
from orb.ids import ServiceKey


def renamed(survey: Survey) -> Iterator[RemovePredecessors]:
    """Remove the predecessors of the services that could start without them."""
    state = survey.state
    for app in state.apps.values():
        names = tuple(
            old
            for old, new in app.successors.items()
            if _is_due(survey, state.services[ServiceKey(*app.key, new)])
        )
        if names:
            yield RemovePredecessors(app=app.key, release=app.release, names=names)


def _is_due(survey: Survey, service: Service) -> bool:
    """Whether its dependencies are met, or may need the room of its predecessor for that. A
    person's pause keeps the predecessor: services that still use its name are not updated."""
    release = survey.release_of(service)
    if release is not None and release.paused_by:
        return False
    if not any(unmet(survey, service)):
        return True
    return not survey.is_held(service) and lacks_room(survey, service.key.owner)
