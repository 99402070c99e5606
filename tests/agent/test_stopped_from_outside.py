"""Exit code 0 means success only if nobody stopped the container."""

import asyncio
import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, cast

import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.event_lines import ended_alone, has_run_out
from agent.runtime.containers.observed import EVENTS_KEPT, with_cause
from orb.clock import SystemClock
from orb.ids import Millis, TaskId

if TYPE_CHECKING:
    from agent.runtime.containers.engine import Engine


def events(*actions: str) -> str:
    """Events as the engine sends them: one JSON object per line, without spaces. `kill 1` has the
    number of a signal."""
    lines = []
    for action, _, number in (each.partition(" ") for each in actions):
        actor = {"Attributes": {"signal": number} if number else {}}
        lines.append({"Type": "container", "Action": action, "Actor": actor, "timeNano": 1})
    return "\n".join(json.dumps(each, separators=(",", ":")) for each in lines)


@pytest.mark.parametrize(
    ("actions", "is_alone"),
    [
        (("die",), True),
        (("kill", "die"), False),
        ((), False),  # the engine was restarted since, and has forgotten its events
    ],
)
def test_the_events_show_whether_a_container_ended_by_itself(
    actions: tuple[str, ...], *, is_alone: bool
) -> None:
    assert ended_alone(events(*actions)) is is_alone


@pytest.mark.parametrize(
    ("sent", "stop_signal", "is_alone"),
    [
        ("kill 1", "", True),  # SIGHUP: it reads its settings again
        ("kill 10", "SIGTERM", True),  # SIGUSR1: it begins a new log file
        ("kill 23", "", True),  # SIGURG: the engine has missed its end
        ("kill 21", "", True),  # SIGTTIN: it starts another worker
        ("kill 18", "", True),  # SIGCONT
        ("kill 10", "SIGUSR1", False),
        ("kill 28", "WINCH", False),
        ("kill 28", "winch", False),
        ("kill 15", "", False),
        ("kill 15", "SIGQUIT", False),
    ],
)
def test_only_a_signal_to_stop_counts_as_a_stop(
    sent: str, stop_signal: str, *, is_alone: bool
) -> None:
    """Else completed work was repeated after the machine's log rotation had told all containers."""
    assert ended_alone(events(sent, "die"), stop_signal) is is_alone


class EngineWithEvents:
    """Answers questions about one container with its events, and others with all events."""

    def __init__(self, own: str, everything: str) -> None:
        self.own, self.everything = own, everything

    async def open(
        self, _method: str, _path: str, query: Mapping[str, str], _body: object
    ) -> tuple[asyncio.StreamReader, EngineWithEvents]:
        if int(query["since"]) > float(query["until"]):
            raise RuntimeFailure("`since` time cannot be after `until` time", status=400)
        reader = asyncio.StreamReader()
        reader.feed_data((self.own if "filters" in query else self.everything).encode())
        reader.feed_eof()
        return reader, self

    def close(self) -> None:
        """Close the connection."""

    async def wait_closed(self) -> None:
        """Return at once."""


class BusyEngine(EngineWithEvents):
    """It noted the end of a container a quarter of an hour late."""

    async def open(
        self, method: str, path: str, query: Mapping[str, str], body: object
    ) -> tuple[asyncio.StreamReader, EngineWithEvents]:
        self.own = events("die") if float(query["until"]) >= 905 else ""
        return await super().open(method, path, query, body)


class EngineWithTimes(EngineWithEvents):
    """The container has got the signal of *own* in second 100, and has died after that."""

    async def open(
        self, method: str, path: str, query: Mapping[str, str], body: object
    ) -> tuple[asyncio.StreamReader, EngineWithEvents]:
        told = events(self.own, "die") if int(query["since"]) <= 100 else events("die")
        return await EngineWithEvents(told, told).open(method, path, query, body)


@pytest.mark.parametrize(
    ("sent", "stop_signal", "end_s", "is_stopped"),
    [
        ("kill 3", "", 200, False),
        ("kill 3", "", 101, True),
        ("kill 3", "SIGQUIT", 200, True),
        ("kill 15", "", 200, True),
    ],
)
def test_a_job_that_goes_on_after_printing_its_threads_was_not_stopped(
    sent: str, stop_signal: str, end_s: int, *, is_stopped: bool
) -> None:
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=0,
        started_at=Millis(1_000),
        finished_at=Millis(end_s * 1_000),
    )
    engine = cast("Engine", EngineWithTimes(sent, ""))
    assert asyncio.run(with_cause(engine, ended, stop_signal)).stopped is is_stopped


