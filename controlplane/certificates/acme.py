"""An ACME client (RFC 8555): accounts, orders and HTTP challenges."""

import datetime as dt
import hmac
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from email.utils import parsedate_to_datetime
from typing import Final, NamedTuple, cast
from urllib.parse import urlsplit

from controlplane.certificates.problems import detail_of, why_invalid
from controlplane.certificates.renewals import Window
from controlplane.certificates.web import Outside, Unreachable, WebAnswer
from orb import pem
from orb.certificates import DAY_MS
from orb.errors import InvalidInput
from orb.ids import Millis

NONCES_MAX: Final = 10
"""Attempts of a request that is rejected because of its nonce."""
AUTHORIZATIONS_MAX: Final = 10
"""Authorizations that one order may require; each order has one name."""
POLL_FIRST_S: Final = 1.0
POLL_S_MAX: Final = 10.0
"""The longest pause between two polls. Each pause doubles, or is what the directory asks for."""
POLLING_S_MAX: Final = 120.0
"""An operation that takes longer has failed."""
SIGNING_S_MAX: Final = 900.0
"""The same for the signature: a new order would take as long, and count against the limits."""
LOOK_AGAIN_S: Final = (1.0, 5.0, 25.0)
"""The pauses before a failed read is repeated, in seconds."""
ISSUED_AFTER_MS: Final = DAY_MS
"""No new order for this long after the directory issued a certificate that cannot be used."""
USER_AGENT: Final = "orb"
RATE_LIMITED: Final = "rateLimited"
"""The ACME error type for an exceeded rate limit."""
REFUSES_NAME: Final = frozenset({"malformed", "rejectedIdentifier", "unsupportedIdentifier"})
"""The ACME error types with which directories permanently reject a name."""

NEEDS_BINDING: Final = "externalAccountRequired"

_PROBLEM: Final = "urn:ietf:params:acme:error:"

Json = Mapping[str, object]


class AcmeTrouble(Exception):
    """An ACME operation failed; the message is for people. *kind* is the ACME error type."""

    def __init__(
        self, message: str, *, kind: str = "", after_ms: int = 0, passes: bool = False
    ) -> None:
        super().__init__(message)
        self.message = message
        self.kind = kind
        self.after_ms = after_ms
        """How long the directory asks to wait before the next request, in milliseconds."""
        self.passes = passes
        """Whether the failure may be temporary: no answer, or a server error."""

    @property
    def is_busy(self) -> bool:
        """Whether the directory wants a pause, or has not answered itself."""
        return self.kind == RATE_LIMITED or (self.passes and (self.after_ms > 0 or not self.kind))


class Binding(NamedTuple):
    """An existing account at the CA, which some directories require (RFC 8555, 7.3.4)."""

    kid: str
    key: bytes
    """The key that signs for that account."""

    def sign(self, url: str, jwk: Json) -> Json:
        """The proof that the ACME account key belongs to the existing account."""
        head = _encoded({"alg": "HS256", "kid": self.kid, "url": url})
        body = _encoded(jwk)
        signature = hmac.digest(self.key, f"{head}.{body}".encode(), "sha256")
        return {"protected": head, "payload": body, "signature": pem.base64url(signature)}


