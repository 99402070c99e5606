"""A summary of the cluster and its problems, worst first."""

import datetime as dt
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from controlplane.api import (
    agreement,
    capacity,
    certificates,
    expiring_identities,
    left_files,
    local_addresses,
    mesh,
    registries,
    separate_copies,
    unconnected_networks,
)
from controlplane.api.closed_databases import kept_on
from controlplane.api.ended_servers import why_ended, why_surplus_stays
from controlplane.api.look import Filter, Look, amounts, reported
from controlplane.api.majorities import majority_problems
from controlplane.api.misplaced_replicas import why_misplaced
from controlplane.api.nodes import listed, natural, obstacles
from controlplane.api.paused_services import why_no_return
from controlplane.api.rollouts import under_way
from controlplane.api.services import is_in_trouble, services, why_it_cannot_wake, why_nowhere
from controlplane.api.shown_problems import Group, shown_first
from controlplane.api.traffic import only_failures, problems, refusal, unanswered
from controlplane.api.unmoved_sidecars import why_unmoved
from controlplane.dispatcher.cloned_machines import CLONE_WAITS_S, Twins
from controlplane.reconcilers.silent_nodes import DOWN_AFTER_MS
from controlplane.reconcilers.survey import Survey
from controlplane.state.forgotten import how_to_return
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import has_worked
from controlplane.state.lost_work import is_awaited
from controlplane.state.node_names import why_refused
from controlplane.state.tables import Replica, Service
from orb.cluster import ServerView, ServiceView, StatusView
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus, TaskState
from orb.resources import Resources
from orb.spec import Condition

PROBLEMS_MAX: Final = 50
"""Problems in one answer; the rest are counted."""
DEATHS_MIN: Final = 3
DEATHS_MS: Final = Millis(5 * 60_000)
"""DEATHS_MIN failures of a replica within this time are a problem, even if it runs again."""
CLOCK_OFF_MINUTES: Final = 2
"""A clock that differs by this much is a problem; no heartbeat is under way for so long."""


def status(look: Look, wanted: Filter) -> StatusView:
    """A summary of the cluster; with an environment, only the services in it."""
    views = tuple(view for view in services(look, wanted) if not _is_removed(look, view))
    nodes = look.state.nodes.values()
    alive = [node for node in nodes if node.status is not NodeStatus.DOWN]
    reserved = (look.state.reserved.get(node.name, Resources()) for node in alive)
    return StatusView(
        leader=look.agreement.leader or "",
        servers=_servers(look),
        nodes=_node_counts(look),
        services=_service_counts(look, views),
        problems=_bounded(_problems(look, views, wanted), "problems"),
        brake_since=look.state.brake_since,
        reserved=amounts(sum(reserved, Resources())),
        resources=amounts(sum((node.facts.capacity for node in alive), Resources())),
        index=look.state.index,
        age_ms=look.age_ms,
        rollouts=_bounded(list(under_way(look, wanted)), "apps"),
    )


def _is_removed(look: Look, view: ServiceView) -> bool:
    """Whether the current release removes the service; its problems are not reported."""
    return is_outgoing(look.state, ServiceKey(view.environment, view.app, view.name))


def _servers(look: Look) -> tuple[ServerView, ...]:
    return tuple(
        ServerView(
            name=member.name,
            address=look.addresses.get(member.name, member.address),
            role=member.role.name.lower(),
            healthy=member.healthy,
            behind=member.behind,
            version=member.software.version if member.software else "",
            too_old=member.too_old,
            has_lost_folder=member.has_lost_folder,
            peer_address=member.address,
        )
        for member in sorted(look.agreement.members, key=lambda member: natural(member.name))
    )


def _node_counts(look: Look) -> dict[str, int]:
    nodes = look.state.nodes.values()
    states = Counter(node.status for node in nodes)
    allowed = Counter(node.availability for node in nodes)
    return {
        "total": len(nodes),
        **{one.name.lower(): states[one] for one in NodeStatus},
        "cordoned": allowed[Availability.CORDONED],
        "draining": allowed[Availability.DRAINING],
    }


