"""Agents tell a bound folder that they have created from one that they have found."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.base import Running
from agent.runtime.fake import FakeRuntime
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import Bench
from tests.factories import a_task_spec
from tests.virtual_time import LoopClock


@pytest.mark.parametrize(
    ("bound", "created", "is_made"),
    [
        (("logs",), ("logs",), True),
        (("logs", "app.conf"), ("logs",), True),
        (("logs", "/proc"), ("logs",), True),
        (("site",), (), False),
        (("logs", "site"), ("logs",), False),
        (("app.conf",), (), False),
        (("logs",), (), False),  # the engine has other files than the agent
        (("x" * 300,), (), False),
    ],
)
def test_a_task_reports_whether_all_its_folders_are_new(
    tmp_path: Path, bound: tuple[str, ...], created: tuple[str, ...], *, is_made: bool
) -> None:
    (tmp_path / "site").mkdir()
    (tmp_path / "app.conf").touch()
    mounts = tuple(
        Mount(kind=MountKind.BIND, source=str(tmp_path / name), target=f"/{name}") for name in bound
    )
    spec = a_task_spec(mounts=tuple(replace(one, create_host_path=True) for one in mounts))

    class Creating(FakeRuntime):
        async def start(self, assignment: Assignment) -> Running:
            for name in created:
                (tmp_path / name).mkdir()
            return await super().start(assignment)

    async def reported() -> bool:
        bench = Bench(Creating(LoopClock()))
        async with bench.working() as worker:
            worker.take([replace(an_assignment(spec=spec), make_paths=True)])
            while TaskState.RUNNING not in bench.reporter.states(1):
                await bench.reporter.wake.wait()
                bench.reporter.take()
            return bench.reporter.last(1).made_paths

    assert asyncio.run(reported()) is is_made
