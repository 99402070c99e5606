"""Ends a circular wait: a replica needs the room of another one, which waits for its old data."""

from collections.abc import Iterator, Sequence

from controlplane.reconcilers.braked import cannot_stop
from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.dependencies import waits_only_for_data
from controlplane.reconcilers.fitting import fitting_together, why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import Place, stopped
from controlplane.reconcilers.restarting_givers import is_down
from controlplane.reconcilers.successor import Successor, tasks_of
from controlplane.reconcilers.survey import NO_NODE_MS, Survey
from controlplane.state.commands import StopTasks
from controlplane.state.former_revisions import PROVEN_FIRST_RULES
from controlplane.state.tables import Service


def stopping_for_heirs(survey: Survey, stuck: Sequence[Place]) -> list[Place]:
    """Replicas of *stuck* whose new tasks fit once they have stopped, and those that then get their
    data have followed. None unless that is all for which these wait."""
    heirs = [one for each in _heirs(survey, stuck) for one in survey.kept.get(each.key, ())]
    heirs = [place for place in heirs if place.wanted and place.service.stops_first]
    group = fitting_together(survey, [*stuck, *heirs]) if heirs else ()
    first = [place for place in group if place.service.is_open]
    gone = tasks_of(first)
    waiting = (place.service for place in group if not place.service.is_open)
    is_enough = all(task.id in gone for one in waiting for task in holders_of_data(survey, one))
    return first if is_enough else []


def in_their_own_way(survey: Survey) -> Iterator[StopTasks]:
    """In a rollback or an undo, stop old tasks that have both the only place for their successors
    and the data of a service that is down. Otherwise that one would stay down for good."""
    for key, places in survey.kept.items() if survey.state.unplaced else ():
        service = survey.state.services[key]
        release = survey.release_of(service)
        if release is None or not release.restores or not service.is_open or service.stops_first:
            continue
        if survey.is_held(service) or survey.has_both(service):
            continue
        waiting = [place for place in places if _has_waiting_successor(survey, place)]
        if any(is_down(survey, heir) for heir in _heirs(survey, waiting)):
            old = (t for one in waiting if _needs_own_place(survey, one) for t in one.wanted)
            tasks = [task.id for task in old if survey.left_data(service, task.revision)]
            successor = service.revision if survey.state.rules >= PROVEN_FIRST_RULES else 0
            reason = f"update to release {service.revision}"
            yield from stopped({(reason, successor): tasks} if tasks else {})


def _has_waiting_successor(survey: Survey, place: Place) -> bool:
    new = [task for task in place.wanted if task.revision == place.service.revision]
    waits = all(task.node is None and survey.now - task.since > NO_NODE_MS for task in new)
    return waits and 0 < len(new) < len(place.wanted)


def _needs_own_place(survey: Survey, place: Place) -> bool:
    """Whether the new task finds a node once the old one has stopped, and only then."""
    revision = place.service.revision
    if cannot_stop(survey, place) or why_it_fits_nowhere(survey, place, revision):
        return False
    return bool(Successor(survey, place, revision, {}).objection)


def _heirs(survey: Survey, stuck: Sequence[Place]) -> Iterator[Service]:
    """The services that only wait for data, and get some that the *stuck* replicas still have."""
    old = {(one.service.key, t.revision): one.service for one in stuck for t in one.wanted}
    found = {
        other.key: other
        for (_, revision), service in old.items()
        if (left := survey.left_data(service, revision))
        for other in survey.data_users(service.key.owner, sorted(left))
        if not other.is_open and left & survey.data_moves.data(other.key, other.revision)
    }
    return (other for other in found.values() if waits_only_for_data(survey, other))
