"""Refuses a release that would stop a service for a successor that cannot start.

A removed service serves until its release is done. If another one takes over its data or its ports
on the nodes, as after a rename, it must stop before that. So the successor must find a place first.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache

from controlplane.api.look import option_for
from controlplane.api.successor_places import Places
from controlplane.routing.sleepers import wakes
from controlplane.state.cordons import keeps_data_users
from controlplane.state.diffs import by_name
from controlplane.state.exclusive import successors
from controlplane.state.former_revisions import is_off, outgoing, own_name, sharers, volumes_of
from controlplane.state.kept_databases import may_be_kept
from controlplane.state.releases import current
from controlplane.state.scaling import TURNED_OFF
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
    running, places = cache(lambda: sharers(state, beside, spec)), Places(state, app, spec)
    for old in now:
        if old.key.service in stay:
            continue
        _check_kept(state, old, beside, spec)
        is_braked = state.brake_since is not None
        silent = next(_serving(state, old, NodeStatus.SUSPECT), None) if is_braked else None
        homes = _homes(state, old)
        for new in successors(state, old.spec, beside, spec) if homes or silent else ():
            awaited = silent or (_silent_holder(state, app, spec, new) if is_braked else None)
            if awaited and (new.replicas or new.is_global):
                why = f"{awaited.node} and most other nodes do not answer"
                raise _refusal(state, old, new, why, "wait until they do; ")
            if why := _why_it_cannot_start(places, old.spec, homes, new):
                raise _refusal(state, old, new, why)
        if homes and len(running()) < len(beside):
            _check_switched_on(places, old, running())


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


def _check_switched_on(places: Places, old: Service, running: Mapping[str, ServiceSpec]) -> None:
    """Raises Conflict if *old* stops for a service that is switched on, and no node could take
    that. Any node counts, because it may have data of its own there."""
    state = places.state
    for new in successors(state, old.spec, running, places.spec):
        if ServiceKey(*old.key.owner, new.name) in state.services and new.name not in running:
            reasons = [
                places.objection(new, one, is_open=_may_take(state, one))
                for one in state.nodes.values()
                if places.suitability.suits(new.task.placement, one.name)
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


def _homes(state: State, service: Service) -> list[tuple[int, Node | None]]:
    """The replicas that serve, fail their check for now, or that a request would start, each with
    its node. Those on silent nodes are down anyway."""
    replicas = state.replicas_in(service.key)
    tasks = (task for one in replicas for task in state.tasks_in(one.key))
    had = (task for task in tasks if task.wanted and (task.ready or task.served_since))
    found = [(task.replica.number, task.node) for task in had]
    if not found and wakes(state, service):
        found = [(1, next((one.home for one in replicas if one.key.number == 1), None))]
    nodes = ((number, None if name is None else state.nodes.get(name)) for number, name in found)
    return [(n, node) for n, node in nodes if node is None or node.status is NodeStatus.READY]


def _why_it_cannot_start(
    places: Places, old: ServiceSpec, homes: Iterable[tuple[int, Node | None]], new: ServiceSpec
) -> str:
    """Why a replica of *new* has no node, whatever else ends; empty if each has one. It needs that
    of its data, if it gets this from *old*."""
    if not (new.replicas or new.is_global):
        return ""
    if {*new.task.local_volumes}.isdisjoint(old.task.named_volumes):
        return places.why_no_node(new)
    for number, node in homes:
        if node is not None and (new.is_global or number <= new.replicas):
            if why := places.objection(new, node, is_open=keeps_data_users(places.state, node)):
                return why
            places.promise(new, node)
    return ""
