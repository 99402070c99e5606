"""Keeps data with a replica that has crashed or moves while its new version waits.

If another service took the data in that moment, the replica could run neither version.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain

from controlplane.reconcilers.data_in_use import has_left_data, named_for
from controlplane.reconcilers.data_moves import Services
from controlplane.reconcilers.replica_tasks import Place, is_over, next_try_at
from controlplane.reconcilers.survey import NO_NODE_MS, Survey
from controlplane.state.former_revisions import own_name
from controlplane.state.tables import Service, SpecKey
from orb.lifecycle import TaskState


def why_giver_returns(survey: Survey, service: Service, ring: Services) -> str | None:
    """The reason to wait if a service outside the exchange in *ring* is about to start again with
    data of this one. A service that is down does not wait for that."""
    givers = (key for key in survey.data_moves.former_users(service) if key not in ring)
    closed = (place for key in givers for place in survey.kept.get(key, ()))
    places = chain(closed, _old_parts(survey, service))
    found = next((place for place in places if _restarts(survey, place)), None)
    if found is None or is_down(survey, service):
        return None
    name = named_for(service, found.ended[-1])
    return f"waits for {name}, which starts again with its data"


def _old_parts(survey: Survey, service: Service) -> Iterator[Place]:
    """The replicas of other givers, as far as they return with data of the service."""
    for giver, old in () if service.is_open else _other_givers(survey, service):
        for part in chain.from_iterable(map(survey.parts, survey.kept.get(giver.key, ()))):
            if part.revision == old:
                yield replace(part, ended=tuple(t for t in part.ended if t.revision == old))


def _other_givers(survey: Survey, service: Service) -> Iterator[tuple[Service, int]]:
    """Givers whose update may begin but has not succeeded, as when its tasks find no node, and
    those of other apps; each with the revision that returns."""
    app, spec = service.key.owner, service.spec
    for other in survey.data_users(app, sorted(survey.reached.claimed_by(service))):
        old = survey.retained_revision(other) if other.is_open else None
        if old and has_left_data(survey, service, service.revision, other, old):
            yield other, old
    for name in filter(None, map(own_name, spec.task.container.mounts)):
        for key, old in _givers(survey).get(name, ()):
            if key.owner != app and survey.takes(service, [name]):
                yield survey.state.services[key], old


def _givers(survey: Survey) -> Mapping[str, Sequence[SpecKey]]:
    """The older revisions that may start again, by the data that they have left. Every waiting
    service with a named volume asks, so all apps are searched only once in a pass."""
    if not survey.givers:
        found: dict[str, list[SpecKey]] = {}
        for service in map(survey.state.services.__getitem__, survey.kept):
            old = survey.retained_revision(service) or service.opened
            for data in survey.left_data(service, old):
                found.setdefault(data, []).append((service.key, old))
        survey.givers[None] = found
    return survey.givers[None]


def _restarts(survey: Survey, place: Place) -> bool:
    """Whether the replica is between two old tasks, and not for longer than a restart takes."""
    last = max((task for task in place.ended if task.node), key=lambda task: task.id, default=None)
    if last is None or last.successor or last.state is TaskState.LOST:
        return False
    if not survey.left_data(place.service, last.revision) or is_over(place, survey.now):
        return False
    return survey.now < max(next_try_at(place), last.since) + NO_NODE_MS


def is_down(survey: Survey, service: Service) -> bool:
    """Whether the service has had tasks, and none of them serves."""
    state = survey.state
    tasks = [task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)]
    return bool(tasks) and not any(task.wanted and task.ready for task in tasks)
