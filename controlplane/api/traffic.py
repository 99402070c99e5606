"""Views of traffic: the ports, rules and endpoints of services, with measurements and problems."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from controlplane.dispatcher.connection_draining import Leaving
from controlplane.routing.derive import route_of
from controlplane.routing.outages import hint, ready_tasks, refused_ms, routed_since
from controlplane.routing.traffic import counted_revisions, percentile, together
from controlplane.state import claims
from controlplane.state.tables import Service, SpecKey, State
from controlplane.state.view import Measured, Outage
from orb.cluster import EndpointView, PublishedView, RuleView, TrafficView
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import NodeStatus
from orb.routes import Target, Trouble
from orb.spec import PublishMode

NO_PROXY = "no proxy: apt-get install haproxy, unless the agent has `proxy = off`"
NAMES_MAX = 5
"""Nodes named in one line; the rest are counted."""

FAILURES_MIN: Final = 20
"""Fewer failed requests do not show that a version answers none."""
SAME_LINES_MAX: Final = 5
"""A problem of more nodes is one line: the status has room for few."""
LINES_OF_NODE_MAX: Final = 3
"""Further problems of one node are counted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Proxies:
    """Data about proxies that only the leader has."""

    measured: Mapping[SpecKey, Measured] = field(default_factory=dict)
    measured_ms: int = 1
    """The length of the measurement window, in milliseconds."""
    outages: Mapping[ServiceKey, Outage] = field(default_factory=dict)
    troubles: Mapping[NodeName, tuple[Trouble, ...]] = field(default_factory=dict)
    late: frozenset[NodeName] = frozenset()
    leaving: Mapping[TaskId, Leaving] = field(default_factory=dict)
    """Tasks that are to stop but may still have or receive requests."""
    needed: Mapping[TaskId, None] = field(default_factory=dict)
    """Tasks that stop after the tasks that depend on them have ended."""


def published_views(service: Service) -> tuple[PublishedView, ...]:
    """The published ports of a service, including automatically chosen ones."""
    return tuple(
        PublishedView(
            target=port.target,
            published=claims.published_as(service, port),
            protocol=port.protocol.name.lower(),
            mode=port.mode.name.lower(),
            host_ip=port.host_ip,
        )
        for port in service.spec.task.ports
    )


def rule_views(service: Service) -> tuple[RuleView, ...]:
    """The rules by host and path that lead to the service."""
    return tuple(
        RuleView(host=one.host, path=one.path, port=one.port, tls=one.tls)
        for one in service.spec.ingress
    )


def traffic_view(state: State, proxies: Proxies, service: ServiceKey) -> TrafficView | None:
    """The measured traffic of the service; None if there is none."""
    seen = together(proxies.measured, service, counted_revisions(state, service))
    if not seen.requests:
        return None
    return TrafficView(
        seconds=proxies.measured_ms / 1000,
        requests=seen.requests,
        requests_per_second=seen.requests * 1000 / proxies.measured_ms,
        error_ratio=seen.errors / seen.requests,
        p50_ms=percentile(seen.latency_ms, 0.5),
        p99_ms=percentile(seen.latency_ms, 0.99),
    )


def refusal(state: State, proxies: Proxies, service: ServiceKey) -> str:
    """A message if the service has ready tasks, but its latest requests have reached none."""
    outage = proxies.outages.get(service)
    tasks = [] if outage is None else ready_tasks(state, service)
    if outage is None or not tasks:
        return ""
    if not refused_ms(outage, min(routed_since(state, task) for task in tasks)):
        return ""
    advice = hint(tasks)
    if reported := troubles_of_service(proxies, service):  # such as a limit of open requests
        advice = f"a proxy may be the cause ({reported[0]}); if not, {advice}"
    return f"it is ready, but its last {outage.requests} requests reached no replica; {advice}"


def only_failures(proxies: Proxies, service: Service) -> str:
    """A message if the current version has failed all its recent requests, as when it speaks TLS
    where the proxy speaks HTTP. Its health check need not show that."""
    seen = proxies.measured.get((service.key, service.revision))
    if seen is None or not FAILURES_MIN <= seen.requests <= seen.errors:
        return ""
    return (
        f"all {seen.requests:,} recent requests to its current version have failed; check its "
        "output with `orbctl logs`, and the protocol at its port"
    )


