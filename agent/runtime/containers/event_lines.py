"""Reads the events of a container, one per line.

The engine copies all labels of a container into the attributes of its events, over its own. So any
word may occur in a line, and a label named `signal` hides which signal was sent.
"""

import contextlib
import json
import signal
from collections.abc import Iterator, Mapping
from typing import Final

SIGNAL: Final = "signal"
"""The attribute of a `kill` event."""
UNKNOWN: Final = 0
HARMLESS: Final = signal.SIGURG
"""A signal that programs ignore."""
_NOTICES: Final = (
    *(signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH),
    *(signal.SIGTTIN, signal.SIGTTOU, signal.SIGTSTP, signal.SIGSTOP, signal.SIGCONT),
)
"""Signals that tell programs to read their settings, begin a new log file, change their number of
workers, or pause. Some images name one of them as their stop signal."""
_NUMBERS: Final = {str(number): number for number in range(signal.NSIG)}


def ended_alone(events: str, stop_signal: str = "") -> bool:
    """Whether a container ended without a signal to stop; a hidden signal may have been one. An
    engine that was restarted has no events of containers that it stopped."""
    notices = set() if _hides_signals(events) else {*_NOTICES, HARMLESS}
    sent = _signals_in(events)
    return has_died(events) and sent <= notices and number_of(stop_signal) not in sent


def has_got_only_quit(events: str, stop_signal: str) -> bool:
    """Whether SIGQUIT is the only signal that may have stopped a container. It makes Java print its
    threads, but ends other programs."""
    others = _signals_in(events) - {*_NOTICES, HARMLESS}
    is_told = _hides_signals(events) or number_of(stop_signal) in _signals_in(events)
    return others == {signal.SIGQUIT} and not is_told


def has_run_out(events: str) -> bool:
    """Whether a container ended for lack of memory, by the events around its end: the kernel may
    have killed one process just before the engine killed all others."""
    is_hidden, cause = _hides_signals(events), ""
    for action, sent in _read(events):
        is_forced = is_hidden or number_of(sent or "") == signal.SIGKILL
        if action == "oom" or (action == "kill" and is_forced):
            cause = action
    return cause == "oom" or not (has_died(events) or cause)


def has_died(events: str) -> bool:
    """Whether the end of the container is among the events."""
    return "die" in actions_in(events)


def was_forced(events: str) -> bool:
    """Whether the engine has sent SIGKILL."""
    return signal.SIGKILL in _signals_in(events)


def actions_in(events: str) -> list[str]:
    """The action of each event."""
    return [action for action, _ in _read(events)]


def number_of(name: str) -> int:
    """The number of a signal: 1 for `SIGHUP`, `HUP` and `1`; UNKNOWN for other text."""
    known = signal.Signals.__members__.get(f"SIG{name.upper().removeprefix('SIG')}")
    return int(known) if known else _NUMBERS.get(name, UNKNOWN)


def reported_as(number: int, labels: Mapping[str, str]) -> int:
    """The number that events show for a signal to a container with these *labels*."""
    return number_of(labels[SIGNAL]) if SIGNAL in labels else number


def _signals_in(events: str) -> set[int]:
    return {number_of(sent or "") for action, sent in _read(events) if action == "kill"}


def _hides_signals(events: str) -> bool:
    """Other events than `kill` have that attribute only from a label."""
    return any(sent for action, sent in _read(events) if action != "kill")


def _read(events: str) -> Iterator[tuple[str, str | None]]:
    """The action and the signal of each event; a truncated one is skipped."""
    for line in events.split("\n"):  # labels may have other line breaks
        with contextlib.suppress(ValueError):
            event = json.loads(line)
            yield event.get("Action", ""), event.get("Actor", {}).get("Attributes", {}).get(SIGNAL)
