"""The state ends with what an agent has said last, also if the log accepts nothing for a while."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import pytest

from controlplane.dispatcher.dispatcher import Dispatcher
from controlplane.state.apply import apply
from controlplane.state.commands import Answer, Command, Entry
from controlplane.state.tables import State
from orb.errors import NotLeader, OrbError, StorageFull
from orb.ids import NodeName, TaskId
from orb.work import NodeFacts, Report
from tests.dispatcher.fake_log import FakeLog
from tests.dispatcher.test_dispatcher import Ears
from tests.factories import NOW, a_report, a_service, a_state_with, a_task, some_facts
from tests.virtual_time import LoopClock, run

WELL = (some_facts("n1"), a_report(1))
ILL = (replace(some_facts("n1"), trouble="the engine hangs"), a_report(1, ready=False))


class Stuck:
    """Applies commands to the state. During a trouble, it raises *error*, or without one waits."""

    def __init__(self, state: State, error: OrbError | None) -> None:
        self._state, self._error = state, error
        self.works = asyncio.Event()

    async def propose(self, command: Command, *, author: str) -> Answer:
        if self._error is not None and not self.works.is_set():
            raise self._error
        await self.works.wait()
        entry = Entry(command=command, now=NOW, author=author)
        return apply(self._state, entry, self._state.index + 1)


async def stored(
    said: Sequence[tuple[NodeFacts, Report]], error: OrbError | None
) -> tuple[NodeFacts, bool]:
    """The facts of the node and whether its task is ready, after it *said* this in a trouble."""
    task = replace(a_task(1, node="n1"), container_id="c1")
    state = a_state_with(a_service(), task)
    log = Stuck(state, error)
    dispatcher = Dispatcher(FakeLog(), state, log, Ears([], []), LoopClock())
    session = await dispatcher.enter(some_facts("n1"), [])
    running = asyncio.ensure_future(dispatcher.run())
    for facts, report in said:
        dispatcher.facts(session, facts)
        await dispatcher.report(session, [report])
        await asyncio.sleep(1.2)
    log.works.set()
    await asyncio.sleep(2)
    assert session.ended is None, "the agent does not repeat anything"
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    return state.nodes[NodeName("n1")].facts, state.tasks[TaskId(1)].ready


@pytest.mark.parametrize("error", [None, StorageFull("full")], ids=["slow disk", "full disk"])
def test_a_recovery_is_stored_after_the_failure_that_still_waits(error: OrbError | None) -> None:
    assert run(stored([ILL, WELL], error)) == (WELL[0], True)


def test_reports_outlast_a_transfer_of_leadership_that_fails() -> None:
    assert run(stored([ILL], NotLeader("s2"))) == (ILL[0], False)
