"""Which error orbctl shows when several servers have refused a request."""

import asyncio
from collections import deque
from pathlib import Path
from typing import Any

import grpc
import pytest

from cli.channels import Channels
from cli.client import Client
from cli.contexts import Context
from cli.queries import Unreachable
from orb.clock import SystemClock
from orb.errors import Unavailable
from orb.tls import Authority, Credentials, Identity
from orb.v1 import control_pb2 as pb
from tests.cli.fake_control import FakeCluster, Loopback, Refusal, a_status

NO_LEADER = Refusal(error="NotLeader")


class OverAfterOnePause(SystemClock):
    """The second attempt of a request is its last."""

    seconds = 0.0

    def monotonic(self) -> float:
        return self.seconds

    async def sleep(self, seconds: float) -> None:
        self.seconds += 3_600 + seconds


@pytest.mark.usefixtures("patience")
def test_the_reason_of_the_leader_is_shown_although_a_follower_answered_last(
    cluster: FakeCluster, server: Loopback, certificates: dict[str, Credentials]
) -> None:
    cluster.refusals.append(Refusal(error="Unavailable", details="node n2 is down"))
    back = Refusal(error="NotLeader", leader=server.address)
    follower = Loopback(FakeCluster(refusals=deque([back])), certificates["server"])
    servers = (server.address, follower.address)
    context = Context(name="c", servers=servers, certificates=certificates["user"].ca.parent)

    async def ask() -> None:
        client = Client(context)
        client.channels = Channels(context, OverAfterOnePause())
        try:
            for address in servers:  # or the faster connection decides who is asked
                await client.channels._channel(address).channel_ready()
            await client.nodes()
        finally:
            await client.close()

    try:
        with pytest.raises(Unavailable, match=r"^node n2 is down$"):
            asyncio.run(ask())
    finally:
        follower.stop()


@pytest.mark.parametrize("is_listed", [True, False])
def test_a_leader_that_followers_name_by_an_address_which_does_not_lead_there(
    server: Loopback,
    certificates: dict[str, Credentials],
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_listed: bool,
) -> None:
    """As behind NAT, or from a machine without IPv6."""
    monkeypatch.setattr("cli.channels.CONNECT_S", 0.0)
    monkeypatch.setattr("cli.channels.CONNECT_AT_LEAST_S", 0.0)
    gone = Loopback(FakeCluster(), certificates["server"])
    gone.stop()
    away = Refusal(error="NotLeader", leader=gone.address)
    follower = Loopback(FakeCluster(refusals=deque([away, away])), certificates["server"])
    servers = (follower.address, server.address) if is_listed else (follower.address,)
    context = Context(name="c", servers=servers, certificates=certificates["user"].ca.parent)

    async def ask() -> str:
        channels = Channels(context, OverAfterOnePause())
        try:
            for address in servers:  # or the faster connection decides who is asked
                await channels._channel(address).channel_ready()
            await channels.call("Get", pb.GetRequest(kind="KIND_NODES"), pb.GetReply)
        except Unavailable as error:
            return error.message
        finally:
            await channels.close()
        return ""

    try:
        said = asyncio.run(ask())
    finally:
        follower.stop()
    assert said == ("" if is_listed else f"the leader at {gone.address} does not answer from here")


