"""`cli.client` in the programs of others: it raises OrbError, and prints nothing."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from cli import client as module
from cli import queries
from cli.client import Client
from cli.contexts import Context
from cli.queries import Query
from orb.errors import InvalidInput
from orb.tls import Credentials
from tests.cli.fake_control import Loopback


@pytest.fixture
def client(server: Loopback, certificates: dict[str, Credentials]) -> Client:
    folder = certificates["user"].ca.parent
    return Client(Context(name="test", servers=(server.address,), certificates=folder))


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.scale("default", "shop", {}),
        lambda client: client.scale("default", "shop", {"web": 2**70}),
        lambda client: client.scale("default", "shop", {"web": 1, "db": 2**70}),
        lambda client: client.steer("default", "shop", "stop"),
        lambda client: client.get(Query(kind="tasks")),
        lambda client: client.get(Query(kind="status")),
        lambda client: anext(client.watch(Query(kind="NODES"))),
        lambda client: client.top(Query(kind="events")),
    ],
)
def test_a_bad_argument_is_invalid_input(
    client: Client, call: Callable[[Client], Awaitable[object]]
) -> None:
    async def work() -> None:
        try:
            await call(client)
        finally:
            await client.close()

    with pytest.raises(InvalidInput):
        asyncio.run(work())


def test_a_closed_client_says_so(client):
    async def work():
        await client.close()  # it has no connection yet, so it still works
        await client.status()
        await client.close()
        with pytest.raises(InvalidInput, match="this client is closed"):
            await client.delete("default", "shop")

    asyncio.run(work())


def test_a_cancelled_change_prints_nothing(
    client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    async def work() -> bool:
        async with asyncio.TaskGroup() as group:
            change = group.create_task(client.delete("default", "shop"))
            await asyncio.sleep(0)
            change.cancel()
        await client.close()
        return change.cancelled()

    assert (asyncio.run(work()), capsys.readouterr().err) == (True, "")


def test_the_kinds_have_their_former_module() -> None:
    assert module.KINDS is queries.KINDS
