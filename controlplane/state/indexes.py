"""The derived tables: updated with every change of a record, or rebuilt completely."""

from collections.abc import Hashable
from dataclasses import replace
from typing import Final

from controlplane.state import blobs, claims
from controlplane.state.drafts import changed
from controlplane.state.records import TAKEN, Use
from controlplane.state.tables import App, Node, Replica, Service, SpecKey, State, Task
from orb.colocation import ties_of
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import NodeStatus, TaskState
from orb.resources import Resources
from orb.work import BoundPort

ROUTES_GONE_MAX: Final = 10_000
"""Deleted services with a row in `routed_at`; beyond that, all such rows are dropped."""
DISKS_RULES: Final = 3
"""Since these rules, a volume on a disk (`type: ext4`) ties a replica to its node like a folder.
Also, a service that is being removed leads no added replicas to its data."""


def put_task(state: State, task: Task) -> None:
    """Store a new or changed task and update derived tables. Its spec and node must exist."""
    old = state.tasks.get(task.id)
    state.tasks[task.id] = task
    if old is None:
        _link(state, task)
    elif task.id in state.unplaced and task.state is not TaskState.NEW:
        del state.unplaced[task.id]
    held = None if old is None or old.node is None or old.ended else old.node
    holds = None if task.node is None or task.ended else task.node
    if held != holds:
        _let_go(state, task, held)
        _hold(state, task, holds)
    elif holds is not None and old is not None and old.desired is not task.desired:
        state.assigned_at[holds] = state.index
    if (task.ports or (old is not None and old.ports)) and _answers(old) != _answers(task):
        touch_route(state, task.replica.owner)
    if task.beside:
        _touch_joined(state, task.replica.owner)


def drop_task(state: State, task: Task) -> None:
    """Delete a task, and its spec if it is no longer used."""
    del state.tasks[task.id]
    _forget(state.tasks_of_replica, task.replica, task.id)
    state.unplaced.pop(task.id, None)
    if not task.ended:
        _let_go(state, task, task.node)
    if may_serve(task):
        touch_route(state, task.replica.owner)
    if task.beside:
        _touch_joined(state, task.replica.owner)
    _let_go_of_spec(state, spec_key(task))


def move_task(state: State, task: Task, revision: int) -> None:
    """Change the revision of an ended task; the spec of that revision must exist."""
    moved = changed(task, revision=revision)
    state.tasks[task.id] = moved
    key = spec_key(moved)
    state.tasks_of_spec[key] = state.tasks_of_spec.get(key, 0) + 1
    _let_go_of_spec(state, spec_key(task))


def _let_go_of_spec(state: State, key: SpecKey) -> None:
    """Remove a task's reference to its spec, and delete it after the last one."""
    state.tasks_of_spec[key] -= 1
    if not state.tasks_of_spec[key]:
        del state.tasks_of_spec[key]
        drop_unused_spec(state, key)


def drop_unused_spec(state: State, key: SpecKey) -> None:
    """Delete a task spec that no task runs and no service has as its newest or open one."""
    service = state.services.get(key[0])
    wanted = service is not None and key[1] in {service.revision, service.opened}
    if key in state.specs and key not in state.tasks_of_spec and not wanted:
        spec = state.specs.pop(key)
        blobs.let_go(state, blobs.of_task(spec), blobs.configs_of_task(spec))
        _forget(state.revisions_of_service, *key)


def put_service(state: State, service: Service) -> None:
    """Store a new or changed service, with the spec of its tasks."""
    old = state.services.get(service.key)
    state.services[service.key] = service
    state.services_of_app.setdefault(service.key.owner, {})[service.key.service] = None
    if (service.key, service.revision) not in state.specs:
        blobs.refer(state, blobs.of_task(service.spec.task))
    state.specs[service.key, service.revision] = service.spec.task
    state.revisions_of_service.setdefault(service.key, {})[service.revision] = None
    if old is not None:
        _disclaim(state, old)
        drop_unused_spec(state, (old.key, old.revision))
        drop_unused_spec(state, (old.key, old.opened))
    _claim(state, service)
    touch_route(state, service.key)
    _touch_joined(state, service.key)


def drop_service(state: State, service: Service) -> None:
    """Delete a service and its replicas. Its tasks stay with their specs until they are reaped."""
    for replica in state.replicas_in(service.key):
        drop_replica(state, replica.key)
    del state.services[service.key]
    _disclaim(state, service)
    touch_route(state, service.key)
    _touch_joined(state, service.key)
    _forget_routes_gone(state)
    _forget(state.services_of_app, service.key.owner, service.key.service)
    drop_unused_spec(state, (service.key, service.revision))
    drop_unused_spec(state, (service.key, service.opened))


