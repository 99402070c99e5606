"""Which answers at the ports of a ready task show that its service is down."""

import asyncio

import pytest

from agent.called_ports import CalledPorts
from agent.runtime.base import AtOtherPort, RuntimeFailure, Unreached
from orb.ids import TaskId
from tests.virtual_time import LoopClock, run

LOOPBACK, MOVED, CLOSED = Unreached("on loopback"), AtOtherPort("at 81"), "at no port"


class Ports:
    """A port without an answer is open."""

    def __init__(self, answers):
        self.answers, self.asked = answers, 0

    async def probe(self, _task, test, _timeout_ms):
        self.asked += 1
        answer = self.answers.get(int(test[1]), "")
        if isinstance(answer, RuntimeFailure):
            raise answer
        return not answer, answer


@pytest.mark.parametrize(
    ("named", "answers", "why"),
    [
        ([80], {}, ""),
        ([80], {80: LOOPBACK}, LOOPBACK),
        ([80, 90], {90: LOOPBACK}, LOOPBACK),
        ([], {70: CLOSED, 71: LOOPBACK}, LOOPBACK),
        ([], {70: LOOPBACK}, ""),
        ([80], {70: LOOPBACK}, ""),
        ([80], {80: MOVED}, MOVED),
        ([80, 90], {80: MOVED}, ""),
        ([], {70: MOVED, 71: MOVED}, ""),
        ([80], {80: CLOSED}, ""),
        ([*range(1, 10)], dict.fromkeys(range(1, 9), MOVED), ""),
        ([80], {80: RuntimeFailure("the engine is busy")}, ""),
    ],
)
def test_only_a_program_that_listens_elsewhere_is_a_problem(named, answers, why):
    async def main():
        ports = CalledPorts(Ports(answers), LoopClock(), TaskId(1))
        await ports.look(named, [70, 71])
        return ports.why_unreached

    assert run(main()) == why


@pytest.mark.parametrize("remedy", ["port", "manifest"])
def test_the_problem_ends_at_the_next_look(remedy):
    async def main():
        runtime = Ports({80: LOOPBACK})
        ports = CalledPorts(runtime, LoopClock(), TaskId(1))
        await ports.look([80], [])
        runtime.answers = {} if remedy == "port" else runtime.answers
        await ports.look([80] if remedy == "port" else [], [])
        return ports.why_unreached

    assert run(main()) == ""


@pytest.mark.parametrize(("answers", "tries"), [({}, 1), ({80: CLOSED}, 15)])
def test_an_open_port_is_tried_once_and_a_closed_one_ever_less_often(answers, tries):
    async def main():
        runtime = Ports(answers)
        ports = CalledPorts(runtime, LoopClock(), TaskId(1))
        for _ in range(600):
            await ports.look([80], [])
            await asyncio.sleep(1)
        return runtime.asked

    assert run(main()) == tries


@pytest.mark.parametrize(
    ("named", "answer", "why"), [([80], LOOPBACK, LOOPBACK), ([80], MOVED, ""), ([], LOOPBACK, "")]
)
def test_sidecars_may_open_a_port_later_or_call_one_on_loopback(named, answer, why):
    async def main():
        ports = CalledPorts(Ports({80: answer}), LoopClock(), TaskId(1))
        await ports.look(named, [80], has_sidecars=True)
        return ports.why_unreached

    assert run(main()) == why
