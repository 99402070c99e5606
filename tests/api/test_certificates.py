"""Certificates as people see them, and secrets that are none, refused."""

import asyncio
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.api import checks
from controlplane.api.certificates import authority, certificates, of_service, problems
from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.apply import apply
from controlplane.state.commands import Applied, ApplyApp, Entry, SetSecret, Single, UndoRelease
from controlplane.state.own_commands import (
    FailCertificate,
    MarkCertificates,
    PutAuthority,
    PutCertificate,
    SetIssuer,
)
from controlplane.state.tables import State
from orb import pem
from orb.certificates import DAY_MS, OWN, Span, digest_of_directory
from orb.cluster import CertificateView
from orb.contents import SecretSpec, digest_of
from orb.errors import InvalidInput, NotFound
from orb.ids import Millis, ServiceKey
from orb.spec import AppSpec
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress
from tests.api.looks import a_look, a_member, an_agreement
from tests.factories import NOW, a_service_spec, an_app_spec

HOST = "shop.example.com"
DIRECTORY = "https://ca.example.org/directory"
AUTHORITY, AUTHORITY_SPAN = pem.new_authority(NOW)
PAIR, SPAN = pem.issue(AUTHORITY, HOST, NOW)
WEB = ServiceKey("default", "shop", "web")


def shop(*rules: Ingress, secrets: tuple[SecretSpec, ...] = ()) -> AppSpec:
    return replace(an_app_spec(replace(a_service_spec(), ingress=rules)), secrets=secrets)


def do(state: State, *commands: Single) -> State:
    for command in commands:
        entry = Entry(command=command, now=NOW, author="ann")
        answer = apply(state, entry, state.index + 1)
        assert isinstance(answer, Applied), answer
    return state


def a_state(spec: AppSpec, *contents: bytes) -> State:
    """A state with the app, whose hosts want what they want."""
    hosts = tuple(one.host for one in spec.services[0].ingress if one.tls == TLS_AUTO)
    declared = ApplyApp(environment="default", spec=spec, contents=contents)
    return do(State(), declared, MarkCertificates(wanted=hosts))


def views(state: State, wanted: Filter | None = None, days: int = 0) -> list[CertificateView]:
    look = replace(a_look(state), now=Millis(NOW + days * DAY_MS))
    return list(certificates(look, wanted or Filter()))


def told(state: State, days: int = 0) -> list[str]:
    return list(problems(replace(a_look(state), now=Millis(NOW + days * DAY_MS))))


def had(span: Span = SPAN) -> PutCertificate:
    return PutCertificate(host=HOST, source=OWN, pem=PAIR, span=span)


def view(state: str = "valid", **more: object) -> CertificateView:
    whole = CertificateView(
        environment="default",
        host=HOST,
        source="the cluster's own authority",
        state=state,
        expires_at=SPAN.not_after,
        next_at=SPAN.renew_at,
        users=("shop.web",),
    )
    return replace(whole, **more)  # type: ignore[arg-type]  # of its fields


def test_a_host_waits_has_its_certificate_and_is_late_with_the_next() -> None:
    state = a_state(shop(Ingress(host=HOST), Ingress(host="plain.example.com", tls=TLS_OFF)))
    assert views(state) == [view("waiting", expires_at=None, next_at=None)]
    (line,) = of_service(a_look(state), state.services[WEB])
    assert line == f"{HOST} waits for its certificate by {view().source}: without TLS until then"
    assert told(state) == []
    do(state, had())
    assert views(state) == [view()]
    assert told(state, 75) == []
    assert [one.state for one in views(state, days=77)] == ["expiring"]
    assert told(state, 77) == [f"the certificate of {HOST} expires in 13 days"]
    assert told(state, 90) == [f"the certificate of {HOST} has expired"]
    assert list(of_service(a_look(state), state.services[WEB])) == []


def test_what_cannot_be_had_or_renewed_is_a_problem_with_its_reason() -> None:
    state = a_state(shop(Ingress(host=HOST)))
    do(state, FailCertificate(host=HOST, message="the CA says no"))
    retry_at = Millis(NOW + 120_000)
    assert views(state) == [
        view("failed", expires_at=None, next_at=retry_at, message="the CA says no")
    ]
    first = f"{HOST} has no certificate and answers without TLS: the CA says no"
    assert told(state) == [first]
    assert status(a_look(state), Filter()).problems[-1] == first
    do(state, had(), FailCertificate(host=HOST, message="the CA says no"))
    assert told(state) == [f"the certificate of {HOST} cannot be renewed: the CA says no"]
    assert told(state, 80) == [f"the certificate of {HOST} expires in 10 days: the CA says no"]


