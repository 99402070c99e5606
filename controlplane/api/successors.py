"""Refuses a release that would stop a service for a successor that cannot start.

A removed service serves until its release is done. If another one takes over its data or its ports
on the nodes, as after a rename, it must stop before that. So the successor must find a place first.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache

from controlplane.api.look import option_for
from controlplane.state.cordons import keeps_data_users
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import (
    is_off,
    outgoing,
    own_name,
    sharers,
    successors,
    volumes_of,
)
from controlplane.state.kept_databases import may_be_kept
from controlplane.state.releases import current
from controlplane.state.scaling import TURNED_OFF
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Service, State, Task
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import NodeStatus
from orb.spec import AppSpec, ServiceSpec


def check_successors(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a service that serves now would stop at once, and the one that takes over
    its data or ports would find no node; or if a kept database would be given up as global."""
    _check_global(state, app, spec)
    if app not in state.apps:
        return
    now = [state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ())]
    beside = {one.key.service: one.spec for one in now}
    stay = {*outgoing(state, app, state.apps[app].release + 1, spec)}
    stay.update(one.name for one in spec.services)
    running, wanted = cache(lambda: sharers(state, beside, spec)), by_name(spec)
    why_no_node = cache(lambda name: _why_no_node(state, wanted[name]))
    for old in now:
        if old.key.service in stay:
            continue
        _check_kept(state, old, beside, spec)
        tasks = list(_serving(state, old, NodeStatus.READY))
        is_braked = state.brake_since is not None
        silent = next(_serving(state, old, NodeStatus.SUSPECT), None) if is_braked else None
        for new in successors(state, old.spec, beside, spec) if tasks or silent else ():
            awaited = silent or (_silent_holder(state, app, spec, new) if is_braked else None)
            if awaited and (new.replicas or new.is_global):
                why = f"{awaited.node} and most other nodes do not answer"
                raise _refusal(state, old, new, why, "wait until they do; ")
            if why := _why_it_cannot_start(state, old.spec, tasks, new, why_no_node):
                raise _refusal(state, old, new, why)
        if tasks and len(running()) < len(beside):
            _check_switched_on(state, old, running(), spec)


def _check_kept(
    state: State, old: Service, beside: Mapping[str, ServiceSpec], spec: AppSpec
) -> None:
    """Raises Conflict if *old* has a successor, but still serves on a silent node."""
    for task in (*_serving(state, old, NodeStatus.SUSPECT), *_serving(state, old, NodeStatus.DOWN)):
        for new in successors(state, old.spec, beside, spec) if may_be_kept(state, task) else ():
            if new.replicas or new.is_global:
                why = f"the agent of {task.node} does not answer"
                raise _refusal(state, old, new, why, "start that agent; ")


