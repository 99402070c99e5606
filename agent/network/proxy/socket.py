"""Sends commands to a running HAProxy over its master socket, and parses the answers."""

import asyncio
import errno
import os
import re
import socket
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from agent.network.base import ProxyFailure
from agent.network.layout import Place
from agent.network.parts import NOBODY
from agent.network.proxy.changes import Known, Order, Servers, Worker

ANSWER_SECONDS: Final = 5.0
"""The time limit for the answers to COMMANDS_MAX commands; then the proxy counts as
unresponsive."""
COMMANDS_MAX: Final = 300
"""Commands in one batch: a service with 1,000 ports needs thousands."""
NAMED_MAX: Final = 50
"""For more backends than this, all are requested at once."""
ANSWER_BYTES_MAX: Final = 64 * 1024 * 1024
"""More than 100,000 servers; a longer answer is rejected."""
RELOAD_SECONDS: Final = 60.0
"""Since version 2.7 a master answers `reload` only when the new worker runs; with thousands of
certificates that takes a while."""
_PROMPT: Final = re.compile(rb"(?:^|\n)master(?:\[ReloadFailed\])?> ")
_PROCESS: Final = re.compile(
    r"^(\d+)\s+(master|worker)\s+(\d+)(?: \[failed: (\d+)\])?", re.MULTILINE
)
_DRAINING: Final = 0x08 | 0x10
"""Bits of `srv_admin_state`: draining by command, or inherited."""
_OFF: Final = 0x01 | 0x02 | 0x04 | 0x20
_CREDENTIALS: Final = struct.Struct("3i")


@dataclass(frozen=True, slots=True)
class Processes:
    """The processes of a running HAProxy."""

    master: int
    failed_reloads: int
    workers: tuple[int, ...]
    """The worker that accepts connections comes first; empty during the start."""
    former: tuple[int, ...]
    """Former workers, which end with their last connection."""

    @property
    def all_workers(self) -> tuple[int, ...]:
        """All workers that may have open requests."""
        return (*self.workers, *self.former)


class MasterSocket:
    """The master socket at *path*."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def ask(self, commands: Sequence[str]) -> list[str]:
        """The answers to *commands*, in order. Raises ProxyFailure."""
        answers: list[str] = []
        for start in range(0, len(commands), COMMANDS_MAX):
            answers += await self._ask_in_time(commands[start : start + COMMANDS_MAX])
        return answers

    async def _ask_in_time(self, commands: Sequence[str]) -> list[str]:
        try:
            async with asyncio.timeout(ANSWER_SECONDS):
                return await self._ask(commands)
        except TimeoutError:
            raise ProxyFailure(f"HAProxy does not answer within {ANSWER_SECONDS:g} s") from None
        except OSError as error:
            raise ProxyFailure(f"HAProxy does not answer: {error}") from error

    async def processes(self) -> Processes:
        """The running processes. Raises ProxyFailure."""
        (answer,) = await self.ask(["show proc"])
        return read_processes(answer)

    async def answers(self) -> bool:
        """Whether the worker that accepts connections answers, or cannot be asked."""
        try:
            commands = [f"@!{pid} show version" for pid in (await self.processes()).workers]
            return bool(await self.ask(commands))
        except ProxyFailure as failure:
            cause = failure.__cause__  # the agent's own lack of files says nothing about HAProxy
            return isinstance(cause, OSError) and cause.errno in {errno.EMFILE, errno.ENFILE}

    async def reload(self) -> None:
        """Reload the configuration; old versions close the connection at once, without an answer.
        Raises ProxyFailure."""
        try:
            async with asyncio.timeout(RELOAD_SECONDS):
                reader, writer = await self._open()
                try:
                    writer.write(b"reload\n")
                    await writer.drain()
                    await reader.read(1)
                finally:
                    writer.close()
        except (OSError, TimeoutError) as error:
            raise ProxyFailure(f"HAProxy cannot be told to reload: {error}") from error

    async def worker(self, worker: int) -> Worker:
        """The state of a worker. Raises ProxyFailure."""
        backends, servers = await self.ask(
            [f"@!{worker} show backend", f"@!{worker} show servers state"]
        )
        return Worker(read_backends(backends), read_servers(servers))

    async def order(self, worker: int, orders: Sequence[Order]) -> list[str]:
        """Send commands to a worker. Returns the error of each; empty: it succeeded.

        Raises ProxyFailure.
        """
        answers = await self.ask([f"@!{worker} {order.text}" for order in orders])
        return [order.objection(answer) for order, answer in zip(orders, answers, strict=True)]

    async def sessions(
        self, worker: int, backends: Sequence[str] = ("-1",)
    ) -> Mapping[tuple[str, str], int]:
        """The open sessions of each server of *backends*, or of all, in a worker.

        Raises ProxyFailure.
        """
        names = backends if len(backends) <= NAMED_MAX else ("-1",)
        answers = await self.ask([f"@!{worker} show stat {name} 4 -1" for name in names])
        found: dict[tuple[str, str], int] = {}
        for answer in answers:
            found |= read_sessions(answer)
        return found

    def owner(self) -> int:
        """The PID of the process that listens there, even if it is stopped; 0: none."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
            probe.settimeout(0)
            try:
                with short(self._path) as path:
                    probe.connect(path)
                found = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            except OSError:
                return 0
        return int(_CREDENTIALS.unpack(found)[0])

    async def _open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        with short(self._path) as path:
            return await asyncio.open_unix_connection(path, limit=ANSWER_BYTES_MAX)

    async def _ask(self, commands: Sequence[str]) -> list[str]:
        reader, writer = await self._open()
        try:
            writer.write("".join(f"{line}\n" for line in ("prompt", *commands)).encode())
            found = bytearray()
            prompts = 0
            while prompts <= len(commands):
                data = await reader.read(262_144)
                if not data:
                    raise ConnectionResetError("it closed the connection")
                # A prompt may be split between two reads, so the last bytes are checked again.
                looked = max(0, len(found) - 32)
                before = len(_PROMPT.findall(found, looked))
                found += data
                prompts += len(_PROMPT.findall(found, looked)) - before
                if len(found) > ANSWER_BYTES_MAX:
                    raise ConnectionResetError("it says too much")
            return [part.decode(errors="replace").strip() for part in _PROMPT.split(found)[1:-1]]
        finally:
            writer.close()


