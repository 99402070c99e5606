"""The output of a command in a container reaches a slow reader completely."""

import asyncio
from collections.abc import Callable
from typing import Any, cast

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.streams import AHEAD_BYTES_MAX, Relayed
from tests.virtual_time import run

PIECE, PIECES, HELD = 32 * 1024, 100, 40
FRAME = b"\x01\0\0\0" + PIECE.to_bytes(4, "big") + bytes(PIECE)


class Engine:
    """Holds the last pieces when the command ends, and drops them 2 s later, as Docker does."""

    def __init__(self, *, answers_meanwhile: bool) -> None:
        self.answers_meanwhile = answers_meanwhile
        self.left, self.rest = PIECES, b""
        self.drops_at: float | None = None

    async def readexactly(self, size: int) -> bytes:
        now = asyncio.get_running_loop().time()
        if not self.rest:
            if not self.left or (self.drops_at is not None and now > self.drops_at):
                raise asyncio.IncompleteReadError(b"", size)
            self.left, self.rest = self.left - 1, FRAME
            self.drops_at = now + 2 if self.left == HELD else self.drops_at
        data, self.rest = self.rest[:size], self.rest[size:]
        return data

    async def connect(self) -> Any:
        return self

    def exec_inspect(self, _: str) -> dict[str, object]:
        return {"Running": self.drops_at is None}

    async def read(self, question: Callable[[str], object], identity: str) -> object:
        if self.drops_at is not None and not self.answers_meanwhile:
            await asyncio.sleep(self.drops_at - asyncio.get_running_loop().time())
        return question(identity)


@pytest.mark.parametrize("answers_meanwhile", [True, False])
def test_a_slow_reader_gets_the_end_of_the_output(*, answers_meanwhile: bool) -> None:
    engine = Engine(answers_meanwhile=answers_meanwhile)

    async def story() -> int:
        command = Relayed(cast("Any", engine), "e", cast("Any", (engine, None)), tty=False)
        taken = 0
        async for _ in command.output():
            taken += 1
            await asyncio.sleep(1)
            ahead = (PIECES - engine.left - taken) * PIECE
            assert engine.drops_at is not None or ahead <= AHEAD_BYTES_MAX
        return taken

    assert run(story()) == PIECES


class Ended(Engine):
    """Writes one piece."""

    def __init__(self, text: bytes, pid: int) -> None:
        super().__init__(answers_meanwhile=True)
        self.left, self.rest = 0, b"\x01\0\0\0" + len(text).to_bytes(4, "big") + text
        self.pid = pid

    def exec_inspect(self, _: str) -> dict[str, object]:
        return {"Running": False, "ExitCode": 126, "Pid": self.pid}


@pytest.mark.parametrize("pid", [0, 7])
@pytest.mark.parametrize(
    "text",
    [
        b"cannot exec in a deleted state: unknown\r\n",
        b"cannot exec in a stopped state: unknown\r\n",
        b"OCI runtime exec failed: exec failed: cannot exec in a stopped container: unknown\r\n",
        b"OCI runtime exec failed: exec failed: cannot exec in a stopped container\r\n",
    ],
)
def test_a_command_that_comes_after_the_end_of_its_container_says_so(text: bytes, pid: int) -> None:
    engine = Ended(text, pid)

    async def story() -> list[tuple[str, bytes]]:
        command = Relayed(cast("Any", engine), "e", cast("Any", (engine, None)), tty=False)
        return [piece async for piece in command.output()]

    said = b"error: the command could not be started: the container has just ended\r\n"
    assert run(story()) == [("stdout", text) if pid else ("stderr", said)]


@pytest.mark.parametrize(("pid", "stream"), [(0, "stderr"), (7, "stdout")])
@pytest.mark.parametrize(
    "text",
    [
        b'OCI runtime exec failed: exec: "pg_dumpp": executable file not found in $PATH\r\n',
        b"unable to find user ann: no matching entries in passwd file\r\n",
    ],
)
def test_why_a_command_cannot_start_stays_out_of_a_dump(text: bytes, pid: int, stream: str) -> None:
    engine = Ended(text, pid)

    async def story() -> list[tuple[str, bytes]]:
        command = Relayed(cast("Any", engine), "e", cast("Any", (engine, None)), tty=False)
        return [piece async for piece in command.output()]

    assert run(story()) == [(stream, text)]