def troubles_of_service(proxies: Proxies, service: ServiceKey) -> tuple[str, ...]:
    """Problems of proxies with the service, each with its node."""
    return tuple(
        f"{node}: {trouble.message}"
        for node, found in sorted(proxies.troubles.items())
        for trouble in found
        if trouble.service == service
    )


def troubles_of_node(proxies: Proxies, node: NodeName) -> tuple[str, ...]:
    """Problems of the node's proxy, each with its service."""
    return tuple(
        f"{one.service.app}.{one.service.service}: {one.message}"
        if one.service.app
        else one.message
        for one in proxies.troubles.get(node, ())
    )


def problems(proxies: Proxies) -> Iterator[str]:
    """Traffic problems of the whole cluster."""
    nodes_with: dict[str, list[NodeName]] = {}
    for node, found in sorted(proxies.troubles.items()):
        texts = [*troubles_of_node(proxies, node)[:LINES_OF_NODE_MAX]]
        if len(found) > len(texts):
            texts[-1] += f" (and {len(found) - len(texts)} more)"
        for text in dict.fromkeys(texts):
            nodes_with.setdefault(text, []).append(node)
    for text, nodes in nodes_with.items():
        if len(nodes) > SAME_LINES_MAX:
            yield f"node {nodes[0]} and {len(nodes) - 1} other nodes: {text}"
        else:
            yield from (f"node {node}: {text}" for node in nodes)
    if proxies.late:
        late = listed(sorted(proxies.late))
        yield f"the proxy of {late} takes no new routes: the log of the agent there says why"


def endpoint_views(state: State, proxies: Proxies, service: Service) -> Iterator[EndpointView]:
    """The tasks that receive requests, then those that are about to be removed from the routes."""
    route = route_of(state, service.key)
    targets = () if route is None else route.targets
    whole = sum(target.weight for target in targets)
    for target in targets:
        yield _endpoint(service.key, target, target.weight / whole if whole else 0.0)
    for task_id in proxies.leaving:
        task = state.tasks.get(task_id)
        if task is not None and task.replica.owner == service.key:
            yield EndpointView(
                replica=task.replica.name,
                node=task.node or "",
                release=task.revision,
                state="leaving",
                weight=0.0,
                ports=task.ports,
            )


def _endpoint(service: ServiceKey, target: Target, weight: float) -> EndpointView:
    return EndpointView(
        replica=ReplicaKey(*service, target.number).name,
        node=target.node,
        release=target.revision,
        state="serving",
        weight=weight,
        ports=target.ports,
    )


def without_proxy(state: State, service: Service) -> Iterator[str]:
    """A note if published ports do not answer on some nodes because these have no proxy."""
    names = sorted(node.name for node in state.nodes.values() if not node.facts.proxy)
    if names and is_published(service):
        yield f"it does not answer on {listed(names)}: {NO_PROXY}"


def kept_awake(state: State, service: Service) -> Iterator[str]:
    """A note if the service keeps a replica because requests at some nodes could not start one."""
    autoscale, nodes = service.spec.autoscale, state.nodes.values()
    names = sorted(node.name for node in nodes if node.facts.proxy and not node.facts.can_hold)
    if names and autoscale is not None and autoscale.may_be_none:
        needs = "agent 0.2 and HAProxy with Lua"
        yield f"one replica stays: starting on demand needs {needs} on {listed(names)}"


def unanswered(state: State) -> Iterator[str]:
    """A note if no node has a proxy, so nothing that is published answers."""
    ready = [node for node in state.nodes.values() if node.status is NodeStatus.READY]
    is_led = not ready or any(node.facts.proxy for node in ready)
    if not is_led and any(map(is_published, state.services.values())):
        yield f"published ports and host names do not answer on any node: {NO_PROXY}"


def is_published(service: Service) -> bool:
    """Whether proxies make the service reachable from outside."""
    return bool(service.spec.ingress) or any(
        port.published is not None and port.mode is PublishMode.INGRESS
        for port in service.spec.task.ports
    )


def listed(names: list[NodeName]) -> str:
    """`n1, n2 and 7 more`."""
    more = len(names) - NAMES_MAX
    return ", ".join(names[:NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
