"""The order in which a rollout updates the replicas of a service."""

from collections.abc import Sequence

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.returning import is_withdrawn
from controlplane.reconcilers.single_sidecars import single_sidecar
from controlplane.reconcilers.survey import Survey
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service


def in_turn(survey: Survey, service: Service, places: Sequence[Place]) -> list[Place]:
    """The replicas in the order of their updates. If a step replaces old tasks because of their
    sidecars, the highest numbers come first: scaling down then leaves the old version. Those of a
    withdrawn canary come before others that serve as well. If none serves, one without a node
    comes last: it would use up the turn, and so prevent the repair. So does one without data that
    serves while its engine does not answer, on the way back to an earlier release."""
    singles = (single_sidecar(survey.state, one.replica.key, survey.now) for one in places)
    if is_in_steps(service) and not service.stops_first and any(singles):
        places = places[::-1]
    is_down = service.stops_first and not any(any(_serves(survey, one)) for one in places)
    release = survey.release_of(service)
    goes_back = release is not None and bool(release.restores) and not service.is_stateful

    def turn(place: Place) -> tuple[bool, ...]:
        is_good = not all(is_withdrawn(survey.state, service, task) for task in place.wanted)
        waits = is_down and all(task.node is None for task in place.wanted)
        nodes = (survey.node_of(task) for task in place.wanted if survey.is_proven(task))
        is_held = goes_back and any(node and node.facts.trouble for node in nodes)
        return is_held, *_serves(survey, place), waits, is_good

    return sorted(places, key=turn)


def _serves(survey: Survey, place: Place) -> tuple[bool, bool]:
    """How well the replica serves: those that do not are updated first."""
    is_ready = any(task.ready for task in place.wanted)
    return any(survey.is_proven(task) for task in place.wanted), is_ready
