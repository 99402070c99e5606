"""Copies missing moments of the metrics history from another server."""

from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import aclosing
from typing import Final

import grpc

from controlplane.metrics.database import KEPT_S, Moment, Table
from controlplane.metrics.store import Store
from orb.certificate_files import read_pem
from orb.clock import Clock
from orb.errors import Unavailable
from orb.tls import TO_SERVERS, Credentials
from orb.v1 import server_pb2 as pb

MOMENTS_PER_CALL: Final = 100
"""Moments in one answer. With one answer per ten seconds, all takes a new server five minutes."""
CALL_S: Final = 5.0
"""The timeout of an answer; what has arrived is kept."""
MESSAGE_BYTES_MAX: Final = 64 * 1024 * 1024
METHOD: Final = "/orb.v1.Servers/CopyMetrics"

_OPTIONS: Final = (
    *TO_SERVERS,
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
)

Ask = Callable[[str, pb.CopyMetricsRequest], AsyncGenerator[pb.MetricsMoment]]
"""Asks the server at an address. Raises Unavailable or OSError."""


def ask_with(credentials: Credentials) -> Ask:
    """A function that asks over mutual TLS, with a new connection and certificate each time."""

    async def ask(address: str, request: pb.CopyMetricsRequest) -> AsyncGenerator[pb.MetricsMoment]:
        async with channel_to(address, credentials) as channel:
            call = channel.unary_stream(
                METHOD, pb.CopyMetricsRequest.SerializeToString, pb.MetricsMoment.FromString
            )
            try:
                async for moment in call(request, timeout=CALL_S):
                    yield moment
            except grpc.aio.AioRpcError as error:
                if error.code() is not grpc.StatusCode.UNIMPLEMENTED:  # an older server has none
                    raise Unavailable(f"{address}: {error.details()}") from None

    return ask


def channel_to(address: str, credentials: Credentials) -> grpc.aio.Channel:
    """A connection to another server, with the newest certificate. Raises OSError."""
    tls = grpc.ssl_channel_credentials(
        root_certificates=read_pem(credentials.ca),
        private_key=read_pem(credentials.key),
        certificate_chain=read_pem(credentials.certificate),
    )
    return grpc.aio.secure_channel(address, tls, options=_OPTIONS)


async def copy_from(address: str, store: Store, ask: Ask, clock: Clock) -> int:
    """Store moments that the server at *address* has and this one lacks, newest first; returns
    their number. Raises what *ask* raises."""
    now, copied = clock.now() // 1000, 0
    request = wish(await store.moments(), now, store.dropped_until)
    async with aclosing(ask(address, request)) as moments:
        async for message in moments:
            moment, tables = received(message)
            await store.add(moment, tables, now)
            copied += 1
    return copied


def wish(held: Iterable[Moment], now: int, dropped_until: int) -> pb.CopyMetricsRequest:
    """The request for missing moments; those up to *dropped_until* found no room before."""
    numbers: dict[int, list[int]] = {step: [] for step in KEPT_S}
    for moment in held:
        numbers[moment.step].append(moment.at // moment.step)
    return pb.CopyMetricsRequest(
        held=[
            pb.MomentsHeld(
                step_s=step, since_s=max(now - KEPT_S[step], dropped_until + 1), numbers=some
            )
            for step, some in numbers.items()
        ]
    )


def lacking(request: pb.CopyMetricsRequest, mine: Iterable[Moment]) -> list[Moment]:
    """The moments of *mine* that the requester lacks, newest first, up to the limit of one answer.

    An average comes before the moments in it: a leader that had only some of these would calculate
    a wrong one.
    """
    wanted = {one.step_s: (one.since_s, frozenset(one.numbers)) for one in request.held}
    found = []
    for moment in mine:
        if moment.step in wanted:
            since, held = wanted[moment.step]
            if moment.at >= since and moment.at // moment.step not in held:
                found.append(moment)
    found.sort(key=lambda one: (one.at + one.step, one.step), reverse=True)
    return found[:MOMENTS_PER_CALL]


def sent(moment: Moment, tables: Iterable[Table]) -> pb.MetricsMoment:
    """The moment as a message."""
    return pb.MetricsMoment(
        step_s=moment.step,
        number=moment.at // moment.step,
        tables=[pb.MetricsTable(kind=t.kind, names=t.names, columns=t.columns) for t in tables],
    )


def received(message: pb.MetricsMoment) -> tuple[Moment, Sequence[Table]]:
    """The moment in a message."""
    return Moment(message.step_s, message.number * message.step_s), [
        Table(one.kind, one.names, dict(one.columns)) for one in message.tables
    ]
