"""Ends a circular wait: a replica needs the room of another one, which waits for its old data."""

from collections.abc import Iterator, Sequence

from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.dependencies import waits_only_for_data
from controlplane.reconcilers.fitting import fitting_together
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.successor import tasks_of
from controlplane.reconcilers.survey import Survey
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
