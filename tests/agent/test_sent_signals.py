"""A stop that a restart of the agent has broken off."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_PRE_STOP
from agent.runtime.containers.images import Images
from agent.runtime.containers.sent_signals import NOTES
from agent.runtime.containers.tasks import TaskContainers
from orb.ids import Millis, TaskId
from tests.agent.test_docker_tasks import LABELS, OWNER, Listing, listed
from tests.virtual_time import run

TASK, GRACE_MS = TaskId(1), Millis(60_000)
FIRST = [(0, "pre_stop"), (0, "SIGINT")]
ANEW = [*FIRST, (10, "pre_stop"), (10, "SIGINT"), (70, "SIGKILL")]


class Slow(Listing):
    """An engine with a program that ends only by SIGKILL, and a `pre_stop` that fails at once."""

    def __init__(self) -> None:
        labels = {**LABELS, LABEL_PRE_STOP: '[{"command": ["flush"]}]'}
        super().__init__({**listed("task", 10), "Labels": labels})
        self.started_at = "2026-01-01T00:00:00.1Z"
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
                return {"State": {"Running": True, "StartedAt": self.started_at}}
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
