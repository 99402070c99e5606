"""Requests that use one client at the same time."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from cli.channels import Channels
from cli.contexts import Context
from cli.time_limit import TimeLimit
from orb.errors import Unavailable
from orb.tls import Credentials
from orb.v1 import control_pb2 as pb
from tests.cli.fake_control import FakeCluster, Loopback, Refusal
from tests.cli.test_leader_answers import NO_LEADER, OverAfterOnePause, scale


@pytest.fixture
def channels(server: Loopback, certificates: dict[str, Credentials]) -> Channels:
    folder = certificates["user"].ca.parent
    context = Context(name="c", servers=(server.address,), certificates=folder)
    return Channels(context, OverAfterOnePause())


async def test_all_go_to_the_leader_while_the_first_still_connects(
    channels: Channels, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def connect(addresses: Sequence[str], _: float) -> str:
        await asyncio.sleep(0)
        return addresses[0]

    monkeypatch.setattr(channels, "_first_ready", connect)
    channels._leader = "leader"
    asked = [channels._reachable_server(channels._patience()) for _ in range(3)]
    assert await asyncio.gather(*asked) == ["leader"] * 3


@pytest.mark.usefixtures("patience")
async def test_a_leader_that_is_named_too_late_is_not_called_missing(
    channels: Channels, cluster: FakeCluster
) -> None:
    cluster.refusals.extend([NO_LEADER, Refusal(error="NotLeader", leader="127.0.0.1:1")])
    with pytest.raises(Unavailable) as raised:
        await scale(channels)
    assert raised.value.message == "the leader at 127.0.0.1:1 was not reached in time"


async def test_a_connection_that_another_request_closes_does_not_cancel_the_caller(
    channels: Channels,
) -> None:
    channels._open["s1"] = Mock(unary_unary=lambda *_: Mock(side_effect=asyncio.CancelledError))
    asked = channels._why_no_leader("s1")
    assert list(await asyncio.gather(asked, return_exceptions=True)) == [""]


@pytest.mark.parametrize(("code", "closes"), [("DEADLINE_EXCEEDED", 0), ("UNAVAILABLE", 1)])
async def test_a_timeout_closes_the_connection_only_after_the_other_requests(
    channels: Channels, server: Loopback, monkeypatch: pytest.MonkeyPatch, code: str, closes: int
) -> None:
    answer = asyncio.get_running_loop().create_future()
    failure = grpc.aio.AioRpcError(grpc.StatusCode[code], grpc.aio.Metadata(), grpc.aio.Metadata())
    channel = channels._open[server.address] = Mock(
        unary_unary=Mock(return_value=Mock(side_effect=[answer, failure])),
        get_state=Mock(return_value=grpc.ChannelConnectivity.READY),
        close=AsyncMock(),
    )
    monkeypatch.setattr(TimeLimit, "is_over", True)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(channels.call("Get", pb.GetRequest(), pb.GetReply))
        await asyncio.sleep(0)
        with pytest.raises(Unavailable):
            await channels.call("Get", pb.GetRequest(), pb.GetReply)
        assert (channel.close.await_count, channels._open) == (closes, {})
        answer.set_result(pb.GetReply())
    assert (await slow, channel.close.await_count) == (pb.GetReply(), 1)


async def test_a_command_does_not_start_on_a_connection_that_is_about_to_close(
    channels: Channels, monkeypatch: pytest.MonkeyPatch
) -> None:
    using = channels._users.using

    @asynccontextmanager
    async def while_another_times_out(channel: grpc.aio.Channel) -> AsyncIterator[None]:
        monkeypatch.setattr(channels._users, "using", using)
        async with using(channel):
            await channels._forget(channel, is_slow=True)
            yield

    monkeypatch.setattr(channels._users, "using", while_another_times_out)
    stream = await channels.converse("Exec", pb.ExecOutput)
    await stream.write(pb.ExecInput())
    assert await stream.code() is grpc.StatusCode.OK
    await channels.close()


async def test_a_command_gives_up_if_each_connection_is_about_to_close(
    channels: Channels, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(channels, "_request", AsyncMock(return_value=(pb.GetReply(), Mock())))
    with pytest.raises(Unavailable, match="the connection to the server was closed"):
        await channels.converse("Exec", pb.ExecOutput)
