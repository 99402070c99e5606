"""The conversation with a directory that is strict, and with one that is bad."""

import asyncio
import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

import pytest

from controlplane.certificates.acme import SIGNING_S_MAX, Acme, AcmeTrouble, Binding
from controlplane.certificates.web import Unreachable, Web, WebAnswer
from orb import pem
from tests.certificates.fake_acme import FakeDirectory
from tests.certificates.scene import HOST, a_directory, outside
from tests.virtual_time import EPOCH_MS, run

KEY, HOST_KEY = pem.new_key(), pem.new_key()


async def nothing() -> None:
    """The proxies know already."""


async def asked(directory: FakeDirectory, acme: Acme | None = None) -> bytes:
    """A certificate for HOST, by a new account unless one is given."""
    if acme is None:
        acme = Acme(outside(directory), directory.directory, KEY, "ops@example.com")
        await acme.register()
    return await acme.certificate(HOST, HOST_KEY, nothing)


def well() -> FakeDirectory:
    return a_directory(lambda: pem.thumbprint(KEY))


def trouble_of(directory: FakeDirectory) -> AcmeTrouble:
    with pytest.raises(AcmeTrouble) as caught:
        run(asked(directory))
    return caught.value


def test_a_certificate_is_had_by_an_account_that_proves_the_name() -> None:
    directory = well()
    chain = run(asked(directory))
    read = pem.read(chain + HOST_KEY)
    assert (read.names, read.span.not_after) == ((HOST,), EPOCH_MS + 90 * 86_400_000)
    assert [account["contact"] for account in directory.accounts.values()] == [
        ["mailto:ops@example.com"]
    ]
    assert len(directory.fetched) == 1


@pytest.mark.parametrize("email", ["mailto:ops@example.com", "ops@example.com "])
def test_the_contact_may_be_written_as_a_link(email: str) -> None:
    directory = well()
    run(Acme(outside(directory), directory.directory, KEY, email).register())
    assert [one["contact"] for one in directory.accounts.values()] == [["mailto:ops@example.com"]]


def test_the_proof_is_asked_for_only_when_the_proxies_know() -> None:
    directory = well()

    async def not_yet() -> None:
        assert directory.fetched == []
        raise AcmeTrouble("no node has a proxy")

    async def work() -> None:
        acme = Acme(outside(directory), directory.directory, KEY)
        await acme.register()
        await acme.certificate(HOST, HOST_KEY, not_yet)

    with pytest.raises(AcmeTrouble, match="no node has a proxy"):
        run(work())
    assert directory.fetched == []


def test_a_key_that_has_an_account_gets_it_again() -> None:
    directory = well()

    async def work() -> list[str]:
        return [
            await Acme(outside(directory), directory.directory, KEY).register() for _ in range(2)
        ]

    first, again = run(work())
    assert first == again
    assert len(directory.accounts) == 1


def test_an_account_that_the_directory_has_forgotten_is_made_again() -> None:
    directory = well()

    async def work() -> bytes:
        acme = Acme(outside(directory), directory.directory, KEY)
        acme.account = f"{directory.base}/account/gone"
        return await asked(directory, acme)

    assert pem.read(run(work()) + HOST_KEY).names == (HOST,)


def test_a_bad_nonce_is_tried_again_but_not_for_ever() -> None:
    directory = well()
    directory.bad.nonces = 9
    assert pem.read(run(asked(directory)) + HOST_KEY).names == (HOST,)
    directory.bad.nonces = 1_000
    assert trouble_of(directory).message == "ca.test rejects its own nonces"


def test_a_directory_that_refuses_is_quoted() -> None:
    directory = well()
    directory.bad.refuse[HOST] = "the name is on\x1b[31m a list"
    assert trouble_of(directory).message == "ca.test refuses: the name is on [31m a list"


def test_a_long_message_keeps_the_cause_at_its_end() -> None:
    directory = well()
    directory.bad.refuse[HOST] = f"Get {'x' * 400}: no such host"
    shown = f"ca.test refuses: Get {'x' * 195}…{'x' * 86}: no such host"
    assert trouble_of(directory).message == shown


def test_a_directory_that_has_enough_is_left_alone_for_as_long_as_it_says() -> None:
    directory = well()
    directory.bad.limit_s = 3_600
    trouble = trouble_of(directory)
    assert (trouble.message, trouble.kind) == ("ca.test refuses: too many orders", "rateLimited")
    assert trouble.after_ms == 3_600_000


def test_a_directory_under_repair_is_told() -> None:
    directory = well()
    directory.bad.down = True
    assert trouble_of(directory).message == "ca.test: closed for repairs"


