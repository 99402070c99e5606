"""Finds the registry credentials for a node; they are stored as secrets of an environment."""

from controlplane.state import fillers
from controlplane.state.tables import State
from orb.ids import NodeName, TaskId
from orb.images import host_of, login_name
from orb.lifecycle import Desired


def stored(state: State, environment: str, host: str) -> bytes:
    """The stored login of an environment to a registry; empty if there is none."""
    secret = state.secrets.get((environment, login_name(host)))
    return b"" if secret is None else state.blobs.get(secret.digest, b"")


def for_task(state: State, node: NodeName, number: int, host: str) -> bytes:
    """The login that *node* may use for one of its tasks; empty if there is none.

    A node only gets logins that pull the images of its own running tasks, or that fill their
    volumes.
    """
    task = state.tasks.get(TaskId(number))
    if task is None or task.node != node or task.ended or task.desired is not Desired.RUN:
        return b""
    is_own = host_of(state.spec_of(task).container.image) == host
    if not (is_own or any(host_of(one.image) == host for one in fillers.possible(state, task))):
        return b""
    return stored(state, task.replica.environment, host)
