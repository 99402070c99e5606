"""Describes one object in full, with the reasons for its state."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import assert_never

from controlplane.api import certificates
from controlplane.api.closed_databases import kept_on
from controlplane.api.look import Filter, Look
from controlplane.api.names import Asked, resolve
from controlplane.api.nodes import awaited_jobs, node_view
from controlplane.api.releases import RELEASES_SHOWN, events, releases
from controlplane.api.replicas import (
    message_of,
    next_of,
    replica_view,
    replicas,
    task_views,
)
from controlplane.api.rollouts import why_service_stays
from controlplane.api.services import service_view, services
from controlplane.api.traffic import NO_PROXY, endpoint_views, kept_awake, without_proxy
from controlplane.metrics.backlog import bounds_at
from controlplane.reconcilers.dependencies import awaited
from controlplane.reconcilers.recovery_wait import MAY_START_EMPTY, most_after_recovery
from controlplane.scheduler import explain_task
from controlplane.state import scaling
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.records import Cause
from controlplane.state.tables import RELEASES_PER_APP_MAX, Service, Task
from orb.cluster import EventView, NodeView, ReleaseView, ReplicaView, ServiceView, TaskView
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import Availability, NodeStatus
from orb.spec import AppSpec

EVENTS_SHOWN = 20
EXPLANATIONS_MAX = 5
"""Waiting replicas of a service that are explained one by one; the others have the same reasons."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Description:
    """The object that was found, and its kind."""

    kind: str
    nodes: tuple[NodeView, ...] = ()
    services: tuple[ServiceView, ...] = ()
    replicas: tuple[ReplicaView, ...] = ()
    tasks: tuple[TaskView, ...] = ()
    releases: tuple[ReleaseView, ...] = ()
    events: tuple[EventView, ...] = ()
    spec: AppSpec | None = None
    explanation: tuple[str, ...] = ()


def describe(look: Look, asked: Asked) -> Description:
    """Describe the named object. Raises NotFound, or InvalidInput if the name is ambiguous."""
    meaning = resolve(look.state, asked)
    match meaning.key:
        case ReplicaKey():
            return _replica(look, meaning.key)
        case ServiceKey():
            return _service(look, look.state.services[meaning.key])
        case AppKey():
            return _app(look, meaning.key)
        case str():
            return _node(look, NodeName(meaning.key))
        case _:
            assert_never(meaning.key)


def _replica(look: Look, key: ReplicaKey) -> Description:
    tasks = look.state.tasks_in(key)
    asked = Filter(
        environment=key.environment,
        app=key.app,
        service=key.service,
        name=str(key.number),
        limit=EVENTS_SHOWN,
    )
    return Description(
        kind="replica",
        services=(service_view(look, look.state.services[key.owner]),),
        replicas=(replica_view(look, key),),
        tasks=task_views(look, tasks),
        events=events(look, asked),
        explanation=tuple(_of_replica(look, key)),
    )


def _service(look: Look, service: Service) -> Description:
    key = service.key
    asked = Filter(
        environment=key.environment, app=key.app, service=key.service, limit=EVENTS_SHOWN
    )
    release = look.state.releases[key.owner][look.state.apps[key.owner].release]
    endpoints = tuple(endpoint_views(look.state, look.proxies, service))
    return Description(
        kind="service",
        services=(replace(service_view(look, service), endpoints=endpoints),),
        replicas=tuple(replicas(look, asked)),
        releases=tuple(islice(_releases_of(look, key), RELEASES_SHOWN)),
        events=events(look, asked),
        spec=replace(release.spec, services=(service.spec,)),
        explanation=tuple(_of_service(look, service)),
    )


def _releases_of(look: Look, key: ServiceKey) -> Iterator[ReleaseView]:
    """The releases that changed the service, and the current one."""
    asked = Filter(environment=key.environment, app=key.app, limit=RELEASES_PER_APP_MAX)
    for view in releases(look, asked):
        if view.current or key.service in view.parts:
            yield view


def _app(look: Look, key: AppKey) -> Description:
    asked = Filter(environment=key.environment, app=key.app, limit=EVENTS_SHOWN)
    return Description(
        kind="app",
        services=tuple(services(look, asked)),
        replicas=tuple(replicas(look, asked)),
        releases=tuple(releases(look, asked)),
        events=events(look, asked),
        spec=look.state.releases[key][look.state.apps[key].release].spec,
        explanation=tuple(
            f"{view.name}: {view.message}" for view in services(look, asked) if view.message
        ),
    )


