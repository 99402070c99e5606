"""An OpenTelemetry collector in the process of a test, which keeps what it gets."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
from opentelemetry.proto.collector.logs.v1 import logs_service_pb2, logs_service_pb2_grpc
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2, metrics_service_pb2_grpc


class Receiver:
    """A collector in this process."""

    def __init__(self) -> None:
        self.metrics: list[Any] = []
        self.logs: list[Any] = []
        self.address = ""
        self.rejects = ""
        """Why it drops one item of each message; empty if it keeps all."""
        self.headers: list[dict[str, str]] = []
        """Those of each message, without gRPC's own."""
        self.peers: list[str] = []
        """The address from which each message came."""
        self.fails: grpc.StatusCode | None = None
        """The answer to lines, if it is an error."""

    def _note(self, context: Any) -> None:
        self.peers.append(context.peer())
        self.headers.append({k: v for k, v in context.invocation_metadata() if k != "user-agent"})

    async def take_metrics(self, request: Any, context: Any) -> Any:
        self._note(context)
        self.metrics.append(request)
        part = {"rejected_data_points": int(bool(self.rejects)), "error_message": self.rejects}
        return metrics_service_pb2.ExportMetricsServiceResponse(partial_success=part)

    async def take_logs(self, request: Any, context: Any) -> Any:
        self._note(context)
        if self.fails is not None:
            await context.abort(self.fails)
        self.logs.append(request)
        part = {"rejected_log_records": int(bool(self.rejects)), "error_message": self.rejects}
        return logs_service_pb2.ExportLogsServiceResponse(partial_success=part)

    @property
    def points(self) -> dict[str, list[tuple[dict[str, str], Any]]]:
        """By the name of the metric: attributes and value."""
        found: dict[str, list[tuple[dict[str, str], Any]]] = {}
        for request in self.metrics:
            for metric in request.resource_metrics[0].scope_metrics[0].metrics:
                kind = metric.WhichOneof("data")
                points = getattr(metric, kind).data_points if kind else ()
                found.setdefault(metric.name, []).extend(
                    (pairs(one), one if kind == "histogram" else one.as_double) for one in points
                )
        return found


def pairs(thing: Any) -> dict[str, str]:
    return {one.key: one.value.string_value for one in thing.attributes}


@asynccontextmanager
async def receiving(
    bytes_max: int = 4 * 1024 * 1024, tls: grpc.ServerCredentials | None = None
) -> AsyncIterator[Receiver]:
    options = [("grpc.max_receive_message_length", bytes_max)]
    receiver, server = Receiver(), grpc.aio.server(options=options)
    metrics, logs = (
        type("Metrics", (), {"Export": staticmethod(receiver.take_metrics)}),
        type("Logs", (), {"Export": staticmethod(receiver.take_logs)}),
    )
    metrics_service_pb2_grpc.add_MetricsServiceServicer_to_server(metrics(), server)
    logs_service_pb2_grpc.add_LogsServiceServicer_to_server(logs(), server)
    if tls is None:
        receiver.address = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    else:
        receiver.address = f"https://127.0.0.1:{server.add_secure_port('127.0.0.1:0', tls)}"
    await server.start()
    try:
        yield receiver
    finally:
        await server.stop(None)
