"""A process learns each of its ports from one variable, however often the service names it."""

from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from agent.runtime.processes.runtime import ProcessRuntime
from orb.ids import Millis, TaskId
from orb.spec import Port, Protocol, PublishMode
from tests.agent.test_process_runtime import OWNER, TASK, running, waits_for, with_runtime

pytestmark = pytest.mark.slow

SERVER = (
    "import os, socket, time\n"
    "listener = socket.create_server(('127.0.0.1', int(os.environ['{}'])))\n"
    "print(listener.getsockname()[1], flush=True)\n"
    "time.sleep(300)"
)
TCP, UDP = Port(target=53, published=53), Port(target=53, published=53, protocol=Protocol.UDP)


@pytest.mark.parametrize(
    "ports",
    [
        (TCP, Port(target=53, published=5353)),
        (TCP, Port(target=53, published=28_998, mode=PublishMode.HOST)),
        (UDP, TCP),
        (TCP, UDP),
    ],
)
def test_a_port_that_is_named_twice_has_one_number(tmp_path: Path, ports: tuple[Port, ...]) -> None:
    async def story(runtime: ProcessRuntime) -> None:
        task = running("python3", "-c", SERVER.format("ORB_PORT_53"), ports=ports)
        seen = await runtime.start(task)
        (number,) = await waits_for("", runtime)
        assert {port.host for port in seen.ports} == {int(number)}
        assert await runtime.probe(TASK, ("TCP", "53"), Millis(5_000)) == (True, "")

    with_runtime(tmp_path, story)


def test_the_health_check_does_not_connect_to_the_number_of_a_udp_port(tmp_path: Path) -> None:
    fixed = Port(target=53, published=28_997, protocol=Protocol.UDP, mode=PublishMode.HOST)

    async def story(runtime: ProcessRuntime) -> None:
        await runtime.start(running("python3", "-c", SERVER.format("PORT"), ports=(fixed, TCP)))
        await waits_for("", runtime)
        assert await runtime.probe(TASK, ("TCP", "53"), Millis(5_000)) == (True, "")

    with_runtime(tmp_path, story)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_port_that_its_task_has_not_opened_yet_goes_to_no_other_task(
    tmp_path: Path, *, restarts: bool
) -> None:
    async def story(_: ProcessRuntime) -> None:
        chance, task = Random(1), running("sleep", "300", ports=(TCP,))
        before = ProcessRuntime(tmp_path, "10.0.0.7", OWNER, chance)
        first = await before.start(task)
        chance.seed(1)
        after = ProcessRuntime(tmp_path, "10.0.0.7", OWNER, chance) if restarts else before
        second = await after.start(replace(task, task=TaskId(2)))
        await before.close()
        await after.close()
        assert first.ports != second.ports

    with_runtime(tmp_path, story)
