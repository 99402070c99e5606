"""Runs a command beside a process task, over pipes or a terminal."""

import asyncio
import contextlib
import fcntl
import os
import signal
import struct
import termios
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers import cut_input, shells
from orb.concurrency import run_all, run_until_first_ends

CHUNK_BYTES: Final = 32 * 1024
CHUNKS_WAITING_MAX: Final = 32
"""Output chunks that wait for their reader; at this limit reading pauses."""
DRAIN_SECONDS: Final = 0.5
"""How long the answer of a command is still read after its end."""
END_SECONDS: Final = 1.0
"""The grace period for a command that is no longer wanted; then it is killed."""
GUARD_SECONDS: Final = 0.25
"""How often a command that awaits more input is checked for detached jobs."""

_PROCESS: Final = -1
_Chunk = tuple[str, bytes] | None


class _Pipes(asyncio.subprocess.SubprocessStreamProtocol):
    """Drops the output that is no longer wanted."""

    def __init__(self, limit: int, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(limit, loop)
        self.is_wanted, self.closed = True, asyncio.Event()
        self._open = {_PROCESS, 1, 2}
        """What has not ended yet: the process, and the descriptors of its output."""

    def process_exited(self) -> None:
        """Note the end of the command."""
        super().process_exited()
        self._note_end(_PROCESS)

    def _note_end(self, part: int) -> None:
        self._open.discard(part)
        if not self._open:
            self.closed.set()

    def pipe_data_received(self, fd: int, data: bytes | str) -> None:
        """Keep output for its reader."""
        if self.is_wanted:
            super().pipe_data_received(fd, data)

    def pipe_connection_lost(self, fd: int, exc: Exception | None) -> None:
        """A command need not read all of its input; asyncio would log that as an error."""
        super().pipe_connection_lost(fd, exc if fd else None)
        self._note_end(fd)


async def run_piped(
    command: Sequence[str], *, stdin: bool, environment: Mapping[str, str] | None = None
) -> PipedCommand:
    """Run *command* with pipes. Raises RuntimeFailure."""
    loop = asyncio.get_running_loop()
    try:  # `create_subprocess_exec` would hide the transport, which alone can close the pipes
        transport, protocol = await loop.subprocess_exec(
            lambda: _Pipes(2 * CHUNK_BYTES, loop),
            *command,
            stdin=asyncio.subprocess.PIPE if stdin else asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            start_new_session=True,
            env=environment,
        )
    except OSError as error:
        # These are the agent's own programs, so this says nothing about the health of a task.
        why = f"cannot run {command[0]}: {error.strerror}"
        raise RuntimeFailure(why, temporary=True) from error
    return PipedCommand(asyncio.subprocess.Process(transport, protocol, loop), transport, protocol)


async def run_in_terminal(
    command: Sequence[str], environment: Mapping[str, str] | None = None
) -> TerminalCommand:
    """Run *command* in a new terminal. Raises RuntimeFailure."""
    master, slave = os.openpty()
    try:
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=slave,
            stdout=slave,
            stderr=slave,
            start_new_session=True,
            env=environment,
        )
    except OSError as error:
        os.close(master)
        raise RuntimeFailure(f"cannot run {command[0]}: {error.strerror}") from error
    except BaseException:
        os.close(master)
        raise
    finally:
        os.close(slave)
    os.set_blocking(master, False)
    return TerminalCommand(process, master)


