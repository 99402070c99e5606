"""Sends metrics and log lines to an OpenTelemetry collector by OTLP.

`orb.telemetry` sends traces and the process's own metrics. This module is for large amounts of data
from other sources: it encodes them in steps, and in messages of a size that every collector
accepts. OpenTelemetry is imported only when a collector is used.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from orb.errors import InvalidInput, Unavailable
from orb.ids import Millis
from orb.metric_tables import Distribution, Family, Kind, Table, Value
from orb.otlp_settings import Signal, has_tls, headers, place_of, tls_files

if TYPE_CHECKING:
    import grpc
    from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
        ExportMetricsServiceRequest,
    )
    from opentelemetry.proto.common.v1.common_pb2 import KeyValue
    from opentelemetry.proto.metrics.v1.metrics_pb2 import Metric

POINTS_MAX: Final = 5_000
"""Points in one message: about 1 MB, and collectors take 4."""
POINTS_PER_STEP: Final = 100
"""Points that are encoded before other work gets its turn."""
ROWS_PER_STEP: Final = 20
"""The same limit for rows that are read."""
SEND_S: Final = 10.0
"""The time limit for one message."""
FINAL: Final = frozenset(
    {"INVALID_ARGUMENT", "UNIMPLEMENTED", "FAILED_PRECONDITION", "OUT_OF_RANGE"}
)
"""Status codes after which a retry of the same message is useless."""
_OPTIONS: Final = (("grpc.use_local_subchannel_pool", 1),)
"""Otherwise a new channel takes over the connection of a closed one whose calls are not freed."""

Attributes = Mapping[str, str]


class Exhausted(Unavailable):
    """The collector is overloaded, or the message is too large for it: one code stands for both."""


class TooSlow(Unavailable):
    """The collector has not answered in time. It may have kept some of the message."""


class Failed(Unavailable):
    """An internal error. It may pass, or it may be the collector's answer to this message."""


class PartlyRejected(InvalidInput):
    """The collector has taken a message, but dropped some of its content."""

    def __init__(self, why: str) -> None:
        super().__init__(f"the OpenTelemetry collector answers: {why or 'partial success'}")


class Written(NamedTuple):
    """A log line."""

    at: Millis
    stream: str
    """`stdout` or `stderr`."""
    text: str


class Collector(Protocol):
    """A connection to a collector. Its methods raise Unavailable, or InvalidInput for data that it
    rejects for good."""

    waited_s: float
    """The time spent waiting for its answers so far, in seconds."""

    async def metrics(
        self, source: Attributes, tables: Iterable[Table], since: Millis, now: Millis
    ) -> None:
        """Send the values at *now*; counters started at *since*."""
        ...

    async def logs(self, written: Sequence[tuple[Attributes, Sequence[Written]]]) -> None:
        """Send lines, grouped by their source."""
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...


def connect(endpoint: str) -> Collector:
    """Connect to `http://host:4317` or `https://…`; requires a running event loop."""
    return _Connected(endpoint)


class _Connected:
    def __init__(self, endpoint: str) -> None:
        self.waited_s = 0.0
        self._place, self._has_tls = place_of(endpoint), has_tls(endpoint)
        self._channels: dict[Signal, grpc.aio.Channel] = {}
        self._taken: set[Signal] = set()
        """The kinds of data that the collector has accepted before."""

    async def metrics(
        self, source: Attributes, tables: Iterable[Table], since: Millis, now: Millis
    ) -> None:
        from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2_grpc import (
            MetricsServiceStub,
        )

        rejected = None
        for request in requests(source, tables, since, now):
            if request is None:
                await asyncio.sleep(0)
            elif (
                part := await self._send("METRICS", MetricsServiceStub, request)
            ).rejected_data_points:
                rejected = part
        if rejected is not None:
            raise PartlyRejected(rejected.error_message)

    async def logs(self, written: Sequence[tuple[Attributes, Sequence[Written]]]) -> None:
        from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
        from opentelemetry.proto.collector.logs.v1.logs_service_pb2_grpc import LogsServiceStub

        request = ExportLogsServiceRequest()
        for source, lines in written:
            group = request.resource_logs.add()
            group.resource.attributes.extend(_pairs(source))
            records = group.scope_logs.add()
            for line in lines:
                record = records.log_records.add(
                    time_unix_nano=line.at * 1_000_000, observed_time_unix_nano=line.at * 1_000_000
                )
                record.body.string_value = line.text.encode(errors="replace").decode()
                record.attributes.extend(_pairs({"log.iostream": line.stream}))
        if (part := await self._send("LOGS", LogsServiceStub, request)).rejected_log_records:
            raise PartlyRejected(part.error_message)

    async def close(self) -> None:
        while self._channels:
            await self._channels.popitem()[1].close(None)

    def _open(self, signal: Signal) -> "grpc.aio.Channel":
        import grpc

        if not self._has_tls:
            return grpc.aio.insecure_channel(self._place.netloc, options=_OPTIONS)
        try:
            tls = grpc.ssl_channel_credentials(*tls_files(signal))
        except OSError as error:
            raise Unavailable(f"a file for TLS with the collector is unreadable: {error}") from None
        return grpc.aio.secure_channel(self._place.netloc, tls, options=_OPTIONS)

    async def _send(self, signal: Signal, stub: Callable[..., Any], request: object) -> Any:
        """Send a message; returns what the answer says about rejected parts."""
        import grpc

        if signal not in self._channels:
            self._channels[signal] = self._open(signal)
        channel = self._channels[signal]
        send = stub(channel).Export
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            answer = await send(request, timeout=SEND_S, metadata=headers(signal))
        except grpc.aio.AioRpcError as error:
            code = error.code().name
            if (
                code == "DEADLINE_EXCEEDED"
                and channel.get_state() is grpc.ChannelConnectivity.READY
            ):
                # A firewall may have forgotten the connection, which TCP notices after a quarter
                # of an hour. Pings are no remedy: collectors end connections that send them often.
                await self.close()
            passing = {
                "RESOURCE_EXHAUSTED": Exhausted,
                "DEADLINE_EXCEEDED": TooSlow,
                "INTERNAL": Failed,
            }
            kind = InvalidInput if code in FINAL else passing.get(code, Unavailable)
            if code == "UNIMPLEMENTED" and signal in self._taken:
                kind = Failed  # status 404 of a proxy such as Traefik, while the collector restarts
            why = f"the OpenTelemetry collector answers {code}: {error.details()}"
            raise kind(why) from None
        finally:
            self.waited_s += loop.time() - began
        self._taken.add(signal)
        return answer.partial_success