def _service_counts(look: Look, views: tuple[ServiceView, ...]) -> dict[str, int]:
    degraded = sum(is_in_trouble(view) or bool(why_it_cannot_wake(look, view)) for view in views)
    return {
        "total": len(views),
        "healthy": len(views) - degraded,
        "degraded": degraded,
        "desired": sum(view.desired for view in views),
        "running": sum(view.running for view in views),
        "ready": sum(view.ready for view in views),
    }


def _problems(look: Look, views: tuple[ServiceView, ...], wanted: Filter) -> list[str]:
    """The problems, worst first. If one check fails, the others still report."""
    survey = look.survey
    of_services: dict[Callable[[], Iterator[str]], Group] = {
        partial(_of_service, look, survey, x): ("services", x.environment, x.app) for x in views
    }
    looks: tuple[Callable[[], Iterator[str]], ...] = (
        lambda: agreement.problems(look.agreement),
        lambda: _of_decisions(look),
        lambda: _of_refused_agents(look),
        lambda: _of_nodes(look),
        lambda: _of_unheard(look),
        lambda: expiring_identities.expired(look),
        lambda: problems(look.proxies),
        lambda: unanswered(look.state),
        lambda: local_addresses.problems(look.state),
        lambda: mesh.problems(look),
        lambda: unconnected_networks.problems(look),
        lambda: registries.problems(look.state, look.refusals),
        lambda: capacity.problems(look),
        *of_services,
        lambda: separate_copies.problems(look, wanted),
        lambda: left_files.problems(look, wanted),
        lambda: _of_majorities(look, views),
        lambda: _of_drains(look),
        lambda: certificates.problems(look),
        lambda: expiring_identities.expiring(look),
        lambda: _of_clocks(look),
    )
    found: list[tuple[Group, str]] = []
    for kind, find in enumerate(looks):
        try:
            lines = list(find())
        except Exception as error:  # noqa: BLE001 - `status` is needed most when something is wrong
            lines = [f"a part of this status: {reported(error, 'status')}"]
        found += [(of_services.get(find, (str(kind),)), line) for line in lines]
    return shown_first(found, PROBLEMS_MAX)


def _of_clocks(look: Look) -> Iterator[str]:
    """Nodes whose clock is far off, in one line: it may be the leader's that is wrong."""
    minutes = {node: round(ahead / 60_000) for node, ahead in look.clocks.items()}
    found = [
        f"{node} ({abs(minutes[node]):,} min {'ahead' if minutes[node] > 0 else 'behind'})"
        for node in sorted(minutes, key=natural)
        if abs(minutes[node]) >= CLOCK_OFF_MINUTES
    ]
    if found:
        yield (
            f"the time on {listed(found)} differs from the leader's, so `logs --since` may miss "
            "lines: check the clocks of these machines and of the leader"
        )


def _of_decisions(look: Look) -> Iterator[str]:
    if look.state.brake_since is not None:
        yield _of_brake(look)
    yield from look.faults
    for node, why in sorted(look.withheld.items()):
        yield f"after the recovery, a task on {node} does not run: it {why}"


def _of_brake(look: Look) -> str:
    """Why evictions are paused. The brake stays on for a while after the nodes have returned."""
    states = Counter(node.status for node in look.state.nodes.values())
    if states[NodeStatus.SUSPECT] > states[NodeStatus.READY]:
        return "more than half of the nodes are unreachable: evictions are paused"
    seconds = DOWN_AFTER_MS * look.patience // 1000
    return f"evictions are paused until half of the nodes have answered for {seconds} s"


