"""Sends traces and metrics to an OpenTelemetry collector, if one is configured.

Without one, OpenTelemetry is not imported and every call here costs almost nothing. A trace follows
one command from `apply` to the start of its containers: entries, tasks and assignments carry it as
a W3C traceparent. The metrics can also be read locally: `instruments`.
"""

import re
import threading
import traceback
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, Protocol

from orb.errors import InvalidInput
from orb.logs import Logger
from orb.metric_tables import ONE, Distribution, Family, Kind, Table
from orb.otlp_settings import (
    Signal,
    has_tls,
    header_warnings,
    headers,
    place_of,
    setting,
    tls_files,
    without_login,
)
from orb.passwords import discreet

if TYPE_CHECKING:
    from grpc import ChannelCredentials
    from opentelemetry.context import Context
    from opentelemetry.metrics import CallbackOptions, Meter, Observation
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import MetricReader
    from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
    from opentelemetry.trace import Span as OtelSpan
    from opentelemetry.trace import Tracer

SPANS_WAITING_MAX: Final = 4_096
"""Spans in the queue for the collector; further ones are dropped."""
EXPORT_TIMEOUT_S: Final = 5
"""The time limit for one request to the collector, in seconds."""
METRICS_EVERY_MS: Final = 10_000
SHUTDOWN_S_MAX: Final = 1.0
"""The longest delay of a program's end to send remaining data; the rest is dropped."""

Attributes = Mapping[str, str | int | float | bool]
Reading = Callable[[], Iterable[tuple[float, Attributes]]]
"""Returns the current values of a gauge, by attributes. Called in a thread."""

_TRACEPARENT: Final = re.compile(r"00-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}")
_NO_HEADERS: Final = (("user-agent", "orb"),)
"""Without any, an exporter reads the variable itself, and logs a malformed header with its token.
gRPC replaces this one."""

log = Logger("telemetry")


class Span(Protocol):
    """A traced operation."""

    @property
    def traceparent(self) -> str:
        """The traceparent for nested operations; empty if nothing is traced."""
        ...

    def set(self, **attributes: str | float | bool) -> None:
        """Add attributes."""
        ...


@contextmanager
def span(name: str, parent: str = "", **attributes: str | float | bool) -> Iterator[Span]:
    """Trace the block as a part of the operation *parent*, a traceparent.

    An exception that leaves the block marks the span as failed.
    """
    tracer = _STATE.tracer
    if tracer is None:
        yield _Untraced(parent)
        return
    with tracer.start_as_current_span(
        name,
        context=_context(parent),
        attributes=dict(attributes),
        record_exception=False,
        set_status_on_exception=False,
    ) as started:
        try:
            yield _Traced(started)
        except Exception as error:
            _note_failure(started, error)
            raise


def _note_failure(started: "OtelSpan", error: Exception) -> None:
    """As OpenTelemetry does, but without passwords: an error may quote a command or its output."""
    from opentelemetry.trace import StatusCode

    message, stack = discreet(str(error)), discreet("".join(traceback.format_exception(error)))
    started.record_exception(error, {"exception.message": message, "exception.stacktrace": stack})
    started.set_status(StatusCode.ERROR, f"{type(error).__name__}: {message}")


def record_span(
    name: str, parent: str, start_ms: int, end_ms: int, **attributes: str | float | bool
) -> None:
    """Record a completed operation: from *start_ms* to *end_ms*, since the epoch."""
    tracer = _STATE.tracer
    if tracer is None or not parent:
        return
    started = tracer.start_span(
        name,
        context=_context(parent),
        attributes=dict(attributes),
        start_time=start_ms * 1_000_000,
    )
    started.end(end_time=end_ms * 1_000_000)


class Counter:
    """Counts events."""

    def __init__(self, name: str, unit: str, description: str) -> None:
        self._add: Callable[[float, Attributes], None] | None = None
        self._total: float = 0
        _STATE.declare(lambda meter: self._bind(meter, name, unit, description))
        family = Family(f"{_name(name, unit)}_total", description, Kind.COUNTER)
        _STATE.tables[name] = lambda: Table(ONE, [family], [((), [self._total])])

    def add(self, amount: float = 1, **attributes: str | float | bool) -> None:
        """Count *amount* more."""
        self._total += amount
        if self._add is not None:
            self._add(amount, attributes)

    def _bind(self, meter: "Meter", name: str, unit: str, description: str) -> None:
        self._add = meter.create_counter(name, unit=unit, description=description).add


