"""A health test inside a container: what a busy engine delays is not the container's fault."""

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import refusal
from agent.runtime.containers.health import NO_ROOM, UNKNOWN_CAUSE, Checks, answer_of
from agent.runtime.containers.streams import Command, Relayed
from agent.runtime.small_disks import EngineDisks
from orb.ids import Millis
from tests.virtual_time import run

TIMEOUT = Millis(3_000)


class Engine:
    """Makes the process after some seconds; the process then needs a while to say `well`."""

    def __init__(self, begins_s: float, takes_s: float) -> None:
        loop = asyncio.get_running_loop()
        self.reader, self.begins_at = asyncio.StreamReader(), loop.time() + begins_s
        self.ends_at = self.begins_at + takes_s
        self.asked = 0
        loop.call_at(self.ends_at, self._end)

    def _end(self) -> None:
        self.reader.feed_data(b"\x01\0\0\0\0\0\0\x04well")
        self.reader.feed_eof()

    async def connect(self) -> Any:
        return self

    def exec_inspect(self, _: str) -> dict[str, object]:
        """As the Docker Engine does: a command counts as running before it has a process."""
        now = asyncio.get_running_loop().time()
        if now >= self.ends_at:
            return {"Running": False, "Pid": 0, "ExitCode": 0, "ContainerID": "c"}
        pid = 2**30 if now >= self.begins_at else 0
        return {"Running": True, "Pid": pid, "ExitCode": None, "ContainerID": "c"}

    def top(self, *_: str) -> None:
        """It reaches containerd."""

    async def read(self, question: Any, *arguments: str) -> Any:
        self.asked += 1
        return question(*arguments)


class Writer:
    def close(self) -> None:
        """Nothing is open."""

    async def wait_closed(self) -> None:
        """Nothing is open."""


async def asked(begins_s: float, takes_s: float) -> tuple[bool, str]:
    return await answered(Engine(begins_s, takes_s))


async def answered(engine: Engine) -> tuple[bool, str]:
    streams = cast("Any", (engine.reader, Writer()))
    return await answer_of(Command(cast("Any", engine), "e", streams, tty=False), TIMEOUT)


@pytest.mark.parametrize(
    ("begins_s", "takes_s", "answer"),
    [
        (0, 0.01, (True, "well")),
        (0, 2.9, (True, "well")),
        (15, 2, (True, "well")),
        (0, 4, (False, "no answer within 3 s")),
        (15, 6, (False, "no answer within 3 s")),
    ],
)
def test_the_time_of_a_health_test_begins_with_its_process(
    begins_s: float, takes_s: float, answer: tuple[bool, str]
) -> None:
    assert run(asked(begins_s, takes_s)) == answer


def test_the_engine_is_asked_once_about_a_test_that_has_ended_soon() -> None:
    async def questions() -> int:
        engine = Engine(0, 0.01)
        assert await answered(engine) == (True, "well")
        return engine.asked

    assert run(questions()) == 1


def test_a_test_that_the_engine_does_not_start_says_nothing_of_the_container() -> None:
    with pytest.raises(RuntimeFailure, match="is busy") as caught:
        run(asked(40, 0.01))
    assert caught.value.temporary


class Stalling(Engine):
    """The output of a command does not end."""

    def _end(self) -> None:
        """Its answer is stuck."""


def test_a_test_that_has_ended_with_0_succeeds_although_its_output_is_late() -> None:
    """A child that keeps the output open causes this at each test."""

    async def answer() -> tuple[bool, str]:
        return await answered(Stalling(0, 0.01))

    assert run(answer()) == (True, "")


class Refusing(Engine):
    """It reports 126 for a command without a process, and cannot list processes."""

    status = 0

    def exec_inspect(self, _: str) -> dict[str, object]:
        known = super().exec_inspect(_)
        return known if known["Running"] else {**known, "ExitCode": 126}

    def top(self, *_: str) -> None:
        raise refusal("no list", self.status, temporary=False)


@pytest.mark.parametrize("takes_s", [0, 20], ids=["not started", "its end is not reported"])
def test_a_failure_does_not_count_while_the_engine_cannot_reach_containerd(takes_s: int) -> None:
    async def is_well(status: int) -> bool:
        engine = Refusing(0, takes_s)
        engine.status = status
        return (await answered(engine))[0]

    assert not run(is_well(500))  # as on a machine without `ps`
    with pytest.raises(RuntimeFailure, match="containerd") as caught:
        run(is_well(503))
    assert caught.value.temporary


def test_the_command_of_a_user_has_its_exit_code_without_containerd() -> None:
    async def code() -> int:
        engine = Refusing(0, 0)
        engine.status = 503
        streams = asyncio.StreamReader(), cast("Any", Writer())
        return await Relayed(cast("Any", engine), "e", streams, tty=False).wait()

    assert run(code()) == 126