def _of_service(look: Look, survey: Survey, view: ServiceView) -> Iterator[str]:
    key = ServiceKey(view.environment, view.app, view.name)
    if refused := refusal(look.state, look.proxies, key):
        yield f"{_name(view)}: {refused}"
    elif view.ready and (failed := only_failures(look.proxies, look.state.services[key])):
        yield f"{_name(view)}: {failed}"
    if unknown := look.unknown_lags.get(key):
        yield f"{_name(view)}: {unknown}"
    if asleep := why_it_cannot_wake(look, view):
        yield f"{_name(view)}: {asleep}"
    if is_in_trouble(view):
        yield f"{_name(view)}: {view.message}"
        if key in look.state.services and (why := why_no_return(survey, look.state.services[key])):
            yield f"{_name(view)}: {why}"
    elif again := _fails_repeatedly(look, view):
        yield f"{_name(view)}: {again}"
    others = (why_misplaced(look, key), why_unmoved(look, key), why_nowhere(look, key, view))
    ended = why_surplus_stays(look, key) or why_ended(look, key, view)
    yield from (f"{_name(view)}: {why}" for why in (*others, ended) if why)


def _of_majorities(look: Look, views: tuple[ServiceView, ...]) -> Iterator[str]:
    troubled = (AppKey(view.environment, view.app) for view in views if is_in_trouble(view))
    for app in dict.fromkeys(troubled):
        where = "" if app.environment == "default" else f" in {app.environment}"
        for line in dict.fromkeys(majority_problems(look.state, app).values()):
            yield f"{app.app}{where}: {line}"


def _fails_repeatedly(look: Look, view: ServiceView) -> str:
    """A message if all replicas run now but one failed often recently. A rolling release reports
    its failures itself."""
    key = ServiceKey(view.environment, view.app, view.name)
    release = look.state.releases[key.owner][look.state.apps[key.owner].release]
    service = look.state.services.get(key)
    if release.status is ReleaseStatus.ROLLING or service is None:
        return ""
    for replica in look.state.replicas_in(key):
        if not service.spec.is_global and replica.key.number > service.spec.replicas:
            continue  # it was scaled down; only its history is kept
        times = sum(look.now - at <= DEATHS_MS for at in replica.failures)
        if times >= DEATHS_MIN and not _only_works(look, service, replica):
            ended = [t for t in look.state.tasks_in(replica.key) if t.state is TaskState.FAILED]
            why = f": {ended[-1].message}" if ended and ended[-1].message else ""
            minutes = DEATHS_MS // 60_000
            return f"{replica.key.name} failed {times} times in the last {minutes} minutes{why}"
    return ""


def _only_works(look: Look, service: Service, replica: Replica) -> bool:
    """Whether it is a worker whose last tasks have all ended after their work."""
    ended = [task for task in look.state.tasks_in(replica.key) if task.since in replica.failures]
    is_called = is_awaited(look.state, service, Condition.HEALTHY)
    is_server = service.spec.task.ports or service.spec.ingress or is_called
    return bool(ended) and not is_server and all(map(has_worked, ended))


def _of_refused_agents(look: Look) -> Iterator[str]:
    if look.ahead:
        names = listed(sorted(look.ahead, key=natural))
        yield (
            "the servers have lost changes, as after a return to a snapshot, so no node gets "
            f"orders and all keep their tasks. These nodes have obeyed newer data: {names}. If a "
            "server has that data, do not start it now: this leader can overwrite it. Stop all "
            "servers, and run `orb-server recover` on that one; see docs/install.md. Otherwise run "
            "it on this leader: services then return to their former releases, and newer ones "
            "end. That also happens if you restart or stop these agents, but then a database with "
            "shared data may run twice"
        )
    if look.of_recovery:
        names = listed(sorted(look.of_recovery, key=natural))
        yield (
            "these nodes refuse this leader, because its data is from before an `orb-server "
            f"recover`: {names}; stop the servers of this cluster. To keep them instead, stop the "
            "recovered ones for good and run `orb-agent change-cluster` on these nodes, which "
            "undoes the changes since the recovery"
        )
    if look.of_others:
        names = listed(sorted(look.of_others, key=natural))
        yield (
            f"these nodes belong to another cluster and keep running its tasks: {names}; "
            "if the servers have started without their disks, mount those and restart them; if "
            "this cluster replaces that one, run `orb-agent change-cluster` on the nodes before "
            "you apply apps with volumes"
        )
    for node in sorted(look.forgotten, key=natural):
        yield why_refused(look.state, node) or _of_forgotten(look, node)
    yield from map(_of_twins, look.twins)


