"""A stop that was broken off, or that somebody else has begun."""

import asyncio
import json
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.main import abandon_stops
from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.body import LABEL_PRE_STOP
from agent.runtime.containers.earlier_stops import WAITING
from agent.runtime.containers.events import Events
from agent.runtime.containers.images import Images
from agent.runtime.containers.sent_signals import NOTES, SentSignal
from agent.runtime.containers.tasks import TaskContainers
from agent.runtime.fake import FakeRuntime
from agent.store import DiskStore, Kept
from agent.task_reports import explained
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from orb.work import Report
from tests.agent.builders import an_assignment
from tests.agent.test_docker_tasks import LABELS, OWNER, Listing, listed
from tests.virtual_time import LoopClock, run

TASK, GRACE_MS = TaskId(1), Millis(60_000)
FIRST = [(0, "pre_stop"), (0, "SIGINT")]
ANEW = [*FIRST, (10, "pre_stop"), (10, "SIGINT"), (70, "SIGKILL")]


class Slow(Listing):
    """An engine with a program that ends only by SIGKILL, and a `pre_stop` that fails at once."""

    def __init__(self, **more: str) -> None:
        labels = {**LABELS, **more, LABEL_PRE_STOP: '[{"command": ["flush"]}]'}
        super().__init__({**listed("task", 10), "Labels": labels})
        self.started_at = "2026-01-01T00:00:00.1Z"
        self.ends_at = 10_000
        self.done: list[tuple[int, str]] = []

    async def read(self, call: Callable[..., Any], *given: Any, **words: Any) -> Any:
        now = round(asyncio.get_running_loop().time())
        match call.__name__:
            case "exec_create":
                self.done.append((now, "pre_stop"))
                raise RuntimeFailure("no such program")
            case "kill":
                return self.done.append((now, given[1]))
            case "wait":
                return None
            case "inspect_container":
                return {"State": {"Running": now < self.ends_at, "StartedAt": self.started_at}}
        return await super().read(call, *given, **words)

    change = read


def stop_by_two_agents(
    engine: Slow, data: Path, between: Callable[[], object], *, note: bool = True
) -> None:
    async def both() -> None:
        first, second = (
            TaskContainers(engine, OWNER, Images(engine), data / "volumes.json") for _ in range(2)
        )
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(first.stop(TASK, "SIGINT", GRACE_MS, note=note), 10)
        await first.close()
        between()
        await second.stop(TASK, "SIGINT", GRACE_MS)
        second.forget(TASK)

    run(both())


def test_the_next_agent_sends_no_second_signal(tmp_path: Path) -> None:
    engine = Slow()

    stop_by_two_agents(engine, tmp_path, lambda: None)

    assert engine.done == [*FIRST, (70, "SIGKILL")]
    assert list((tmp_path / NOTES).iterdir()) == []


def test_a_program_that_was_started_again_gets_its_own_signal(tmp_path: Path) -> None:
    engine = Slow()

    def start_again() -> None:
        engine.started_at = "2026-01-01T00:00:09.1Z"

    stop_by_two_agents(engine, tmp_path, start_again)

    assert engine.done == ANEW


def test_a_program_that_has_survived_a_failed_start_gets_a_whole_stop(tmp_path: Path) -> None:
    engine = Slow()

    stop_by_two_agents(engine, tmp_path, lambda: None, note=False)

    assert engine.done == ANEW


@pytest.mark.parametrize("at", [0, 2**33], ids=["long ago", "before the clock was set back"])
def test_a_program_that_has_outlived_its_signal_gets_a_whole_stop(tmp_path: Path, at: int) -> None:
    engine = Slow()

    stop_by_two_agents(engine, tmp_path, lambda: os.utime(tmp_path / NOTES / "1", (at, at)))

    assert engine.done == ANEW


@pytest.mark.parametrize("content", [b"", b"\xff"])
def test_a_damaged_note_costs_only_a_second_signal(tmp_path: Path, content: bytes) -> None:
    engine = Slow()

    stop_by_two_agents(engine, tmp_path, lambda: (tmp_path / NOTES / "1").write_bytes(content))

    assert engine.done == ANEW


def test_a_stop_needs_no_room_for_its_note(tmp_path: Path) -> None:
    engine = Slow()
    (tmp_path / NOTES).touch()

    stop_by_two_agents(engine, tmp_path, lambda: None)

    assert engine.done == ANEW


@pytest.mark.parametrize(
    ("state", "ends_at", "then"),
    [
        (TaskState.RUNNING, 1_000, ["pre_stop", "SIGINT", "SIGKILL"]),
        (TaskState.RUNNING, 30, []),
        (TaskState.STOPPING, 1_000, ["SIGKILL"]),
    ],
    ids=["works on after a leave", "still saves after a leave", "its agent had begun the stop"],
)
def test_only_an_abandoned_stop_is_followed_by_a_whole_one(
    tmp_path: Path, state: TaskState, ends_at: int, then: list[str]
) -> None:
    engine, store = Slow(), DiskStore(tmp_path)
    engine.ends_at = ends_at
    store.keep(Kept(an_assignment(1), Report(task=TASK, state=state)))

    stop_by_two_agents(engine, tmp_path, lambda: abandon_stops(store, tmp_path / "volumes.json"))

    assert [what for _, what in engine.done] == ["pre_stop", "SIGINT", *then]
    assert list((tmp_path / NOTES).iterdir()) == []


STARTED_S = 1_767_225_600