class Acme:
    """A client of one directory for one account key."""

    def __init__(
        self,
        outside: Outside,
        directory: str,
        key: bytes,
        email: str = "",
        binding: Binding | None = None,
    ) -> None:
        self.account = ""
        """The account's URL; empty if not yet known."""
        self._web, self._clock, self._aside = outside.web, outside.clock, outside.aside
        self._directory, self._key = directory, key
        email = email.strip().removeprefix("mailto:")
        self._contact = {"contact": [f"mailto:{email}"]} if email else {}
        self._binding = binding
        self._host = urlsplit(directory).netloc
        self._resources: Json = {}
        self._nonce = ""

    async def register(self) -> str:
        """Find or create the account of this key, and return its URL. Raises AcmeTrouble."""
        self.account = ""
        body: dict[str, object] = {"termsOfServiceAgreed": True, **self._contact}
        where = await self._resource("newAccount")
        if self._binding is not None:
            body["externalAccountBinding"] = self._binding.sign(where, pem.public_jwk(self._key))
        try:
            answer = await self._post(where, body)
        except AcmeTrouble as trouble:
            if trouble.kind != NEEDS_BINDING or self._binding is not None:
                raise
            remedy = "set `acme-eab-kid` and `acme-eab-key` of the servers"
            raise AcmeTrouble(f"{trouble.message}; {remedy}", kind=trouble.kind) from None
        self.account = self._location(answer)
        return self.account

    async def status(self) -> str:
        """The status of this key's account; creates none. Raises AcmeTrouble."""
        return _text(self._read(await self._find()), "status")

    async def send_contact(self) -> None:
        """Replace the contact address of the account. Raises AcmeTrouble."""
        found = await self._find()  # its URL has changed if the directory had lost it
        self.account = self._location(found)
        await self._signed(self.account, self._contact)

    async def _find(self) -> WebAnswer:
        self.account = ""
        return await self._signed(await self._resource("newAccount"), {"onlyReturnExisting": True})

    async def renewal(self, identity: str) -> Window | None:
        """When to renew the certificate with that identity (`pem.renewal_id`); None if the
        directory has no suggestion. Raises AcmeTrouble."""
        await self._resource("newOrder")
        where = self._resources.get("renewalInfo")
        if not isinstance(where, str):
            return None
        answer = await self._ask("GET", f"{where.rstrip('/')}/{identity}", None)
        if answer.status != 200:
            raise self._trouble(answer)
        window = self._read(answer).get("suggestedWindow")
        if not isinstance(window, dict):
            return None
        start, end = (_moment(window, name) for name in ("start", "end"))
        return Window(start, max(start, end), self._after_ms(answer))

    async def _new_order(self, host: str, replaces: str) -> WebAnswer:
        where = await self._resource("newOrder")
        body: dict[str, object] = {"identifiers": [{"type": "dns", "value": host}]}
        if replaces and "renewalInfo" in self._resources:
            try:
                return await self._post(where, {**body, "replaces": replaces})
            except AcmeTrouble as trouble:
                # Any error may be about that field: Pebble answers `serverInternal` for a
                # certificate that it does not know.
                if trouble.is_busy:
                    raise
        return await self._post(where, body)

    async def certificate(
        self,
        host: str,
        key: bytes,
        proxies_know: Callable[[], Awaitable[None]],
        replaces: str = "",
        issued_after_ms: int = ISSUED_AFTER_MS,
    ) -> bytes:
        """Order a certificate for the host and key; returns the chain as PEM. *proxies_know*
        returns once every node answers challenges. *replaces* is the identity of the previous
        certificate: rate limits do not count renewals. Raises AcmeTrouble, and what *proxies_know*
        raises."""
        answer = await self._new_order(host, replaces)
        order, where = self._read(answer), self._location(answer)
        for url in _texts(order, "authorizations")[:AUTHORIZATIONS_MAX]:
            await self._prove(url, proxies_know)
        order = await self._until(where, ("ready", "valid"))
        if order.get("status") == "ready":
            request = await self._aside(lambda: pem.request_for(host, key))
            await self._finalize(order, where, {"csr": pem.base64url(request)})
            order = await self._until(where, ("valid",), SIGNING_S_MAX)
        try:
            found = (await self._look(_text(order, "certificate"))).body
            chain = found.rstrip() + b"\n"  # the caller appends the key
            await self._aside(lambda: self._check(chain, key, host))
        except AcmeTrouble as trouble:  # count it as issued: directories allow few per week
            wait = max(trouble.after_ms, issued_after_ms)
            raise AcmeTrouble(trouble.message, kind=trouble.kind, after_ms=wait) from trouble
        return chain

    async def _finalize(self, order: Json, where: str, request: Json) -> None:
        """Request the signature; the order tells the result if the answer is lost. Raises
        AcmeTrouble."""
        for _ in LOOK_AGAIN_S:
            try:
                await self._post(_text(order, "finalize"), request)
            except AcmeTrouble as trouble:
                if not trouble.passes:
                    raise
                if self._read(await self._look(where)).get("status") == "ready":
                    continue
            return
        raise AcmeTrouble(f"{self._host} accepts no request for a certificate")

    async def _look(self, url: str) -> WebAnswer:
        """Read a resource; repeat it after temporary failures, because a new order would cost more.
        Raises AcmeTrouble."""
        for wait_s in LOOK_AGAIN_S:
            try:
                return await self._post(url, None)
            except AcmeTrouble as trouble:
                asked_s = trouble.after_ms / 1000 if trouble.kind == RATE_LIMITED else 0
                if not (trouble.passes or trouble.kind == RATE_LIMITED) or asked_s > POLLING_S_MAX:
                    raise
            await self._clock.sleep(max(wait_s, asked_s))
        return await self._post(url, None)

    async def _prove(self, url: str, proxies_know: Callable[[], Awaitable[None]]) -> None:
        """Prove control of the name by an HTTP challenge that the nodes answer."""
        authorization = self._read(await self._look(url))
        if authorization.get("status") == "valid":
            return
        offered = authorization.get("challenges")
        challenges = offered if isinstance(offered, list) else []
        challenge = next((one for one in challenges if one.get("type") == "http-01"), None)
        if challenge is None:
            raise AcmeTrouble(f"{self._host} offers no HTTP challenge for it")
        await proxies_know()
        await self._post(_text(challenge, "url"), {})
        await self._until(url, ("valid",))

    async def _until(self, url: str, wanted: Sequence[str], limit_s: float = POLLING_S_MAX) -> Json:
        """Poll until the status is one of *wanted*. Raises AcmeTrouble."""
        deadline, wait = self._clock.monotonic() + limit_s, POLL_FIRST_S
        while True:
            answer = await self._look(url)
            found = self._read(answer)
            status = found.get("status")
            if status in wanted:
                return found
            if status not in {"pending", "processing", "ready"}:
                raise AcmeTrouble(f"{self._host}: {why_invalid(found) or f'it is {status}'}")
            if self._clock.monotonic() >= deadline:
                if why := why_invalid(found):  # step-ca leaves a failed challenge `pending`
                    raise AcmeTrouble(f"{self._host}: {why}")
                raise AcmeTrouble(f"{self._host} has not finished within {limit_s:.0f} s")
            asked = self._after_ms(answer) / 1000
            await self._clock.sleep(min(max(wait, asked), POLL_S_MAX))
            wait = min(wait * 2, POLL_S_MAX)

    def _check(self, chain: bytes, key: bytes, host: str) -> None:
        try:
            read = pem.read(chain + key)
        except InvalidInput as error:
            raise AcmeTrouble(
                f"{self._host} issued a wrong certificate: {error.message}"
            ) from error
        if not read.covers(host):
            raise AcmeTrouble(f"{self._host} issued a certificate for {', '.join(read.names[:3])}")
        if read.span.not_after <= self._clock.now():
            raise AcmeTrouble(f"{self._host} issued an expired certificate; check the clocks")

    # --- requests ------------------------------------------------------------------------------
    async def _resource(self, name: str) -> str:
        if not self._resources:
            answer = await self._ask("GET", self._directory, None)
            if answer.status != 200:
                raise self._trouble(answer)
            self._resources = self._read(answer)
        return _text(self._resources, name)

    async def _post(self, url: str, payload: Json | None) -> WebAnswer:
        """Send a signed request; without a payload it reads. Raises AcmeTrouble."""
        try:
            return await self._signed(url, payload)
        except AcmeTrouble as trouble:
            if trouble.kind != "accountDoesNotExist" or not self.account:
                raise
        await self.register()  # with the same key: the directory no longer has the account
        return await self._signed(url, payload)

    async def _signed(self, url: str, payload: Json | None) -> WebAnswer:
        for _ in range(NONCES_MAX):
            body = await self._envelope(url, payload)
            answer = await self._ask("POST", url, body)
            if answer.status < 300:
                return answer
            trouble = self._trouble(answer)
            if trouble.kind != "badNonce":
                raise trouble
        raise AcmeTrouble(f"{self._host} rejects its own nonces")

    async def _envelope(self, url: str, payload: Json | None) -> bytes:
        nonce, self._nonce = self._nonce or await self._new_nonce(), ""
        who = {"kid": self.account} if self.account else {"jwk": pem.public_jwk(self._key)}
        head = _encoded({"alg": "ES256", "nonce": nonce, "url": url, **who})
        body = "" if payload is None else _encoded(payload)
        signature = pem.sign(self._key, f"{head}.{body}".encode())
        envelope = {"protected": head, "payload": body, "signature": pem.base64url(signature)}
        return json.dumps(envelope).encode()

    async def _new_nonce(self) -> str:
        answer = await self._ask("HEAD", await self._resource("newNonce"), None)
        if not self._nonce:
            if answer.status >= 400:  # the failure may pass, and may say how long to wait
                raise self._trouble(answer)
            raise AcmeTrouble(f"{self._host} sends no nonce")
        nonce, self._nonce = self._nonce, ""
        return nonce

    async def _ask(self, method: str, url: str, body: bytes | None) -> WebAnswer:
        if not url.startswith("https://"):
            raise AcmeTrouble(
                f"{self._host} sends the address {url[:80]!r}, which does not use https"
            )
        headers = {"User-Agent": USER_AGENT, "Accept": "application/json, */*"}
        if body is not None:
            headers["Content-Type"] = "application/jose+json"
        try:
            answer = await self._web.ask(method, url, headers, body)
        except Unreachable as error:
            raise AcmeTrouble(str(error), passes=True) from error
        self._nonce = answer.headers.get("replay-nonce", self._nonce)
        return answer

    # --- answers -------------------------------------------------------------------------------
    def _read(self, answer: WebAnswer) -> Json:
        try:
            found = json.loads(answer.body)
        except ValueError, RecursionError:
            found = None
        if not isinstance(found, dict):
            raise AcmeTrouble(f"{self._host} answers, but is not an ACME directory")
        return cast("Json", found)

    def _location(self, answer: WebAnswer) -> str:
        where = answer.headers.get("location", "")
        if not where:
            raise AcmeTrouble(f"{self._host} does not send the address of the new resource")
        return where

    def _trouble(self, answer: WebAnswer) -> AcmeTrouble:
        try:
            problem = self._read(answer)
        except AcmeTrouble:
            problem = {}
        usual = RATE_LIMITED if answer.status == 429 else ""  # a balancer names no type
        kind = str(problem.get("type", usual)).removeprefix(_PROBLEM)
        said = detail_of(problem) or f"status {answer.status}"
        what = f"{self._host} refuses: {said}" if answer.status < 500 else f"{self._host}: {said}"
        after_ms, passes = self._after_ms(answer), answer.status >= 500
        return AcmeTrouble(what, kind=kind, after_ms=after_ms, passes=passes)

    def _after_ms(self, answer: WebAnswer) -> int:
        """The wait in `Retry-After`, given in seconds or as a date; 0 if there is none."""
        text = answer.headers.get("retry-after", "").strip()
        if text.isascii() and text.isdigit():
            return int(text[:9]) * 1000
        try:
            date = parsedate_to_datetime(text)
        except ValueError:
            return 0
        return max(0, int(date.timestamp() * 1000) - self._clock.now())


def _encoded(content: Json) -> str:
    return pem.base64url(json.dumps(content).encode())


def _moment(found: Json, name: str) -> Millis:
    try:
        return Millis(int(dt.datetime.fromisoformat(_text(found, name)).timestamp() * 1000))
    except ValueError, OverflowError:
        raise AcmeTrouble(f"the directory says no time in `{name}`") from None


def _text(found: Json, name: str) -> str:
    value = found.get(name)
    if not isinstance(value, str):
        raise AcmeTrouble(f"the directory does not say `{name}`")
    return value


def _texts(found: Json, name: str) -> list[str]:
    value = found.get(name)
    if not isinstance(value, list) or not all(isinstance(one, str) for one in value):
        raise AcmeTrouble(f"the directory does not say `{name}`")
    return value
