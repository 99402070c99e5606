"""OpenTelemetry's standard variables hold for all that Orb sends."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import grpc
import pytest

from orb import telemetry
from orb.errors import InvalidInput, Unavailable
from orb.ids import Millis
from orb.otlp import Written, connect
from orb.otlp_settings import place_of, tls_files, without_login
from orb.tls import Authority, Identity
from tests.cluster.harness import patiently
from tests.receiver import Receiver, receiving

PREFIX = "OTEL_EXPORTER_OTLP_"


def send_both(tls: grpc.ServerCredentials | None = None) -> Receiver:
    async def story() -> Receiver:
        async with receiving(tls=tls) as receiver:
            collector = connect(receiver.address)
            try:
                await collector.metrics({}, [], Millis(1), Millis(2))
                await collector.logs([({}, [Written(Millis(5), "stdout", "hello")])])
            finally:
                await collector.close()
            return receiver

    return asyncio.run(story())


def test_metrics_and_lines_have_the_headers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(f"{PREFIX}HEADERS", "Authorization=Basic%20YQ==, X-Team = a b")
    monkeypatch.setenv(f"{PREFIX}LOGS_HEADERS", "x-team=c")
    assert send_both().headers == [
        {"authorization": "Basic YQ==", "x-team": "a b"},
        {"x-team": "c"},
    ]


def test_headers_that_grpc_cannot_send_are_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(f"{PREFIX}HEADERS", "a,,=b,c d=e,f=g%0Ag,h=é,i-bin=j,k=l")
    assert send_both().headers == [{"k": "l"}, {"k": "l"}]


def test_a_collector_may_have_a_private_authority_and_ask_for_a_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = Authority.create("c").issue(Identity("server", "s1"), tmp_path, ["127.0.0.1"])
    pair = (files.key.read_bytes(), files.certificate.read_bytes())
    tls = grpc.ssl_server_credentials([pair], files.ca.read_bytes(), require_client_auth=True)
    monkeypatch.setenv(f"{PREFIX}CERTIFICATE", str(files.ca))
    monkeypatch.setenv(f"{PREFIX}CLIENT_KEY", str(files.key))
    monkeypatch.setenv(f"{PREFIX}CLIENT_CERTIFICATE", str(files.certificate))
    assert send_both(tls).headers == [{}, {}]
    files.key.unlink()
    with pytest.raises(Unavailable, match="a file for TLS with the collector is unreadable"):
        send_both(tls)


@pytest.mark.parametrize("empty", ["CLIENT_KEY", "CLIENT_CERTIFICATE"])
def test_a_file_that_is_being_written_does_not_reach_grpc(
    empty: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("CLIENT_KEY", "CLIENT_CERTIFICATE"):
        (tmp_path / name).write_text("" if name == empty else "content")
        monkeypatch.setenv(PREFIX + name, str(tmp_path / name))
    with pytest.raises(OSError, match=f"/{empty} is empty"):
        tls_files("LOGS")


def test_a_program_starts_with_the_compression_none() -> None:
    code = "from orb import telemetry; telemetry.start('s', 'i', 'http://127.0.0.1:1').close()"
    variables = {**os.environ, f"{PREFIX}COMPRESSION": "none"}
    subprocess.run([sys.executable, "-c", code], env=variables, check=True, timeout=60)


def test_a_missing_file_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(f"{PREFIX}CERTIFICATE", str(tmp_path / "missing.pem"))
    with pytest.raises(InvalidInput, match=r"OpenTelemetry cannot start: .*missing\.pem"):
        telemetry.start("orb-server", "s1", "https://127.0.0.1:1")


SENDS_BOTH_WAYS = """
import asyncio, sys
from orb import otlp, telemetry
async def main():
    await otlp.connect(sys.argv[1]).metrics({}, [], 1, 2)
running = telemetry.start("s", "i", sys.argv[1])
telemetry.Counter("a", "1", "").add()
asyncio.run(main())
running.close()
sys.stdin.read()
"""


@pytest.mark.parametrize("scheme", ["https", "grpcs"])
async def test_all_data_has_the_same_client_certificate_and_headers(
    scheme: str, tmp_path: Path
) -> None:
    files = Authority.create("c").issue(Identity("server", "s1"), tmp_path, ["127.0.0.1"])
    pair = (files.key.read_bytes(), files.certificate.read_bytes())
    tls = grpc.ssl_server_credentials([pair], files.ca.read_bytes(), require_client_auth=True)
    variables = {
        **os.environ,
        "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH": str(files.ca),  # as if it were a public authority
        f"{PREFIX}CLIENT_KEY": str(files.key),
        f"{PREFIX}CLIENT_CERTIFICATE": str(files.certificate),
        f"{PREFIX}HEADERS": "x-key=a;b",
    }
    async with receiving(tls=tls) as receiver:
        words = ("-c", SENDS_BOTH_WAYS, receiver.address.replace("https", scheme))
        sender = await asyncio.create_subprocess_exec(
            sys.executable, *words, env=variables, stdin=subprocess.PIPE
        )

        async def both() -> bool:
            return len(receiver.headers) >= 2

        try:
            await patiently(both, 30)
        finally:
            sender.kill()
            await sender.wait()
    assert receiver.headers[:2] == [{"x-key": "a;b"}] * 2


def log_of_start(endpoint: str, **variables: str) -> str:
    """What a program logs that starts and ends with these variables."""
    code = "import sys; from orb import telemetry; telemetry.start('s', 'i', sys.argv[1]).close()"
    named = {**os.environ, **{PREFIX + name: value for name, value in variables.items()}}
    words = [sys.executable, "-c", code, endpoint]
    done = subprocess.run(words, env=named, check=True, timeout=60, capture_output=True, text=True)
    return done.stderr


@pytest.mark.parametrize("name", ["HEADERS", "TRACES_HEADERS"])
def test_a_malformed_header_is_reported_without_its_token(name: str) -> None:
    logged = log_of_start("http://127.0.0.1:1", **{name: "Authorization: Bearer hunter2"})
    assert ("hunter2" in logged, "a header for the collector is left out" in logged) == (
        False,
        True,
    )


def test_a_repeated_header_is_not_called_malformed() -> None:
    logged = log_of_start("http://127.0.0.1:1", HEADERS="x-key=hunter1,X-Key=hunter2")
    assert {line for line in logged.splitlines() if "header" in line} == {
        "a header for the collector is named twice: only its last value is sent"
    }


def test_a_program_starts_without_the_files_of_the_client(tmp_path: Path) -> None:
    missing = str(tmp_path / "missing.pem")
    logged = log_of_start("https://127.0.0.1:1", CLIENT_KEY=missing, CLIENT_CERTIFICATE=missing)
    assert "sends without the client's certificate" in logged


@pytest.mark.parametrize("login", ["", "token@", "user:pass@", "user:p/a#s?s@w[ord@"])
@pytest.mark.parametrize("scheme", ["", "https://"])
def test_a_login_in_the_address_does_not_reach_grpc(scheme: str, login: str) -> None:
    endpoint = f"{scheme}{login}collector:4317"
    assert without_login(endpoint) == f"{scheme}collector:4317"
    assert place_of(endpoint).netloc == "collector:4317"
    assert without_login("unix:///run/otel@1/socket") == "unix:///run/otel@1/socket"
