"""Runs health tests in containers. Only an answer of the container counts: a slow engine or a
paused container says nothing about its health."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence
from typing import Any, Final, TypeVar

from agent.runtime.base import RuntimeFailure
from agent.runtime.connections import is_heard, judged
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.hooks import CONFLICT
from agent.runtime.containers.observed import network_of, reached_at, was_paused
from agent.runtime.containers.streams import Command, tcp_answers
from agent.runtime.probe_answers import cause_in
from orb.clock import SystemClock
from orb.concurrency import run_until_first_ends
from orb.ids import Millis

ANSWER_BYTES_MAX: Final = 4_096
"""Of a longer output of a health test only the end is kept, which has the cause."""
QUICK_SECONDS: Final = 0.2
"""Most tests have ended by then, and the engine need not be asked whether they have begun."""
SERVER_ERROR: Final = 500
PAUSED: Final = "its container is paused"

_T = TypeVar("_T")


def check_runs(found: Mapping[str, Any] | None) -> bool:
    """Whether a listed container runs. Raises RuntimeFailure if it is paused."""
    if found is not None and found["State"] == "paused":
        raise RuntimeFailure(PAUSED, temporary=True)
    return found is not None and found["State"] == "running"


async def ask(
    engine: Engine, container: str, test: Sequence[str], timeout_ms: Millis
) -> tuple[bool, str]:
    """Run a test (`CMD` or `CMD-SHELL`): whether it succeeded, and its output.

    Raises RuntimeFailure(temporary=True) if the engine or a pause may be the reason for a failure.
    """
    kind, *words = test
    command = ["/bin/sh", "-c", words[0]] if kind == "CMD-SHELL" else words
    began = SystemClock().now()
    well, answer = await answer_of(await _started(engine, container, command), timeout_ms)
    if not well and await was_paused(engine, container, began):
        raise RuntimeFailure(PAUSED, temporary=True)
    return well, answer


async def listens(
    engine: Engine, found: Mapping[str, Any], port: int, timeout_ms: Millis
) -> tuple[bool, str]:
    """Whether a listed container accepts connections at *port*, and if not, why.

    Raises RuntimeFailure(temporary=True) if the engine is why there is no answer.
    """
    network = await of_engine(network_of(engine, found["Id"]))
    if await asyncio.to_thread(is_heard, network, port, found["Id"]):
        return True, ""
    addresses = await of_engine(reached_at(engine, found))
    well, answer = await tcp_answers(addresses, port, timeout_ms)
    if well or not network:
        return well, answer
    shared = found["HostConfig"]["NetworkMode"].partition(":")[0] in {"host", "container"}
    return await asyncio.to_thread(judged, network, port, answer, is_own=not shared)


async def answer_of(running: Command, timeout_ms: Millis) -> tuple[bool, str]:
    """How a test went that was started. Its time counts from the moment its process exists: a busy
    engine makes that late.

    Raises RuntimeFailure(temporary=True) if the engine is why there is no answer.
    """
    answers: list[str] = []
    try:
        await run_until_first_ends(_read(running, answers), _time_out(running, timeout_ms))
        if not answers:
            if not await of_engine(running.is_running()) and not await of_engine(running.wait()):
                return True, ""  # a slow engine or a child keeps the output open
            await running.check_containerd()
            return False, f"no answer within {timeout_ms / 1000:g} s"
        code = await of_engine(running.wait())
    finally:
        await running.close()
    return code == 0, cause_in(answers[0]) or f"its health check exits with {code}"


async def _read(running: Command, answers: list[str]) -> None:
    """Add its output to *answers* once it has ended."""
    output = bytearray()
    async for _, chunk in running.output():
        output += chunk
        del output[:-ANSWER_BYTES_MAX]
    answers.append(output.decode(errors="replace"))


async def _time_out(running: Command, timeout_ms: Millis) -> None:
    await asyncio.sleep(QUICK_SECONDS)
    await of_engine(running.has_begun())
    await asyncio.sleep(timeout_ms / 1_000)


async def _started(engine: Engine, container: str, command: Sequence[str]) -> Command:
    try:
        return await Command.start(engine, container, command, tty=False, stdin=False)
    except RuntimeFailure as failure:
        is_of_engine = failure.status == CONFLICT or failure.status >= SERVER_ERROR
        if failure.temporary or not is_of_engine:
            raise
        raise RuntimeFailure(str(failure), temporary=True) from failure


async def of_engine(question: Awaitable[_T]) -> _T:
    """Call the engine about a container; if it fails, the state of the task is unknown.

    Raises RuntimeFailure(temporary=True).
    """
    try:
        return await question
    except RuntimeFailure as failure:
        raise RuntimeFailure(str(failure), temporary=True) from failure