class PipedCommand:
    """A command with three pipes."""

    def __init__(
        self,
        process: asyncio.subprocess.Process,
        transport: asyncio.SubprocessTransport,
        pipes: _Pipes,
    ) -> None:
        self._process = process
        self._transport = transport
        self._pipes = pipes
        self._switch: cut_input.DeadMansSwitch | None = None
        """Exists while the command has got only a part of its input."""

    async def write(self, data: bytes) -> None:
        """Send input; empty bytes close the input."""
        pipe = self._process.stdin
        if pipe is None or pipe.is_closing():
            return
        with contextlib.suppress(ConnectionError):  # the command has closed its input, or ended
            if data:
                self._guard_input(pipe)
                pipe.write(data)
                await pipe.drain()
            else:
                pipe.transport.set_write_buffer_limits(0)
                await pipe.drain()
                self._end_guard()
                pipe.close()

    def _guard_input(self, pipe: asyncio.StreamWriter) -> None:
        """Have the command die with the agent, whose end would look like that of the input."""
        if self._switch is None:
            with contextlib.suppress(OSError):
                self._switch = cut_input.DeadMansSwitch(pipe.get_extra_info("pipe").fileno())
            self._aim()

    def _aim(self) -> None:
        if self._switch is not None:
            pid = self._process.pid
            with contextlib.suppress(OSError):
                must_end = self._may_kill_all() and not shells.has_job_in_group(pid)
                self._switch.aim(pid if must_end else 0)
            asyncio.get_running_loop().call_later(GUARD_SECONDS, self._aim)

    def _may_kill_all(self) -> bool:
        return self._process.returncode is None and shells.has_no_job(self._process.pid)

    def _end_guard(self) -> None:
        if self._switch is not None:
            self._switch.close()
            self._switch = None

    async def resize(self, rows: int, columns: int) -> None:
        """Do nothing: there is no terminal."""

    async def output(self) -> AsyncIterator[tuple[str, bytes]]:
        """Both streams, in order of arrival, until both have ended."""
        chunks: asyncio.Queue[_Chunk] = asyncio.Queue(CHUNKS_WAITING_MAX)
        reading = asyncio.ensure_future(self._read(chunks))
        try:
            while (chunk := await chunks.get()) is not None:
                yield chunk
        finally:
            reading.cancel()
            await asyncio.gather(reading, return_exceptions=True)

    async def wait(self) -> int:
        """The exit code, once the command has ended."""
        return exit_code(await self._process.wait())

    async def answer(self, seconds: float, bytes_max: int) -> tuple[int | None, bytes]:
        """The exit code, None if it still runs after *seconds*, and the end of its output. A child
        that it leaves behind may keep the pipes open, and is not waited for."""
        said = bytearray()

        async def read() -> None:
            async for _, data in self.output():
                said.extend(data)
                del said[:-bytes_max]
            await self.wait()

        async def has_ended() -> None:
            while self._process.returncode is None:  # noqa: ASYNC110 - `wait` may wait for the pipes
                await asyncio.sleep(DRAIN_SECONDS)
            await asyncio.sleep(DRAIN_SECONDS)

        await run_until_first_ends(read(), has_ended(), asyncio.sleep(seconds))
        code = self._process.returncode
        return None if code is None else exit_code(code), bytes(said)

    async def close(self) -> None:
        """End the command if it still runs. Its pipes close once no child holds them: a detached
        job must neither wait for a reader nor get SIGPIPE."""
        if self._switch is not None and self._may_kill_all():
            shells.kill_family(self._process.pid)
        self._end_guard()
        self._pipes.is_wanted = False
        for number in (1, 2):
            pipe = self._transport.get_pipe_transport(number)
            if isinstance(pipe, asyncio.ReadTransport):
                pipe.resume_reading()
        was_running = self._process.returncode is None
        await end(self._process)
        if was_running:  # its exit is told before that of its pipes
            await run_until_first_ends(self._pipes.closed.wait(), asyncio.sleep(DRAIN_SECONDS))

    async def discard(self) -> None:
        """End the command, and close its pipes even if a child that it left behind holds them."""
        try:
            await self.close()
        finally:
            self._transport.close()

    async def _read(self, chunks: asyncio.Queue[_Chunk]) -> None:
        async def read(name: str, pipe: asyncio.StreamReader | None) -> None:
            while pipe is not None and (data := await pipe.read(CHUNK_BYTES)):
                await chunks.put((name, data))

        await run_all(read("stdout", self._process.stdout), read("stderr", self._process.stderr))
        await chunks.put(None)


class TerminalCommand:
    """A command in a pseudo-terminal."""

    def __init__(self, process: asyncio.subprocess.Process, master: int) -> None:
        self._process = process
        self._master = master

    async def write(self, data: bytes) -> None:
        """Send input; empty bytes send the end-of-file character."""
        left = data or b"\x04"
        while left:
            try:
                left = left[os.write(self._master, left) :]
            except BlockingIOError:
                await asyncio.sleep(0.01)
            except OSError:
                return  # the command has closed the terminal

    async def resize(self, rows: int, columns: int) -> None:
        """Set the size of the user's terminal."""
        size = struct.pack("HHHH", rows & 0xFFFF, columns & 0xFFFF, 0, 0)
        with contextlib.suppress(OSError):
            fcntl.ioctl(self._master, termios.TIOCSWINSZ, size)

    async def output(self) -> AsyncIterator[tuple[str, bytes]]:
        """The output, until the command has closed the terminal."""
        while True:
            await self._until_readable()
            try:
                data = os.read(self._master, CHUNK_BYTES)
            except BlockingIOError:
                continue
            except OSError:
                return  # Linux reports a closed terminal with this error
            yield "stdout", data

    async def _until_readable(self) -> None:
        """Watch the terminal only meanwhile: unread output would keep the event loop busy."""
        loop, ready = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._master, ready.set)
        try:
            await ready.wait()
        finally:
            loop.remove_reader(self._master)

    async def wait(self) -> int:
        """The exit code, once the command has ended."""
        return exit_code(await self._process.wait())

    async def close(self) -> None:
        """End the command if it still runs, as if its terminal were closed."""
        await end(self._process)
        os.close(self._master)


async def end(process: asyncio.subprocess.Process) -> None:
    """End a command with its process group: SIGHUP, wait, SIGKILL."""
    for number in (signal.SIGHUP, signal.SIGKILL):
        if process.returncode is not None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, number)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(END_SECONDS):
                await process.wait()


def exit_code(code: int) -> int:
    """The exit code in the shell's convention: 128 plus the number of the signal that ended it."""
    return 128 - code if code < 0 else code