def test_a_leader_that_has_answered_at_another_address_is_not_called_silent(
    cluster: FakeCluster,
    server: Loopback,
    certificates: dict[str, Credentials],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("cli.channels.CONNECT_S", 0.0)
    monkeypatch.setattr("cli.channels.CONNECT_AT_LEAST_S", 0.0)
    monkeypatch.setattr("cli.channels.PATIENCE_S", 5_000.0)  # three attempts
    gone = Loopback(FakeCluster(), certificates["server"])
    gone.stop()
    cluster.refusals.append(Refusal(error="Unavailable", details="node n2 is down"))
    away = Refusal(error="NotLeader", leader=gone.address)
    follower = Loopback(FakeCluster(refusals=deque([away, away])), certificates["server"])
    servers = (follower.address, server.address)
    context = Context(name="c", servers=servers, certificates=certificates["user"].ca.parent)

    async def ask() -> None:
        channels = Channels(context, OverAfterOnePause())
        try:
            for address in servers:  # or the faster connection decides who is asked
                await channels._channel(address).channel_ready()
            await channels.call("Get", pb.GetRequest(kind="KIND_NODES"), pb.GetReply)
        finally:
            await channels.close()

    try:
        with pytest.raises(Unavailable, match=r"^node n2 is down$"):
            asyncio.run(ask())
    finally:
        follower.stop()


@pytest.fixture
def _late_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    """A connection that is opened when no time is left may take long too."""
    monkeypatch.setattr("cli.channels.CONNECT_AT_LEAST_S", 60.0)


@pytest.mark.usefixtures("patience", "_late_connection")
@pytest.mark.parametrize(
    ("first", "is_open"),
    [(Refusal(details="reset"), True), (Refusal(error="Unknown"), True), (NO_LEADER, False)],
)
def test_a_change_whose_first_attempt_got_no_answer_may_have_been_made(
    cluster: FakeCluster,
    server: Loopback,
    certificates: dict[str, Credentials],
    first: Refusal,
    *,
    is_open: bool,
) -> None:
    cluster.refusals.extend([first, NO_LEADER])
    context = Context(
        name="c", servers=(server.address,), certificates=certificates["user"].ca.parent
    )

    with pytest.raises(Unavailable, match=r"^the servers have no leader") as raised:
        asyncio.run(scale(Channels(context, OverAfterOnePause())))
    assert raised.value.message.endswith("the change may or may not have been made") is is_open


@pytest.mark.usefixtures("patience")
@pytest.mark.parametrize(
    ("first", "is_open"), [(Refusal(details="reset"), True), (NO_LEADER, False)]
)
def test_a_change_may_have_been_made_although_the_server_is_gone_since(
    cluster: FakeCluster,
    server: Loopback,
    certificates: dict[str, Credentials],
    first: Refusal,
    *,
    is_open: bool,
) -> None:
    class StopsTheServer(OverAfterOnePause):
        async def sleep(self, seconds: float) -> None:
            await asyncio.to_thread(server.stop)
            await channels.close()
            channels._open.clear()
            await super().sleep(seconds)

    cluster.refusals.append(first)
    folder = certificates["user"].ca.parent
    context = Context(name="c", servers=(server.address,), certificates=folder)
    channels = Channels(context, StopsTheServer())

    with pytest.raises(Unreachable, match=r"^no server of the context 'c'") as raised:
        asyncio.run(scale(channels))
    assert raised.value.message.endswith("the change may or may not have been made") is is_open


def test_a_change_whose_connection_another_request_closes_may_have_been_made(
    certificates: dict[str, Credentials],
) -> None:
    class Closed:
        """gRPC cancels the calls of a closed connection."""

        def get_state(self, **_: bool) -> grpc.ChannelConnectivity:
            return grpc.ChannelConnectivity.READY

        def unary_unary(self, *_: object) -> Any:
            raise asyncio.CancelledError

        async def close(self, _: None) -> None:
            pass

    context = Context(name="c", servers=("s1",), certificates=certificates["user"].ca.parent)
    channels = Channels(context, OverAfterOnePause())
    closed: Any = Closed()
    channels._open["s1"] = closed

    with pytest.raises(Unavailable) as raised:
        asyncio.run(scale(channels))
    assert raised.value.message == (
        "the connection to the server was closed; an answer was lost, so the change may or may not "
        "have been made"
    )


async def test_an_upload_does_not_use_the_connection_whose_pings_must_be_quick(
    server: Loopback,
    certificates: dict[str, Credentials],
) -> None:
    class Ready:
        def get_state(self, **_: bool) -> grpc.ChannelConnectivity:
            return grpc.ChannelConnectivity.READY

        async def close(self, _: None) -> None:
            pass

    folder, address = certificates["user"].ca.parent, server.address
    channels = Channels(Context(name="c", servers=(address,), certificates=folder))
    ready: Any = Ready()
    channels._open[address] = ready

    (await channels.converse("PushImage", pb.PushImageOutput)).cancel()

    assert list(channels._open) == [address, f"{address} for uploads"]
    await channels.close()


@pytest.mark.usefixtures("patience")
@pytest.mark.parametrize(
    ("leader", "problem", "end"),
    [
        ("", "server s2 does not answer", ": server s2 does not answer"),
        ("s1", "the certificate of node n3 expired", ""),
    ],
)
def test_only_a_problem_of_the_servers_is_a_reason_for_having_no_leader(
    cluster: FakeCluster,
    server: Loopback,
    certificates: dict[str, Credentials],
    *,
    leader: str,
    problem: str,
    end: str,
) -> None:
    cluster.status = a_status(leader=leader, problems=(problem,))
    cluster.refusals.extend([NO_LEADER, NO_LEADER])
    context = Context(
        name="c", servers=(server.address,), certificates=certificates["user"].ca.parent
    )

    with pytest.raises(Unavailable) as raised:
        asyncio.run(scale(Channels(context, OverAfterOnePause())))
    assert raised.value.message == f"the servers have no leader{end}"


async def scale(channels: Channels) -> None:
    try:
        await channels.call("Scale", pb.ScaleRequest(sequence=1), pb.ApplyReply)
    finally:
        await channels.close()


async def test_a_slow_start_of_orbctl_does_not_shorten_the_time_for_connecting(
    certificates: dict[str, Credentials], monkeypatch: pytest.MonkeyPatch
) -> None:
    clock, waits = OverAfterOnePause(), []

    async def connect(_: Channels, addresses: list[str], seconds: float) -> str:
        waits.append(seconds)
        return addresses[0]

    monkeypatch.setattr("cli.channels.age_s", lambda _: 10.0)
    monkeypatch.setattr(Channels, "_first_ready", connect)
    context = Context(name="c", servers=("a:1",), certificates=certificates["user"].ca.parent)
    channels = Channels(context, clock)
    patience = channels._patience()
    for _ in range(2):
        await channels._reachable_server(patience)
    assert waits == [2.0, 1.0]


async def test_an_expired_certificate_of_the_leader_alone_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, seconds in {"CONNECT_S": 0.0, "CONNECT_AT_LEAST_S": 0.0, "WHY_S": 60.0}.items():
        monkeypatch.setattr(f"cli.channels.{name}", seconds)
    monkeypatch.setattr("cli.diagnose.PROBE_S", 60.0)
    authority = Authority.create("late")
    authority.issue(Identity("user", "ann"), tmp_path / "ann")
    valid = authority.issue(Identity("server", "s2"), tmp_path / "s2")
    monkeypatch.setattr("orb.tls.LEAF_DAYS", -0.001)
    leader = Loopback(FakeCluster(), authority.issue(Identity("server", "s1"), tmp_path / "s1"))
    away = Refusal(error="NotLeader", leader=leader.address)
    follower = Loopback(FakeCluster(refusals=deque([away, away])), valid)
    context = Context(
        name="c", servers=(follower.address, leader.address), certificates=tmp_path / "ann"
    )
    channels = Channels(context, OverAfterOnePause())
    try:
        await channels._channel(follower.address).channel_ready()
        with pytest.raises(Unavailable) as caught:
            await channels.call("Get", pb.GetRequest(kind="KIND_NODES"), pb.GetReply)
    finally:
        await channels.close()
        follower.stop()
        leader.stop()
    said = f"the leader at {leader.address} cannot be reached: its certificate has expired"
    assert caught.value.message == said
