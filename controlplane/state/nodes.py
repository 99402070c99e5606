"""Nodes: registration, status, availability, labels and removal."""

from dataclasses import replace
from typing import Final

from controlplane.state import (
    events,
    forgotten,
    found_volumes,
    indexes,
    newer_copies,
    removed_nodes,
    tasks,
)
from controlplane.state.commands import (
    Answer,
    Applied,
    Refused,
    RegisterNode,
    RemoveNode,
    SetAvailability,
    SetLabels,
    SetNodeStatus,
)
from controlplane.state.events import About
from controlplane.state.own_commands import SetBrake
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Node, Release, State
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from orb.resources import Resources

NODES_MAX: Final = 20_000
"""Nodes in a cluster; one more cannot join."""
JOBS_RULES: Final = 2
"""Since these rules, a drain can have a time limit for jobs."""
JOB_TIMEOUT_RULES: Final = 3
"""Since these rules, a node keeps the length of that limit."""
BRAKED_RULES: Final = 3
"""Since these rules, a release keeps the time for which the brake has held."""
LABELS_PER_NODE_MAX: Final = 200
"""Labels that people may give a node; more are refused."""


def register(state: State, stamp: Stamp, command: RegisterNode) -> Answer:
    """Register a new, returning or changed node. It becomes READY, and keeps settings of people."""
    facts = command.facts
    if not facts.name:
        return Refused("a node must have a name")
    if not is_amount(facts.capacity):
        return Refused(f"{facts.name} claims a negative capacity")
    if forgotten.is_forgotten(state, facts.name, command.certified_at):
        return Refused(f"{facts.name} was removed after its certificate had been created")
    old = state.nodes.get(facts.name)
    if old is None:
        return _join(state, stamp, command)
    back = old.status is not NodeStatus.READY
    node = replace(
        old,
        facts=facts,
        status=NodeStatus.READY,
        status_since=stamp.now if back else old.status_since,
        squeezed=not state.reserved[old.name].fits(facts.capacity),
        certificate_ends=command.certificate_ends,
    )
    if node == old:
        return Applied(changed=False)
    indexes.put_node(state, removed_nodes.with_records(state, node))
    found_volumes.note(state, old, facts)
    newer_copies.announce(state, stamp, old, state.nodes[node.name])
    if back:
        _note_return(state, old, stamp.now)
        _record(state, stamp, "node.ready", node.name, "is back")
    _record_trouble(state, stamp, old, node)
    if node.squeezed and not old.squeezed:
        _record(state, stamp, "node.squeezed", node.name, "has shrunk below what its tasks hold")
    return Applied(number=1)


def _record_trouble(state: State, stamp: Stamp, old: Node, new: Node) -> None:
    if new.facts.trouble and not old.facts.trouble:
        _record(state, stamp, "node.trouble", new.name, f"takes no new tasks: {new.facts.trouble}")
    elif old.facts.trouble and not new.facts.trouble:
        _record(state, stamp, "node.well", new.name, "takes new tasks again: its runtime answers")


def _join(state: State, stamp: Stamp, command: RegisterNode) -> Answer:
    if len(state.nodes) >= NODES_MAX:
        return Refused(f"the cluster has {NODES_MAX} nodes, and no room for more")
    facts = command.facts
    node = Node(
        name=facts.name,
        facts=facts,
        status=NodeStatus.READY,
        status_since=stamp.now,
        joined_at=stamp.now,
        certificate_ends=command.certificate_ends,
    )
    indexes.put_node(state, removed_nodes.with_records(state, node))
    found_volumes.note(state, None, facts)
    _record(state, stamp, "node.joined", node.name, f"has joined from {facts.address}")
    newer_copies.announce(state, stamp, None, state.nodes[node.name])
    return Applied(number=1)


def set_status(state: State, stamp: Stamp, command: SetNodeStatus) -> Answer:
    """Change the status, if it is still the old one."""
    node = state.nodes.get(command.node)
    if node is None:
        return _unknown(command.node)
    if node.status is not command.old:
        return Refused(f"{node.name} is {node.status.name}, not {command.old.name}")
    if node.status is command.new:
        return Applied(changed=False)
    indexes.put_node(state, replace(node, status=command.new, status_since=stamp.now))
    if command.new is NodeStatus.READY:
        _note_return(state, node, stamp.now)
    word = command.new.name.lower()
    why = f": {command.reason}" if command.reason else ""
    _record(state, stamp, f"node.{word}", node.name, f"is {word}{why}")
    return Applied(number=1)


def set_availability(state: State, stamp: Stamp, command: SetAvailability) -> Answer:
    """Cordon, drain or uncordon a node."""
    node = state.nodes.get(command.node)
    if node is None:
        return _unknown(command.node)
    changed = replace(node, availability=command.availability)
    if state.rules >= JOBS_RULES:
        changed = replace(changed, jobs_until=_jobs_until(stamp, node, command))
    if state.rules >= JOB_TIMEOUT_RULES and changed.jobs_until != node.jobs_until:
        length = None if changed.jobs_until is None else command.job_timeout_ms
        changed = replace(changed, job_timeout_ms=length)
    if changed == node:
        return Applied(changed=False)
    indexes.put_node(state, changed)
    if changed.availability is node.availability:
        return Applied(number=1)
    word = command.availability.name.lower()
    _record(state, stamp, f"node.{word}", node.name, f"is {word} by wish of {stamp.author}")
    return Applied(number=1)