@contextmanager
def short(path: Path) -> Iterator[str]:
    """A shorter path to the same file: the path of a socket is limited to 107 bytes. Raises
    OSError."""
    folder = os.open(path.parent, os.O_PATH)
    try:
        yield f"/proc/self/fd/{folder}/{path.name}"
    finally:
        os.close(folder)


def read_processes(answer: str) -> Processes:
    """Parse the answer to `show proc`. Raises ProxyFailure."""
    current, _, old = answer.partition("# old workers")
    rows = [match.groups() for match in _PROCESS.finditer(current)]
    masters = [(int(pid), int(failed or 0)) for pid, kind, _, failed in rows if kind == "master"]
    if not masters:
        raise ProxyFailure(f"HAProxy answers in words that are not known: {answer[:80]!r}")
    workers = tuple(int(pid) for pid, kind, _, _ in rows if kind == "worker")
    former = [match.groups() for match in _PROCESS.finditer(old)]
    return Processes(*masters[0], workers, tuple(int(pid) for pid, *_ in former))


def read_backends(answer: str) -> frozenset[str]:
    """Parse the answer to `show backend`, which includes HAProxy's internal ones."""
    return frozenset(line for line in answer.splitlines() if line and not line.startswith("#"))


def read_servers(answer: str) -> Servers:
    """Parse the answer to `show servers state`. Raises ProxyFailure."""
    found: dict[tuple[str, str], Known] = {}
    header: list[str] = []
    for line in answer.splitlines():
        if line.startswith("# "):
            header = line[2:].split()
        elif header and line:
            row = dict(zip(header, line.split(), strict=False))
            try:
                admin = int(row["srv_admin_state"])
                place = Place(row["srv_addr"], int(row["srv_port"]))
                weight = int(row["srv_uweight"])
                key = (row["be_name"], row["srv_name"])
            except (KeyError, ValueError) as error:
                raise ProxyFailure(
                    f"HAProxy shows a server that is not understood: {line}"
                ) from error
            found[key] = Known(
                place, weight, is_draining=bool(admin & _DRAINING), is_off=bool(admin & _OFF)
            )
    if not header:
        raise ProxyFailure(f"HAProxy shows no servers: {answer[:80]!r}")
    return {key: known for key, known in found.items() if key[1] != NOBODY}


def read_sessions(answer: str) -> Mapping[tuple[str, str], int]:
    """Parse the answer to `show stat`: the sessions of each server. A deleted backend has none."""
    found: dict[tuple[str, str], int] = {}
    for line in answer.splitlines():
        fields = line.split(",")
        is_server = not line.startswith("#") and len(fields) > 5 and fields[1] != NOBODY
        if is_server and fields[4].isdigit():
            waiting = int(fields[2]) if fields[2].isdigit() else 0
            found[fields[0], fields[1]] = int(fields[4]) + waiting
    return found
