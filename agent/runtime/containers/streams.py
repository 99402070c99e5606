"""Runs commands in containers and streams their input and output."""

import asyncio
import contextlib
import os
import re
import signal
from collections.abc import AsyncIterator, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.connections import why_unconnected
from agent.runtime.containers import cut_input, shells
from agent.runtime.containers.cut_output import CUT, REST_BYTES_MAX, Stalls
from agent.runtime.containers.engine import Engine, closing, frames
from orb.concurrency import run_until_first_ends
from orb.container import Hook
from orb.ids import Millis

START_POLL_SECONDS: Final = 0.05
START_POLLS_MAX: Final = 40
"""The engine answers before the command has started; this many checks wait for the start."""
BUSY_POLLS_MAX: Final = 40
"""How often we look if the engine may be busy: with growing pauses, for half a minute."""
AHEAD_BYTES_MAX: Final = 64 * 1024
"""Output that waits for a slow user; at this limit reading pauses."""
END_POLL_SECONDS: Final = 0.25
NOTICE_SECONDS_MAX: Final = 15.0
"""How long the engine may take to notice an end by itself."""
MISSED_POLL_SECONDS: Final = 1.0
_TOO_LATE: Final = re.compile(rb"[\w :]*cannot exec in a (?:stopped|deleted) \w+(?:: unknown)?\s*")
"""What the engine writes in place of a command's output if the container has ended meanwhile."""
_REFUSED: Final = (b"OCI runtime exec failed: ", b"unable to find user ", b"unable to find group ")
"""How other errors of the engine begin. It writes them to stdout, which may be a dump's file."""
_NOT_BEGUN: Final = b"error: the command could not be started: the container has just ended\r\n"


class Command:
    """A command inside a container, with its input and output. Create one with `start`."""

    _IS_PATIENT = False
    """Whether it is ended even if the engine starts it late."""

    def __init__(
        self,
        engine: Engine,
        identity: str,
        streams: tuple[asyncio.StreamReader, asyncio.StreamWriter],
        *,
        tty: bool,
    ) -> None:
        self._engine = engine
        self._identity = identity
        self._reader, self._writer = streams
        self._tty = tty
        self._known: dict[str, object] = {}
        """The engine's last answer about it."""
        self._began: float | None = None

    @classmethod
    async def start(
        cls,
        engine: Engine,
        container: str,
        command: Sequence[str],
        *,
        tty: bool,
        stdin: bool,
        hook: Hook | None = None,
    ) -> Command:
        """Run *command* in *container*, with the settings of *hook*. Raises RuntimeFailure."""
        api = await engine.connect()
        try:
            made = await engine.read(
                api.exec_create,
                container,
                list(command),
                tty=tty,
                stdin=stdin,
                user=hook.user if hook else "",
                privileged=hook.privileged if hook else False,
                workdir=(hook.working_dir or None) if hook else None,
                environment=dict(hook.environment) if hook else None,
            )
        except docker.errors.NotFound as error:
            raise RuntimeFailure("the container is gone") from error
        path = f"/exec/{made['Id']}/start"
        began = asyncio.get_running_loop().time()
        opening = asyncio.ensure_future(
            engine.open("POST", path, {}, {"Detach": False, "Tty": tty})
        )
        try:
            streams = await (asyncio.shield(opening) if cls._IS_PATIENT else opening)
        except asyncio.CancelledError:
            with contextlib.suppress(RuntimeFailure):  # the engine starts it all the same
                await cls(engine, made["Id"], await opening, tty=tty).close()
            raise
        started = cls(engine, made["Id"], streams, tty=tty)
        started._began = began
        return started

    async def write(self, data: bytes) -> None:
        """Send input; empty bytes close the input."""
        with contextlib.suppress(ConnectionError):
            if data:
                self._writer.write(data)
                await self._writer.drain()
            elif self._writer.can_write_eof():
                self._writer.write_eof()

    async def resize(self, rows: int, columns: int) -> None:
        """Set the size of the user's terminal; ignored if the command has ended."""
        api = await self._engine.connect()
        with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):
            await self._engine.read(api.exec_resize, self._identity, rows, columns)

    def output(self) -> AsyncIterator[tuple[str, bytes]]:
        """Yield (stream, bytes) until it ends; the stream is `stdout` or `stderr`."""
        return frames(self._reader, multiplexed=not self._tty)

    async def wait(self) -> int:
        """The exit code; call it after the output has ended. Raises RuntimeFailure."""
        inspected = self._known if self._has_ended() else await self._inspect()
        code = inspected.get("ExitCode")
        if code is None:
            raise RuntimeFailure("the command did not end with an exit code")
        if code and inspected.get("Pid") == 0:
            await self.check_containerd()
        return int(str(code))

    async def check_containerd(self) -> None:
        """Raises RuntimeFailure(temporary=True) if the engine cannot reach containerd. Containers
        run on then, but it reports 126 for new commands, and not the end of earlier ones."""
        await reach_containerd(self._engine, str(self._known["ContainerID"]))

    async def has_begun(self) -> None:
        """Return once its process exists. Raises RuntimeFailure if the engine does not make it."""
        for number in range(BUSY_POLLS_MAX):
            inspected = await self._inspect()
            if inspected.get("Pid") or inspected.get("ExitCode") is not None:
                return
            await asyncio.sleep(START_POLL_SECONDS * min(number + 1, 20))
        raise RuntimeFailure("the Docker Engine is busy and has not started a command yet")

    async def until_end_is_missed(self) -> None:
        """Return once its process is gone and the engine has had time to notice. The output of a
        command that ends while containerd is away may never end. Never returns unless the process
        was seen on this machine."""
        with contextlib.suppress(RuntimeFailure):
            await self.has_begun()
        pid = int(str(self._known.get("Pid") or 0))
        is_here = belongs(pid, str(self._known.get("ContainerID")))
        waited = 0.0
        while waited < NOTICE_SECONDS_MAX:
            await asyncio.sleep(MISSED_POLL_SECONDS)
            if is_here and is_gone(pid):
                waited += MISSED_POLL_SECONDS
                try:
                    await self.check_containerd()
                except RuntimeFailure:
                    waited = 0.0

    async def is_running(self) -> bool:
        """Whether the command runs, according to the engine. Raises RuntimeFailure."""
        return bool((await self._inspect()).get("Running"))

    async def close(self) -> None:
        """Close the streams, and end the command if it still runs: the engine would let it run
        on."""
        async with closing(self._writer):
            if self._has_ended():
                return
            with contextlib.suppress(RuntimeFailure):
                for number in range(1, START_POLLS_MAX + 1):
                    if (await self._inspect()).get("Pid") or self._has_ended():
                        break
                    await asyncio.sleep(START_POLL_SECONDS * (number if self._IS_PATIENT else 1))
                if pid := self._local_pid():
                    self._end(pid)

    def _local_pid(self) -> int:
        """Its process on this machine; 0 if none is known."""
        pid = 0 if self._has_ended() else int(str(self._known.get("Pid") or 0))
        return pid if pid and belongs(pid, str(self._known["ContainerID"])) else 0

    def _end(self, pid: int) -> None:
        with contextlib.suppress(OSError):
            os.kill(pid, signal.SIGKILL)

    async def _inspect(self) -> dict[str, object]:
        api = await self._engine.connect()
        try:
            self._known = dict(await self._engine.read(api.exec_inspect, self._identity))
        except docker.errors.NotFound as error:
            raise RuntimeFailure("the container is gone") from error
        return self._known

    def _has_ended(self) -> bool:
        return not self._known.get("Running") and self._known.get("ExitCode") is not None