class Histogram:
    """Collects the distribution of sizes or durations; *bounds* separate the buckets."""

    def __init__(self, name: str, unit: str, description: str, bounds: Sequence[float]) -> None:
        self._record: Callable[[float, Attributes], None] | None = None
        self._bounds, self._sum = bounds, 0.0
        self._counts = [0] * (len(bounds) + 1)
        _STATE.declare(lambda meter: self._bind(meter, (name, unit, description), bounds))
        family = Family(_name(name, unit), description, Kind.HISTOGRAM, bounds)
        _STATE.tables[name] = lambda: Table(
            ONE, [family], [((), [Distribution(tuple(self._counts), self._sum)])]
        )

    def record(self, value: float, **attributes: str | float | bool) -> None:
        """Take in one value."""
        self._counts[bisect_left(self._bounds, value)] += 1
        self._sum += value
        if self._record is not None:
            self._record(value, attributes)

    def _bind(self, meter: "Meter", words: tuple[str, str, str], bounds: Sequence[float]) -> None:
        name, unit, description = words
        self._record = meter.create_histogram(
            name,
            unit=unit,
            description=description,
            explicit_bucket_boundaries_advisory=list(bounds),
        ).record


def gauge(name: str, unit: str, description: str, reading: Reading) -> None:
    """Report the values of *reading* whenever metrics are sent."""

    def bind(meter: "Meter") -> None:
        def observe(_options: "CallbackOptions") -> "Iterable[Observation]":
            from opentelemetry.metrics import Observation

            return [Observation(value, attributes) for value, attributes in reading()]

        meter.create_observable_gauge(name, [observe], unit=unit, description=description)

    _STATE.declare(bind)
    family = Family(_name(name, unit), description)
    _STATE.tables[name] = lambda: _gauged(family, reading)


def instruments() -> Iterator[Table]:
    """All metrics of this process, with or without a collector."""
    for table in list(_STATE.tables.values()):
        yield table()


SECONDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30)
"""Bounds for lengths of time in seconds."""


def start(service: str, instance: str, endpoint: str) -> "Telemetry":
    """Send traces and metrics of *instance* (`s1`) of *service* (`orb-server`) to *endpoint*.

    With an empty *endpoint* nothing is made. Raises InvalidInput if it is no address, the
    exporter is missing, or a variable of OpenTelemetry has a wrong value.
    """
    if not endpoint:
        return Telemetry(None, None)
    try:
        place_of(endpoint)
    except ValueError as error:
        raise InvalidInput(
            f"`otlp-endpoint` is no address: {error}", remedy="write it as http://collector:4317"
        ) from None
    if (address := without_login(endpoint)) != endpoint:
        log.warning("the login in `otlp-endpoint` is not sent: use OTEL_EXPORTER_OTLP_HEADERS")
    try:
        return _start(service, instance, address)
    except (ValueError, OSError) as error:
        raise InvalidInput(
            f"OpenTelemetry cannot start: {error}", remedy="correct the variable `OTEL_…` for that"
        ) from None


def _start(service: str, instance: str, endpoint: str) -> "Telemetry":
    try:
        from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter
        from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
    except ImportError as error:
        raise InvalidInput(
            "`otlp-endpoint` is set, but the OTLP exporter is not installed",
            remedy="install `orb[otlp]`, or leave the option out",
        ) from error
    from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
    from opentelemetry.sdk.trace.export import BatchSpanProcessor

    spans = OTLPSpanExporter(**_connection(endpoint, "TRACES"))
    metrics = OTLPMetricExporter(**_connection(endpoint, "METRICS"))
    processor = BatchSpanProcessor(spans, max_queue_size=SPANS_WAITING_MAX)
    reader = PeriodicExportingMetricReader(metrics, export_interval_millis=METRICS_EVERY_MS)
    return start_with(service, instance, processor, reader)


def _connection(endpoint: str, signal: Signal) -> dict[str, Any]:
    """The arguments of an exporter. It would read the variables otherwise than `orb.otlp`: it fails
    at the compression `none`, and ignores a client's certificate without a private authority."""
    from grpc import Compression

    for warning in header_warnings(signal):
        log.warning(warning, of=signal.lower())
    is_gzip = setting(signal, "COMPRESSION").strip().lower() == "gzip"
    tls = _credentials(signal) if has_tls(endpoint) else None
    return {
        "endpoint": endpoint,
        "insecure": tls is None,
        "credentials": tls,
        "headers": headers(signal) or _NO_HEADERS,
        "timeout": EXPORT_TIMEOUT_S,
        "compression": Compression.Gzip if is_gzip else Compression.NoCompression,
    }