def requests(
    source: Attributes, tables: Iterable[Table], since: Millis, now: Millis
) -> "Iterator[ExportMetricsServiceRequest | None]":
    """The encoded messages, with None after each step of work."""
    message = _Message(source, since, now)
    for table in tables:
        for point in _points(table):
            if point is None:
                yield None
                continue
            if message.points >= POINTS_MAX:
                yield message.request
                message = _Message(source, since, now)
            message.add(*point)
    yield message.request


def _points(table: Table) -> Iterator[tuple[Family, float | Distribution, bytes] | None]:
    """Each value of the table with its family and labels, see `_encoded`; None after each step of
    work."""
    rows: dict[bytes, Sequence[Value]] = {}
    for number, row in enumerate(table.rows):
        if row is not None:
            rows[_encoded(table.labels, row[0])] = row[1]
        if row is None or number % ROWS_PER_STEP == 0:
            yield None
    for place, family in enumerate(table.families):
        for number, (encoded, values) in enumerate(rows.items()):
            value = values[place]
            if value is not None:
                yield family, value, encoded
            if number % POINTS_PER_STEP == 0:
                yield None


def _encoded(names: Sequence[str], labels: Sequence[str]) -> bytes:
    """A point with these labels and no value: encoding it once for all values of a row takes a
    quarter of the time."""
    from opentelemetry.proto.metrics.v1.metrics_pb2 import NumberDataPoint

    point = NumberDataPoint()
    for name, label in zip(names, labels, strict=True):
        pair = point.attributes.add()
        pair.key = name
        pair.value.string_value = label
    return point.SerializeToString()


class _Message:
    """A message under construction."""

    def __init__(self, source: Attributes, since: Millis, now: Millis) -> None:
        from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
            ExportMetricsServiceRequest,
        )
        from opentelemetry.proto.metrics.v1.metrics_pb2 import AGGREGATION_TEMPORALITY_CUMULATIVE

        self.points = 0
        self.request = ExportMetricsServiceRequest()
        self._cumulative = AGGREGATION_TEMPORALITY_CUMULATIVE
        self._since, self._now = since * 1_000_000, now * 1_000_000
        group = self.request.resource_metrics.add()
        group.resource.attributes.extend(_pairs(source))
        self._scope = group.scope_metrics.add()
        self._scope.scope.name = "orb"
        self._family: Family | None = None
        self._metric: Metric | None = None

    def add(self, family: Family, value: float | Distribution, encoded: bytes) -> None:
        """Add a point; those of one family must be consecutive."""
        metric = self._metric
        if metric is None or family is not self._family:
            metric = self._scope.metrics.add(name=family.name, description=family.about)
            self._family, self._metric = family, metric
        self.points += 1
        if isinstance(value, Distribution):
            self._add_histogram(metric, family, value, encoded)
            return
        if family.kind is Kind.COUNTER:
            metric.sum.aggregation_temporality = self._cumulative
            metric.sum.is_monotonic = True
            point = metric.sum.data_points.add()
        else:
            point = metric.gauge.data_points.add()
        point.MergeFromString(encoded)
        point.start_time_unix_nano = self._since if family.kind is Kind.COUNTER else 0
        point.time_unix_nano = self._now
        point.as_double = value

    def _add_histogram(
        self, metric: "Metric", family: Family, value: Distribution, encoded: bytes
    ) -> None:
        from opentelemetry.proto.metrics.v1.metrics_pb2 import NumberDataPoint

        metric.histogram.aggregation_temporality = self._cumulative
        metric.histogram.data_points.add(
            attributes=NumberDataPoint.FromString(encoded).attributes,
            start_time_unix_nano=self._since,
            time_unix_nano=self._now,
            count=sum(value.counts),
            sum=value.total,
            bucket_counts=value.counts,
            explicit_bounds=family.bounds,
        )


def _pairs(attributes: Attributes) -> "list[KeyValue]":
    from opentelemetry.proto.common.v1.common_pb2 import AnyValue, KeyValue

    return [KeyValue(key=k, value=AnyValue(string_value=v)) for k, v in attributes.items()]