class Saying(Engine):
    """Each command fails at once with this output."""

    def __init__(self, said: str) -> None:
        super().__init__(0, 0)
        self.said = said

    def _end(self) -> None:
        self.reader.feed_data(b"\x01\0\0\0" + len(self.said).to_bytes(4) + self.said.encode())
        self.reader.feed_eof()

    def exec_inspect(self, _: str) -> dict[str, object]:
        return {"Running": False, "Pid": 0, "ExitCode": 126, "ContainerID": "c"}

    def exec_create(self, *_: object, **__: object) -> dict[str, str]:
        return {"Id": "e"}

    def inspect_container(self, _: str) -> dict[str, object]:
        raise docker.errors.NotFound("it is not paused")

    async def read(self, question: Any, *arguments: str, **options: object) -> Any:
        return question(*arguments, **options)

    async def open(self, *_: object) -> tuple[asyncio.StreamReader, Writer]:
        self.reader = asyncio.StreamReader()
        self._end()
        return self.reader, Writer()


FAILED = "OCI runtime exec failed: "
FULL_TMP = f"{FAILED}write /tmp/runc-process592029128: no space left on device: unknown"
OF_RUNC = "runc did not terminate successfully: exit status 255: unknown"


@pytest.mark.parametrize(
    "said",
    [
        FULL_TMP,
        f"{FAILED}open /tmp/runc-process3957104287: read-only file system: unknown",
        f"{FAILED}exec failed: write /run/moby/c/.e.pid: no space left on device: unknown",
        f"{FAILED}{OF_RUNC}",
        f"{FAILED}unable to retrieve OCI runtime error (unexpected EOF): {OF_RUNC}",
        "failed to open stdout fifo: error creating fifo /run/e-stdout: no space left on device",
    ],
)
def test_a_test_for_which_the_machine_has_no_room_says_nothing_of_the_container(said: str) -> None:
    async def answer() -> tuple[bool, str]:
        return await answered(Saying(f"{said}\r\n"))

    with pytest.raises(RuntimeFailure) as caught:
        run(answer())
    failure = caught.value
    assert (str(failure), failure.temporary, failure.no_room) == (f"{NO_ROOM}; {said}", True, True)


@pytest.mark.parametrize(
    "said",
    [
        "touch: /data/probe: no space left on device",
        f'{FAILED}exec: "curl": executable file not found in $PATH: unknown',
    ],
)
def test_a_full_volume_or_a_missing_program_fails_the_test(said: str) -> None:
    async def answer() -> tuple[bool, str]:
        return await answered(Saying(said))

    assert run(answer()) == (False, said)


def test_the_node_names_tests_without_room_until_they_run_or_their_containers_end() -> None:
    async def troubles() -> list[str]:
        engine = Saying(FULL_TMP)
        checks, said = Checks(cast("Any", engine)), []
        for engine.said, state in ((FULL_TMP, "running"), ("ill", "running"), (FULL_TMP, "exited")):
            with suppress(RuntimeFailure):
                await checks.ask("c", ("CMD", "ask"), TIMEOUT)
            checks.keep([{"Id": "c", "State": state}])
            said.append(checks.trouble)
        return said

    assert run(troubles()) == [NO_ROOM, "", ""]


@pytest.mark.parametrize(
    ("full", "expected"), [("/run", [None, NO_ROOM]), ("", [(False, UNKNOWN_CAUSE), ""])]
)
def test_a_log_that_a_full_disk_has_damaged_excuses_a_test_only_while_the_disk_is_full(
    full: str, expected: list[object]
) -> None:
    damage = "invalid character 'l' after object key:value pair"
    said = f"{FAILED}unable to retrieve OCI runtime error ({damage}): {OF_RUNC}"

    async def outcome() -> list[object]:
        checks, result = Checks(cast("Any", Saying(said)), lambda: full), None
        with suppress(RuntimeFailure):
            result = await checks.ask("c", ("CMD", "missing"), TIMEOUT)
        return [result, checks.trouble]

    assert asyncio.run(outcome()) == expected


def test_a_damaged_log_fails_no_test_if_the_agent_cannot_see_the_disk(tmp_path: Path) -> None:
    """It is not root, or in a container. The disk may be full again, and the task well."""
    said = f"{FAILED}unable to retrieve OCI runtime error (invalid character 'l'): {OF_RUNC}"

    async def outcome() -> tuple[bool, str]:
        checks = Checks(cast("Any", Saying(said)), EngineDisks(tmp_path).full)
        with pytest.raises(RuntimeFailure) as caught:
            await checks.ask("c", ("CMD", "ask"), TIMEOUT)
        return caught.value.temporary, checks.trouble

    assert asyncio.run(outcome()) == (True, NO_ROOM)
