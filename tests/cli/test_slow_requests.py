"""A request that has taken long is repeated once: the link may be slow, or the leader lost."""

import asyncio
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from cli.channels import WHO_LEADS, Channels
from cli.contexts import Context
from orb.errors import OrbError
from orb.v1 import control_pb2 as pb
from tests.virtual_time import LoopClock, run

APPLY = pb.ApplyRequest(client="c", sequence=1)
UNKNOWN = "no answer in time: the change may or may not have been made"


def failure(code):
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), "gone")


def linked(context, clock, ask):
    class Linked(Channels):
        def _channel(self, *_):
            state = Mock(return_value=grpc.ChannelConnectivity.READY)
            return Mock(get_state=state, unary_unary=lambda *_: ask, close=AsyncMock())

    return Linked(context, clock)


def attempts(certificates, method, request, *, takes, seconds=5, away=(0, 0)):
    """The timeout of each attempt that a server has worked on, and the error."""
    limits = []

    async def story():
        clock = LoopClock()
        start, end = (clock.monotonic() + one for one in away)

        async def ask(sent, **limit):
            if start <= clock.monotonic() < end:
                raise failure(grpc.StatusCode.UNAVAILABLE)
            if sent is not WHO_LEADS:
                assert sent == request
                limits.append(limit["timeout"])
                if 0 < (left := start - clock.monotonic()) < min(takes, limits[-1]):
                    await asyncio.sleep(left)
                    raise failure(grpc.StatusCode.UNAVAILABLE)
                await asyncio.sleep(min(takes, limits[-1]))
                if takes > limits[-1]:
                    raise failure(grpc.StatusCode.DEADLINE_EXCEEDED)

        context = Context(name="c", servers=("s1",), certificates=certificates["user"].ca.parent)
        try:
            await linked(context, clock, ask).call(method, request, pb.GetReply, seconds)
        except OrbError as error:
            return error.message
        return ""

    return limits, run(story())


@pytest.mark.parametrize(
    ("method", "sent", "takes", "expected"),
    [
        ("Apply", APPLY, 4, ([5], "")),
        ("Apply", APPLY, 20, ([5, 60], "")),
        ("Apply", APPLY, 99, ([5, 60], UNKNOWN)),
        ("Get", pb.GetRequest(), 20, ([5, 60], "")),
        ("Get", pb.GetRequest(), 99, ([5, 60], "the server did not answer within 60 s")),
        ("RemoveServer", pb.RemoveServerRequest(), 20, ([5], UNKNOWN)),
    ],
)
def test_a_slow_request_gets_more_time_if_that_is_safe(certificates, method, sent, takes, expected):
    assert attempts(certificates, method, sent, takes=takes) == expected


@pytest.mark.parametrize(
    ("takes", "away", "expected"),
    [
        (50, (1.5, 4), ([300, 300], "")),
        (50, (30, 32), ([300, 300], "")),
        (50, (30, 99), ([300], "the connection to the server broke: gone")),
        (999, (0, 0), ([300], "the server did not answer within 300 s")),
    ],
)
def test_a_plan_goes_to_the_next_leader(certificates, takes, away, expected):
    found = attempts(certificates, "Plan", pb.PlanRequest(), takes=takes, seconds=300, away=away)
    assert found == expected


def test_a_change_stays_unknown_if_no_leader_is_left(certificates):
    assert attempts(certificates, "Apply", APPLY, takes=20, away=(5, 99)) == ([5], UNKNOWN)
