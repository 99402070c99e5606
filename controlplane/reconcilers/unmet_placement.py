"""Keeps the old replicas of a global service while no node meets the placement of its new version.

That is usually a typing error. The release then waits and fails, like that of a replicated service.
"""

from controlplane.state.former_revisions import in_last_done, retained_revision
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
    is_done = state.releases[app.key][app.release].status is ReleaseStatus.DONE
    if is_done or suitability.count(placement, 1):
        return frozenset()
    good, old = in_last_done(state, service), _old_revision(state, service)
    if old is None or (good is not None and good.task.placement == placement):
        return frozenset()
    before = state.specs[service.key, old].placement
    homes = (one.home for one in state.replicas_in(service.key) if one.home is not None)
    return frozenset(
        name
        for name in homes
        if suitability.suits(before, name)
        and state.nodes[name].availability is not Availability.DRAINING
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
        f"no node meets {asked}, so {name} keeps its old version (compare with `orbctl get nodes`; "
        f"to stop {name} on purpose, remove it from the manifest)"
    )