def test_a_host_that_does_not_answer_as_it_should_is_told() -> None:
    directory = a_directory(lambda: "")
    message = trouble_of(directory).message
    assert message == f"ca.test: {HOST} answers '404', not the key authorization"


def test_a_failed_challenge_that_stays_pending_is_told() -> None:
    directory = a_directory(lambda: "")
    directory.bad.stays_pending = True
    message = trouble_of(directory).message
    assert message == f"ca.test: {HOST} answers '404', not the key authorization"


def test_an_order_that_never_ends_is_given_up() -> None:
    directory = well()
    directory.bad.never_ends = True
    assert trouble_of(directory).message == f"ca.test has not finished within {SIGNING_S_MAX:.0f} s"


def test_a_certificate_for_another_name_or_that_has_ended_is_not_taken() -> None:
    directory = well()
    directory.bad.wrong_host = "other.example.com"
    assert trouble_of(directory).message == "ca.test issued a certificate for other.example.com"
    directory = well()
    directory.days = 0
    assert "expired" in trouble_of(directory).message


class Broken:
    """A web where everything is answered alike, or nothing is."""

    def __init__(self, answer: WebAnswer | None) -> None:
        self.answer = answer

    async def ask(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> WebAnswer:
        del method, headers, body
        if self.answer is None:
            raise Unreachable(f"{url.split('/')[2]} does not answer: refused")
        return self.answer


async def register(web: Web, directory: str = "https://ca.test/directory") -> str:
    return await Acme(outside(web), directory, KEY).register()


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (None, "ca.test does not answer: refused"),
        (WebAnswer(status=200, body=b"<html>"), "answers, but is not an ACME directory"),
        (WebAnswer(status=200, body=b"[]"), "answers, but is not an ACME directory"),
        (WebAnswer(status=200, body=b"[" * 100_000), "answers, but is not an ACME directory"),
        (WebAnswer(status=200, body=b"{}"), "the directory does not say `newAccount`"),
        (WebAnswer(status=404, body=b"gone"), "ca.test refuses: status 404"),
        (
            WebAnswer(status=200, body=b'{"newAccount": "https://ca.test/a", "newNonce": "x"}'),
            "sends the address 'x', which does not use https",
        ),
        (
            WebAnswer(status=200, body=b'{"newAccount": "https://a", "newNonce": "https://b"}'),
            "ca.test sends no nonce",
        ),
    ],
)
def test_what_is_no_directory_is_told(answer: WebAnswer | None, message: str) -> None:
    with pytest.raises(AcmeTrouble) as caught:
        run(register(Broken(answer)))
    assert message in caught.value.message


@pytest.mark.parametrize(
    ("text", "after_ms"),
    [
        ("120", 120_000),
        ("Tue, 14 Nov 2023 22:14:20 GMT", 60_000),
        ("Tue, 14 Nov 2000 22:14:20 GMT", 0),
        ("soon", 0),
        ("9" * 40, 999_999_999_000),
    ],
)
def test_retry_after_is_read_in_seconds_and_as_a_date(text: str, after_ms: int) -> None:
    assert EPOCH_MS == 1_700_000_000_000  # Tue, 14 Nov 2023 22:13:20 GMT
    with pytest.raises(AcmeTrouble) as caught:
        run(register(Broken(WebAnswer(status=503, headers={"retry-after": text}))))
    assert caught.value.after_ms == after_ms


def test_an_account_can_be_bound_to_one_that_is_there() -> None:
    directory = well()
    directory.bad.binding = ("kid-1", b"secret")

    def account(binding: Binding | None) -> Acme:
        return Acme(outside(directory), directory.directory, KEY, binding=binding)

    with pytest.raises(AcmeTrouble, match="set `acme-eab-kid` and `acme-eab-key` of the servers"):
        run(account(None).register())
    with pytest.raises(AcmeTrouble, match="the binding is wrong"):
        run(account(Binding("kid-1", b"other")).register())
    assert run(account(Binding("kid-1", b"secret")).register()) in directory.accounts


def test_a_certificate_is_named_as_the_standard_does() -> None:
    """The example of RFC 9773, 4.1, has the serial number 00:87:65:43:21."""
    directory = well()
    identity = pem.renewal_id(run(asked(directory)))
    key, dot, serial = identity.partition(".")
    assert (len(key), dot, serial == "") == (27, ".", False)


def test_an_order_is_made_anew_where_another_has_replaced_the_certificate() -> None:
    directory = well()
    directory.window = (EPOCH_MS, EPOCH_MS)

    async def twice() -> None:
        acme = Acme(outside(directory), directory.directory, KEY)
        await acme.register()
        for _ in range(2):
            await acme.certificate(HOST, HOST_KEY, nothing, "a.b")

    run(twice())
    assert (directory.replaced, len(directory.issued)) == (["a.b"], 2)