def put_app(state: State, app: App) -> None:
    """Store an app with a new release. A removed service that returns gets its ports back."""
    old = state.apps.get(app.key)
    for name in () if old is None else old.outgoing:
        touch_route(state, ServiceKey(*app.key, name))
    state.apps[app.key] = app


def tie(state: State, app: AppKey) -> None:
    """Update the ties between the services of an app, or drop them if it is gone."""
    names = state.services_of_app.get(app, ())
    specs = (state.services[ServiceKey(*app, name)].spec for name in names)
    is_new = state.rules >= DISKS_RULES
    outgoing = state.apps[app].outgoing if is_new and app in state.apps else ()
    ties = ties_of(specs, disks=is_new, outgoing=outgoing)
    if ties is None:
        state.ties.pop(app, None)
    else:
        state.ties[app] = ties


def put_replica(state: State, replica: Replica) -> None:
    """Store a new or changed replica."""
    state.replicas[replica.key] = replica
    state.replicas_of_service.setdefault(replica.key.owner, {})[replica.key.number] = None


def drop_replica(state: State, key: ReplicaKey) -> None:
    """Delete a replica, but not its tasks."""
    del state.replicas[key]
    _forget(state.replicas_of_service, key.owner, key.number)


def put_node(state: State, node: Node) -> None:
    """Store a new or changed node."""
    old = state.nodes.get(node.name)
    state.nodes[node.name] = node
    state.reserved.setdefault(node.name, Resources())
    _note_left(state, node.name, () if old is None else old.left, node.left)
    _note_used(state, node.name, () if old is None else old.used, node.used)
    _count_volumes(state, () if old is None else old.facts.volumes, node.facts.volumes)
    if old is not None and old.blocks != node.blocks:
        state.assigned_at[node.name] = state.index
    if old is not None and _reached_at(old) != _reached_at(node):
        for task_id in state.tasks_on_node.get(node.name, ()):
            if may_serve(state.tasks[task_id]):
                touch_route(state, state.tasks[task_id].replica.owner)


def drop_node(state: State, name: NodeName) -> None:
    """Delete a node. All its tasks must have ended."""
    node = state.nodes.pop(name)
    _note_left(state, name, node.left, ())
    _note_used(state, name, node.used, ())
    _count_volumes(state, node.facts.volumes, ())
    state.reserved.pop(name, None)
    state.assigned_at.pop(name, None)


def _note_left(state: State, node: NodeName, old: tuple[str, ...], new: tuple[str, ...]) -> None:
    if old is not new:
        before, after = (
            dict.fromkeys(one.partition(" ")[0] for one in left) for left in (old, new)
        )
        for name in before:
            if name not in after:
                _forget(state.left_on, name, node)
        for name in after:
            state.left_on.setdefault(name, {})[node] = None


def _note_used(state: State, node: NodeName, old: tuple[Use, ...], new: tuple[Use, ...]) -> None:
    if old is not new:
        for use in old:
            del state.used_on[use.key]
        state.used_on.update((use.key, (node, use)) for use in new)
        state.taken_on.pop(node, None)
        if marks := {use.key: None for use in new if use.key.endswith(TAKEN)}:
            state.taken_on[node] = marks


def _count_volumes(state: State, old: tuple[str, ...], new: tuple[str, ...]) -> None:
    if old is not new:
        counts = state.nodes_with_volume
        for volume in dict.fromkeys(old):
            if others := counts.pop(volume, 1) - 1:
                counts[volume] = others
        for volume in dict.fromkeys(new):
            counts[volume] = counts.get(volume, 0) + 1


def spec_key(task: Task) -> SpecKey:
    """The key of the task's spec."""
    return task.replica.owner, task.revision


def served_by(task: Task | None) -> tuple[BoundPort, ...]:
    """The ports where the task answers if its node does; empty if it should get no requests."""
    return task.ports if task is not None and task.ready and task.wanted else ()


def may_serve(task: Task | None) -> tuple[BoundPort, ...]:
    """The ports of a task that was ready once, for use if no task of its service is ready."""
    if task is None or not task.wanted or task.state is not TaskState.RUNNING:
        return ()
    return task.ports if task.ready or task.served_since is not None else ()


def _answers(task: Task | None) -> tuple[tuple[BoundPort, ...], tuple[BoundPort, ...]]:
    return served_by(task), may_serve(task)