def test_an_end_that_the_engine_notes_late_is_no_stop() -> None:
    """Else completed work was repeated on busy nodes."""
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=0,
        finished_at=Millis(5_000),
    )
    assert not asyncio.run(with_cause(cast("Engine", BusyEngine("", "")), ended)).stopped


@pytest.mark.parametrize(
    ("own", "others", "is_stopped"),
    [
        (("die",), 1, False),
        (("kill", "die"), 1, True),
        ((), EVENTS_KEPT - 1, True),  # the engine was restarted since
        ((), EVENTS_KEPT, False),  # it has dropped the event
    ],
)
def test_an_engine_with_many_events_does_not_make_a_good_end_look_like_a_stop(
    own: tuple[str, ...], others: int, *, is_stopped: bool
) -> None:
    """Else completed work was repeated on busy nodes."""
    engine = EngineWithEvents(events(*own), events(*["exec_die"] * others))
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=0,
        finished_at=Millis(5_000),
    )
    assert asyncio.run(with_cause(cast("Engine", engine), ended)).stopped is is_stopped


@pytest.mark.parametrize(
    ("own", "others", "is_stopped"),
    [
        (("kill 15", "die"), 1, True),
        ((), 1, True),  # the engine was restarted since
        (("die",), 1, None),
        ((), EVENTS_KEPT, None),
    ],
)
def test_a_restart_of_the_engine_is_no_failure_of_a_program_that_ends_with_143(
    own: tuple[str, ...], others: int, *, is_stopped: bool | None
) -> None:
    """Else services with a limit of attempts stayed down after some restarts."""
    engine = EngineWithEvents(events(*own), events(*["exec_die"] * others))
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=143,
        finished_at=Millis(5_000),
    )
    assert asyncio.run(with_cause(cast("Engine", engine), ended)).stopped is is_stopped


@pytest.mark.parametrize("code", [0, 143])
@pytest.mark.parametrize("own", [("kill 15", "die"), ()])
def test_a_stop_is_found_after_the_clock_was_set_back(own: tuple[str, ...], code: int) -> None:
    """Else services that are only started again after failures counted as completed."""
    engine = EngineWithEvents(events(*own), events("exec_die"))
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=code,
        started_at=Millis(3_600_000),
        finished_at=Millis(5_000),
    )
    assert asyncio.run(with_cause(cast("Engine", engine), ended)).stopped is True


class EndingEngine(EngineWithEvents):
    """It stops its containers, and then answers no more."""

    async def open(
        self, method: str, path: str, query: Mapping[str, str], body: object
    ) -> tuple[asyncio.StreamReader, EngineWithEvents]:
        await super().open(method, path, query, body)
        raise RuntimeFailure("the engine closed the connection", temporary=True)


@pytest.mark.parametrize("code", [0, 143])
def test_an_engine_that_just_ends_is_asked_again_who_stopped_its_containers(code: int) -> None:
    """Else services that are only started again after failures counted as completed."""
    ended = Running(
        task=TaskId(1),
        container_id="c",
        started=True,
        running=False,
        exit_code=code,
        finished_at=Millis(5_000),
    )
    with pytest.raises(RuntimeFailure, match="closed the connection"):
        asyncio.run(with_cause(cast("Engine", EndingEngine("", "")), ended))


def test_an_old_end_does_not_wait_for_future_events() -> None:
    waits = []

    class Asked(EngineWithEvents):
        async def open(self, method, path, query, body):
            waits.append(float(query["until"]) > SystemClock().now() / 1_000)
            return await super().open(method, path, query, body)

    old = Running(
        task=1, container_id="c", started=True, running=False, exit_code=0, finished_at=5_000
    )
    asyncio.run(with_cause(Asked(events("die"), ""), old, is_limited=False))
    assert waits == [False]


def test_a_label_is_not_taken_for_the_signal() -> None:
    """Else a job that somebody had stopped counted as completed."""
    assert not ended_alone(events("kill HUP", "die HUP"))
    assert ended_alone(events("die HUP"))
    assert not has_run_out(events("oom traces", "kill traces", "die traces"))
    assert has_run_out(events("oom 9", "die 9"))


def test_a_label_is_not_taken_for_the_action() -> None:
    assert not ended_alone('{"Action":"oom","Actor":{"Attributes":{"Action":"die"}}}')
