"""A connection without calls is kept alive: a NAT would forget it while `apply --build` builds."""

import asyncio
import ssl
from pathlib import Path

import pytest

from controlplane import server
from tests.serving import PATIENCE_S, serving

SETTINGS, PING, ACK = 4, 6, 1


def frame(kind: int, flags: int = 0, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + bytes(4) + payload


async def test_a_server_keeps_pinging_a_client_without_calls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = dict(server._OPTIONS) | {"grpc.keepalive_time_ms": 20}
    monkeypatch.setattr(server, "_OPTIONS", tuple(options.items()))
    async with serving(tmp_path) as served, asyncio.timeout(PATIENCE_S):
        await served.channel("user:ann").channel_ready()
        tls = ssl.create_default_context(cafile=tmp_path / "server" / "ca.pem")
        tls.load_cert_chain(tmp_path / "user-ann" / "cert.pem", tmp_path / "user-ann" / "key.pem")
        tls.set_alpn_protocols(["h2"])
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", served.port, ssl=tls, server_hostname="server.orb"
        )
        try:
            writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS))
            pings = 0
            while pings < 5:
                head = await reader.readexactly(9)
                payload = await reader.readexactly(int.from_bytes(head[:3]))
                if head[3] in {SETTINGS, PING} and head[4] != ACK:
                    writer.write(frame(head[3], ACK, payload if head[3] == PING else b""))
                    pings += head[3] == PING
        finally:
            writer.transport.abort()
