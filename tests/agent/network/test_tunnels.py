"""The proxy is asked for its streams only if their list is of use and not too long."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from agent.network.proxy.open_requests import STREAMS_MAX
from agent.network.proxy.tunnels import only_tunnels

SERVER = ("web", "t1")
WEBSOCKET = "0x1: fe=x be=web srv=t1 ts=00 rq[f=848000h,i=0,an=00h] rp[f=80048000h,i=0,an=00h]"


@pytest.mark.parametrize(
    ("servers", "streams", "found"),
    [([SERVER], STREAMS_MAX, {SERVER}), ([SERVER], STREAMS_MAX + 1, set()), ([], 1, set())],
)
async def test_a_long_or_useless_list_is_not_read(servers, streams, found):
    sessions = AsyncMock(return_value={SERVER: 1, ("other", "t2"): streams - 1})
    master = SimpleNamespace(sessions=sessions, ask=AsyncMock(return_value=[WEBSOCKET]))
    assert (await only_tunnels(master, 7, servers), master.ask.called) == (found, bool(found))
