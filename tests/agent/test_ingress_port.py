"""A port that only an ingress names delays the start of a task."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import pytest

from agent.runtime.base import AtOtherPort, Unreached
from agent.runtime.fake import FakeRuntime
from orb.ids import Millis, TaskId
from orb.lifecycle import TaskState
from orb.spec import Port
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import CHECK, Bench
from tests.virtual_time import LoopClock, run

NEVER = 10_000
PLAIN = an_assignment(1)


class Late(FakeRuntime):
    """Its tasks listen at port 81 after some seconds, and at all others at once."""

    def __init__(self, seconds: int, answer: str) -> None:
        super().__init__(LoopClock())
        self._answer = answer
        self._opens = asyncio.get_running_loop().time() + seconds

    async def probe(self, _: TaskId, test: Sequence[str], __: Millis) -> tuple[bool, str]:
        is_closed = "81" in test and asyncio.get_running_loop().time() < self._opens
        return (False, self._answer) if is_closed else (True, "")


def awaiting(one: Assignment = PLAIN, *, answers: bool = False) -> Assignment:
    return replace(one, ingress_port=81, ingress_answers=answers)


def with_port(number: int) -> Assignment:
    return replace(PLAIN, spec=replace(PLAIN.spec, ports=(Port(target=number),)))


def readiness(
    opens: int, *steps: tuple[Assignment, int], answer: str = "it is closed"
) -> list[bool]:
    """Whether the task is ready some seconds after each assignment. It must keep running."""
    found: list[bool] = []

    async def main() -> None:
        bench = Bench(Late(opens, answer))
        async with bench.working() as worker:
            for assignment, seconds in steps:
                worker.take([assignment])
                await asyncio.sleep(seconds)
                assert bench.reporter.last(1).state is TaskState.RUNNING
                found.append(bench.reporter.last(1).ready)

    run(main())
    return found


@pytest.mark.parametrize("task", [PLAIN, with_port(22)])
def test_a_task_waits_for_the_port_and_then_for_proxies_to_learn_it(task: Assignment) -> None:
    one = awaiting(task)
    assert readiness(25, (one, 24), (one, 6), (one, 8)) == [False, False, True]


def test_a_port_that_is_reported_ends_the_wait_when_it_opens() -> None:
    one = awaiting(with_port(81))
    assert readiness(25, (one, 24), (one, 3)) == [False, True]


def test_a_port_at_which_nothing_has_answered_delays_the_start_for_a_minute() -> None:
    assert readiness(NEVER, (awaiting(), 58), (awaiting(), 5), (PLAIN, 99)) == [False, True, True]


def test_a_successor_waits_until_it_listens_or_the_ingress_is_corrected() -> None:
    one = awaiting(answers=True)
    assert readiness(NEVER, (one, 600), (replace(one, ingress_port=82), 12)) == [False, True]


def test_a_task_that_is_ready_stays_so() -> None:
    assert readiness(NEVER, (with_port(22), 5), (awaiting(with_port(22), answers=True), 99)) == [
        True,
        True,
    ]


def test_a_declared_check_decides_alone() -> None:
    assert readiness(NEVER, (awaiting(an_assignment(1, healthcheck=CHECK)), 5)) == [True]


LOOPBACK = Unreached("it listens on 127.0.0.1:81")
CHECKED = an_assignment(1, healthcheck=CHECK)


@pytest.mark.parametrize("ports", [(), (Port(target=81),)])
def test_a_checked_successor_on_loopback_waits_while_the_old_task_answers(ports) -> None:
    alone = replace(CHECKED, spec=replace(CHECKED.spec, ports=ports))
    one = awaiting(alone, answers=True)
    assert readiness(NEVER, (one, 600), (alone, 9), (one, 99), answer=LOOPBACK) == [
        False,
        True,
        True,
    ]
    unsure = replace(one, ingress_answers=False)
    assert readiness(NEVER, (one, 9), (unsure, 99), answer=LOOPBACK) == [False, False]
    assert readiness(NEVER, (unsure, 99), answer=LOOPBACK) == [True]
    assert readiness(100, (one, 99), (one, 9), answer=LOOPBACK) == [False, True]


@pytest.mark.parametrize("answer", ["it listens on no port yet", AtOtherPort("it listens on 82")])
def test_a_checked_standby_need_not_open_the_port_before_the_old_task_stops(answer) -> None:
    assert readiness(NEVER, (awaiting(CHECKED, answers=True), 5), answer=answer) == [True]