def _of_forgotten(look: Look, name: NodeName) -> str:
    if (node := look.state.nodes.get(name)) is not None and node.status is NodeStatus.READY:
        return (
            f"an agent has called with the certificate of an earlier node {name} in the last "
            f"minute: stop it on that former machine. The present {name} is not affected"
        )
    return (
        f"{name} was removed with `orbctl forget`, but its agent still tries to connect: stop it, "
        "or add the node again with a new certificate by "
        f"{how_to_return(look.state, name, look.now)}"
    )


def _of_twins(twins: Twins) -> str:
    start = f"two machines use the certificate of {twins.node}"
    if twins.waits:
        return (
            f"{start}: {twins.refused} gets the name once {twins.first} has been silent for "
            f"{CLONE_WAITS_S / 60:.0f} minutes; if the one that waits has the node's data, reboot "
            "it to end the wait, else stop its agent"
        )
    return (
        f"{start}: {twins.first} keeps the name, and {twins.refused} is refused; stop the agent "
        "of the one without the node's data, run `orb-agent leave` there, and give it its own name "
        "and certificate with `orbctl init --node NAME`"
    )


def _of_nodes(look: Look) -> Iterator[str]:
    nodes = sorted(look.state.nodes.values(), key=lambda node: natural(node.name))
    for verdict in (NodeStatus.DOWN, NodeStatus.SUSPECT):
        silent = [node for node in nodes if node.status is verdict]
        if silent:
            what, verb = ("node", "is") if len(silent) == 1 else ("nodes", "are")
            names = listed([str(node.name) for node in silent])
            times = sorted({_utc(node.status_since) for node in silent})
            last = f" (the last since {times[-1]})" if len(times) > 1 else ""
            yield f"{what} {names} {verb} {verdict.name.lower()} since {times[0]}{last}"
    for node in nodes:
        yield from kept_on(look, node.name)
        if node.name in look.with_lost_containers and node.status is NodeStatus.READY:
            yield f"node {node.name} is back, and still stops the containers of lost tasks"
        usage = look.usage.get(node.name)
        if usage is not None and usage.trouble and node.status is NodeStatus.READY:
            yield f"node {node.name}: {usage.trouble}"
        is_named = node.facts.only_other_disk_full and usage is not None and usage.trouble
        if node.facts.disk_full and not is_named and node.status is NodeStatus.READY:
            fault = (
                "read-only; `dmesg` may say why: repair it, and mount it writable"
                if node.facts.disk_read_only
                else "full; free some space, or inodes (`df -i`)"
            )
            yield f"node {node.name}: the disk of its containers or agent is {fault}"
        if node.squeezed:
            yield f"node {node.name} has less capacity than its tasks reserve"


def _of_unheard(look: Look) -> Iterator[str]:
    """Nodes that count as ready only because they were so before an outage."""
    ready = (node.name for node in look.state.nodes.values() if node.status is NodeStatus.READY)
    unheard = [str(name) for name in ready if name not in look.heard and name not in look.usage]
    if look.follows_outage and unheard:
        yield (
            f"the leader has not heard from {listed(sorted(unheard, key=natural))} yet: tasks "
            "there are shown as they were before the servers started or lost their leader"
        )


def _of_drains(look: Look) -> Iterator[str]:
    for node in look.state.nodes.values():
        yield from (f"{node.name} cannot be drained: {why}" for why in obstacles(look, node))


def _utc(at: int) -> str:
    """A point in time, to the second: `2024-05-01T12:00:00Z`."""
    return f"{dt.datetime.fromtimestamp(at // 1000, dt.UTC):%Y-%m-%dT%H:%M:%SZ}"


def _name(view: ServiceView) -> str:
    return f"{view.app}.{view.name}" + (
        f" in {view.environment}" if view.environment != "default" else ""
    )


def _bounded(problems: list[str], what: str) -> tuple[str, ...]:
    if len(problems) <= PROBLEMS_MAX:
        return tuple(problems)
    return (*problems[:PROBLEMS_MAX], f"and {len(problems) - PROBLEMS_MAX} more {what}")
