"""Which images may fill the new volumes of a task before it starts.

The engine copies the files of an image into an empty volume when it creates a container. Compose
creates all containers before it starts one. Orb creates a service only after its dependencies, so
these would write first, and the files of its image would never arrive.
"""

from collections.abc import Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from controlplane.state.former_revisions import last_done
from controlplane.state.lost_work import is_awaited
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.fillers import Filler
from orb.ids import ServiceKey
from orb.lifecycle import TaskState


def of_assignment(state: State, task: Task) -> tuple[Filler, ...]:
    """The fillers that its node needs: those of volumes that a service still waits to use."""
    if task.state >= TaskState.RUNNING:
        return ()
    volumes, services = _neighbours(state, task)
    closed = (one for one in services if not one.is_open)
    waiting = (each for one in closed for each in Filler.of(one.key.service, one.spec.task))
    awaited = {volume for one in waiting for volume in one.folders if volume in volumes}
    if not (awaited and _may_wait(state, task, volumes)):
        return ()
    return _fillers(state, task, awaited, _in_order(services))


def possible(state: State, task: Task) -> tuple[Filler, ...]:
    """All fillers that its node may have been told, unless a release has changed them."""
    return _fillers(state, task, *_neighbours(state, task))


def is_step(state: State, task: Task) -> bool:
    """Whether it is of a job, or others wait for it to complete."""
    service = state.services.get(task.replica.owner)
    return service is not None and (service.spec.is_job or is_awaited(state, service))


def _may_wait(state: State, task: Task, volumes: set[str]) -> bool:
    """Whether nothing is down while it waits for other images: a server may have stopped for it."""
    key = task.replica.owner
    if key not in state.services:
        return False
    if is_step(state, task):
        return True
    if any(one.served_since for one in state.tasks_in(task.replica)):
        return False
    good = last_done(state, key.owner, state.apps[key.owner].release + 1)
    before = good.spec.services if good else ()
    return all(
        one.name != key.service and volumes.isdisjoint(one.task.local_volumes) for one in before
    )


def _neighbours(state: State, task: Task) -> tuple[set[str], list[Service]]:
    """The local volumes of a task and, if it has any, the services of its app."""
    app, volumes = task.replica.owner.owner, {*state.spec_of(task).local_volumes}
    names = state.services_of_app.get(app, ()) if volumes else ()
    return volumes, [state.services[ServiceKey(*app, name)] for name in names]


def _fillers(
    state: State, task: Task, volumes: set[str], services: Sequence[Service]
) -> tuple[Filler, ...]:
    nodes = Suitability(state.nodes)
    found = (
        each.only(volumes)
        for one in services
        if one.key != task.replica.owner
        and (one.spec.replicas or one.spec.is_global)
        and task.node is not None
        and nodes.suits(one.spec.task.placement, task.node)
        for each in Filler.of(one.key.service, one.spec.task)
    )
    first: dict[object, Filler] = {}
    for one in (one for one in found if one.folders):
        first.setdefault((one.image, one.image_digest, one.platform, *one.folders.items()), one)
    return tuple(first.values())


def _in_order(services: Sequence[Service]) -> Sequence[Service]:
    """Each service after its dependencies, as Compose creates them."""
    named: Mapping[str, Service] = {one.key.service: one for one in services}
    links = {name: [on.service for on in named[name].spec.depends_on] for name in sorted(named)}
    try:
        return [named[name] for name in TopologicalSorter(links).static_order() if name in named]
    except CycleError:
        return services
