"""Renames a node in all records, so that replicas still find their data there."""

from dataclasses import replace
from typing import Final

from controlplane.state import events, forgotten, indexes, tasks
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.commands import Answer, Applied, Refused, RenameNode
from controlplane.state.events import About
from controlplane.state.kept_databases import is_on_each_node
from controlplane.state.left_room import with_node_names
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Node, Replica, State
from orb.data_folders import database_mounts
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import NodeStatus

FORMER_NAMES_MAX: Final = 5
"""Former names that are stored for a node; the oldest are dropped first."""
REMOVED: Final = "(removed)"
"""Marks the records of a removed node once another one takes its name. That one must not count as
asked for a folder, which it may have. No node can have such a name."""


def rename(state: State, stamp: Stamp, command: RenameNode) -> Answer:
    """Rename a silent node. Its tasks are lost, and its certificate is refused from now on."""
    old, new = command.node, command.name
    node = state.nodes.get(old)
    if node is None and _present_name(state, old) == new:
        return Applied(changed=False)
    if node is None:
        return Refused(f"there is no node {old}", missing=True)
    if why := _why_taken(state, old, new) or _why_too_old(state, node) or _why_in_use(state, node):
        return Refused(why)
    tasks.lose_these(state, stamp, state.tasks_at(old), f"{old} was renamed to {new}")
    renamed = _with_name(state.nodes[old], new)
    indexes.drop_node(state, old)
    indexes.put_node(state, renamed)
    for name in (old, new):
        state.removed_nodes.pop(name, None)
    _rename_in_records(state, {old: new, new: NodeName(f"{new}{REMOVED}")})
    forgotten.note_node(state, node)
    what = f"{old} was renamed to {new} by wish of {stamp.author}"
    events.record(state, stamp, "node.renamed", what, About(node=new))
    return Applied(number=1)


def _present_name(state: State, former: str) -> NodeName | None:
    """The node that had this name, unless another one has it now."""
    nodes = () if former in state.nodes else reversed(state.nodes.values())
    return next((node.name for node in nodes if former in node.former_names), None)


def why_refused(state: State, former: str) -> str:
    """What to tell of an agent whose certificate is from before a rename; else empty."""
    if (node := state.nodes.get(NodeName(former))) is not None and node.former_names:
        return (
            f"an agent has called with a certificate of an earlier node {former}. If its machine "
            f"is the one that was renamed from {node.former_names[-1]} to {former}, it needs a new "
            f"one: `orbctl init --renew --node {former}`. Otherwise stop it"
        )
    if (name := _present_name(state, former)) is None:
        return ""
    return (
        f"{former} was renamed to {name}, but an agent has called with the old name in the last "
        "minute: if it still has that name, follow `Add and remove nodes` in docs/install.md"
    )


def _why_taken(state: State, old: NodeName, new: NodeName) -> str:
    if new == old:
        return f"{old} has that name already"
    tied = (key for key, one in state.replicas.items() if new in _nodes_with_data(one))
    key = min(tied, default=None)
    if new in state.nodes and key is not None:
        return f"there is a node {new} already; choose another name. {_named(key)} has data there"
    if new in state.nodes:
        return (
            f"there is a node {new} already; choose another name. If it is the machine of {old} "
            f"and has no newer data, stop its agent and run `orbctl forget {new}` first"
        )
    if key is not None:
        return f"{_named(key)} has had its data on a removed node {new}; choose another name"
    return ""


def _nodes_with_data(replica: Replica) -> tuple[NodeName | None, ...]:
    return replica.home, replica.bound, replica.returns_to


def _why_too_old(state: State, node: Node) -> str:
    if has_first_agent(state, node.name) and node.facts.runtime == "docker" and node.facts.volumes:
        return (
            f"the agent of {node.name} runs Orb 0.1, and would start with empty volumes under "
            "another name; upgrade it, and let it connect with the old name first"
        )
    return ""


def _why_in_use(state: State, node: Node) -> str:
    if node.status is NodeStatus.READY:
        return f"{node.name} answers; stop its agent first, and wait until the node is not ready"
    for task in state.tasks_at(node.name):
        # On a file server, a replacement would destroy its files.
        if database_mounts(state.spec_of(task)) and not is_on_each_node(state, task):
            return (
                f"the database {_named(task.replica)} may still run on {node.name}; start the "
                "agent with the old name, and scale the service to 0 first"
            )
    return ""


def _named(key: ReplicaKey) -> str:
    return f"{key.app}.{key.name}"


def _with_name(node: Node, name: NodeName) -> Node:
    """The node gets new address blocks, as after a removal: its containers are gone."""
    former = (*(one for one in node.former_names if one != name), node.name)
    return replace(
        node,
        name=name,
        facts=replace(node.facts, name=name),
        former_names=former[-FORMER_NAMES_MAX:],
        blocks=(),
        certificate_ends=None,
    )


def _rename_in_records(state: State, names: dict[NodeName, NodeName]) -> None:
    """Ended tasks count too: they show where a replica has had its data and has done its work."""

    def one(node: NodeName | None) -> NodeName | None:
        return node and names.get(node, node)

    def each(nodes: tuple[NodeName, ...]) -> tuple[NodeName, ...]:
        return tuple(names.get(node, node) for node in nodes)

    def paths(pairs: tuple[tuple[NodeName, str], ...]) -> tuple[tuple[NodeName, str], ...]:
        return tuple((names.get(node, node), path) for node, path in pairs)

    old = names.keys()
    for task in [t for t in state.tasks.values() if t.node in old or not old.isdisjoint(t.avoid)]:
        indexes.put_task(state, replace(task, node=one(task.node), avoid=each(task.avoid)))
    for replica in [r for r in state.replicas.values() if any(n in old for n in _all_nodes(r))]:
        renamed = replace(
            replica,
            home=one(replica.home),
            bound=one(replica.bound),
            returns_to=one(replica.returns_to),
            failed_on=each(replica.failed_on),
            lacks=each(replica.lacks),
            made_paths=paths(replica.made_paths),
            found_paths=paths(replica.found_paths),
        )
        indexes.put_replica(state, renamed)
    for app in [each_app for each_app in state.apps.values() if each_app.left_room]:
        state.apps[app.key] = with_node_names(app, names)


def _all_nodes(replica: Replica) -> tuple[NodeName | None, ...]:
    with_paths = dict(replica.made_paths + replica.found_paths)
    return (*_nodes_with_data(replica), *replica.failed_on, *replica.lacks, *with_paths)
