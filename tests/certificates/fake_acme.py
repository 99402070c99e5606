"""An ACME directory for tests (RFC 8555): strict about what it is sent, and bad on demand.

`FakeDirectory.handle` is all of it, without a socket; `serve` puts it behind HTTPS on loopback,
and then it validates by really fetching `http://HOST:PORT/.well-known/acme-challenge/TOKEN`.
"""

import base64
import datetime as dt
import hashlib
import hmac
import http.client
import json
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, cast

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding

from controlplane.certificates.web import WebAnswer
from orb import pem
from orb.clock import SystemClock
from orb.ids import Millis

Json = dict[str, Any]
Fetch = Callable[[str, str], str]
"""What a host answers for a path; raises OSError."""

CLOCK = SystemClock()
PREFIX = "/.well-known/acme-challenge/"


@dataclass
class Bad:
    """What goes wrong, until it is changed back."""

    down: bool = False
    """Every request is answered with 503."""
    refuse: dict[str, str] = field(default_factory=dict)
    """Hosts for which no order is taken, and why."""
    limit_s: int | None = None
    """New orders are too many; ask again after so many seconds."""
    nonces: int = 0
    """So many requests are told that their nonce is bad."""
    wrong_host: str = ""
    """Certificates are for this host instead."""
    never_ends: bool = False
    """Orders stay `processing`."""
    stays_pending: bool = False
    """A failed challenge has its error, but its authorization stays `pending`, as at step-ca."""
    breaks_off: int = 0
    """So many downloads of a chain end after its first certificate; only with `serve`."""
    binding: tuple[str, bytes] | None = None
    """Accounts must belong to this one: its key ID and its key."""
    closed: int = 0
    """So many accounts are deactivated, the oldest first."""
    refusal: str = "rejectedIdentifier"
    """The type of the error for the hosts in `refuse`."""


