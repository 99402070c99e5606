"""Chooses the next action for a task from the desired and the observed state. Pure functions."""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final, Protocol

from orb.lifecycle import TERMINAL, Desired, TaskState

EXIT_SIGNAL_BASE: Final = 128
"""The exit code of a command that was ended by a signal is this plus the signal's number."""
SIGNAL_NAMES: Final = {
    1: "SIGHUP",
    2: "SIGINT",
    3: "SIGQUIT",
    4: "SIGILL",
    6: "SIGABRT",
    7: "SIGBUS",
    8: "SIGFPE",
    9: "SIGKILL",
    11: "SIGSEGV",
    13: "SIGPIPE",
    15: "SIGTERM",
}
EXIT_KILLED: Final = EXIT_SIGNAL_BASE + 9
ENDED_IN_START: Final = "the container ended before its `post_start` was seen to succeed"
"""Why a task fails whose start was broken off: its commands cannot run any more."""
_OUT_OF_MEMORY: Final = "killed: it used more memory than its limit"


class Container(Protocol):
    """The state of a task's container, as far as these functions need it; `Running` implements
    it."""

    @property
    def started(self) -> bool:
        """Whether the container was ever started."""
        ...

    @property
    def running(self) -> bool:
        """Whether the container is running."""
        ...

    @property
    def exit_code(self) -> int | None:
        """The exit code, once the container has ended."""
        ...

    @property
    def oom_killed(self) -> bool:
        """Whether the kernel killed a process of it because of its memory limit."""
        ...

    @property
    def stopped(self) -> bool | None:
        """Whether something outside of Orb, such as the end of the engine, stopped it; None:
        unknown."""
        ...

    @property
    def error(self) -> str:
        """The runtime's error message about the end."""
        ...


class Phase(IntEnum):
    """How far a task has come on this machine."""

    FRESH = 1
    """Nothing exists yet."""
    PREPARED = 2
    """The image and the volumes exist."""
    CREATED = 3
    """The container exists and was never started."""
    RUNNING = 4
    EXITED = 5
    """The container has ended; the final state of the task is not decided yet."""
    VANISHED = 6
    """The container ran and was then removed by someone else."""
    ENDED = 7
    """The final state of the task is decided."""


class Step(IntEnum):
    """The next action for a task."""

    PREPARE = 1
    START = 2
    WATCH = 3
    """Check its health until something changes."""
    STOP = 4
    CONCLUDE = 5
    """Decide the final state."""
    REST = 6
    """Do nothing until the task is no longer wanted in any form."""
    REMOVE = 7


def phase_of(state: TaskState, seen: Container | None, *, prepared: bool) -> Phase:
    """The phase of a task, from its last report and the state of its container."""
    if seen is not None and seen.started and seen.running:
        return Phase.RUNNING
    if state in TERMINAL:
        return Phase.ENDED
    if seen is None:
        if state >= TaskState.RUNNING:
            return Phase.VANISHED
        return Phase.PREPARED if prepared else Phase.FRESH
    return Phase.EXITED if seen.started else Phase.CREATED


_P = Phase
NEXT: Final[Mapping[Desired | None, Mapping[Phase, Step]]] = {
    Desired.RUN: {
        _P.FRESH: Step.PREPARE,
        _P.PREPARED: Step.START,
        _P.CREATED: Step.START,
        _P.RUNNING: Step.WATCH,
        _P.EXITED: Step.CONCLUDE,
        _P.VANISHED: Step.CONCLUDE,
        _P.ENDED: Step.REST,
    },
    Desired.STOP: {
        _P.FRESH: Step.CONCLUDE,
        _P.PREPARED: Step.CONCLUDE,
        _P.CREATED: Step.CONCLUDE,
        _P.RUNNING: Step.STOP,
        _P.EXITED: Step.CONCLUDE,
        _P.VANISHED: Step.CONCLUDE,
        _P.ENDED: Step.REST,
    },
    None: {phase: Step.STOP if phase is _P.RUNNING else Step.REMOVE for phase in _P},
}
"""The next action by the desired state (None: remove the task) and the phase."""


def next_step(
    wanted: Desired | None, phase: Phase, *, condemned: bool, half_started: bool = False
) -> Step:
    """The next action. *condemned*: the task must not keep running. *half_started*: its container
    may run although it was not seen to, and its start may be incomplete."""
    is_unknown = half_started and phase in {Phase.PREPARED, Phase.CREATED, Phase.VANISHED}
    if is_unknown and wanted is not Desired.RUN:
        return Step.STOP
    step = NEXT[wanted][phase]
    if step is not Step.WATCH:
        return step
    if condemned:
        return Step.STOP
    return Step.START if half_started else step


def ending(wanted: Desired | None, seen: Container | None, condemned: str) -> tuple[TaskState, str]:
    """The final state of a task that has ended, and the reason. *condemned* says why the agent
    ended it, if it did.

    Exit code 0 is STOPPED: only the control plane knows whether the task was meant to end.
    """
    if wanted is not Desired.RUN:
        # A program that saves its data as it stops needs more memory then, and may have lost it.
        return TaskState.STOPPED, _OUT_OF_MEMORY if seen and _has_run_out(seen) else ""
    if condemned:
        return TaskState.FAILED, condemned
    if seen is None:
        return TaskState.FAILED, "its container was removed from outside"
    if seen.exit_code == 0:
        return TaskState.STOPPED, seen.error  # a script may not have noticed a killed command
    return TaskState.FAILED, _why(seen)


def _has_run_out(seen: Container) -> bool:
    return seen.oom_killed and seen.exit_code == EXIT_KILLED


def _why(seen: Container) -> str:
    code = seen.exit_code
    if code is None:
        return seen.error or "it ended, and its exit code is not known"
    if _has_run_out(seen):
        return _OUT_OF_MEMORY
    signal = SIGNAL_NAMES.get(code - EXIT_SIGNAL_BASE)
    text = f"exited with {code} ({signal})" if signal else f"exited with {code}"
    if seen.stopped:  # also assumed of a program that has failed while the engine did not run
        because = "because" if signal in {"SIGINT", "SIGKILL", "SIGTERM"} else "perhaps because"
        text += f", {because} something outside of Orb stopped it"
    return f"{text}: {seen.error}" if seen.error else text