def problem(status: int, kind: str, **headers: str) -> WebAnswer:
    body = json.dumps({"type": f"urn:ietf:params:acme:error:{kind}"}).encode()
    return WebAnswer(status=status, headers=headers, body=body)


@pytest.mark.parametrize(
    ("refusal", "issued"),
    [
        (problem(500, "serverInternal"), [HOST]),
        (problem(400, "rejectedIdentifier"), [HOST]),
        (problem(409, "alreadyReplaced", **{"retry-after": "5"}), [HOST]),
        (WebAnswer(status=409), [HOST]),
        (problem(429, "rateLimited"), []),
        (problem(503, "serverInternal", **{"retry-after": "600"}), []),
        (WebAnswer(status=502), []),
    ],
)
def test_a_refused_renewal_is_ordered_as_a_new_certificate_unless_the_directory_is_busy(
    refusal: WebAnswer, issued: list[str]
) -> None:
    directory = well()
    directory.window = (EPOCH_MS, EPOCH_MS)

    class Forgetful:
        async def ask(
            self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
        ) -> WebAnswer:
            answer = await directory.ask(method, url, headers, body)
            is_renewal = bool(directory.replaced)
            directory.replaced.clear()
            return refusal if is_renewal else answer

    async def work() -> None:
        acme = Acme(outside(Forgetful()), directory.directory, KEY)
        await acme.register()
        with suppress(AcmeTrouble):
            await acme.certificate(HOST, HOST_KEY, nothing, "a.b")

    run(work())
    assert directory.issued == issued


def test_a_balancer_that_answers_for_the_directory_for_moments_costs_no_certificate() -> None:
    """Its answers have no nonce."""
    directory, missed = well(), []

    class Balancer:
        async def ask(
            self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
        ) -> WebAnswer:
            if directory.issued and len(missed) < 3:
                missed.append(method)
                return WebAnswer(status=503)
            return await directory.ask(method, url, headers, body)

    async def work() -> bytes:
        acme = Acme(outside(Balancer()), directory.directory, KEY)
        await acme.register()
        return await asked(directory, acme)

    assert pem.read(run(work()) + HOST_KEY).names == (HOST,)
    assert (directory.issued, missed) == ([HOST], ["POST", "HEAD", "HEAD"])


def test_a_directory_that_refuses_a_nonce_is_left_alone_for_as_long_as_it_says() -> None:
    directory = well()

    class Busy:
        async def ask(
            self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
        ) -> WebAnswer:
            if method == "HEAD":
                return WebAnswer(status=503, headers={"retry-after": "600"})
            return replace(await directory.ask(method, url, headers, body), headers={})

    async def work() -> None:
        await Acme(outside(Busy()), directory.directory, KEY).register()

    with pytest.raises(AcmeTrouble) as caught:
        run(work())
    assert (caught.value.message, caught.value.after_ms) == ("ca.test: status 503", 600_000)


def test_a_directory_may_take_minutes_to_sign() -> None:
    """A new order would take as long, and each one counts against its limits."""
    directory = well()
    directory.bad.never_ends = True

    async def work() -> bytes:
        def sign() -> None:
            (order,) = directory.orders.values()
            order["status"] = "valid"

        asyncio.get_running_loop().call_later(600, sign)
        return await asked(directory)

    assert pem.read(run(work()) + HOST_KEY).names == (HOST,)


class Throttled:
    """A directory that refuses all requests for a while from the download of a certificate on."""

    def __init__(self, directory: FakeDirectory, seconds: int) -> None:
        self.directory, self.seconds = directory, seconds
        self.refused = 0
        self._until: float | None = None

    async def ask(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None
    ) -> WebAnswer:
        now = asyncio.get_running_loop().time()
        if self._until is None and "/certificate/" in url:
            self._until = now + self.seconds
        if self._until is not None and now < self._until:
            self.refused += 1
            return WebAnswer(status=429, headers={"retry-after": str(self.seconds)})
        return await self.directory.ask(method, url, headers, body)

    async def certificate(self) -> bytes:
        acme = Acme(outside(self), self.directory.directory, KEY)
        await acme.register()
        return await asked(self.directory, acme)


def test_a_short_limit_of_requests_costs_no_certificate() -> None:
    web = Throttled(well(), 60)
    assert pem.read(run(web.certificate()) + HOST_KEY).names == (HOST,)
    assert (web.directory.issued, web.refused) == ([HOST], 1)


def test_a_read_is_not_repeated_within_a_long_limit_of_requests() -> None:
    web = Throttled(well(), 3_600)
    with pytest.raises(AcmeTrouble, match="status 429"):
        run(web.certificate())
    assert web.refused == 1