def _credentials(signal: Signal) -> "ChannelCredentials":
    """Raises OSError, but only with a private authority: without one, programs have always started
    whatever the client's files are."""
    from grpc import ssl_channel_credentials

    try:
        return ssl_channel_credentials(*tls_files(signal))
    except OSError as error:
        if setting(signal, "CERTIFICATE"):
            raise
        log.warning("sends without the client's certificate", what=signal.lower(), why=error)
        return ssl_channel_credentials()


def start_with(
    service: str, instance: str, processor: "SpanProcessor", reader: "MetricReader"
) -> "Telemetry":
    """Use the given exporters; tests keep the data in memory."""
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.resources import Resource
    from opentelemetry.sdk.trace import TracerProvider

    resource = Resource({"service.name": service, "service.instance.id": instance})
    tracers = TracerProvider(resource=resource, shutdown_on_exit=False)
    tracers.add_span_processor(processor)
    meters = MeterProvider([reader], resource=resource, shutdown_on_exit=False)
    _STATE.tracer = tracers.get_tracer("orb")
    _STATE.attach(meters.get_meter("orb"))
    return Telemetry(tracers, meters)


class Telemetry:
    """The exporters, which must be closed at the end of the program."""

    def __init__(self, tracers: "TracerProvider | None", meters: "MeterProvider | None") -> None:
        self._tracers = tracers
        self._meters = meters

    def close(self) -> None:
        """Send remaining data, with a short time limit."""
        _STATE.tracer = None
        ending = threading.Thread(target=self._shut_down, name="telemetry-end", daemon=True)
        ending.start()
        ending.join(SHUTDOWN_S_MAX)

    def _shut_down(self) -> None:
        if self._tracers is not None:
            self._tracers.shutdown()
        if self._meters is not None:
            self._meters.shutdown()


class _State:
    """The instruments of this process and their destination; a singleton."""

    def __init__(self) -> None:
        self.tracer: Tracer | None = None
        self.tables: dict[str, Callable[[], Table]] = {}
        """How each instrument is read, by its name."""
        self._meter: Meter | None = None
        self._instruments: list[Callable[[Meter], None]] = []

    def declare(self, bind: "Callable[[Meter], None]") -> None:
        """Bind an instrument now, or as soon as there is a meter."""
        self._instruments.append(bind)
        if self._meter is not None:
            bind(self._meter)

    def attach(self, meter: "Meter") -> None:
        """Use *meter* from now on."""
        self._meter = meter
        for bind in self._instruments:
            bind(meter)


_STATE: Final = _State()


def _name(name: str, unit: str) -> str:
    """The name of `orb.server.loop_lag` in `s` by Prometheus' conventions."""
    return "_".join([*name.split("."), *(["seconds"] if unit == "s" else [])])


def _gauged(family: Family, reading: Reading) -> Table:
    found = list(reading())
    labels = list(dict.fromkeys(name for _, attributes in found for name in attributes))
    rows = [([str(of.get(name, "")) for name in labels], [value]) for value, of in found]
    return Table(labels, [family], rows)


class _Untraced:
    """An operation that is not traced; it passes on its parent."""

    def __init__(self, parent: str) -> None:
        self.traceparent = parent

    def set(self, **attributes: str | float | bool) -> None:
        """Do nothing."""


class _Traced:
    def __init__(self, started: "OtelSpan") -> None:
        self._started = started

    @property
    def traceparent(self) -> str:
        context = self._started.get_span_context()
        return f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"

    def set(self, **attributes: str | float | bool) -> None:
        self._started.set_attributes(attributes)


def _context(parent: str) -> "Context | None":
    """The context of a traceparent; None if it is empty or malformed."""
    match = _TRACEPARENT.fullmatch(parent)
    if match is None:
        return None
    from opentelemetry.trace import (
        NonRecordingSpan,
        SpanContext,
        TraceFlags,
        set_span_in_context,
    )

    return set_span_in_context(
        NonRecordingSpan(
            SpanContext(
                int(match[1], 16), int(match[2], 16), is_remote=True, trace_flags=TraceFlags(1)
            )
        )
    )
