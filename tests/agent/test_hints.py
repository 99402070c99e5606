"""What the last words of a task are signs of."""

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.runtime.base import OutputLine, Running
from agent.runtime.fake import FakeRuntime
from agent.task_reports import (
    IGNORES,
    NO_INTERPRETER,
    NOT_EXECUTABLE,
    WINDOWS,
    WRONG_FORMAT,
    explained,
    hint,
    with_hint,
)
from orb.ids import Millis, TaskId
from orb.lifecycle import Desired, TaskState
from tests.agent.builders import an_assignment
from tests.virtual_time import LoopClock, run


@pytest.mark.parametrize(
    ("line", "meaning"),
    [
        ("/start.sh: line 2: $'\\r': command not found", WINDOWS),
        ("/start.sh: 3: foo\r: not found", WINDOWS),
        ("env: \u2018bash\\r\u2019: No such file or directory", WINDOWS),
        ("/start.sh: set: line 1: illegal option -", WINDOWS),
        ("exec /start.sh: no such file or directory", NO_INTERPRETER),
        ("exec user process caused: exec format error", WRONG_FORMAT),
        ("sh: ./run.sh: Permission denied", NOT_EXECUTABLE),
        ("10 %\r20 %\r30 %", ""),
        ("ssh: x " * 100_000, ""),
        ("open /data/x: permission denied", ""),
        ("GET /a: not found", ""),
    ],
)
def test_last_words_have_a_meaning(line: str, meaning: str) -> None:
    assert hint(line) == meaning


def test_why_a_task_did_not_start_comes_with_the_remedy() -> None:
    why = 'cannot start it: exec: "/start.sh": permission denied'

    assert with_hint(why) == f"{why}; {NOT_EXECUTABLE}"
    assert with_hint("no such image") == "no such image"


def test_a_task_that_had_to_be_killed_says_so() -> None:
    made = replace(an_assignment(1), desired=Desired.STOP)
    stopped = (TaskState.STOPPED, "")

    def said(code: int) -> str:
        seen = Running(
            task=TaskId(1), container_id="c", started=True, running=False, exit_code=code
        )
        return run(explained(FakeRuntime(LoopClock()), made, seen, stopped))

    grace = made.spec.container.stop_grace_period_ms / 1000
    assert (said(137), said(143)) == (IGNORES.format("SIGTERM", grace), "")


def test_a_killed_task_names_the_signal_of_its_image() -> None:
    made = replace(an_assignment(1), desired=Desired.STOP)
    ended = Running(task=TaskId(1), container_id="c", started=True, running=False, exit_code=137)
    seen = replace(ended, stop_signal="SIGQUIT")

    said = run(explained(FakeRuntime(LoopClock()), made, seen, (TaskState.STOPPED, "")))

    assert said == IGNORES.format("SIGQUIT", made.spec.container.stop_grace_period_ms / 1000)


def test_a_file_that_cannot_be_written_is_not_taken_for_a_program() -> None:
    class Said(FakeRuntime):
        async def logs(self, *_: object, **__: object) -> AsyncIterator[OutputLine]:
            yield OutputLine(Millis(0), "stderr", "sh: can't create /data/x: Permission denied")

    def said(code: int) -> str:
        seen = Running(
            task=TaskId(1), container_id="c", started=True, running=False, exit_code=code
        )
        failed = (TaskState.FAILED, "exited")
        return run(explained(Said(LoopClock()), an_assignment(1), seen, failed))

    assert (said(1), said(126)) == ("exited", f"exited; {NOT_EXECUTABLE}")
