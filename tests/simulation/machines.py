"""A simulated machine: its containers, its engine, and the duration of their work."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from orb.ids import Millis
from orb.lifecycle import Desired, TaskState
from orb.work import Assignment, BoundPort, Report, must_end_before
from tests.simulation.clockwork import Deed
from tests.simulation.features import HOLLOW, unnamed_volumes

HOST_PORTS: Final = range(32_768, 60_000)
"""The range of the containers' published ports."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """The duration of each step on a machine, from a minimum to a maximum, in milliseconds."""

    net: tuple[int, int] = (1, 5)
    pull: tuple[int, int] = (100, 1_500)
    look: tuple[int, int] = (5, 40)
    """For an image that already exists."""
    start: tuple[int, int] = (100, 600)
    ready: tuple[int, int] = (0, 1_500)
    stop: tuple[int, int] = (50, 4_000)
    short: tuple[int, int] = (200, 2_000)
    """From the start of a container that fails early to its end."""
    late: tuple[int, int] = (4_000, 9_000)
    """The same for one that fails late, after it has been ready."""
    flush: tuple[int, int] = (20, 80)
    reconnect: tuple[int, int] = (100, 1_500)


@dataclass(slots=True)
class Container:
    """One task on a machine: its desired, reported and actual state."""

    assignment: Assignment
    desired: Desired | None
    state: TaskState = TaskState.ASSIGNED
    prepared: bool = False
    started: bool = False
    running: bool = False
    ready: bool = False
    exit_code: int | None = None
    message: str = ""
    image_missing: bool = False
    fell: bool = False
    """Whether it ended with its machine."""
    started_at: Millis | None = None
    finished_at: Millis | None = None
    epoch: int = 0
    """Counts the steps: a step that was planned before the last change is dropped."""

    def blocks(self, younger: Assignment, others: Iterable[Container]) -> bool:
        """Whether it must end before that task starts."""
        beside = [
            one.assignment.spec
            for one in (others if self.desired is Desired.STOP and self.running else ())
            if one.assignment.replica.owner == younger.replica.owner
            if one.assignment.replica != self.assignment.replica
            if one.running or (one.finished_at or 0) > (self.started_at or 0)
        ]
        waits = partial(must_end_before, self.assignment, self.desired, younger, self.keeps, ())
        return all(map(waits, beside)) if beside else waits()

    def end(self, code: int, now: Millis) -> None:
        """End its process with an exit code."""
        self.running, self.exit_code, self.finished_at = False, code, now

    def lacks_sidecar(self, others: Iterable[Container]) -> bool:
        """Whether only a container that joins it can serve its port, and none runs."""
        return self.assignment.spec.container.image.startswith(HOLLOW) and not any(
            other.running and self.assignment.task in other.assignment.beside.values()
            for other in others
        )

    @property
    def report(self) -> Report:
        """The complete state, as an agent reports it."""
        return Report(
            task=self.assignment.task,
            state=self.state,
            ready=self.ready and self.state is TaskState.RUNNING,
            message=self.message,
            exit_code=self.exit_code,
            image_missing=self.image_missing,
            unseen=self.fell,
            started_at=self.started_at,
            finished_at=self.finished_at,
            keeps=self.keeps if self.started else None,
            container_id=f"c{self.assignment.task}" if self.started else "",
            ports=self._ports if self.started else (),
        )

    @property
    def keeps(self) -> tuple[str, ...]:
        """The folders with data in unnamed volumes."""
        return unnamed_volumes(self.assignment.spec.container)

    @property
    def _ports(self) -> tuple[BoundPort, ...]:
        number = HOST_PORTS[self.assignment.task % len(HOST_PORTS)]
        return tuple(
            BoundPort(container=port.target, host=number, address="10.0.0.1")
            for port in self.assignment.spec.ports
        )


@dataclass(slots=True)
class Engine:
    """A simulated engine. Containers run on while it hangs or refuses; their agent gets no answer,
    or an error."""

    hangs: bool = False
    refuses: str = ""
    """The error for requests to create a container; empty: none."""
    _asked: list[Deed] = field(default_factory=list)
    """Requests without an answer."""

    def answer(self, deed: Deed) -> None:
        """Run *deed* once the engine responds."""
        if self.hangs:
            self._asked.append(deed)
        else:
            deed()

    def well(self) -> None:
        """Let the engine respond again, first to the waiting requests."""
        self.hangs, self.refuses = False, ""
        asked, self._asked = self._asked, []
        for deed in asked:
            deed()
