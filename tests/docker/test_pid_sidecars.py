"""A sidecar with `pid: service:NAME` saves its data when all containers end without an agent."""

import asyncio
from pathlib import Path

import pytest

from agent.pid_sidecars import stop_listed
from agent.runtime.containers.runtime import DockerRuntime
from cli.engine import remove_all
from orb.clock import SystemClock
from orb.container import Security
from orb.ids import Millis
from orb.spec import Mount, MountKind
from tests.docker.engines import HOST
from tests.docker.test_joined import assignment, on

pytestmark = pytest.mark.docker


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("command", ["leave", "dev stop"])
def test_it_has_time_to_save(cluster: str, tmp_path: Path, command: str) -> None:
    tmp_path.chmod(0o777)
    ends = "trap exit TERM; sleep 600 & wait"
    saves = "trap 'sleep 1; echo saved > /d/a; exit' TERM; echo > /d/a; sleep 600 & wait"
    side = assignment(
        2,
        "side",
        beside={"web": 1},
        entrypoint=("sh", "-c", saves),
        security=Security(pid="service:web"),
        mounts=(Mount(kind=MountKind.BIND, source=str(tmp_path), target="/d"),),
    )

    async def steps(made: DockerRuntime) -> None:
        await made.start(assignment(1, "web", entrypoint=("sh", "-c", ends)))
        await made.start(side)
        await made.probe(side.task, ("CMD-SHELL", "until [ -e /d/a ]; do :; done"), Millis(60_000))
        if command == "leave":
            here = await made.list()
            await asyncio.gather(*(stop_listed(made, SystemClock(), one, here) for one in here))
        else:
            await asyncio.to_thread(remove_all, HOST, f"orb.cluster={cluster}", volumes=False)

    on(cluster, steps)
    assert (tmp_path / "a").read_text() == "saved\n"