class Problem(Exception):
    """An answer that says no."""

    def __init__(self, status: int, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.status, self.kind, self.detail = status, kind, detail


class FakeDirectory:
    """Accounts, orders and certificates; *base* is its address, without a `/` at the end."""

    def __init__(
        self,
        base: str = "https://ca.test",
        fetch: Fetch | None = None,
        now: Callable[[], Millis] = CLOCK.now,
        days: float = 90,
    ) -> None:
        self.base, self.fetch, self.now, self.days = base, fetch, now, days
        self.bad = Bad()
        self.authority, _ = pem.new_authority(now())
        self.accounts: dict[str, Json] = {}
        """By their addresses: `jwk` and `contact`."""
        self.orders: dict[str, Json] = {}
        self.fetched: list[tuple[str, str]] = []
        """Every challenge that was looked at: host and answer."""
        self.requests: list[str] = []
        """Every path that was asked for."""
        self.issued: list[str] = []
        self.window: tuple[Millis, Millis] | None = None
        """When all certificates are to be renewed; None: the directory says nothing of that."""
        self.replaced: list[str] = []
        """What new orders have named as the certificate before."""
        self._nonces: set[str] = set()
        self._count = 0
        self._lock = threading.RLock()

    # --- the door ------------------------------------------------------------------------------
    def handle(self, method: str, path: str, body: bytes) -> WebAnswer:
        """The answer to one request."""
        with self._lock:
            self.requests.append(path)
            headers = {"replay-nonce": self._new_nonce()}
            try:
                status, more, content = self._route(method, path, body)
            except Problem as problem:
                status, more = problem.status, {}
                content = {
                    "type": f"urn:ietf:params:acme:error:{problem.kind}",
                    "detail": problem.detail,
                    "status": problem.status,
                }
                if problem.kind == "rateLimited":
                    more = {"retry-after": str(self.bad.limit_s)}
            data = content if isinstance(content, bytes) else json.dumps(content).encode()
            return WebAnswer(status=status, headers={**headers, **more}, body=data)

    async def ask(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> WebAnswer:
        """The same without a socket: a `Web`."""
        assert url.startswith(self.base), url
        assert headers["User-Agent"]
        return self.handle(method, url.removeprefix(self.base), body or b"")

    @property
    def directory(self) -> str:
        """Where it begins."""
        return f"{self.base}/directory"

    def forget_accounts(self) -> None:
        """As a directory for trying out does now and then."""
        self.accounts.clear()

    # --- resources -----------------------------------------------------------------------------
    def _route(self, method: str, path: str, body: bytes) -> tuple[int, dict[str, str], Any]:
        if self.bad.down:
            raise Problem(503, "serverInternal", "closed for repairs")
        if method == "GET":
            return self._unsigned(path)
        if path == "/newNonce":
            return 200, {}, b""
        if method != "POST":
            raise Problem(405, "malformed", f"{method} is not allowed")
        return self._posted(path, body)

    def _posted(self, path: str, body: bytes) -> tuple[int, dict[str, str], Any]:
        account, payload = self._opened(path, body)
        kind, _, number = path.removeprefix("/").partition("/")
        if kind == "newAccount":
            return self._new_account(_protected(json.loads(body))["jwk"], payload)
        self._check_open(account)
        if kind == "account":
            self.accounts[account]["contact"] = payload["contact"]
            return 200, {}, {"status": "valid"}
        if kind == "newOrder":
            return self._new_order(account, payload)
        if self.orders[number]["account"] != account:
            raise Problem(403, "unauthorized", "the order of another account")
        return 200, {}, self._of_order(kind, number, payload)

    def _unsigned(self, path: str) -> tuple[int, dict[str, str], Any]:
        if path == "/directory":
            more = () if self.window is None else ("renewalInfo",)
            return 200, {}, {name: f"{self.base}/{name}" for name in (*_RESOURCES, *more)}
        if path.startswith("/renewalInfo/"):
            return 200, {"retry-after": "21600"}, self._renewal()
        raise Problem(405, "malformed", "GET is not allowed")

    def _of_order(self, kind: str, number: str, payload: Json) -> Json | bytes:
        match kind:
            case "order":
                return self._order(number)
            case "authorization":
                return self._authorization(number)
            case "challenge":
                return self._challenge(number)
            case "finalize":
                return self._finalize(number, payload)
            case _:
                return cast("bytes", self.orders[number]["chain"])

    def _new_account(self, jwk: Json, payload: Json) -> tuple[int, dict[str, str], Json]:
        for url, account in self.accounts.items():
            if account["jwk"] == jwk:
                self._check_open(url)
                return 200, {"location": url}, {"status": "valid"}
        if payload.get("onlyReturnExisting"):
            raise Problem(400, "accountDoesNotExist", "no such account")
        if payload.get("termsOfServiceAgreed") is not True:
            raise Problem(403, "userActionRequired", "the terms must be agreed to")
        if self.bad.binding is not None:
            self._check_binding(self.bad.binding, jwk, payload)
        url = f"{self.base}/account/{self._next()}"
        self.accounts[url] = {"jwk": jwk, "contact": payload.get("contact", [])}
        return 201, {"location": url}, {"status": "valid"}

    def _check_open(self, account: str) -> None:
        if account in list(self.accounts)[: self.bad.closed]:
            raise Problem(403, "unauthorized", "the account is deactivated")

    def _check_binding(self, binding: tuple[str, bytes], jwk: Json, payload: Json) -> None:
        if "externalAccountBinding" not in payload:
            raise Problem(403, "externalAccountRequired", "an account is needed")
        proof, (kid, key) = payload["externalAccountBinding"], binding
        head = {"alg": "HS256", "kid": kid, "url": f"{self.base}/newAccount"}
        signed = f"{proof['protected']}.{proof['payload']}".encode()
        is_signed = hmac.digest(key, signed, "sha256") == _decoded(proof["signature"])
        said = _protected(proof), json.loads(_decoded(proof["payload"]))
        if not is_signed or said != (head, jwk):
            raise Problem(403, "unauthorized", "the binding is wrong")

    def _renewal(self) -> Json:
        assert self.window is not None
        start, end = (dt.datetime.fromtimestamp(at / 1000, dt.UTC) for at in self.window)
        return {"suggestedWindow": {"start": start.isoformat(), "end": end.isoformat()}}

    def _new_order(self, account: str, payload: Json) -> tuple[int, dict[str, str], Json]:
        (identifier,) = payload["identifiers"]
        assert identifier["type"] == "dns"
        host = identifier["value"]
        if "replaces" in payload:
            if payload["replaces"] in self.replaced:
                raise Problem(409, "alreadyReplaced", "another one has replaced it")
            self.replaced.append(payload["replaces"])
        if self.bad.limit_s is not None:
            raise Problem(429, "rateLimited", "too many orders")
        if host in self.bad.refuse:
            raise Problem(400, self.bad.refusal, self.bad.refuse[host])
        number = str(self._next())
        token = base64.urlsafe_b64encode(number.encode() * 8).rstrip(b"=").decode()
        self.orders[number] = {
            "host": host,
            "status": "pending",
            "token": token,
            "account": account,
            "error": None,
        }
        return 201, {"location": f"{self.base}/order/{number}"}, self._order(number)

    def _order(self, number: str) -> Json:
        order = self.orders[number]
        found: Json = {
            "status": order["status"],
            "identifiers": [{"type": "dns", "value": order["host"]}],
            "authorizations": [f"{self.base}/authorization/{number}"],
            "finalize": f"{self.base}/finalize/{number}",
        }
        if order["status"] == "valid":
            found["certificate"] = f"{self.base}/certificate/{number}"
        return found

    def _authorization(self, number: str) -> Json:
        order = self.orders[number]
        state = order["status"]
        status = state if state in {"pending", "invalid"} else "valid"
        if status == "invalid" and self.bad.stays_pending:
            status = "pending"
        challenge = self._challenge_of(number)
        other = {"type": "dns-01", "url": f"{self.base}/challenge/x", "token": "x"}
        return {"status": status, "challenges": [other, challenge]}

    def _challenge_of(self, number: str) -> Json:
        order = self.orders[number]
        challenge = {
            "type": "http-01",
            "url": f"{self.base}/challenge/{number}",
            "token": order["token"],
        }
        if order["error"]:
            challenge["error"] = {"type": "x", "detail": order["error"]}
        return challenge

    def _challenge(self, number: str) -> Json:
        """Look whether the host answers as the account would."""
        order = self.orders[number]
        jwk = self.accounts[order["account"]]["jwk"]
        expected = f"{order['token']}.{_thumbprint(jwk)}"
        try:
            assert self.fetch is not None
            answer = self.fetch(order["host"], PREFIX + order["token"])
        except OSError as error:
            order["status"], order["error"] = "invalid", f"cannot fetch: {error}"
            return self._challenge_of(number)
        self.fetched.append((order["host"], answer))
        if answer.strip() == expected:
            order["status"] = "ready"
        else:
            order["status"] = "invalid"
            order["error"] = f"{order['host']} answers {answer[:40]!r}, not the key authorization"
        return {**self._challenge_of(number), "status": "processing"}

    def _finalize(self, number: str, payload: Json) -> Json:
        order = self.orders[number]
        if order["status"] != "ready":
            raise Problem(403, "orderNotReady", f"the order is {order['status']}")
        request = x509.load_der_x509_csr(_decoded(payload["csr"]))
        names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        if names.value.get_values_for_type(x509.DNSName) != [order["host"]]:
            raise Problem(403, "badCSR", "the request is for other names")
        order["status"] = "processing" if self.bad.never_ends else "valid"
        order["chain"] = self._signed(request, self.bad.wrong_host or order["host"])
        self.issued.append(order["host"])
        return self._order(number)

    def _signed(self, request: x509.CertificateSigningRequest, host: str) -> bytes:
        signer = x509.load_pem_x509_certificate(self.authority)
        start = dt.datetime.fromtimestamp(self.now() // 1000, dt.UTC)
        certificate = (
            x509.CertificateBuilder()
            .subject_name(x509.Name([]))
            .issuer_name(signer.subject)
            .public_key(request.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(start)
            .not_valid_after(start + dt.timedelta(days=self.days))
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(
                    cast("ec.EllipticCurvePublicKey", signer.public_key())
                ),
                critical=False,
            )
            .sign(pem._own_key(self.authority), hashes.SHA256())
        )
        chain = certificate.public_bytes(Encoding.PEM) + pem.certificates_of(self.authority)
        return chain.rstrip()  # the last line break may be missing (RFC 7468)

    # --- signatures ----------------------------------------------------------------------------
    def _opened(self, path: str, body: bytes) -> tuple[str, Json]:
        """Who has signed the request, and what it says. Everything is checked."""
        envelope = json.loads(body)
        head = _protected(envelope)
        nonce = head["nonce"]
        if nonce not in self._nonces or self.bad.nonces:
            self.bad.nonces = max(0, self.bad.nonces - 1)
            raise Problem(400, "badNonce", "the nonce is not good")
        self._nonces.discard(nonce)
        if head["alg"] != "ES256" or head["url"] != self.base + path:
            raise Problem(401, "unauthorized", f"signed for {head['url']}")
        if ("jwk" in head) is not (path == "/newAccount") or ("kid" in head) is ("jwk" in head):
            raise Problem(400, "malformed", "either kid or jwk")
        account = head.get("kid", "")
        if account and account not in self.accounts:
            raise Problem(400, "accountDoesNotExist", "no such account")
        jwk = head["jwk"] if "jwk" in head else self.accounts[account]["jwk"]
        _verify(jwk, f"{envelope['protected']}.{envelope['payload']}", envelope["signature"])
        payload = envelope["payload"]
        return account, json.loads(_decoded(payload)) if payload else {}

    def _new_nonce(self) -> str:
        nonce = f"nonce-{self._next()}"
        self._nonces.add(nonce)
        return nonce

    def _next(self) -> int:
        self._count += 1
        return self._count


_RESOURCES = ("newNonce", "newAccount", "newOrder")


def _protected(envelope: Json) -> Json:
    return cast("Json", json.loads(_decoded(envelope["protected"])))


def _decoded(text: str) -> bytes:
    assert "=" not in text
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def _thumbprint(jwk: Json) -> str:
    """By RFC 7638, from the members alone."""
    text = f'{{"crv":"{jwk["crv"]}","kty":"{jwk["kty"]}","x":"{jwk["x"]}","y":"{jwk["y"]}"}}'
    return base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()).rstrip(b"=").decode()


def _verify(jwk: Json, signed: str, signature: str) -> None:
    x, y = (int.from_bytes(_decoded(jwk[name]), "big") for name in "xy")
    key = ec.EllipticCurvePublicNumbers(x, y, ec.SECP256R1()).public_key()
    raw = _decoded(signature)
    der = encode_dss_signature(int.from_bytes(raw[:32], "big"), int.from_bytes(raw[32:], "big"))
    try:
        key.verify(der, signed.encode(), ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        raise Problem(401, "unauthorized", "the signature is wrong") from None


# --- on loopback -------------------------------------------------------------------------------
def fetched_at(places: Mapping[str, tuple[str, int]]) -> Fetch:
    """Really fetches by HTTP: a host is reached where *places* says, as by the DNS."""

    def fetch(host: str, path: str) -> str:
        if host not in places:
            raise OSError(f"no address of {host}")
        address, port = places[host]
        connection = http.client.HTTPConnection(address, port, timeout=5)
        try:
            connection.request("GET", path, headers={"Host": host})
            answer = connection.getresponse()
            text = answer.read(1_000).decode("ascii", "replace")
            return text if answer.status == 200 else f"status {answer.status}"
        finally:
            connection.close()

    return fetch


@contextmanager
def serve(folder: Path, fetch: Fetch, own: bytes = b"") -> Iterator[FakeDirectory]:
    """A directory at `https://localhost:PORT`; `folder/ca.pem` is whom to trust for that. *own*:
    the certificate and key of that authority."""
    now = SystemClock().now()
    web = own or pem.new_authority(now)[0]
    (folder / "ca.pem").write_bytes(pem.certificates_of(web))
    (folder / "web.pem").write_bytes(pem.issue(web, "localhost", now)[0])
    directory = FakeDirectory(fetch=fetch)

    class Handler(BaseHTTPRequestHandler):
        def _do(self) -> None:
            length = int(self.headers.get("Content-Length", 0))
            answer = directory.handle(self.command, self.path, self.rfile.read(length))
            self.send_response(answer.status)
            for name, value in answer.headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(answer.body)))
            self.end_headers()
            if self.path.startswith("/certificate/") and directory.bad.breaks_off:
                directory.bad.breaks_off -= 1
                self.wfile.write(answer.body[: answer.body.rindex(b"-----BEGIN")])
            elif self.command != "HEAD":
                self.wfile.write(answer.body)

        do_GET = do_HEAD = do_POST = _do  # noqa: N815 - names of http.server

        def log_message(self, *_: object) -> None:
            """Nothing is told."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "web.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    directory.base = f"https://localhost:{server.server_port}"
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    try:
        yield directory
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
