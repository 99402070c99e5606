"""Finds the node where another app has data in a volume with an explicit name.

A volume with `name: pgdata` is the same for all apps. After an app was renamed, or when one takes
over the database of another, the replica must start where the data is: on any other node, its
engine would create an empty volume of that name.
"""

from collections.abc import Mapping, Sequence

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation, last_uses
from controlplane.state.homes import OTHER_APPS_RULES, named_data
from controlplane.state.left_data import creates_named_volume
from controlplane.state.tables import Service, State
from orb.ids import NodeName, ReplicaKey


def by_home(
    survey: Survey, service: Service, revision: int, numbers: Sequence[int]
) -> dict[NodeName | None, list[int]]:
    """The new replicas by the node with their data, or with that of a service with which they share
    a volume: the first to start decides for both. None for those without data of other apps."""
    state = survey.state
    if state.rules < OTHER_APPS_RULES or service.spec.is_global:
        return {None: list(numbers)}
    own = _homes(survey, service, revision, numbers)
    of_sharers = _homes_of_sharers(survey, service) if revision == service.revision else []
    found: dict[NodeName | None, list[int]] = {}
    for number in numbers:
        nodes = (homes[number] for homes in of_sharers if number in homes)
        allowed = (node for node in nodes if _may_follow(survey, service, number, node))
        found.setdefault(own.get(number) or next(allowed, None), []).append(number)
    return found


def _homes_of_sharers(survey: Survey, service: Service) -> list[Mapping[int, NodeName]]:
    """`_homes` of the services that share data with it, and would create such a volume."""
    state, known = survey.state, survey.named_homes
    sharing = colocation.sharing(state, ReplicaKey(*service.key, 1))
    keys = [one.owner for one in sharing if one.number == 1]
    for other in (state.services[key] for key in keys if key not in known):
        count = other.spec.replicas if creates_named_volume(other.spec.task) else 0
        numbers = [one for one in range(1, count + 1) if not _has_own_data(state, other, one)]
        known[other.key] = _homes(survey, other, other.revision, numbers)
    return [known[key] for key in keys if known[key]]


def _may_follow(survey: Survey, service: Service, number: int, node: NodeName) -> bool:
    suits = survey.suitability.suits(service.spec.task.placement, node)
    return suits and not _has_own_data(survey.state, service, number)


def _has_own_data(state: State, service: Service, number: int) -> bool:
    """Whether the replica has data in its own app to return to, which comes first."""
    return last_uses.node_of(state, ReplicaKey(*service.key, number), service.spec.task) is not None


def _homes(
    survey: Survey, service: Service, revision: int, numbers: Sequence[int]
) -> dict[int, NodeName]:
    """The node for each of these replicas whose own volumes have data of other apps."""
    spec = (service.key, revision)
    task = survey.state.specs[spec]
    if not numbers or not named_data(task, 1):
        return {}
    found = ((number, survey.other_apps.node_with_data(spec, number)) for number in numbers)
    return {number: node for number, node in found if node is not None}


def home_for(survey: Survey, place: Place) -> NodeName | None:
    """The node with the data of other apps for a replica that has none of its own."""
    is_open = (place.service.key, place.revision) in survey.state.specs
    if place.replica.home is not None or not is_open:
        return None
    return next(iter(by_home(survey, place.service, place.revision, (place.number,))))


def next_home(survey: Survey, place: Place) -> NodeName | None:
    """The node to which the newest revision leads a replica, for the data of another app. It only
    gets that home with its next task."""
    key, service = place.replica.key, place.service
    if place.replica.home is not None or survey.data_home(key) is not None:
        return None
    (home,) = by_home(survey, service, service.revision, (key.number,))
    return home


def why_data_is_away(survey: Survey, place: Place) -> str:
    """Why a replica must not stop while its next home is silent; empty if it may."""
    key, home = place.replica.key, next_home(survey, place) if survey.silent else None
    if home not in survey.silent:
        return ""
    return (
        f"{home}, which has the named volume that the new {key.name} must be with, does not "
        "answer, so the old one stays: start that node, or give the volume another name"
    )