class Early(Ended):
    """Passes on the output before it knows the process. With *pid* 0, it never learns of it."""

    asked = 0

    def exec_inspect(self, _: str) -> dict[str, object]:
        self.asked += 1
        return {"Running": True, "ExitCode": None, "Pid": self.pid if self.asked > 2 else 0}


@pytest.mark.parametrize(
    ("text", "pid"),
    [
        (b"unable to find user ann\n", 7),
        (b"unable to find user ann\n", 0),
        (b"cannot exec in a stopped state\n", 7),
    ],
)
def test_early_output_that_looks_like_an_error_stays_on_stdout(text: bytes, pid: int) -> None:
    engine = Early(text, pid)

    async def story() -> list[tuple[str, bytes]]:
        command = Relayed(cast("Any", engine), "e", cast("Any", (engine, None)), tty=False)
        return [piece async for piece in command.output()]

    assert run(story()) == [("stdout", text)]


class Stalling(Engine):
    """The agent stands still with *after* pieces to come. Each takes the command *pause* seconds;
    without a pause it has ended."""

    def __init__(self, seconds, after, pause, code):
        super().__init__(answers_meanwhile=True)
        self.seconds, self.after, self.pause, self.code = seconds, after, pause, code
        self.left = after + 50

    async def readexactly(self, size):
        if not self.rest:
            if self.left == self.after:
                asyncio.get_running_loop().stand_still(self.seconds)
            await asyncio.sleep(self.pause)
        self.drops_at = None
        return await super().readexactly(size)

    def exec_inspect(self, _):
        return {"Running": bool(self.pause and self.left), "ExitCode": self.code, "Pid": 7}


@pytest.mark.parametrize(
    ("seconds", "after", "pause", "code", "result"),
    [
        (3, 40, 0, 0, "it has exited with 0, but the end of its output may be missing"),
        (3, 40, 0, 5, 5),
        (1, 40, 0, 0, 0),
        (3, 30, 0, 0, 0),
        (3, 300, 0, 0, 0),
        (3, 40, 0.1, 0, 0),
        (0, 40, 3, 0, 0),
    ],
    ids=["cut", "failed", "short stall", "buffer not full", "far from the end", "runs on", "quiet"],
)
def test_output_that_may_be_cut_is_no_success(seconds, after, pause, code, result):
    engine = Stalling(seconds, after, pause, code)

    async def story():
        command = Relayed(engine, "e", (engine, None), tty=False)
        streams = [stream async for stream, _ in command.output()]
        assert streams == ["stdout"] * (after + 50) + (["stderr"] if code else [])  # a warning
        try:
            return await command.wait()
        except RuntimeFailure as failure:
            return str(failure).partition(" because")[0]

    assert run(story()) == result


class Slow(Stalling):
    """Needs *start* seconds to start the command, and *answer* seconds for questions about it. The
    command pauses before its last 40 pieces; the agent never stands still."""

    def __init__(self, start, answer):
        super().__init__(seconds=0, after=0, pause=0, code=0)
        self.start, self.answer = start, answer

    def exec_create(self):
        return {"Id": "e"}

    async def open(self, *_):
        await asyncio.sleep(self.start)
        return self, None

    async def read(self, question, identity, *command, **_):
        await asyncio.sleep(self.answer)
        return question() if command else question(identity)

    async def readexactly(self, size):
        if not self.rest and self.left == HELD:
            await asyncio.sleep(5)
        return await super().readexactly(size)


@pytest.mark.parametrize(("start", "answer", "result"), [(0, 9, 0), (3, 0, "may be cut")])
def test_a_slow_engine_counts_only_while_nobody_reads_the_output(start, answer, result):
    async def story():
        command = await Relayed.start(Slow(start, answer), "c", ["dump"], tty=False, stdin=False)
        async for _ in command.output():
            await asyncio.sleep(0.05)
        try:
            return await command.wait()
        except RuntimeFailure:
            return "may be cut"

    assert run(story()) == result
