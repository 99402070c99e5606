"""A new database passes its own check while its scripts run, and opens its port only afterwards."""

import asyncio
from dataclasses import replace

import pytest

from agent.runtime.base import Running
from agent.runtime.fake import FakeRuntime
from orb.ids import Millis
from orb.spec import Mount, MountKind, Port, TaskSpec
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import CHECK, Bench
from tests.factories import a_task_spec
from tests.virtual_time import LoopClock, run

DATA = "/var/lib/postgresql/data"
NEVER = 10_000


class WithOwnCommand(FakeRuntime):
    """The image exposes a port, which opens late. The task does not run the image's command."""

    def __init__(self, exposed: int, seconds: int) -> None:
        super().__init__(LoopClock())
        self._exposed, self._opens = exposed, self._clock.monotonic() + seconds

    async def start(self, assignment: Assignment) -> Running:
        ports = (*assignment.spec.ports, Port(target=self._exposed))
        return await super().start(replace(assignment, spec=replace(assignment.spec, ports=ports)))

    async def probe(self, _task, test, _timeout) -> tuple[bool, str]:
        return str(self._exposed) not in test or self._clock.monotonic() >= self._opens, ""


def database(target: str = DATA, ports: tuple[Port, ...] = (), **container) -> TaskSpec:
    check = replace(CHECK, interval_ms=Millis(300_000), start_interval_ms=Millis(1_000))
    data = Mount(kind=MountKind.VOLUME, source="data", target=target)
    spec = a_task_spec(image="postgres:16", mounts=(data,), ports=ports, healthcheck=check)
    return replace(spec, container=replace(spec.container, **container))


@pytest.mark.parametrize(
    ("spec", "exposed", "opens_at", "ready_at"),
    [
        (database(), 5432, 15, 15),
        (database(command=("sh", "-c", "mkdir -p /x; start")), 5432, NEVER, 60),
        (database(ports=(Port(target=5433),)), 5432, NEVER, 0),
        (database(command=("postgres", "-p", "5433")), 5432, NEVER, 0),
        (database(environment={"PGPORT": "5433"}), 5432, NEVER, 0),
        (database("/backups"), 5432, NEVER, 0),
        (database(), 6379, NEVER, 0),
    ],
)
def test_it_waits_for_the_port_of_its_image(spec, exposed, opens_at, ready_at) -> None:
    async def main() -> None:
        bench, seconds = Bench(WithOwnCommand(exposed, opens_at)), 1
        async with bench.working() as worker:
            worker.take([an_assignment(spec=spec)])
            await asyncio.sleep(1)
            while not bench.reporter.last(1).ready:
                await asyncio.sleep(1)
                seconds += 1
        assert ready_at <= seconds <= ready_at + 2

    run(main())