def test_a_failure_is_no_problem_once_no_request_follows() -> None:
    """It seemed due only while the leader's clock was ahead; the next request is in two months."""
    why = FailCertificate(host=HOST, message="check the clocks")
    state = do(a_state(shop(Ingress(host=HOST))), had(), why)
    assert (told(state, 1), views(state, days=1)) == ([], [view()])
    assert told(state, 61) == [f"the certificate of {HOST} cannot be renewed: check the clocks"]


def test_a_certificate_by_the_cluster_where_the_directory_refuses_is_named() -> None:
    why = FailCertificate(host=HOST, message="the CA says no")
    state = do(a_state(shop(Ingress(host=HOST))), had(), SetIssuer(directory=DIRECTORY), why)
    line = f"{HOST} uses a certificate by the cluster's own authority: the CA says no"
    assert told(state) == [line]
    assert list(of_service(a_look(state), state.services[WEB])) == [line]
    private = "shop.internal"
    state = do(
        a_state(shop(Ingress(host=private))),
        replace(had(), host=private),
        SetIssuer(directory=DIRECTORY),
        replace(why, host=private),
    )
    assert told(state) == []
    assert [(one.source, one.message) for one in views(state)] == [
        ("the cluster's own authority", "the CA says no")
    ]
    assert list(of_service(a_look(state), state.services[WEB])) == [line.replace(HOST, private)]


def test_a_public_certificate_that_ends_without_a_directory_says_why() -> None:
    state = do(a_state(shop(Ingress(host=HOST))), replace(had(), source=DIRECTORY))
    assert told(state, 70) == []
    assert told(state, 80) == [
        (
            f"the certificate of {HOST} expires in 10 days: without `acme-directory` the "
            "next one is by the cluster's own authority"
        )
    ]


def test_a_public_certificate_that_ends_with_a_staging_directory_says_why() -> None:
    staging = SetIssuer(directory="https://acme-staging-v02.example.org/directory")
    state = do(a_state(shop(Ingress(host=HOST))), replace(had(), source=DIRECTORY), staging)
    assert told(state, 70) == []
    assert told(state, 80) == [
        (
            f"the certificate of {HOST} expires in 10 days: `acme-directory` is for staging, so "
            "browsers will reject the next one"
        )
    ]


def test_a_host_that_shows_a_staging_certificate_is_a_problem() -> None:
    staging = "https://acme-staging-v02.example.org/directory"
    state = do(a_state(shop(Ingress(host=HOST))), replace(had(), source=staging))
    assert told(state) == [
        (
            f"browsers reject the staging certificate of {HOST}: for visitors, set the real "
            "`acme-directory` on all servers, or name a secret with `tls`"
        )
    ]
    secret = SecretSpec(name="cert", digest=digest_of(PAIR))
    spec = shop(Ingress(host=HOST, tls="cert"), secrets=(secret,))
    assert told(do(state, ApplyApp(environment="default", spec=spec, contents=(PAIR,)))) == []


def test_servers_that_were_told_of_different_directories_are_a_problem() -> None:
    state = do(State(), SetIssuer(directory=DIRECTORY))
    mine, other = digest_of_directory(DIRECTORY), digest_of_directory("https://other")

    def told_of(*directories: str | None) -> list[str]:
        members = [
            replace(a_member(f"s{number}"), directory=directory)
            for number, directory in enumerate(directories, 1)
        ]
        return list(problems(replace(a_look(state), agreement=an_agreement(members))))

    assert told_of(mine, mine, None) == []
    assert told_of(mine, mine, "", other) == [
        (
            f"the servers have different values of `acme-directory` ({DIRECTORY} on s1, s2; none "
            f"on s3; another on s4): certificates are by {DIRECTORY} until it is the same on all"
        )
    ]


def test_a_certificate_of_a_secret_is_looked_at_too() -> None:
    secret = SecretSpec(name="cert", digest=digest_of(PAIR))
    rules = (Ingress(host=HOST, tls="cert"), Ingress(host="b.example.com", tls="cert"))
    state = a_state(shop(*rules, secrets=(secret,)), PAIR)
    found = [(one.host, one.source, one.state, one.expires_at) for one in views(state)]
    assert found == [
        ("b.example.com", "secret cert", "mismatched", SPAN.not_after),
        (HOST, "secret cert", "valid", SPAN.not_after),
    ]
    wrong = f"b.example.com uses a certificate for another name: it is for {HOST}"
    assert told(state) == [wrong]
    remedy = "put a new one into the secret cert"
    assert told(state, 80)[1] == f"the certificate of {HOST} expires in 10 days: {remedy}"
    assert told(state, 90)[1] == f"the certificate of {HOST} has expired: {remedy}"


