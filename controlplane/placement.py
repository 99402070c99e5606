"""What the leader needs of a scheduler."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from controlplane.state.commands import Single
from controlplane.state.tables import State
from controlplane.state.view import Gain
from orb.ids import Millis, TaskId


class Placement(Protocol):
    """The result of a scheduler."""

    @property
    def commands(self) -> Sequence[Single]:
        """The commands that assign tasks to nodes."""
        ...

    @property
    def pending(self) -> Mapping[TaskId, str]:
        """Why each task without a node waits, one line each."""
        ...

    @property
    def gains(self) -> Mapping[TaskId, Gain]:
        """Tasks that would be placed clearly better on another node."""
        ...


Schedule = Callable[[State, Millis], Placement]


@dataclass(frozen=True, slots=True)
class EmptyPlacement:
    """The result of a scheduler that failed."""

    commands: Sequence[Single] = ()
    pending: Mapping[TaskId, str] = field(default_factory=dict)
    gains: Mapping[TaskId, Gain] = field(default_factory=dict)
