"""The door to the web, with real sockets on loopback."""

import asyncio
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from controlplane.certificates.acme import Acme, AcmeTrouble
from controlplane.certificates.web import Outside, SystemWeb, Unreachable, off_the_loop
from orb import pem
from orb.clock import SystemClock
from tests.certificates.fake_acme import PREFIX, FakeDirectory, fetched_at, serve
from tests.certificates.scene import HOST

KEY, HOST_KEY = pem.new_key(), pem.new_key()


@pytest.fixture
def proxy() -> Iterator[tuple[str, int]]:
    """What a node's proxy does with challenges."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = f"{self.path.removeprefix(PREFIX)}.{pem.thumbprint(KEY)}".encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Nothing is told."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    yield "127.0.0.1", server.server_port
    server.shutdown()
    server.server_close()
    thread.join()


class Hasty(SystemClock):
    """A clock without pauses."""

    async def sleep(self, seconds: float) -> None:
        del seconds


async def certificate(directory: FakeDirectory, ca: Path | None) -> bytes:
    async def nothing() -> None:
        """The proxy knows already."""

    outside = Outside(web=SystemWeb(ca), clock=Hasty(), aside=off_the_loop)
    acme = Acme(outside, directory.directory, KEY)
    await acme.register()
    return await acme.certificate(HOST, HOST_KEY, nothing)


def test_a_certificate_is_had_over_https_from_a_private_directory(
    tmp_path: Path, proxy: tuple[str, int]
) -> None:
    with serve(tmp_path, fetched_at({HOST: proxy})) as directory:
        chain = asyncio.run(certificate(directory, tmp_path / "ca.pem"))
    assert pem.read(chain + HOST_KEY).names == (HOST,)
    assert len(directory.fetched) == 1


def plain_authority() -> bytes:
    """One as `openssl req -x509` makes it: without a key usage."""
    whole, _ = pem.new_authority(SystemClock().now())
    strict = x509.load_pem_x509_certificate(whole)
    key = pem._own_key(whole)
    plain = x509.CertificateBuilder(
        strict.issuer,
        strict.subject,
        key.public_key(),
        strict.serial_number,
        strict.not_valid_before_utc,
        strict.not_valid_after_utc,
        [one for one in strict.extensions if not isinstance(one.value, x509.KeyUsage)],
    ).sign(key, hashes.SHA256())
    return plain.public_bytes(serialization.Encoding.PEM) + pem._key_pem(key)


def test_a_private_directory_may_have_a_plain_authority(
    tmp_path: Path, proxy: tuple[str, int]
) -> None:
    with serve(tmp_path, fetched_at({HOST: proxy}), plain_authority()) as directory:
        asyncio.run(certificate(directory, tmp_path / "ca.pem"))
    assert directory.issued == [HOST]


def test_a_chain_whose_download_breaks_off_is_fetched_again(
    tmp_path: Path, proxy: tuple[str, int]
) -> None:
    with serve(tmp_path, fetched_at({HOST: proxy})) as directory:
        directory.bad.breaks_off = 1
        chain = asyncio.run(certificate(directory, tmp_path / "ca.pem"))
    assert (chain.count(b"BEGIN CERTIFICATE"), directory.issued) == (2, [HOST])


def test_a_directory_that_the_machine_does_not_trust_is_not_asked(tmp_path: Path) -> None:
    with (
        serve(tmp_path, fetched_at({})) as directory,
        pytest.raises(AcmeTrouble, match="CERTIFICATE_VERIFY_FAILED"),
    ):
        asyncio.run(certificate(directory, None))
    assert directory.requests == []


def test_a_port_where_nobody_listens_is_told() -> None:
    web = SystemWeb(None)
    with pytest.raises(Unreachable, match=r"127.0.0.1:9 does not answer: .*refused"):
        asyncio.run(web.ask("GET", "https://127.0.0.1:9/directory", {}))


def test_an_error_off_the_loop_is_raised_where_it_is_waited_for() -> None:
    def fail() -> None:
        raise KeyError("x")

    with pytest.raises(KeyError):
        asyncio.run(off_the_loop(fail))


def test_slow_work_holds_up_neither_the_loop_nor_its_end() -> None:
    let_go = threading.Event()

    async def main() -> None:
        work = asyncio.ensure_future(off_the_loop(let_go.wait))
        await asyncio.sleep(0)
        work.cancel()
        await asyncio.wait([work])
        assert work.cancelled()

    asyncio.run(main())
    let_go.set()


async def test_a_file_of_authorities_that_cannot_be_used_is_named(tmp_path: Path) -> None:
    """Only this kind of error reaches `orbctl status`."""
    ca = tmp_path / "ca.pem"
    ca.write_text("no certificate")
    with pytest.raises(Unreachable, match=r"`acme-ca` \(.*ca.pem\) cannot be used: "):
        await SystemWeb(ca).ask("GET", "https://127.0.0.1:0/", {})