def _jobs_until(stamp: Stamp, node: Node, command: SetAvailability) -> Millis | None:
    """Until when a drain waits for jobs. Repeated without a limit, it keeps the previous one."""
    if command.availability is not Availability.DRAINING:
        return None
    if command.job_timeout_ms is None:
        return node.jobs_until
    return Millis(stamp.now + command.job_timeout_ms)


def set_labels(state: State, stamp: Stamp, command: SetLabels) -> Answer:
    """Add and remove labels; removal comes first."""
    node = state.nodes.get(command.node)
    if node is None:
        return _unknown(command.node)
    kept = {key: text for key, text in node.labels.items() if key not in command.remove}
    labels = {**kept, **command.labels}
    if len(labels) > LABELS_PER_NODE_MAX:
        return Refused(f"{node.name} would have more than {LABELS_PER_NODE_MAX} labels")
    if labels == node.labels:
        return Applied(changed=False)
    indexes.put_node(state, replace(node, labels=dict(sorted(labels.items()))))
    _record(state, stamp, "node.labels", node.name, "has other labels")
    return Applied(number=1)


def remove(state: State, stamp: Stamp, command: RemoveNode) -> Answer:
    """Remove a silent node, and refuse its certificate from now on. A replica with volumes there
    continues to wait for it. Repeated, it corrects the time if a clock was ahead."""
    if command.unlisted:
        return _withdraw(state, stamp, command.node)
    node = state.nodes.get(command.node)
    if node is None and command.node in state.forgotten:
        forgotten.note(state, command.node)
        return Applied(number=0)
    if node is None:
        return _unknown(command.node)
    if node.status is NodeStatus.READY:
        return Refused(f"{node.name} answers; only a node that is silent can be removed")
    here = state.tasks_at(node.name)
    tasks.lose_these(state, stamp, here, f"{node.name} was removed")
    removed_nodes.keep(state, state.nodes[node.name])
    indexes.drop_node(state, node.name)
    forgotten.note_node(state, node)
    _record(state, stamp, "node.removed", node.name, "was removed")
    return Applied(number=len(here))


def _withdraw(state: State, stamp: Stamp, name: NodeName) -> Answer:
    if name in state.nodes:
        return Refused(f"{name} is a node of the cluster; remove it with `orbctl forget {name}`")
    if state.rules < forgotten.FORGETTING_RULES:
        return Refused("certificates can be withdrawn once all servers are upgraded")
    forgotten.note(state, name)
    _record(state, stamp, "node.removed", name, "may not join with its present certificates")
    return Applied(number=0)


def set_brake(state: State, stamp: Stamp, command: SetBrake) -> Answer:
    """Pause or resume evictions."""
    if command.on == (state.brake_since is not None):
        return Applied(changed=False)
    if state.brake_since is not None and state.rules >= BRAKED_RULES:
        _note_brake(state, state.brake_since, stamp.now)
    state.brake_since = stamp.now if command.on else None
    kind, what = ("brake.on", "held back") if command.on else ("brake.off", "allowed again")
    why = f": {command.reason}" if command.reason else ""
    events.record(state, stamp, kind, f"evictions are {what}{why}")
    return Applied(number=1)


def _note_brake(state: State, since: Millis, now: Millis) -> None:
    """Add the time of the brake to the rolling releases, whose deadlines do not count it."""
    for release in _rolling(state):
        total = release.braked_ms + max(0, now - max(since, release.status_since))
        noted = replace(release, braked_ms=total, braked_at=now, silent_ms=0)
        state.releases[release.app][release.number] = noted


def _note_return(state: State, node: Node, now: Millis) -> None:
    """Add the silence of a node under the brake to the rolling releases: they may have waited."""
    if state.brake_since is None or state.rules < BRAKED_RULES:
        return
    for release in _rolling(state):
        since = max(state.brake_since, node.status_since, release.status_since)
        total = release.silent_ms + max(0, now - since)
        state.releases[release.app][release.number] = replace(release, silent_ms=total)


def _rolling(state: State) -> list[Release]:
    found = (state.releases.get(app.key, {}).get(app.release) for app in state.apps.values())
    return [one for one in found if one is not None and one.status is ReleaseStatus.ROLLING]


def is_amount(resources: Resources) -> bool:
    """Whether no amount is negative."""
    counts = (resources.milli_cpus, resources.memory_bytes, *resources.devices.values())
    return all(count >= 0 for count in counts)


def _unknown(name: NodeName) -> Refused:
    return Refused(f"there is no node {name}", missing=True)


def _record(state: State, stamp: Stamp, kind: str, node: NodeName, what: str) -> None:
    events.record(state, stamp, kind, f"{node} {what}", About(node=node))
