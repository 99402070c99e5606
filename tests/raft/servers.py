"""Servers as processes, and the history of what clients were told."""

import asyncio
import contextlib
import json
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from orb.tls import Authority, Identity
from tests.sharing import free_ports

ROOT = Path(__file__).resolve().parents[2]
ANSWER_WITHIN_S = 8.0


class Server:
    """A server process and how to talk to it."""

    def __init__(self, name: str, directory: Path, control: int, peers: str) -> None:
        self.name = name
        self.directory = directory
        self.control = control
        self.peers = peers
        self.process: asyncio.subprocess.Process | None = None
        self.stopped = False
        self.address = dict(one.split("=") for one in peers.split(","))[name]
        self.options: list[str] = []
        self.module = "tests.raft.process"

    async def start(self) -> None:
        with (self.directory / "output").open("ab") as output:
            self.process = await asyncio.create_subprocess_exec(
                sys.executable,
                "-m",
                self.module,
                f"--name={self.name}",
                f"--peers={self.peers}",
                f"--control={self.control}",
                f"--directory={self.directory}",
                *self.options,
                cwd=ROOT,
                stdout=output,
                stderr=output,
            )
        self.stopped = False

    async def kill(self) -> None:
        if self.process is not None and self.process.returncode is None:
            self.process.kill()
            await self.process.wait()
        self.process = None

    def signal(self, number: signal.Signals) -> None:
        if self.process is not None and self.process.returncode is None:
            self.process.send_signal(number)
            self.stopped = number == signal.SIGSTOP

    async def ask(self, **question: str) -> dict[str, object]:
        """One question on a connection of its own. Raises OSError or TimeoutError: unknown."""
        async with asyncio.timeout(ANSWER_WITHIN_S):
            reader, writer = await asyncio.open_connection("127.0.0.1", self.control, limit=2**26)
            try:
                writer.write(json.dumps(question).encode() + b"\n")
                line = await reader.readline()
            finally:
                writer.close()
        if not line:
            raise ConnectionResetError("no answer")
        answer: dict[str, object] = json.loads(line)
        return answer


class Cluster:
    """Servers as processes in a folder of their own."""

    def __init__(self, count: int, *options: str, module: str = "tests.raft.process") -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="orb-raft-"))
        ports = free_ports(2 * count)
        names = [f"s{n}" for n in range(1, count + 1)]
        peers = ",".join(
            f"{name}=127.0.0.1:{port}" for name, port in zip(names, ports[:count], strict=True)
        )
        self.authority = Authority.create("test")
        self.servers: dict[str, Server] = {}
        for name, control in zip(names, ports[count:], strict=True):
            server = self.add(name, control, peers)
            server.options += options
            server.module = module

    def add(self, name: str, control: int, peers: str) -> Server:
        folder = self.directory / name
        folder.mkdir()
        self.authority.issue(Identity("server", name), folder / "tls")
        server = self.servers[name] = Server(name, folder, control, peers)
        return server

    async def start(self) -> None:
        await asyncio.gather(*(server.start() for server in self.servers.values()))

    async def leader(self, within: float = 60.0) -> Server:
        """The server that says it leads with a majority."""
        deadline = time.monotonic() + within
        while time.monotonic() < deadline:
            for server in list(self.servers.values()):
                with contextlib.suppress(OSError, TimeoutError):
                    status = await server.ask(do="status")
                    if status["role"] == "LEADER" and status["quorum"]:
                        return server
            await asyncio.sleep(0.05)
        raise AssertionError("no leader")

    async def stop(self) -> None:
        for server in self.servers.values():
            await server.kill()
        shutil.rmtree(self.directory)


class History:
    """What clients were told."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.acknowledged: dict[str, int] = {}
        self.refused: set[str] = set()
        self.highest = 0
        self.gaps: list[float] = []
        self.last_ack = time.monotonic()

    def acknowledge(self, entry: str, index: int) -> None:
        self.acknowledged[entry] = index
        self.highest = max(self.highest, index)
        self.last_ack = time.monotonic()
        self.counts["acknowledged"] += 1

    def check(self, rows: list[tuple[int, str]], server: str) -> None:
        """Nothing lost, nothing twice, nothing that was refused."""
        entries = [entry for _, entry in rows]
        doubled = [entry for entry, count in Counter(entries).items() if count > 1]
        places = {entry: index for index, entry in rows}
        lost = [e for e, index in self.acknowledged.items() if places.get(e) != index]
        happened = sorted(self.refused & set(entries))
        assert not lost, f"{server} lost {len(lost)} acknowledged writes: {lost[:5]}"
        assert not doubled, f"{server} applied twice: {doubled[:5]}"
        assert not happened, f"{server} did what it had refused: {happened[:5]}"
