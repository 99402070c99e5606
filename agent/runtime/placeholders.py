"""Replaces Docker Swarm's placeholders by the values of a task on this machine."""

import platform
from dataclasses import replace

from orb import placeholders
from orb.work import Assignment


def with_placeholders(assignment: Assignment, node: str) -> Assignment:
    """The task with its placeholders filled in."""
    container = assignment.spec.container
    replica = assignment.replica
    identity = f"{assignment.task:x}"
    values = {
        placeholders.SLOT: str(replica.number),
        "Task.ID": identity,
        "Task.Name": f"{replica.service}.{replica.number}.{identity}",
        "Service.ID": f"{replica.environment}.{replica.app}.{replica.service}",
        "Node.ID": node,
        "Node.Hostname": node,
        "Node.Platform.OS": platform.system().lower(),
        "Node.Platform.Architecture": platform.machine(),
    }
    made = placeholders.with_values(container, values)
    if made is container:
        return assignment
    paths = assignment.paths_to_make
    if paths:
        pairs = zip(container.mounts, made.mounts, strict=True)
        paths = tuple(filled.source for given, filled in pairs if given.source in paths)
    return replace(assignment, spec=replace(assignment.spec, container=made), paths_to_make=paths)
