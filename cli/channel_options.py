"""The limits of a connection to a server."""

from typing import Final

from orb.tls import TO_SERVERS

MESSAGE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The largest accepted answer: 20,000 replicas are about 6 MiB. A larger one is an error."""
KEEPALIVE_EVERY_MS: Final = 10_000
KEEPALIVE_ANSWER_MS: Final = 5_000
UPLOAD_ANSWER_MS: Final = 30_000
"""The same for images, input of commands and slow requests: pings wait behind their data."""

_OPTIONS: Final = (
    *TO_SERVERS,
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.keepalive_time_ms", KEEPALIVE_EVERY_MS),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),  # or a new channel may get the connection of another
)


def channel_options(answer_ms: int) -> tuple[tuple[str, object], ...]:
    """The options of a connection whose pings must be answered within *answer_ms*."""
    limits = ("grpc.keepalive_timeout_ms", "grpc.http2.ping_timeout_ms")
    return (*_OPTIONS, *((limit, answer_ms) for limit in limits))