class Relayed(Command):
    """A command whose output may be taken slowly. The engine silently drops what it could not pass
    on within 2 s after the end of a command, so the rest is read at once then."""

    _IS_PATIENT = True
    _reading: asyncio.Future[None] | None = None
    _guarding: asyncio.Future[None] | None = None
    """Begins with the first input, unless that comes from a terminal."""
    _switch: cut_input.DeadMansSwitch | None = None
    _stalls: Stalls | None = None

    async def wait(self) -> int:
        """The exit code. Raises RuntimeFailure, also in place of 0 if output may be missing."""
        code = await super().wait()
        if not code and self._stalls is not None and self._stalls.may_have_cut():
            raise RuntimeFailure(
                f"it has exited with 0, but {CUT}; run it again if you need all output"
            )
        return code

    async def write(self, data: bytes) -> None:
        """Send input; empty bytes close the input."""
        if data and not self._tty and self._guarding is None:
            with contextlib.suppress(RuntimeFailure):
                await self.has_begun()
            self._guarding = asyncio.ensure_future(self._guard_input())
        await super().write(data)

    async def check_containerd(self) -> None:
        """Never raises: the user gets the engine's own error as output, and its exit code."""

    async def _guard_input(self) -> None:
        """Have the command die with the agent for as long as its input would be cut off."""
        pid = int(str(self._known.get("Pid") or 0))
        with contextlib.suppress(OSError):
            self._switch = cut_input.DeadMansSwitch(self._writer.get_extra_info("socket").fileno())
            while belongs(pid, str(self._known.get("ContainerID"))):
                self._switch.aim(cut_input.group_to_end(pid))
                await asyncio.sleep(END_POLL_SECONDS)
            self._switch.aim(0)

    async def output(self) -> AsyncIterator[tuple[str, bytes]]:
        """Yield (stream, bytes) until it ends; the stream is `stdout` or `stderr`."""
        self._stalls = Stalls(self._began)
        ahead = _ReadAhead(self._stalls)
        self._reading = asyncio.ensure_future(
            run_until_first_ends(
                ahead.fill(super().output()), ahead.watch(self), self._stalls.watch()
            )
        )
        piece = await ahead.take()
        if piece is not None and _TOO_LATE.fullmatch(piece[1]) and await self._has_no_process():
            piece = "stderr", _NOT_BEGUN
        elif piece is not None and piece[1].startswith(_REFUSED) and await self._has_no_process():
            piece = ("stderr", piece[1]) if self._known.get("ExitCode") else piece
        while piece is not None:
            yield piece
            piece = await ahead.take()
        await self._reading
        if self._stalls.may_have_cut() and (code := await super().wait()):
            yield "stderr", f"warning: the command has exited with {code}, and {CUT}\r\n".encode()

    async def _has_no_process(self) -> bool:
        """Whether the output cannot be that of the command, which may itself be `docker exec`.
        The first output can arrive before the engine knows the process."""
        with contextlib.suppress(RuntimeFailure):
            await self.has_begun()
        return not self._known.get("Pid")

    async def close(self) -> None:
        """Stop reading, close the streams, and end the command if it still runs."""
        tasks = [task for task in (self._reading, self._guarding) if task is not None]
        for task in tasks:
            task.cancel()
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:
            try:
                await super().close()
            finally:
                if self._switch is not None:
                    if (pid := self._local_pid()) and cut_input.must_end(pid):
                        shells.kill_family(pid)  # the engine has not answered
                    self._switch.close()

    def _end(self, pid: int) -> None:
        if self._guarding is not None and cut_input.must_end(pid):
            shells.kill_family(pid)
        elif not shells.should_suspend(pid, tty=self._tty):
            super()._end(pid)
        elif self._tty:
            shells.hang_up(pid)
        else:
            shells.halt(pid)


