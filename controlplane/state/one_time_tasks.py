"""Finds the servers among the services that look like one-time tasks (orb.one_time_work).

Servers must come back after the loss of a node, but an import must not run twice.
"""

from collections.abc import Collection

from controlplane.state.tables import Task
from orb.colocation import joined_by
from orb.spec import ServiceSpec


def is_tied(app: Collection[ServiceSpec], spec: ServiceSpec) -> bool:
    """Whether it belongs to each node or to another container, and so returns with them. In the
    network of its node, the agent cannot tell whether it listens."""
    container = spec.task.container
    if spec.is_global or container.networking.mode == "host" or joined_by(container):
        return True
    return any(spec.name in joined_by(one.task.container) for one in app)


def may_listen(task: Task) -> bool:
    """Whether its agent has found ports, and has not ruled out that it uses them."""
    return bool(task.ports) and not task.ports_unused
