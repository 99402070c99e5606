"""A client whose only address is a load balancer, or whose idle connection was closed."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress

import grpc
import pytest

from cli.channels import Channels
from cli.client import Client
from cli.contexts import Context
from cli.execution import execute
from cli.queries import ExecQuery
from orb.tls import Credentials
from orb.v1 import control_pb2 as pb
from tests.cli.fake_control import FakeCluster, Loopback, Refusal

pytestmark = pytest.mark.usefixtures("patience")

QUERY = ExecQuery(environment="default", name="web/1", command=("true",), tty=False, stdin=False)


class Balancer:
    """Passes each connection to the next server; all further ones to the last."""

    def __init__(self, servers: Sequence[Loopback]) -> None:
        self._servers = servers
        self.connections = 0
        self.forgotten = 0
        """So many of the first connections are reset when they next carry data."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number, self.connections = self.connections, self.connections + 1
        host, port = self._servers[min(number, len(self._servers) - 1)].address.split(":")
        answers, requests = await asyncio.open_connection(host, port)
        await asyncio.gather(self._copy(reader, requests, number), self._copy(answers, writer))

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, number: int | None = None
    ) -> None:
        try:
            with suppress(ConnectionError):
                while data := await reader.read(2**16):
                    if number is not None and number < self.forgotten:
                        return
                    writer.write(data)
        finally:
            writer.close()


@asynccontextmanager
async def client_of(balancer: Balancer, user: Credentials) -> AsyncIterator[Client]:
    serving: list[asyncio.Task[None]] = []

    def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        serving.append(group.create_task(balancer.serve(reader, writer)))

    async with (
        asyncio.TaskGroup() as group,
        await asyncio.start_server(serve, "127.0.0.1") as listener,
    ):
        address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        context = Context(name="c", servers=(address,), certificates=user.ca.parent)
        client = Client(context, Channels(context))
        try:
            yield client
        finally:
            await client.close()
            for task in serving:
                task.cancel()


@pytest.fixture(params=["NotLeader", "NoQuorum"])
def follower(
    request: pytest.FixtureRequest,
    certificates: dict[str, Credentials],
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Loopback]:
    """It names a leader that cannot be reached, or is cut off from the other servers."""
    monkeypatch.setattr("cli.channels.CONNECT_S", 4.0)  # half of it is spent on the leader
    gone = Loopback(FakeCluster(), certificates["server"])
    gone.stop()
    away = Refusal(error=request.param, leader=gone.address * (request.param == "NotLeader"))
    refusals = deque([away] * 10 + [Refusal(error="Denied", details="asked too often")])
    server = Loopback(FakeCluster(refusals=refusals), certificates["server"])
    yield server
    server.stop()


async def test_a_request_reaches_the_leader_through_a_balancer(
    server: Loopback, follower: Loopback, certificates: dict[str, Credentials]
) -> None:
    async with client_of(Balancer([follower] * 3 + [server]), certificates["user"]) as client:
        assert await client.status() == server.cluster.status


async def test_a_command_reaches_the_leader_through_a_balancer(
    server: Loopback, follower: Loopback, certificates: dict[str, Credentials]
) -> None:
    server.cluster.exec_replies = [pb.ExecOutput(exit_code=7)]
    balancer = Balancer([server, *[follower] * 4, server])
    async with client_of(balancer, certificates["user"]) as client:
        await client.status()
        assert await execute(client, QUERY) == 7


async def test_a_command_runs_once_after_the_server_has_closed_an_idle_connection(
    server: Loopback, certificates: dict[str, Credentials]
) -> None:
    server.cluster.exec_replies = [pb.ExecOutput(exit_code=7)]
    balancer = Balancer([server])
    async with client_of(balancer, certificates["user"]) as client:
        await execute(client, QUERY)
        balancer.forgotten = balancer.connections
        code = await execute(client, QUERY)
    assert (code, len(server.cluster.asked("Exec"))) == (7, 2)


async def test_a_failed_attempt_does_not_end_a_command_on_the_same_connection(
    server: Loopback, certificates: dict[str, Credentials]
) -> None:
    async with client_of(Balancer([server]), certificates["user"]) as client:
        running = await client.channels.converse("Exec", pb.ExecOutput)
        await running.write(pb.ExecInput(start=pb.ExecStart(stdin=True)))
        await running.read()
        server.cluster.refusals.append(Refusal(code=grpc.StatusCode.DEADLINE_EXCEEDED))
        await client.channels.converse("Exec", pb.ExecOutput)
        assert not running.done()


async def test_a_command_that_is_cancelled_at_its_start_keeps_no_connection(
    server: Loopback, certificates: dict[str, Credentials]
) -> None:
    async with client_of(Balancer([server]), certificates["user"]) as client:
        running = asyncio.ensure_future(execute(client, QUERY))
        while not client.channels._conversations:  # noqa: ASYNC110 - it lasts one turn
            await asyncio.sleep(0)
        running.cancel()
        await asyncio.wait([running])
        assert client.channels._conversations == {}