def test_a_host_whose_certificate_a_rule_names_waits_for_no_other() -> None:
    secret = SecretSpec(name="cert", digest=digest_of(PAIR))
    rules = (Ingress(host=HOST, tls="cert"), Ingress(host=HOST, path="/blog"))
    state = a_state(shop(*rules, secrets=(secret,)), PAIR)
    do(state, FailCertificate(host=HOST, message="the CA says no"))
    assert [(one.source, one.state) for one in views(state)] == [("secret cert", "valid")]
    assert told(state) == list(of_service(a_look(state), state.services[WEB])) == []


def test_only_what_was_asked_for_is_listed_and_what_nobody_uses_comes_last() -> None:
    state = a_state(shop(Ingress(host=HOST), Ingress(host="a.example.com")))
    do(state, had())
    assert [one.host for one in views(state)] == ["a.example.com", HOST]
    assert views(state, Filter(environment="prod")) == []
    assert [one.host for one in views(state, Filter(name=HOST))] == [HOST]
    do(state, ApplyApp(environment="default", spec=shop(Ingress(host="a.example.com"))))
    do(state, MarkCertificates(unwanted=(HOST,)))
    assert [(one.host, one.state, one.users) for one in views(state)] == [
        ("a.example.com", "waiting", ("shop.web",)),
        (HOST, "unused", ()),
    ]
    assert told(state) == []


def test_the_authority_is_shown_without_its_key() -> None:
    state = State()
    with pytest.raises(NotFound, match="no authority of its own yet"):
        authority(state)
    do(state, PutAuthority(replaces="", pem=AUTHORITY, span=AUTHORITY_SPAN))
    shown = authority(state).certificate
    assert shown == pem.certificates_of(AUTHORITY)
    assert b"PRIVATE" not in shown


# --- secrets that are certificates -------------------------------------------------------------
BAD = pem.certificates_of(PAIR) + pem.new_key()


def applied(content: bytes, *, external: bool = False, state: State | None = None) -> None:
    digest = "" if external else digest_of(content)
    secret = SecretSpec(name="cert", digest=digest, external=external)
    spec = shop(Ingress(host=HOST, tls="cert"), secrets=(secret,))
    assert checks.shows_certificates(spec)
    contents = () if external else (content,)
    command = ApplyApp(environment="default", spec=spec, contents=contents)
    asyncio.run(checks.check_app(state or State(), command, NOW))


def test_an_apply_with_the_key_of_another_certificate_is_refused() -> None:
    applied(PAIR)
    with pytest.raises(InvalidInput) as caught:
        applied(BAD)
    assert caught.value.message == (
        "the secret cert is the certificate of a host, but its key does not match the certificate"
    )


@pytest.mark.parametrize(
    "content", [PAIR + AUTHORITY[:300], PAIR.replace(b"\n", b"\r")], ids=["cut", "line ends"]
)
def test_a_certificate_that_nodes_would_not_load_is_refused(content: bytes) -> None:
    with pytest.raises(InvalidInput) as caught:
        applied(content)
    assert caught.value.message == (
        "the secret cert is the certificate of a host, but a certificate or the key in it is "
        "missing or damaged"
    )


def test_a_key_that_is_too_short_for_nodes_is_refused() -> None:
    command = ["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:512", "-subj", f"/CN={HOST}"]
    made = subprocess.run([*command, "-keyout", "-"], capture_output=True, check=True)
    with pytest.raises(InvalidInput, match="but its key is shorter than OpenSSL allows"):
        applied(made.stdout)