def _node(look: Look, name: NodeName) -> Description:
    asked = Filter(node=name, limit=EVENTS_SHOWN)
    return Description(
        kind="node",
        nodes=(node_view(look, look.state.nodes[name]),),
        replicas=tuple(replicas(look, asked)),
        events=events(look, asked),
        explanation=tuple(_of_node(look, name)),
    )


def _of_tasks(look: Look, tasks: Sequence[Task]) -> Iterator[str]:
    for task in tasks:
        if task.wanted:
            is_told = task.reason and task.cause is not Cause.NEW
            why = f" (made for: {task.reason})" if is_told else ""
            yield f"{task.replica.name} {_place_of(look, task)}{why}"
        elif task.id in look.proxies.needed:
            yield f"{task.replica.name} stops once the tasks that depend on it have ended"
        elif task.id in look.proxies.leaving:
            held = look.proxies.leaving[task.id]
            what = "its last requests may end" if held.unrouted_at else "every proxy knows"
            yield f"{task.replica.name} is to stop, and is told so once {what}"


def _place_of(look: Look, task: Task) -> str:
    """Why the task waits, as of the last scheduler pass, or why it is on its node."""
    if task.node is None:
        return f"is pending: {message_of(look, task)}"
    return f"is {explain_task(look.state, task.id)}"


def _of_replica(look: Look, key: ReplicaKey) -> Iterator[str]:
    tasks = look.state.tasks_in(key)
    yield from _of_tasks(look, tasks)
    if (what := next_of(look, key)) and not any(task.wanted for task in tasks):
        yield f"{key.name}: {what}"


def _of_service(look: Look, service: Service) -> Iterator[str]:
    state = look.state
    if service.opened != service.revision:
        what = awaited(look.survey, service)
        yield f"its newest version waits for {what}" if what else "its newest version begins"
    release = state.releases[service.key.owner][state.apps[service.key.owner].release]
    if why := why_service_stays(look.survey, service, release):
        yield why
    yield from scaling.explained(service, scaling.followers_of(state, service))
    if (autoscale := service.spec.autoscale) is not None:
        least, most = bounds_at(autoscale, look.now)
        if (least, most) != (autoscale.least, autoscale.most):
            yield f"its `schedule` sets other limits now: {least} to {most} replicas"
        count = service.spec.replicas
        if look.why_data_waits and count < most and most_after_recovery(state, service) == count:
            yield f"after the recovery, a further replica {look.why_data_waits}"
            yield MAY_START_EMPTY
    if unknown := look.unknown_lags.get(service.key):
        yield unknown
    yield from scaling.of_sidecar(state, service)
    yield from kept_awake(state, service)
    yield from without_proxy(state, service)
    yield from certificates.of_service(look, service)
    waiting = [
        task
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.wanted and task.node is None
    ]
    yield from _of_tasks(look, waiting[:EXPLANATIONS_MAX])
    if len(waiting) > EXPLANATIONS_MAX:
        yield f"and {len(waiting) - EXPLANATIONS_MAX} more wait"
    idle = (
        f"{one.key.name}: {what}"
        for one in state.replicas_in(service.key)
        if (what := next_of(look, one.key))
    )
    yield from islice(idle, EXPLANATIONS_MAX)


def _of_node(look: Look, name: NodeName) -> Iterator[str]:
    node = look.state.nodes[name]
    if node.status is NodeStatus.SUSPECT:
        what = (
            "are replaced only once it is down, because its agent is of Orb 0.1"
            if has_first_agent(look.state, name)
            else "get stand-ins on other nodes"
        )
        yield f"it has missed its heartbeats: it gets no new tasks, and its replicas {what}"
    elif node.status is NodeStatus.DOWN:
        yield from (kept := list(kept_on(look, name)))
        yield f"it has been silent for so long that its {'other ' * bool(kept)}tasks count as lost"
    if node.availability is Availability.CORDONED:
        yield "it gets no new tasks: it is cordoned"
    elif node.availability is Availability.DRAINING:
        yield "its tasks move to other nodes: it is being drained"
        jobs = (f"{task.replica.app}.{task.replica.name}" for task in awaited_jobs(look, node))
        yield from (f"the drain waits for {job} to finish" for job in jobs)
    yield from _problems_of(look, name)


def _problems_of(look: Look, name: NodeName) -> Iterator[str]:
    node, usage = look.state.nodes[name], look.usage.get(name)
    if node.facts.trouble:
        yield f"it gets no new tasks: {node.facts.trouble}"
    elif usage is not None and usage.trouble and node.status is NodeStatus.READY:
        yield usage.trouble
    if not node.facts.proxy:
        yield f"it does not forward requests to services: {NO_PROXY}"
    if node.squeezed:
        yield "its machine has less capacity than its tasks reserve"
