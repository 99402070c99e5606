"""The ACME client with a server that others have written: Pebble, of Let's Encrypt."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from controlplane.certificates.acme import Acme, Binding
from controlplane.certificates.web import Outside, SystemWeb, off_the_loop
from orb import pem
from orb.clock import SystemClock
from tests.required import required
from tests.sharing import free_ports

KEY, HOST_KEY = pem.new_key(), pem.new_key()
BINDING = Binding("kid-1", b"k" * 32)
HOST = "shop.example.com"
SETTINGS = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "10", "PEBBLE_AUTHZREUSE": "100"}


class QuickClock(SystemClock):
    async def sleep(self, seconds: float) -> None:
        await super().sleep(seconds / 100)


@asynccontextmanager
async def running(port: int, program: str, *arguments: str) -> AsyncIterator[None]:
    """Run a program, and wait until it listens at *port*."""
    process = await asyncio.create_subprocess_exec(required(program), *arguments, env=SETTINGS)
    try:
        while not await listens(port):
            assert process.returncode is None, f"{program} has ended"
            await asyncio.sleep(0.02)
        yield
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def listens(port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection("127.0.0.1", port)
    except OSError:
        return False
    writer.close()
    return True


def write_config(folder: Path, port: int, http_port: int) -> Path:
    """Pebble's configuration; `folder/ca.pem` signs for its HTTPS."""
    now, web, path = SystemClock().now(), folder / "web.pem", folder / "pebble.json"
    authority, _ = pem.new_authority(now)
    (folder / "ca.pem").write_bytes(pem.certificates_of(authority))
    web.write_bytes(pem.issue(authority, "localhost", now)[0])
    config = {
        "listenAddress": f"127.0.0.1:{port}",
        "certificate": str(web),
        "privateKey": str(web),
        "httpPort": http_port,
        "externalAccountBindingRequired": True,
        "externalAccountMACKeys": {BINDING.kid: pem.base64url(BINDING.key)},
    }
    path.write_text(json.dumps({"pebble": config}))
    return path


async def answer_challenge(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer as the proxy of a node does."""
    token = (await reader.readuntil(b"\r\n\r\n")).split()[1].rpartition(b"/")[2]
    writer.write(b"HTTP/1.0 200 OK\r\n\r\n%s.%s" % (token, pem.thumbprint(KEY).encode()))
    writer.close()


async def nothing() -> None:
    """The proxies know already."""


@pytest.mark.slow
async def test_pebble_issues_and_renews_also_after_it_has_lost_the_account(tmp_path: Path) -> None:
    port, http, dns, management = free_ports(4)
    names = [f"-dns01=127.0.0.1:{dns}", f"-management=127.0.0.1:{management}"]
    names += ["-defaultIPv4=127.0.0.1", "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01="]
    config = write_config(tmp_path, port, http)
    pebble = ("pebble", "-strict", f"-config={config}", f"-dnsserver=127.0.0.1:{dns}")
    outside = Outside(web=SystemWeb(tmp_path / "ca.pem"), clock=QuickClock(), aside=off_the_loop)
    acme = Acme(outside, f"https://localhost:{port}/dir", KEY, "ops@example.com", BINDING)
    async with (
        running(dns, "pebble-challtestsrv", *names),
        await asyncio.start_server(answer_challenge, "127.0.0.1", http),
    ):
        async with running(port, *pebble):
            await acme.register()
            await acme.send_contact()
            chains = {await acme.certificate(HOST, HOST_KEY, nothing) for _ in range(2)}
        async with running(port, *pebble):  # it stores nothing
            chains.add(await acme.certificate(HOST, HOST_KEY, nothing))
            assert await acme.status() == "valid"
    assert [pem.read(chain + HOST_KEY).names for chain in chains] == [(HOST,)] * 3
