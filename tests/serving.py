"""A whole server in this process over mutual TLS on loopback, and an agent tests speak for."""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc

from controlplane.config import read_config
from controlplane.server import Server
from controlplane.state.tables import State
from orb.clock import SystemClock
from orb.lifecycle import Desired, TaskState
from orb.tls import SERVER_DNS_NAME, Authority, Identity
from orb.v1 import agent_pb2, types_pb2
from orb.v1.agent_pb2_grpc import AgentsStub
from orb.v1.control_pb2_grpc import ControlStub
from orb.wire import to_message
from orb.work import Report
from tests.factories import some_facts
from tests.sharing import free_ports

PATIENCE_S = 60.0
"""Only what hangs takes so long, also on a busy machine."""


class Serving:
    """A server that runs, and ways to talk to it."""

    def __init__(self, server: Server, port: int, authority: Authority, folder: Path) -> None:
        self.server = server
        self.running = asyncio.ensure_future(server.run())
        self.port = port
        self._authority = authority
        self._folder = folder
        self._channels: list[grpc.aio.Channel] = []

    @property
    def state(self) -> State:
        return self.server._machine.state

    def channel(self, identity: str, authority: Authority | None = None) -> grpc.aio.Channel:
        kind, _, name = identity.partition(":")
        found = (authority or self._authority).issue(
            Identity(kind, name), self._folder / f"{kind}-{name}"
        )
        tls = grpc.ssl_channel_credentials(
            (self._folder / "server" / "ca.pem").read_bytes(),
            found.key.read_bytes(),
            found.certificate.read_bytes(),
        )
        return self._opened(tls)

    def nameless_channel(self) -> grpc.aio.Channel:
        """One that shows no certificate."""
        return self._opened(
            grpc.ssl_channel_credentials((self._folder / "server" / "ca.pem").read_bytes())
        )

    def control(self, identity: str = "user:admin") -> Any:
        return ControlStub(self.channel(identity))

    def agents(self, identity: str = "node:n1") -> Any:
        return AgentsStub(self.channel(identity))

    async def close(self) -> None:
        for channel in self._channels:
            await channel.close(None)

    def _opened(self, tls: grpc.ChannelCredentials) -> grpc.aio.Channel:
        channel = grpc.aio.secure_channel(
            f"127.0.0.1:{self.port}",
            tls,
            options=[
                ("grpc.ssl_target_name_override", SERVER_DNS_NAME),
                ("grpc.use_local_subchannel_pool", 1),
                ("grpc.max_send_message_length", -1),
                ("grpc.enable_retries", 0),
            ],
        )
        self._channels.append(channel)
        return channel


@asynccontextmanager
async def serving(folder: Path, data: Path | None = None, *options: str) -> AsyncIterator[Serving]:
    """A server of one, with certificates in *folder*, in memory or with a log in *data*."""
    authority = Authority.create("test")
    authority.issue(Identity("server", "s1"), folder / "server")
    port, peer_port, metrics_port = free_ports(3)
    store = "--in-memory" if data is None else f"--data={data}"
    arguments = ["--name=s1", store, f"--servers=s1=127.0.0.1:{port}:{peer_port}"]
    environment = {
        "ORB_SERVER_METRICS_LISTEN": f"127.0.0.1:{metrics_port}"
    }  # an option replaces it
    config = read_config([*arguments, *options, f"--certs={folder / 'server'}"], environment)
    server = Server(config, {}, SystemClock(), random.SystemRandom())
    served = Serving(server, port, authority, folder)
    try:
        yield served
    finally:
        await served.close()
        server.stop()
        await served.running


def serve[T](
    folder: Path, story: Callable[[Serving], Coroutine[Any, Any, T]], data: Path | None = None
) -> T:
    """Run *story* against a server, and end it."""

    async def told() -> T:
        async with serving(folder, data) as served:
            return await story(served)

    return asyncio.run(told())


class Agent:
    """An agent that a test speaks for."""

    def __init__(self, served: Serving, name: str = "n1", runtime: str = "", **facts: Any) -> None:
        self.name = name
        self._facts = replace(some_facts(name), runtime=runtime, **facts)
        self.stub = served.agents(f"node:{name}")
        self.call: Any = None
        self.desired: dict[int, Desired] = {}
        """What it has been told."""
        self._aside: list[agent_pb2.ServerMessage] = []
        """What was heard while another kind was waited for."""

    async def connect(self, *reports: Report, **more: Any) -> agent_pb2.Assignments:
        """Say hello; the first set."""
        self.call = self.stub.Session()
        hello = agent_pb2.Hello(
            facts=to_message(self._facts, types_pb2.NodeFacts),
            reports=[to_message(report, types_pb2.Report) for report in reports],
            **more,
        )
        await self.call.write(agent_pb2.AgentMessage(hello=hello))
        return await self.assignments()

    async def assignments(self) -> agent_pb2.Assignments:
        """The next set or difference."""
        found: agent_pb2.Assignments = (await self.hear("assignments")).assignments
        for one in found.set:
            self.desired[one.task] = Desired(one.desired)
        for task in found.remove:
            del self.desired[task]
        return found

    async def hear(self, kind: str) -> agent_pb2.ServerMessage:
        """The next message of that kind; others are kept for who asks for them."""
        for message in self._aside:
            if message.WhichOneof("message") == kind:
                self._aside.remove(message)
                return message
        async with asyncio.timeout(PATIENCE_S):
            while True:
                message = await self.call.read()
                assert message is not grpc.aio.EOF, "the server has ended the session"
                if message.WhichOneof("message") == kind:
                    return message
                self._aside.append(message)

    async def report(self, *reports: Report) -> None:
        messages = [to_message(report, types_pb2.Report) for report in reports]
        await self.call.write(agent_pb2.AgentMessage(reports=agent_pb2.Reports(reports=messages)))

    async def unheard(self) -> list[str | None]:
        """The kinds of messages that no test has taken yet, once the server has answered everything
        so far."""
        question = agent_pb2.AgentMessage(need_login=agent_pb2.NeedLogin(host="any"))
        for _ in range(2):  # the first answer may overtake others
            await self.call.write(question)
            await self.hear("login")
        return [message.WhichOneof("message") for message in self._aside]

    async def run_all(self) -> None:
        """Report every task that it has been told to run as ready."""
        await self.report(
            *(
                Report(task=task, state=TaskState.RUNNING, ready=True, container_id=f"c{task}")  # type: ignore[arg-type]
                for task, desired in self.desired.items()
                if desired is Desired.RUN
            )
        )


async def until(
    condition: Callable[[], bool | Awaitable[bool]], seconds: float = PATIENCE_S
) -> None:
    """Wait until something is true."""
    async with asyncio.timeout(seconds):
        while True:
            found = condition()
            if found if isinstance(found, bool) else await found:
                return
            await asyncio.sleep(0.01)


async def accepted(method: Callable[..., Awaitable[object]], request: object) -> None:
    """Repeat a call while the server is unavailable, as orbctl does. For example, a new leader
    refuses changes of the servers until its first entries are on disk."""

    async def is_accepted() -> bool:
        try:
            await method(request)
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNAVAILABLE:
                raise
            return False
        return True

    await until(is_accepted)