def touch_route(state: State, service: ServiceKey) -> None:
    """Mark the route of the service as changed. While a release removes services of the app, that
    may affect the routes of others too."""
    owner, keys = service.owner, [service]
    app = state.apps.get(owner)
    if app is not None and app.outgoing and state.routed_whole != (state.index, owner):
        keys += [ServiceKey(*owner, name) for name in state.services_of_app.get(owner, ())]
        state.routed_whole = (state.index, owner)
    for key in keys:
        state.routed_at.pop(key, None)
        state.routed_at[key] = state.index


def _touch_joined(state: State, service: ServiceKey) -> None:
    """Mark the routes of the services that this one joins: their tasks may wait for it."""
    ties = state.ties.get(service.owner)
    for name in () if ties is None else ties.follows.get(service.service, ()):
        touch_route(state, ServiceKey(*service.owner, name))


def rebuild(state: State) -> None:
    """Rebuild all derived tables."""
    state.tasks_of_replica = {}
    state.tasks_on_node = {}
    state.tasks_of_spec = {}
    state.unplaced = {}
    state.replicas_of_service = {}
    state.services_of_app = {}
    state.revisions_of_service = {}
    state.reserved = {name: Resources() for name in state.nodes}
    state.assigned_at = dict.fromkeys(state.nodes, state.index)
    state.places, state.published, state.hosted = {}, {}, {}
    blobs.count(state)
    for service in state.services.values():
        state.services_of_app.setdefault(service.key.owner, {})[service.key.service] = None
        _claim(state, service)
    state.left_on, state.used_on, state.taken_on, state.nodes_with_volume = {}, {}, {}, {}
    for node in state.nodes.values():
        _note_left(state, node.name, (), node.left)
        _note_used(state, node.name, (), node.used)
        _count_volumes(state, (), node.facts.volumes)
    state.ties = {}
    for app in state.services_of_app:
        tie(state, app)
    for key, revision in state.specs:
        state.revisions_of_service.setdefault(key, {})[revision] = None
    for replica in state.replicas.values():
        put_replica(state, replica)
    tasks, state.tasks = state.tasks, {}
    for task in tasks.values():
        put_task(state, task)
    state.routed_at = dict.fromkeys(state.services, state.index)
    state.routes_forgotten_at = state.secret_forgotten_at = state.index


def _claim(state: State, service: Service) -> None:
    if service.place:
        state.places[service.place] = service.key
    for port in claims.ports_of(service):
        state.published.setdefault(port, {})[service.key] = None
    for rule in service.spec.ingress:
        users = state.hosted.setdefault(rule.host, {})
        users[service.key] = (*users.get(service.key, ()), rule)


def _disclaim(state: State, service: Service) -> None:
    if service.place:
        del state.places[service.place]
    for port in claims.ports_of(service):
        _forget(state.published, port, service.key)
    for host in claims.hosts_of(service.spec):
        _forget(state.hosted, host, service.key)


def _reached_at(node: Node) -> tuple[bool, str]:
    return node.status is NodeStatus.READY, node.facts.address


def _forget_routes_gone(state: State) -> None:
    if len(state.routed_at) > len(state.services) + ROUTES_GONE_MAX:
        kept = {key: at for key, at in state.routed_at.items() if key in state.services}
        state.routed_at, state.routes_forgotten_at = kept, state.index


def _link(state: State, task: Task) -> None:
    state.tasks_of_replica.setdefault(task.replica, {})[task.id] = None
    key = spec_key(task)
    state.tasks_of_spec[key] = state.tasks_of_spec.get(key, 0) + 1
    if task.state is TaskState.NEW:
        state.unplaced[task.id] = None


def _hold(state: State, task: Task, node: NodeName | None) -> None:
    if node is None:
        return
    state.tasks_on_node.setdefault(node, {})[task.id] = None
    state.reserved[node] += state.spec_of(task).reservations
    state.assigned_at[node] = state.index


def _let_go(state: State, task: Task, node: NodeName | None) -> None:
    if node is None:
        return
    _forget(state.tasks_on_node, node, task.id)
    state.reserved[node] -= state.spec_of(task).reservations
    state.assigned_at[node] = state.index
    here = state.nodes[node]
    if here.squeezed and state.reserved[node].fits(here.facts.capacity):
        state.nodes[node] = replace(here, squeezed=False)


def _forget[K: Hashable, V: Hashable, R](table: dict[K, dict[V, R]], key: K, item: V) -> None:
    """Remove *item*, and the row if it becomes empty."""
    row = table[key]
    del row[item]
    if not row:
        del table[key]
