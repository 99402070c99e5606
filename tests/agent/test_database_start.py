"""A new database passes its own check while its scripts run, and opens its port only afterwards."""

import asyncio
from dataclasses import replace

import pytest

from agent.runtime.base import Running
from orb.ids import Millis
from orb.spec import Mount, MountKind, Port
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_ingress_port import NEVER, Late
from tests.agent.test_worker import CHECK, Bench
from tests.factories import a_task_spec
from tests.virtual_time import run

DATA = "/var/lib/postgresql/data"


class WithOwnCommand(Late):
    """The image exposes port 81, but the task does not run the image's command."""

    async def start(self, assignment: Assignment) -> Running:
        exposed = replace(assignment.spec, ports=(*assignment.spec.ports, Port(target=81)))
        return await super().start(replace(assignment, spec=exposed))


@pytest.mark.parametrize(
    ("target", "ports", "opens_at", "ready_at"),
    [
        (DATA, (), 15, 15),
        (DATA, (), NEVER, 60),
        (DATA, (Port(target=5433),), NEVER, 0),
        ("/backups", (), NEVER, 0),
    ],
)
def test_it_waits_for_the_port_of_its_image(target, ports, opens_at, ready_at) -> None:
    check = replace(CHECK, interval_ms=Millis(300_000), start_interval_ms=Millis(1_000))
    data = Mount(kind=MountKind.VOLUME, source="data", target=target)
    spec = a_task_spec(image="postgres:16", mounts=(data,), ports=ports, healthcheck=check)

    async def main() -> None:
        bench, seconds = Bench(WithOwnCommand(opens_at)), 1
        async with bench.working() as worker:
            worker.take([an_assignment(spec=spec)])
            await asyncio.sleep(1)
            while not bench.reporter.last(1).ready:
                await asyncio.sleep(1)
                seconds += 1
        assert ready_at <= seconds <= ready_at + 2

    run(main())
