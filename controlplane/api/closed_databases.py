"""Finds the databases on silent nodes that may have ended while their network still answers.

This changes only what people see. Such a database is still kept: a closed port does not show that
it has stopped writing.
"""

import re
from collections.abc import Collection, Iterator
from typing import Final

from controlplane.api.look import Look
from controlplane.dispatcher.answering_ports import Ports
from controlplane.state.database_ports import default_ports
from controlplane.state.kept_databases import is_kept, why_kept
from controlplane.state.tables import State, Task
from orb.colocation import service_in
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from orb.spec import TaskSpec

_NUMBER: Final = re.compile(r"(?<![\d.])\d{2,5}(?![\d.])", re.ASCII)


def shows_ready(look: Look, task: Task) -> bool:
    """Whether it was last reported as ready, and other nodes do not find its own port closed."""
    ports = _seen(look, task)
    return task.ready and not (ports and _own_closed(look.state, task, ports))


def doubt_about(look: Look, task: Task) -> str:
    """What a person must know after the name of such a database; empty for any other task."""
    ports = _seen(look, task)
    if ports is None:
        return ""
    if closed := _own_closed(look.state, task, ports):
        what = f"no longer accepts connections at {_named(closed)}"
    elif _may_be_another_program(look.state, task, ports):
        what = "may no longer accept connections at its own port"
    else:
        return ""
    return (
        f"{what} on {task.node}, whose agent does not answer; it may still write, so it is not "
        f"replaced while its network answers ({_named(ports.open)}); start that agent, or switch "
        f"{task.node} off"
    )


def kept_on(look: Look, node: NodeName) -> Iterator[str]:
    """What a person must know about each database that is kept although its node is down."""
    state = look.state
    for task in state.tasks_at(node) if state.nodes[node].status is NodeStatus.DOWN else ():
        if is_kept(state, task, look.now):
            name, doubt = f"{task.replica.app}.{task.replica.name}", doubt_about(look, task)
            yield f"{name} {doubt}" if doubt else why_kept(name, node, answers=True)


def _seen(look: Look, task: Task) -> Ports | None:
    """What other nodes have seen, unless its own agent knows better."""
    if task.id not in look.ports or task.node is None or task.ended:
        return None
    node = look.state.nodes.get(task.node)
    return look.ports[task.id] if node and node.status is not NodeStatus.READY else None


def _own_closed(state: State, task: Task, ports: Ports) -> Collection[int]:
    """The ports that may be its own, if all are closed. An image names its default port also if
    the database uses another, so without sidecars only one that has answered before counts."""
    spec = state.spec_of(task)
    usual = default_ports(spec)
    if ports.open & usual:
        return set()
    if stopped := ports.former & usual:
        return stopped
    own = usual | _mentioned(spec)
    if ports.open & own or not _shares_network(state, task):
        return set()
    return ports.former & own or ports.closed & own


def _may_be_another_program(state: State, task: Task, ports: Ports) -> bool:
    """Whether the answers may not be its own. A sidecar that was removed still runs there."""
    spec = state.spec_of(task)
    usual = default_ports(spec)
    if ports.open & usual:
        return False
    is_unexplained = bool(ports.closed & usual) and not ports.open & _mentioned(spec)
    return is_unexplained or _shares_network(state, task)


def _mentioned(spec: TaskSpec) -> set[int]:
    """The numbers in its command and variables: one of them may replace the default port."""
    one = spec.container
    texts = (*(one.entrypoint or ()), *(one.command or ()), *one.environment.values())
    return {int(number) for text in texts for number in _NUMBER.findall(text)}


def _shares_network(state: State, task: Task) -> bool:
    """Whether it has joined the network of another container, or one has joined its own."""
    near = state.tasks_at(task.node) if task.node else ()
    joiners = (one for one in near if task.id in one.beside)
    return bool(_joined(state, task)) or any(
        _joined(state, one) == task.replica.service for one in joiners
    )


def _joined(state: State, task: Task) -> str:
    return service_in(state.spec_of(task).container.networking.mode)


def _named(ports: Collection[int]) -> str:
    return f"port{'s' * (len(ports) > 1)} {', '.join(map(str, sorted(ports)))}"
