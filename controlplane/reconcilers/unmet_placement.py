"""Keeps the old replicas of a global service while no node can take its new placement.

That is usually a typing error, or the new nodes are away. The release then waits and fails, like
that of a replicated service. A service with data is not kept: it may make way for another writer,
or its data may have become out of date since it stopped.
"""

from controlplane.state.cordons import takes
from controlplane.state.former_revisions import data_of, in_last_done, retained_revision
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State
from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus


def old_homes(state: State, suitability: Suitability, service: Service) -> frozenset[NodeName]:
    """The nodes that keep their replica because an unfinished release has left the service no node.
    Nodes that the old version must leave too are not among them."""
    placement, app = service.spec.task.placement, state.apps.get(service.key.owner)
    if app is None or not service.spec.is_global or service.spec.is_job:
        return frozenset()
    if state.releases[app.key][app.release].status is ReleaseStatus.DONE:
        return frozenset()
    good = in_last_done(state, service)
    if good is not None and good.task.placement == placement:
        return frozenset()
    old = None if _has_node(state, suitability, service) else _old_revision(state, service)
    if old is None or _has_data(state, service, old) or _has_moved(state, service, old):
        return frozenset()
    before = state.specs[service.key, old].placement
    homes = (one.home for one in state.replicas_in(service.key) if one.home is not None)
    return frozenset(
        name
        for name in homes
        if suitability.suits(before, name)
        and not suitability.suits(placement, name)
        and state.nodes[name].availability is not Availability.DRAINING
    )


def _has_node(state: State, suitability: Suitability, service: Service) -> bool:
    """Whether a node suits the newest revision, and takes a task of it."""
    placement = service.spec.task.placement
    if not suitability.count(placement, 1):
        return False
    if any(
        one.schedulable and suitability.suits(placement, name) for name, one in state.nodes.items()
    ):
        return True
    return any(
        takes(state, state.nodes[one.home], one.key)
        for one in state.replicas_in(service.key)
        if one.home is not None and suitability.suits(placement, one.home)
    )


def _has_data(state: State, service: Service, old: int) -> bool:
    """Whether its newest or its *old* revision has volumes or writes to its node."""
    specs = (service.spec.task, state.specs[service.key, old])
    return service.is_stateful or any(map(data_of, specs))


def _has_moved(state: State, service: Service, old: int) -> bool:
    """Whether a task with the new placement has had a node. The replicas of the *old* revision have
    stopped then."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return any(
        state.spec_of(task).placement == service.spec.task.placement
        for task in tasks
        if task.node and (task.revision > old or task.revision == service.revision)
    )


def _old_revision(state: State, service: Service) -> int | None:
    """The revision that stays; without a good one, the last that still has a task on a node."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    running = (task.revision for task in tasks if task.wanted and task.node is not None)
    return retained_revision(state, service) or max(running, default=None)


def why_no_node(service: Service) -> str:
    """What the new version asks of nodes, and how to stop the service on purpose."""
    placement, name = service.spec.task.placement, service.key.service
    platform = [f"platform: {placement.platform}"] if placement.platform else []
    asked = " and ".join(f"`{one}`" for one in (*placement.constraints, *platform))
    return (
        f"no node that takes tasks meets {asked}, so {name} keeps its old version (compare with "
        f"`orbctl get nodes`; to stop {name} on purpose, remove it from the manifest)"
    )