def _check_global(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a database that may run on a silent node would be given up, because those
    of global services are not always kept. It may have been removed or scaled to 0 since."""
    keys = {ServiceKey(*app, one.name) for one in spec.services if one.is_global}
    keys -= {key for key in keys if key in state.services and state.services[key].spec.is_global}
    silent = (node for node in state.nodes.values() if node.status is not NodeStatus.READY)
    for task in (task for node in silent for task in state.tasks_at(node.name)) if keys else ():
        if task.replica.owner in keys and not task.was_global and may_be_kept(state, task):
            raise Conflict(
                f"{task.replica.service} cannot become global now: {task.replica.name} may still "
                f"run on {task.node}, whose agent does not answer",
                remedy=f"start that agent, or switch {task.node} off; then try again",
            )


def _check_switched_on(
    state: State, old: Service, running: Mapping[str, ServiceSpec], spec: AppSpec
) -> None:
    """Raises Conflict if *old* stops for a service that *spec* switches on, and no node could take
    that. Any node counts, because it may have data of its own there."""
    suitability = Suitability(state.nodes)
    for new in successors(state, old.spec, running, spec):
        if ServiceKey(*old.key.owner, new.name) in state.services and new.name not in running:
            reasons = [
                _objection(suitability, new, one, is_open=_may_take(state, one))
                for one in state.nodes.values()
                if suitability.suits(new.task.placement, one.name)
            ]
            if all(reasons):
                raise _refusal(state, old, new, next(iter(reasons), "no node suits it"))


def _may_take(state: State, node: Node) -> bool:
    return node.schedulable or keeps_data_users(state, node)


def _refusal(state: State, old: Service, new: ServiceSpec, why: str, first: str = "") -> Conflict:
    environment, app, name = old.key
    stop = f"`orbctl scale {app}.{name}=0{option_for(state, environment)}`"
    if old.spec.autoscale is not None:
        stop = f"apply it {TURNED_OFF}"
    elif old.spec.is_global:
        stop = "apply a manifest whose only change is to remove it"
    return Conflict(
        f"{name} would stop, and {new.name}, which takes over from it, could not start: {why}",
        remedy=f"{first}if {name} may stop, do that first: {stop}",
    )


def _serving(state: State, service: Service, status: NodeStatus) -> Iterator[Task]:
    for replica in state.replicas_in(service.key):
        for task in state.tasks_in(replica.key):
            node = None if task.node is None else state.nodes.get(task.node)
            if task.wanted and task.ready and node and node.status is status:
                yield task


def _silent_holder(state: State, app: AppKey, spec: AppSpec, new: ServiceSpec) -> Task | None:
    """A task on a silent node that gives up a volume of *new*, which waits for its end even if it
    does not serve or belongs to a third service. Volumes with a `name` are the same in all apps."""
    wanted = set(volumes_of(new.task))
    named = wanted.intersection(map(own_name, new.task.container.mounts))
    silent = (node for node in state.nodes.values() if node.status is NodeStatus.SUSPECT)
    for task in (task for node in silent for task in state.tasks_at(node.name)):
        owner = task.replica.owner.owner
        held = (wanted if owner == app else named).intersection(volumes_of(state.spec_of(task)))
        if held and held.difference(_kept(spec if owner == app else _declared(state, owner), task)):
            return task
    return None


def _declared(state: State, app: AppKey) -> AppSpec | None:
    release = current(state, app)
    return None if release is None else release.spec


def _kept(spec: AppSpec | None, task: Task) -> tuple[str, ...]:
    """The volumes that the service of the task has in *spec*, which is None for a deleted app."""
    service = None if spec is None else by_name(spec).get(task.replica.service)
    return () if service is None or is_off(service) else volumes_of(service.task)


def _why_it_cannot_start(
    state: State,
    old: ServiceSpec,
    tasks: Iterable[Task],
    new: ServiceSpec,
    why_no_node: Callable[[str], str],
) -> str:
    """Why a replica of *new* has no node, whatever else ends; empty if each has one. It needs that
    of its data, if it gets this from *old*."""
    suitability = Suitability(state.nodes)
    if not (new.replicas or new.is_global):
        return ""
    if {*new.task.local_volumes}.isdisjoint(old.task.named_volumes):
        return why_no_node(new.name)
    held = [task for task in tasks if new.is_global or task.replica.number <= new.replicas]
    homes = [state.nodes[task.node] for task in held if task.node is not None]
    reasons = [
        _objection(suitability, new, node, is_open=keeps_data_users(state, node)) for node in homes
    ]
    return next(filter(None, reasons), "")


def _why_no_node(state: State, new: ServiceSpec) -> str:
    """The objection of the first node, if all nodes have one; else empty."""
    suitability, nodes = Suitability(state.nodes), state.nodes.values()
    reasons = [_objection(suitability, new, node, is_open=node.schedulable) for node in nodes]
    return reasons[0] if all(reasons) else ""


def _objection(suitability: Suitability, new: ServiceSpec, node: Node, *, is_open: bool) -> str:
    """Why the node takes no task of the service; empty if it may."""
    if not is_open:
        return f"{node.name} takes no tasks now"
    if node.facts.disk_full:
        return f"the disk of {node.name} is {node.facts.disk_fault}"
    if not suitability.suits(new.task.placement, node.name):
        return f"{node.name} does not satisfy its constraints or platform"
    if not new.task.reservations.fits(node.facts.capacity):
        return f"it reserves more than {node.name} has"
    return ""
