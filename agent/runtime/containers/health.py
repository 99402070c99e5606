"""Runs health tests in containers. Only an answer of the container counts: a slow engine, a
paused container or a full disk of the machine says nothing about its health."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from agent.runtime.base import RuntimeFailure, without_room
from agent.runtime.connections import is_heard, judged
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.hooks import CONFLICT
from agent.runtime.containers.observed import network_of, reached_at, was_paused
from agent.runtime.containers.streams import Command, tcp_answers
from agent.runtime.probe_answers import cause_in
from agent.runtime.small_disks import EngineDisks
from orb.clock import SystemClock
from orb.concurrency import run_until_first_ends
from orb.ids import Millis

ANSWER_BYTES_MAX: Final = 4_096
"""Of a longer output of a health test only the end is kept, which has the cause."""
QUICK_SECONDS: Final = 0.2
"""Most tests have ended by then, and the engine need not be asked whether they have begun."""
SERVER_ERROR: Final = 500
PAUSED: Final = "its container is paused"
NO_ROOM: Final = (
    "the Docker Engine cannot start health checks, probably because `/tmp` or `/run` of the node"
    " is full or read-only: see `df` and `df -i` there"
)
UNKNOWN_CAUSE: Final = (
    "its health check cannot start; the engine cannot say why since `/run` of the node was full"
)
_NO_ROOM: Final = re.compile(
    r"(?:OCI runtime exec failed|failed to open std\w+ fifo): "
    r".*(?:no space left on device|/runc-process\d+: |runc did not terminate successfully)"
)
"""What the engine writes in place of the output of a test if it cannot write the files for its
start. The last cause is all that it knows if runc could not write its own log either."""
_DAMAGED_LOG: Final = "unable to retrieve OCI runtime error (invalid character"
"""A full disk has cut a line of that log, and runc has written more since. For the life of the
container, this replaces every cause, also a missing program or a lack of memory."""


class Checks:
    """Runs health tests, and remembers the containers for whose tests the machine has no room.
    Their tasks stay ready, so operators must learn it in another way."""

    def __init__(self, engine: Engine, full_folder: Callable[[], str | None] | None = None) -> None:
        self._engine = engine
        self._full_folder = full_folder or EngineDisks().full
        self._unchecked: set[str] = set()

    @property
    def trouble(self) -> str:
        """A message while the last test of a running container could not start; else empty."""
        return NO_ROOM if self._unchecked else ""

    def keep(self, listed: Iterable[Mapping[str, Any]]) -> None:
        """Forget the containers that are not *listed* as running."""
        self._unchecked &= {one["Id"] for one in listed if one["State"] == "running"}

    async def ask(self, container: str, test: Sequence[str], within_ms: Millis) -> tuple[bool, str]:
        """Run a test, as `ask` does."""
        try:
            result = await ask(self._engine, container, test, within_ms)
        except RuntimeFailure as failure:
            if not failure.no_room:
                raise
            if await self._is_of_disk(failure):
                self._unchecked.add(container)
                raise
            result = False, UNKNOWN_CAUSE
        self._unchecked.discard(container)
        return result

    async def _is_of_disk(self, failure: RuntimeFailure) -> bool:
        """Unless the disk is seen to have room: a wrong "no" would stop a task that is well."""
        if _DAMAGED_LOG not in str(failure):
            return True
        return await asyncio.to_thread(self._full_folder) != ""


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
    if code and _NO_ROOM.match(answers[0]):
        raise without_room(RuntimeFailure(f"{NO_ROOM}; {answers[0].strip()}", temporary=True))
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


async def of_engine[T](question: Awaitable[T]) -> T:
    """Call the engine about a container; if it fails, the state of the task is unknown.

    Raises RuntimeFailure(temporary=True).
    """
    try:
        return await question
    except RuntimeFailure as failure:
        raise RuntimeFailure(str(failure), temporary=True) from failure
