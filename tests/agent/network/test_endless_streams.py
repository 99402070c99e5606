"""The proxy is asked for its streams only if their list is of use and not too long."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from agent.network.proxy.endless_streams import only_endless
from agent.network.proxy.open_requests import STREAMS_MAX

SERVER = ("web", "t1")
WEBSOCKET = "0x1: fe=x be=web srv=t1 ts=00 rq[f=848000h,i=0,an=00h] rp[f=80048000h,i=0,an=00h]"


@pytest.mark.parametrize(
    ("servers", "streams", "found"),
    [([SERVER], STREAMS_MAX, {SERVER}), ([SERVER], STREAMS_MAX + 1, set()), ([], 1, set())],
)
async def test_a_long_or_useless_list_is_not_read(servers, streams, found):
    sessions = AsyncMock(return_value={SERVER: 1, ("other", "t2"): streams - 1})
    master = SimpleNamespace(
        sessions=sessions, ask=AsyncMock(return_value=[WEBSOCKET, "No such table"])
    )
    assert (await only_endless(master, 7, servers), master.ask.called) == (found, bool(found))


@pytest.mark.parametrize(
    ("key", "count", "found"), [("web/t1", 2, {SERVER}), ("web/t1", 1, set()), ("api/t1", 2, set())]
)
async def test_all_requests_of_a_server_must_be_feeds(key, count, found):
    request = WEBSOCKET.replace("an=00h", "an=8000h")
    table = f"# table: feeds, type: string\n0x5: key={key} use=2 exp=0 shard=0 conn_cur={count}\n"
    ask = AsyncMock(return_value=[f"{request}\n{request}\n", table])
    master = SimpleNamespace(sessions=AsyncMock(return_value={SERVER: 2}), ask=ask)
    assert await only_endless(master, 7, [SERVER]) == found
