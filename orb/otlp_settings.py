"""Reads OpenTelemetry's standard variables for the connection to a collector."""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Literal
from urllib.parse import SplitResult, unquote, urlsplit

Signal = Literal["TRACES", "METRICS", "LOGS"]

_LOGIN: Final = re.compile(r"^(?!unix:/)(\s*\w+://|).*@", re.DOTALL)
_HEADER_NAME: Final = re.compile(r"[0-9a-z_.-]+(?<!-bin)")
_HEADER_VALUE: Final = re.compile(r"[ -~]*")


def place_of(endpoint: str) -> SplitResult:
    """The parts of the option `otlp-endpoint`. Raises ValueError."""
    endpoint = without_login(endpoint)
    return urlsplit(endpoint if "://" in endpoint else f"http://{endpoint}")


def without_login(endpoint: str) -> str:
    """The address without a user and password: gRPC takes them for a part of the host name, and
    repeats them in its errors."""
    return _LOGIN.sub(r"\1", endpoint)


def has_tls(endpoint: str) -> bool:
    """Whether the scheme asks for TLS, by the same rule as in OpenTelemetry's exporters."""
    return place_of(endpoint).scheme in {"https", "grpcs", "tls"}


def setting(signal: Signal, name: str) -> str:
    """The variable for one kind of data, else the general one; empty if neither is set."""
    own = os.environ.get(f"OTEL_EXPORTER_OTLP_{signal}_{name}")
    return own or os.environ.get(f"OTEL_EXPORTER_OTLP_{name}", "")


def headers(signal: Signal) -> tuple[tuple[str, str], ...]:
    """The headers of each message. Of those with the same name, the last one counts."""
    return tuple(dict(_sendable(signal)).items())


def header_warnings(signal: Signal) -> Iterator[str]:
    """Why `headers` leaves out parts of the variable. They do not repeat it: it has tokens."""
    pairs = _sendable(signal)
    if len(pairs) < sum(bool(one.strip()) for one in setting(signal, "HEADERS").split(",")):
        yield "a header for the collector is left out: write name=value"
    if len(dict(pairs)) < len(pairs):
        yield "a header for the collector is named twice: only its last value is sent"


def _sendable(signal: Signal) -> list[tuple[str, str]]:
    """The headers that gRPC can send as text."""
    pairs = (pair.split("=", 1) for pair in setting(signal, "HEADERS").split(",") if "=" in pair)
    found = ((unquote(name).strip().lower(), unquote(value).strip()) for name, value in pairs)
    return [
        (name, value)
        for name, value in found
        if _HEADER_NAME.fullmatch(name) and _HEADER_VALUE.fullmatch(value)
    ]


def tls_files(signal: Signal) -> list[bytes | None]:
    """The trusted authorities, and the client's key and certificate. Raises OSError."""
    paths = [setting(signal, name) for name in ("CERTIFICATE", "CLIENT_KEY", "CLIENT_CERTIFICATE")]
    if not all(paths[1:]):  # gRPC needs both
        paths[1:] = "", ""
    ca, key, certificate = (Path(path).read_bytes() if path else None for path in paths)
    if bool(key) != bool(certificate):  # gRPC would abort the process
        raise OSError(f"{paths[2] if key else paths[1]} is empty")
    return [ca, key, certificate]