def test_an_issued_certificate_with_explicit_curve_parameters_is_refused(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_bytes(AUTHORITY)

    def made(encoding: str) -> bytes:
        command = f"openssl req -x509 -nodes -CA ca.pem -subj /CN={HOST} -keyout - -newkey ec"
        command += f" -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:{encoding}"
        return subprocess.run(command.split(), capture_output=True, check=True, cwd=tmp_path).stdout

    applied(made("named_curve"))
    with pytest.raises(InvalidInput, match="but it has explicit curve parameters"):
        applied(made("explicit"))


def test_a_signature_with_sha_1_is_refused_except_that_of_a_root(tmp_path: Path) -> None:
    def made(*more: str) -> bytes:
        command = f"openssl req -x509 -nodes -subj /CN={HOST}{len(more)} -keyout - -newkey rsa:2048"
        words = [*command.split(), "-addext", f"subjectAltName=DNS:{HOST}", *more]
        return subprocess.run(words, capture_output=True, check=True, cwd=tmp_path).stdout

    (tmp_path / "ca.pem").write_bytes(root := made("-sha1"))
    applied(made("-CA", "ca.pem") + pem.certificates_of(root))
    weak, renewed = (made("-sha1", "-CA", "ca.pem") for _ in range(2))
    with pytest.raises(InvalidInput, match="but a certificate in it is signed with SHA-1 or MD5"):
        applied(weak)

    state, secret = State(), SecretSpec(name="cert", digest=digest_of(weak))
    spec = shop(Ingress(host=HOST, tls="cert"), secrets=(secret,))
    do(state, ApplyApp(environment="default", spec=spec, contents=(weak,)))
    applied(renewed, state=state)


def test_an_apply_looks_at_what_is_stored_too() -> None:
    state = do(State(), SetSecret(environment="default", name="cert", content=BAD))
    with pytest.raises(InvalidInput, match="does not match"):
        applied(b"", external=True, state=state)
    applied(b"", external=True)  # that it is missing is said by the state


@pytest.mark.parametrize("external", [False, True])
def test_a_certificate_that_the_app_shows_already_prevents_no_apply(*, external: bool) -> None:
    cut = PAIR + AUTHORITY[:300]
    state = do(State(), SetSecret(environment="default", name="cert", content=cut))
    secret = SecretSpec(name="cert", digest="" if external else digest_of(cut), external=external)
    spec = shop(Ingress(host=HOST, tls="cert"), secrets=(secret,))
    do(state, ApplyApp(environment="default", spec=spec, contents=() if external else (cut,)))
    applied(cut, external=external, state=state)
    with pytest.raises(InvalidInput, match="missing or damaged"):
        applied(cut + b"A", state=state)


def test_a_stored_secret_that_is_shown_stays_a_certificate() -> None:
    state = do(State(), SetSecret(environment="default", name="cert", content=PAIR))
    secret = SecretSpec(name="cert", external=True)
    spec = shop(Ingress(host=HOST, tls="cert"), secrets=(secret,))
    do(state, ApplyApp(environment="default", spec=spec))
    for environment, name in (("default", "other"), ("prod", "cert")):
        asyncio.run(checks.check_stored(state, environment, name, b"anything"))
    asyncio.run(checks.check_stored(state, "default", "cert", PAIR))
    with pytest.raises(InvalidInput, match="it contains no valid certificate"):
        asyncio.run(checks.check_stored(state, "default", "cert", b"anything"))


def test_an_undo_makes_no_stored_secret_a_certificate_that_holds_none_any_more() -> None:
    state = do(State(), SetSecret(environment="default", name="cert", content=PAIR))
    secret = SecretSpec(name="cert", external=True)
    for spec in (shop(Ingress(host=HOST, tls="cert"), secrets=(secret,)), shop(Ingress(host=HOST))):
        do(state, ApplyApp(environment="default", spec=spec))
    undo = UndoRelease(app=WEB.owner, to=1)
    asyncio.run(checks.check_undo(state, undo))
    do(state, SetSecret(environment="default", name="cert", content=BAD))
    with pytest.raises(InvalidInput, match="the secret cert is the certificate of a host, but"):
        asyncio.run(checks.check_undo(state, undo))
    asyncio.run(checks.check_undo(state, replace(undo, with_secrets=True)))


def test_a_certificate_that_is_unusable_already_prevents_no_undo() -> None:
    state = do(State(), SetSecret(environment="default", name="cert", content=BAD))
    secrets = (SecretSpec(name="cert", external=True),)
    for host in ("old.example.com", HOST):
        spec = shop(Ingress(host=host, tls="cert"), secrets=secrets)
        do(state, ApplyApp(environment="default", spec=spec))
    asyncio.run(checks.check_undo(state, UndoRelease(app=WEB.owner, to=1)))


def test_an_app_without_rules_is_not_looked_at() -> None:
    assert not checks.shows_certificates(shop(Ingress(host=HOST)))