class _ReadAhead:
    """The output of a command that was read and not taken yet."""

    def __init__(self, stalls: Stalls) -> None:
        self._stalls = stalls
        self._pieces: asyncio.Queue[tuple[str, bytes] | None] = asyncio.Queue()
        self._bytes, self._bytes_max = 0, AHEAD_BYTES_MAX
        self._changed = asyncio.Event()

    async def take(self) -> tuple[str, bytes] | None:
        """The next piece; None at the end."""
        piece = await self._pieces.get()
        self._bytes -= len(piece[1]) if piece else 0
        self._changed.set()
        return piece

    async def fill(self, output: AsyncIterator[tuple[str, bytes]]) -> None:
        """Read all output, as far ahead as is allowed."""
        try:
            async for piece in output:
                self._stalls.count(len(piece[1]))
                self._pieces.put_nowait(piece)
                self._bytes += len(piece[1])
                while self._bytes >= self._bytes_max:
                    self._changed.clear()
                    await self._changed.wait()
        finally:
            self._pieces.put_nowait(None)

    async def watch(self, command: Command) -> None:
        """Allow more output to wait once the command may have ended. During its last 2 s, the
        engine does not answer questions about it."""
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(END_POLL_SECONDS)
            asked = self._stalls.count(0)
            if self._bytes or self._stalls.any_left():
                late = loop.call_later(END_POLL_SECONDS, self._allow, REST_BYTES_MAX)
                runs = False
                with contextlib.suppress(RuntimeFailure):
                    runs = await command.is_running()
                late.cancel()
                if runs:
                    self._stalls.ran_at(asked)
                self._allow(AHEAD_BYTES_MAX if runs else REST_BYTES_MAX)

    def _allow(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._changed.set()


async def reach_containerd(engine: Engine, container: str) -> None:
    """Have the engine ask containerd about a container. Raises RuntimeFailure(temporary=True)."""
    api = await engine.connect()
    try:
        with contextlib.suppress(docker.errors.NotFound):
            await engine.read(api.top, container, "-e -o pid")
    except RuntimeFailure as failure:
        if failure.status == HTTPStatus.SERVICE_UNAVAILABLE:
            why = "the Docker Engine cannot reach containerd"
            raise RuntimeFailure(why, temporary=True) from failure
        if failure.temporary:
            raise


def belongs(pid: int, container: str) -> bool:
    """Whether the process is on this machine and belongs to that container."""
    try:
        return pid > 1 and container in Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False


def is_gone(pid: int) -> bool:
    """Whether no process has this number. `/proc` may hide one that exists."""
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return False


async def tcp_answers(addresses: Sequence[str], port: int, timeout_ms: Millis) -> tuple[bool, str]:
    """Whether a connect to one of *addresses* succeeds in time, and the error if not."""
    if not addresses:
        return False, "the container has no address"
    try:
        async with asyncio.timeout(timeout_ms / 1_000):
            _, writer = await asyncio.open_connection(addresses[0], port)
    except TimeoutError:
        return False, f"no connection to port {port} within {timeout_ms} ms"
    except OSError as error:
        return False, f"no connection to port {port}: {why_unconnected(error)}"
    writer.close()
    return True, f"port {port} accepts connections"
