"""Commands after the start of a container: only their own result is their failure."""

import asyncio
import subprocess
from collections.abc import Callable
from typing import Any, cast

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.hooks import after_start
from orb.container import Hook
from tests.agent.test_docker_health import Writer
from tests.agent.test_main_processes import IN_EVERY_GROUP
from tests.virtual_time import run


class Engine:
    """Its command ends with *code*; None: it has forgotten the command. The container is seen to
    end with *ends_with* a moment later; None: it keeps running."""

    output = b""

    def __init__(self, code: int | None, ends_with: int | None = None) -> None:
        self.code, self.ends_with = code, ends_with
        self.began = float("inf")

    async def connect(self) -> Any:
        return self

    async def read(self, call: Callable[..., Any], *words: Any, **more: Any) -> Any:
        return call(*words, **more)

    change = read

    async def open(self, _: str, path: str, *__: object) -> tuple[asyncio.StreamReader, Writer]:
        self.began = min(self.began, asyncio.get_running_loop().time())
        reader = asyncio.StreamReader()
        for line in self.output.splitlines(keepends=True) if path.startswith("/exec/") else ():
            reader.feed_data(b"\1\0\0\0" + len(line).to_bytes(4) + line)
        reader.feed_eof()
        return reader, Writer()

    def exec_create(self, *_: object, **__: object) -> dict[str, str]:
        return {"Id": "command"}

    def exec_inspect(self, _: str) -> dict[str, object]:
        if self.code is None:
            raise docker.errors.NotFound("No such exec instance")
        return {"Running": False, "ExitCode": self.code}

    def inspect_container(self, _: str) -> dict[str, object]:
        runs = self.ends_with is None or asyncio.get_running_loop().time() < self.began + 0.3
        code = 0 if runs else self.ends_with
        return {"State": {"Running": runs, "Paused": False, "ExitCode": code}}


def outcome(engine: Engine) -> tuple[str, bool] | None:
    """The failure of the start, and whether it is tried again."""
    try:
        run(after_start(cast("Any", engine), "c", (Hook(command=("warm",)),)))
    except RuntimeFailure as failure:
        return str(failure), failure.temporary
    return None


@pytest.mark.parametrize(
    ("engine", "expected"),
    [
        (Engine(0), None),
        (Engine(3), ("`post_start`: warm failed with 3", False)),
        (Engine(137, ends_with=0), ("the container ended before its `post_start` did", False)),
    ],
)
def test_a_start_fails_unless_its_commands_succeed(
    engine: Engine, expected: tuple[str, bool] | None
) -> None:
    assert outcome(engine) == expected


def test_a_failure_shows_the_end_of_a_long_output() -> None:
    """The error comes last, and the output is nowhere else."""
    engine = Engine(3)
    engine.output = b"step\n" * 1_000 + b"no such table\n"
    end = engine.output[-1_024:].decode().strip()
    assert outcome(engine) == (f"`post_start`: warm failed with 3: {end}", False)


@pytest.mark.parametrize("code", [1, 137])
def test_a_crash_of_the_container_is_not_blamed_on_the_command(code: int) -> None:
    """A failed start would remove the container with its exit code and output."""
    assert outcome(Engine(code, ends_with=3)) is None


def test_a_command_that_a_restarted_engine_has_forgotten_is_run_again() -> None:
    """With `live-restore` the container runs on, and must not be stopped for it."""
    why = "the Docker Engine has lost track of the command warm, perhaps by a restart"
    assert outcome(Engine(None)) == (why, True)


class Unaware(Engine):
    """It misses the end of a command after 5 s, as containerd is away for *away_s*."""

    def __init__(self, process: subprocess.Popen[bytes], away_s: int, container: str) -> None:
        super().__init__(None)
        self.process, self.away_s, self.container = process, away_s, container
        self.asked_s = 0.0

    async def open(self, _: str, path: str, *__: object) -> tuple[asyncio.StreamReader, Writer]:
        streams = await super().open(_, path)
        if not path.startswith("/exec/"):
            return streams
        asyncio.get_running_loop().call_later(5, self.process.communicate)
        return asyncio.StreamReader(), Writer()

    def exec_inspect(self, _: str) -> dict[str, object]:
        return {"Running": True, "Pid": self.process.pid, "ContainerID": self.container}

    def top(self, *_: str) -> None:
        self.asked_s = asyncio.get_running_loop().time() - self.began
        if self.asked_s <= self.away_s:
            raise RuntimeFailure("unavailable", status=503)


@pytest.mark.parametrize(
    ("away_s", "container", "is_repeated", "after_s"),
    [(60, IN_EVERY_GROUP, True, 75), (900, IN_EVERY_GROUP, True, 600), (60, "remote", False, 600)],
)
def test_a_command_whose_end_the_engine_has_missed_is_run_again(
    away_s: int, container: str, after_s: int, *, is_repeated: bool
) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        engine = Unaware(process, away_s, container)
        failure = outcome(engine)
    assert failure is not None
    assert (failure[1], round(engine.asked_s)) == (is_repeated, after_s)