def hear(engine: Slow, data: Path, container: str, signal: object, after_s: int) -> TaskContainers:
    """Let one agent hear of a signal, so long after the start; return the next agent."""
    first, second = (
        TaskContainers(engine, OWNER, Images(engine), data / "volumes.json") for _ in range(2)
    )
    first.know(TASK, "task")
    actor = {"ID": container, "Attributes": {"signal": str(signal), "label": "x" * 100_000}}
    event = {"Action": "kill", "Actor": actor, "timeNano": (STARTED_S + after_s) * 10**9}

    async def causes_a_listing() -> bool:
        reader = asyncio.StreamReader()
        reader.feed_data(f"{json.dumps(event)}\n".encode())
        reader.feed_eof()
        return await Events(engine, OWNER, bool, lambda: None, first.note_signal)._hears(reader)

    assert not run(causes_a_listing())
    return second


@pytest.mark.parametrize("note", [True, False], ids=["running", "failed start"])
def test_a_stop_from_outside_is_not_cut_short(tmp_path: Path, *, note: bool) -> None:
    engine = Slow()
    engine.ends_at = 45
    containers = hear(engine, tmp_path, "task", 2, 5)

    async def main() -> None:
        with pytest.raises(RuntimeFailure) as caught:
            await containers.stop(TASK, "SIGINT", Millis(1_000), note=note)
        assert (str(caught.value), caught.value.temporary) == (WAITING.format("task"), True)
        await containers.stop(TASK, "SIGINT", Millis(1_000))

    run(main())

    assert engine.done == []


@pytest.mark.parametrize(
    "event",
    [("task", 1, 5), ("copy", 2, 5), ("task", 2, -5)],
    ids=["another signal", "another container", "before a restart"],
)
def test_other_signals_delay_no_stop(tmp_path: Path, event: tuple[str, int, int]) -> None:
    engine = Slow()

    run(hear(engine, tmp_path, *event).stop(TASK, "SIGINT", GRACE_MS))

    assert engine.done == [*FIRST, (60, "SIGKILL")]


@pytest.mark.parametrize("at", [0, 2**33], ids=["long ago", "before the clock was set back"])
def test_the_wait_for_a_stop_from_outside_ends(tmp_path: Path, at: int) -> None:
    engine = Slow()
    containers = hear(engine, tmp_path, "task", 2, 5)
    os.utime(tmp_path / NOTES / "1.2", (at, at))

    run(containers.stop(TASK, "SIGINT", GRACE_MS))

    assert engine.done == [*FIRST, (60, "SIGKILL")]


def test_the_signal_of_the_agent_is_not_one_from_outside(tmp_path: Path) -> None:
    engine = Slow()
    containers = TaskContainers(engine, OWNER, Images(engine), tmp_path / "volumes.json")
    run(containers.stop(TASK, "SIGINT", GRACE_MS))

    containers.note_signal("task", 2, Millis((STARTED_S + 5) * 1_000))

    assert sorted(one.name for one in (tmp_path / NOTES).iterdir()) == ["1", "1.hook"]


def test_further_signals_do_not_prolong_the_wait(tmp_path: Path) -> None:
    engine = Slow()
    containers = hear(engine, tmp_path, "task", 2, 5)
    with pytest.raises(RuntimeFailure):
        run(containers.stop(TASK, "SIGINT", GRACE_MS))
    os.utime(tmp_path / NOTES / "1.2", (0, 0))

    containers.note_signal("task", 2, Millis((STARTED_S + 700) * 1_000))
    run(containers.stop(TASK, "SIGINT", GRACE_MS))

    assert engine.done == [*FIRST, (60, "SIGKILL")]


@pytest.mark.parametrize(
    ("stop_signal", "sent", "at", "is_stopped"),
    [
        ("", 15, 2_000, True),
        ("SIGINT", 2, 2_000, True),
        ("", 1, 2_000, False),
        ("", 15, 999, False),
    ],
    ids=["stop", "own signal", "reload", "before its start"],
)
def test_a_stop_from_outside_counts_although_the_engine_has_forgotten_it(
    tmp_path: Path, stop_signal: str, sent: int, at: int, *, is_stopped: bool
) -> None:
    engine = Slow()
    containers = TaskContainers(engine, OWNER, Images(engine), tmp_path / "volumes.json")
    containers.know(TASK, "task")
    containers.note_signal("task", sent, Millis(at))
    ended = Running(task=TASK, container_id="task", started=True, running=False, exit_code=0)
    ended = replace(ended, stopped=False, started_at=Millis(1_000), stop_signal=stop_signal)
    assert containers.with_notes(ended) == replace(ended, stopped=is_stopped)


def test_the_next_agent_reports_a_failed_hook_unless_its_stop_was_given_up(tmp_path: Path) -> None:
    engine, book = Slow(), tmp_path / "volumes.json"
    first, second = (TaskContainers(engine, OWNER, Images(engine), book) for _ in range(2))
    ended = Running(task=TASK, container_id="task", started=True, running=False, exit_code=0)

    def message() -> str:
        seen, end = second.with_notes(ended), (TaskState.FAILED, "unhealthy")
        return run(explained(FakeRuntime(LoopClock()), an_assignment(1), seen, end))

    run(first.stop(TASK, "SIGINT", GRACE_MS))
    assert message() == "unhealthy; `pre_stop`: flush failed: no such program"
    SentSignal(book, TASK).abandon()
    assert message() == "unhealthy"


@pytest.mark.parametrize("label", ["traces", "", "1", "HUP", "9" * 300], ids=lambda one: one[:6])
def test_a_label_does_not_hide_a_stop_from_outside(tmp_path: Path, label: str) -> None:
    engine = Slow(signal=label)
    engine.ends_at = 20

    run(hear(engine, tmp_path, "task", label, 5).stop(TASK, "SIGINT", Millis(1_000)))

    assert engine.done == []
