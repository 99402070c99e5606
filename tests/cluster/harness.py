"""A cluster of real processes on loopback, which tests may hurt."""

import asyncio
import contextlib
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from pathlib import Path

import grpc

from agent.network.setup import leave
from cli.channels import Channels
from cli.client import Client
from cli.contexts import Context
from cli.rpc_errors import translated
from orb.contents import memory_folders
from orb.errors import OrbError
from orb.spec import AppSpec, ContainerSpec, ServiceSpec, TaskSpec
from orb.tls import Authority, Identity, cluster_mark
from orb.v1 import control_pb2 as pb
from tests.cluster.preloaded import Preloaded, nursery
from tests.sharing import PORTS

PAUSE_MAX_SECONDS = 1.0
PATIENCE_SECONDS = 120.0
"""Only a test that fails waits so long: a busy machine needs more time, not another result."""
ROOT = Path(__file__).parents[2]
SERVERS = ("s1", "s2", "s3")
PRELOAD = "PYTEST_VERSION" in os.environ
"""Benchmarks measure processes as users start them."""


class Cluster:
    """Servers and agents, each a process; all end with the test."""

    def __init__(
        self, folder: Path, servers: tuple[str, ...] = SERVERS, address: str = "127.0.0.1"
    ) -> None:
        self.folder = folder
        self.address = address
        """Of all servers."""
        self.names = servers
        self._founders = servers
        self.ports = {name: (free_port(), free_port()) for name in servers}
        self.processes: dict[str, subprocess.Popen[bytes] | Preloaded] = {}
        self.sources: dict[str, Path] = {}
        """Where the code of a server or agent is, if it runs another version than this one."""
        self._agents: dict[str, list[str]] = {}
        self._spaces: dict[str, dict[str, str]] = {}
        """The name spaces of an agent that is not here: files by the option of `nsenter`."""
        authority = Authority.create("test")
        for name in servers:
            authority.issue(Identity("server", name), folder / "certs" / name, [address])
        authority.issue(Identity("user", "admin"), folder / "certs" / "admin")
        self.authority = authority

    # --- processes ----------------------------------------------------------------------------
    def start(self, *names: str, host: str = "") -> None:
        """Start servers; all of them if none is named. With a *host*, they listen for clients there
        instead of at the address that they name."""
        for name in names or self.names:
            is_founder = name in self._founders
            listed = self._founders if is_founder else (name,)
            table = ",".join(f"{each}={self.place(each)}" for each in listed)
            self._run(
                name,
                "controlplane",
                [
                    f"--name={name}",
                    f"--servers={table}",
                    f"--data={self.folder / name}",
                    *([] if is_founder else ["--join"]),
                    *([f"--listen={host}:{self.ports[name][0]}"] if host else []),
                ],
            )

    def place(self, name: str) -> str:
        """Where a server is, as orbctl and orb-server are told."""
        client, peer = self.ports[name]
        return f"{self.address}:{client}:{peer}"

    def join(self, name: str) -> None:
        """Start a server that waits to be added, perhaps under the name of one that is gone."""
        self._founders = tuple(one for one in self._founders if one != name)
        self.ports[name] = (free_port(), free_port())
        self.authority.issue(Identity("server", name), self.folder / "certs" / name, [self.address])
        self.names = (*(one for one in self.names if one != name), name)
        self.start(name)

    async def orbctl(self, *arguments: str) -> tuple[int, str]:
        """Run orbctl as a person would; its exit code, and what it wrote."""
        if not PRELOAD:
            started = await self.start_orbctl(*arguments)
            said, _ = await started.communicate()
            return started.returncode or 0, said.decode()
        written = self.folder / f"orbctl-{secrets.token_hex(8)}"
        try:
            process = nursery(ROOT).start("cli", arguments, written, self._surroundings())
            code = await process.ended()
            return code, written.read_text()
        finally:
            written.unlink(missing_ok=True)

    async def start_orbctl(self, *arguments: str) -> asyncio.subprocess.Process:
        """One that runs on; what it writes is in its `stdout`."""
        return await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "cli.main",
            *arguments,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=ROOT,
            env=self._surroundings(),
        )

    def _surroundings(self) -> dict[str, str]:
        """The environment of an administrator's orbctl."""
        servers = ",".join(f"{self.address}:{self.ports[name][0]}" for name in self.names)
        return {
            **os.environ,
            "ORB_CONTEXT": "",
            "ORB_SERVERS": servers,
            "ORB_CERTS": str(self.folder / "certs" / "admin"),
            "XDG_CONFIG_HOME": str(self.folder / "config"),
        }

    def start_agent(
        self, name: str, *arguments: str, space: str = "", address: str = "", beside: int = 0
    ) -> None:
        """Start an agent, or start it again as it was. In a network name space of its own it has
        the whole machine, and *address* there; it sees the processes that *beside* sees. Without a
        name space it is in all those of the process *beside*, which may be another one each time.
        """
        if beside and not space:
            self._spaces[name] = spaces_of(beside)
        if name not in self._agents:
            self.authority.issue(Identity("node", name), self.folder / "certs" / name)
            number = len(self._agents) + 1
            places = ["--address=127.0.0.1", f"--proxy-address=127.0.0.{number}"]
            is_apart = bool(space or beside)
            self._agents[name] = [*([f"--address={address}"] if is_apart else places), *arguments]
            if space:
                seen = spaces_of(beside, "pid", "mount") if beside else {}
                self._spaces[name] = {"net": f"/run/netns/{space}", **seen}
        self._run(name, "agent", self._options(name))

    def leave(self, name: str) -> None:
        """End an agent, and all that it has left on this machine."""
        self.terminate(name)
        self._run(name, "agent", ["leave", *self._options(name)])
        assert self.processes.pop(name).wait(PATIENCE_SECONDS) == 0, self.log(name)[-2000:]

    def _options(self, name: str) -> list[str]:
        """Those of an agent."""
        servers = ",".join(f"{self.address}:{client}" for client, _ in self.ports.values())
        places = [f"--servers={servers}", f"--data={self.folder / name}"]
        return [f"--name={name}", *places, *self._agents[name]]

    def kill(self, *names: str) -> None:
        """Kill -9 them all at once, and wait until they are gone."""
        for name in names:
            self.processes[name].send_signal(signal.SIGKILL)
        for name in names:
            self.processes.pop(name).wait(PATIENCE_SECONDS)

    def terminate(self, name: str) -> int:
        """End one cleanly; its exit code."""
        process = self.processes.pop(name)
        process.send_signal(signal.SIGTERM)
        return process.wait(PATIENCE_SECONDS)

    def log(self, name: str) -> str:
        """What it has written so far."""
        return (self.folder / f"{name}.log").read_text()

    def close(self) -> None:
        """Kill what still runs, and end the tasks that run as processes."""
        self.kill(*self.processes)
        self.sources.clear()
        for name in self._agents:
            if name not in self._spaces and any((self.folder / name).glob("processes/tasks/*")):
                self._run(name, "agent", ["leave", *self._options(name)])
        for name in list(self.processes):
            self.processes.pop(name).wait(PATIENCE_SECONDS)
        mark = cluster_mark(self.folder / "certs" / "admin" / "ca.pem")
        for name in self._agents:
            leave(self.folder / name)
            for memory in memory_folders(os.geteuid()):
                shutil.rmtree(Path(memory) / f"{mark}-{name}", ignore_errors=True)

    def _run(self, name: str, package: str, arguments: list[str]) -> None:
        code = f"from {package}.main import main; main()"
        certificates = f"--certs={self.folder / 'certs' / name}"
        source = self.sources.get(name, ROOT)
        log = self.folder / f"{name}.log"
        log.touch()  # tests read it at once
        spaces = self._spaces.get(name, {})
        if PRELOAD and source == ROOT:
            arguments = [*arguments, certificates]
            places = tuple(spaces.values())
            self.processes[name] = nursery(ROOT).start(package, arguments, log, os.environ, places)
            return
        there = ["nsenter", *(f"--{kind}={file}" for kind, file in spaces.items())]
        if "pid" in spaces:  # what is left outside ends with it
            there += ["setpriv", "--pdeathsig=KILL"]
        with log.open("ab") as written:
            self.processes[name] = subprocess.Popen(
                [*(there if spaces else ()), sys.executable, "-c", code, *arguments, certificates],
                stdout=written,
                stderr=written,
                cwd=source,
                env={**os.environ, "PYTHONPATH": str(source)},
            )

    # --- asking -------------------------------------------------------------------------------
    @contextlib.asynccontextmanager
    async def client(self, *servers: str) -> AsyncIterator[Client]:
        """A client of these servers; of all if none is named."""
        addresses = tuple(f"{self.address}:{self.ports[name][0]}" for name in servers or self.names)
        context = Context(
            name="test", servers=addresses, certificates=self.folder / "certs" / "admin"
        )
        client = Client(context)
        try:
            yield client
        finally:
            await client.close()

    async def leader(self) -> str:
        """The name of the server that leads, once one does."""
        async with self.client() as client:
            return await patiently(lambda: _leader(client))

    async def digest(self, name: str) -> str:
        """The index and fingerprint of one server's state."""
        assert self.processes[name].poll() is None, f"{name} has ended: {self.log(name)[-2000:]}"
        context = Context(
            name="test",
            servers=(f"{self.address}:{self.ports[name][0]}",),
            certificates=self.folder / "certs" / "admin",
        )
        channels = Channels(context)
        try:
            address = context.servers[0]
            call = channels._channel(address).unary_unary(
                "/orb.v1.Control/Get", pb.GetRequest.SerializeToString, pb.GetReply.FromString
            )(
                pb.GetRequest(kind=pb.KIND_STATUS, stale=True),
                metadata=(("orb-debug", "digest"),),
                timeout=5,
            )
            await call
            metadata: Mapping[str, str] = dict(await call.trailing_metadata())
            return metadata["orb-digest"]
        except grpc.aio.AioRpcError as error:
            raise translated(error) from error
        finally:
            await channels.close()

    async def digests_agree(self) -> str:
        """Wait until all servers hold the same state at the same index; its fingerprint."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            found = {
                name: await patiently(lambda name=name: self.digest(name))  # type: ignore[misc]
                for name in self.names
            }
            if len(set(found.values())) == 1:
                return next(iter(found.values()))
            indexes = {digest.split()[0] for digest in found.values()}
            assert len(indexes) == len(set(found.values())), f"the states have parted: {found}"
            assert time.monotonic() < deadline, f"the servers do not catch up: {found}"
            await asyncio.sleep(0.1)


def spaces_of(pid: int, *kinds: str) -> dict[str, str]:
    """The name spaces of a process: these, or all. Its files are entered last."""
    files = {"uts": "uts", "ipc": "ipc", "net": "net", "pid": "pid", "mount": "mnt"}
    return {kind: f"/proc/{pid}/ns/{files[kind]}" for kind in kinds or files}


_GIVEN: deque[int] = deque(maxlen=50)


def free_port() -> int:
    """A port that nobody listens at, and that was not just given to another server."""
    while True:
        port = secrets.choice(PORTS)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            if port not in _GIVEN:
                _GIVEN.append(port)
                return port


@contextlib.contextmanager
def a_cluster(
    folder: Path, servers: tuple[str, ...] = SERVERS, address: str = "127.0.0.1"
) -> Iterator[Cluster]:
    """A cluster whose servers run."""
    cluster = Cluster(folder, servers, address)
    cluster.start()
    try:
        yield cluster
    finally:
        cluster.close()


async def patiently[T](
    ask: Callable[[], Awaitable[T]], seconds: float = PATIENCE_SECONDS, pause: float = 0.2
) -> T:
    """Ask until there is an answer that is true, passing over errors. The pauses grow."""
    deadline, pause_max = time.monotonic() + seconds, max(pause, PAUSE_MAX_SECONDS)
    last: object = None
    while time.monotonic() < deadline:
        try:
            last = await ask()
            if last:
                return last
        except OrbError as error:
            last = error
        await asyncio.sleep(pause)
        pause = min(pause * 1.2, pause_max)
    raise AssertionError(f"no answer within {seconds} s; the last: {last}")


async def _leader(client: Client) -> str:
    return (await client.status()).leader


def an_app(
    name: str = "shop",
    *,
    replicas: int = 2,
    image: str = "app:v1",
    command: tuple[str, ...] | None = None,
) -> AppSpec:
    """An app of one service of the same name."""
    task = TaskSpec(container=ContainerSpec(image=image, command=command))
    return AppSpec(name=name, services=(ServiceSpec(name=name, task=task, replicas=replicas),))
