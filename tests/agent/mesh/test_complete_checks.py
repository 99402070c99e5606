"""The kernel does not tell of lost routes, so only a complete check restores them."""

import asyncio
from pathlib import Path

import pytest

from agent.mesh.mesh import Mesh
from agent.mesh.plan import Plan
from agent.mesh.watch import Changed
from orb.clock import SystemClock
from tests.agent.mesh.builders import a_plan, another_cluster
from tests.agent.mesh.test_old_connections import Busy, NoEngine


class SetClock(SystemClock):
    """Shows the time that the test sets."""

    seconds = 0.0

    def monotonic(self) -> float:
        return self.seconds


def test_interfaces_that_keep_changing_do_not_put_off_the_complete_check(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    clock, plan = SetClock(), a_plan(1)
    checks: list[float] = []

    class Counting(Mesh):
        async def _set_up(self, plan: Plan) -> None:
            pass

        async def _connect(self, plan: Plan) -> None:  # noqa: ARG002 - only the time counts
            checks.append(clock.seconds)

    async def main() -> None:
        mesh = Counting(tmp_path, another_cluster(), clock, NoEngine(), Busy())
        await mesh.put(plan)
        for _ in range(7):
            clock.seconds += 10
            await mesh._look(plan, Changed.CARDS)
        mesh._sole.release()

    asyncio.run(main())
    assert checks == [0, 30, 60]
