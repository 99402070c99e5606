"""The life of a task: its states, and the transitions that each actor may make."""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final


class Desired(IntEnum):
    """The desired state of a task. `TaskState` is the observed one."""

    RUN = 1
    STOP = 2


class TaskState(IntEnum):
    """The progress of a task. It never goes back: a stopped task is never started again."""

    NEW = 1
    """It has no node yet."""
    ASSIGNED = 2
    """It has a node and a reservation there; the agent has not acknowledged it yet."""
    PREPARING = 3
    """The agent prepares the image, volumes and files."""
    STARTING = 4
    """The container is being created or started."""
    RUNNING = 5
    """The process runs; whether it may get traffic is the flag `ready`."""
    STOPPING = 6
    """It was told to stop and has its grace period."""
    STOPPED = 7
    """It ended as intended: stopped on request, or a job that exited with 0."""
    FAILED = 8
    """It ended or failed to start unexpectedly; `message` has the reason."""
    LOST = 9
    """Its node is gone or never accepted it: its fate is unknown."""


TERMINAL: Final = frozenset({TaskState.STOPPED, TaskState.FAILED, TaskState.LOST})
"""States in which a task holds no reservation and never changes again."""


RUN: Final = Desired.RUN
RUNNING: Final = TaskState.RUNNING
"""Constants for loops over all tasks: access through the enum takes longer."""


class Actor(IntEnum):
    """The actors that change the state of a task."""

    SCHEDULER = 1
    AGENT = 2
    RECONCILER = 3


_S = TaskState
_LIVE_ON_NODE: Final = (_S.ASSIGNED, _S.PREPARING, _S.STARTING, _S.RUNNING, _S.STOPPING)

MOVES: Final[Mapping[Actor, frozenset[tuple[TaskState, TaskState]]]] = {
    Actor.SCHEDULER: frozenset({(_S.NEW, _S.ASSIGNED)}),
    # An agent reports only the newest state it has seen, so it may skip states but never go back.
    Actor.AGENT: frozenset(
        (old, new)
        for old in _LIVE_ON_NODE
        for new in (_S.PREPARING, _S.STARTING, _S.RUNNING, _S.STOPPING, _S.STOPPED, _S.FAILED)
        if old < new
    ),
    # A reconciler cancels tasks without a node, and declares tasks lost whose node is gone, or
    # failed if their work must not be repeated.
    Actor.RECONCILER: frozenset(
        {
            (_S.NEW, _S.STOPPED),
            *((old, new) for old in _LIVE_ON_NODE for new in (_S.LOST, _S.FAILED)),
        }
    ),
}
"""The permitted transitions by actor; `apply` refuses all others."""


def may_move(actor: Actor, old: TaskState, new: TaskState) -> bool:
    """Whether *actor* may change a task from *old* to *new*."""
    return (old, new) in MOVES[actor]


class NodeStatus(IntEnum):
    """The verdict on a node, from its heartbeats."""

    READY = 1
    SUSPECT = 2
    """Three heartbeats missed: no new tasks or requests; stateless replicas get stand-ins."""
    DOWN = 3
    """Silent for so long that its tasks are declared lost."""


class Availability(IntEnum):
    """The work that users permit on a node."""

    ACTIVE = 1
    CORDONED = 2
    """No new tasks; existing ones stay."""
    DRAINING = 3
    """No new tasks; existing ones are replaced on other nodes before they stop."""


class ReleaseStatus(IntEnum):
    """The progress of a release."""

    ROLLING = 1
    DONE = 2
    FAILED = 3
    SUPERSEDED = 4
    """A newer release of the app replaced this one before it was done."""
    PAUSED = 5
    """Nothing changes until a user resumes it or creates another release."""
