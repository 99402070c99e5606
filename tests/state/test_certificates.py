"""Certificates that the cluster sees to itself: kept while a rule wants them, then forgotten."""

from dataclasses import replace

import pytest

from controlplane.state import blobs, certificate_notes, certificates, invariants, snapshots
from controlplane.state.apply import apply
from controlplane.state.commands import (
    Answer,
    Applied,
    ApplyApp,
    DeleteApp,
    Entry,
    Refused,
    SetSecret,
    Single,
)
from controlplane.state.own_commands import (
    FailCertificate,
    MarkCertificates,
    PutAccount,
    PutAuthority,
    PutCertificate,
    SetIssuer,
)
from controlplane.state.tables import BLOBS_BYTES_MAX, State
from orb.certificates import DAY_MS, Account, Authority, Certificate, Span
from orb.contents import CONTENT_BYTES_MAX, SecretSpec, digest_of
from orb.ids import AppKey, Millis, ServiceKey
from orb.spec import AppSpec
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress
from tests.factories import NOW, a_service_spec, an_app_spec

HOST = "shop.example.com"
DIRECTORY = "https://ca.example.org/directory"
SPAN = Span(not_before=NOW, not_after=Millis(NOW + 90 * DAY_MS))
WEB = ServiceKey("default", "shop", "web")


def do(state: State, command: Single, now: Millis = NOW) -> Answer:
    answer = apply(state, Entry(command=command, now=now, author="ann"), state.index + 1)
    assert invariants.check(state) == []
    return answer


def shop(*hosts: str, tls: str = TLS_AUTO) -> AppSpec:
    ingress = tuple(Ingress(host=host, tls=tls) for host in hosts)
    return an_app_spec(replace(a_service_spec(), ingress=ingress))


def a_state(*hosts: str) -> State:
    """A state whose hosts want certificates, as is marked."""
    state = State()
    do(state, ApplyApp(environment="default", spec=shop(*hosts)))
    do(state, MarkCertificates(wanted=hosts))
    return state


def messages(state: State) -> list[str]:
    return [one.message for one in state.events if one.kind.startswith("certificate")]


def test_an_apply_says_who_signs_for_a_new_host_and_only_for_a_new_one() -> None:
    state = State()
    told = f"{HOST}: certificate by the cluster's own authority; {certificate_notes.HINT}"
    answer = do(state, ApplyApp(environment="default", spec=shop(HOST)))
    assert isinstance(answer, Applied)
    assert answer.details[-1] == told
    again = do(state, ApplyApp(environment="default", spec=shop(HOST, "b.example.com")))
    assert isinstance(again, Applied)
    assert [line for line in again.details if "certificate" in line] == [
        f"b.example.com: certificate by the cluster's own authority; {certificate_notes.HINT}"
    ]


def test_with_a_directory_an_apply_says_so_and_what_it_cannot_do() -> None:
    state = State()
    do(state, SetIssuer(directory=DIRECTORY))
    answer = do(state, ApplyApp(environment="default", spec=shop(HOST, "*.example.com")))
    assert isinstance(answer, Applied)
    assert answer.details[-2:] == (
        f"{HOST}: certificate by {DIRECTORY}",
        (
            "*.example.com: certificate by the cluster's own authority; a public one for "
            "*.example.com cannot be had over HTTP: name a secret with `tls` for it"
        ),
    )


def test_a_host_is_marked_only_if_a_rule_wants_it() -> None:
    state = State()
    do(state, ApplyApp(environment="default", spec=shop(HOST, tls=TLS_OFF)))
    assert do(state, MarkCertificates(wanted=(HOST, "x.y"))) == Applied(number=0, changed=False)
    do(state, ApplyApp(environment="default", spec=shop(HOST)))
    assert do(state, MarkCertificates(wanted=(HOST,))) == Applied(number=1)
    assert state.certificates == {HOST: Certificate(host=HOST)}


def test_a_certificate_is_kept_by_digest_and_changes_the_route() -> None:
    state = a_state(HOST)
    put = PutCertificate(host=HOST, source="", pem=b"chain and key", span=SPAN)
    assert do(state, put) == Applied(number=1)
    digest = digest_of(b"chain and key")
    assert state.certificates == {HOST: Certificate(host=HOST, digest=digest, span=SPAN)}
    assert state.blobs == {digest: b"chain and key"}
    assert certificates.digest_for(state, HOST) == digest
    assert state.routed_at[WEB] == state.index
    assert "chain and key" not in repr((put, state, list(state.events)))


def test_a_renewed_certificate_takes_the_place_of_the_old_one() -> None:
    state = a_state(HOST)
    for pem in (b"old", b"new", b"new"):
        do(state, PutCertificate(host=HOST, source=DIRECTORY, pem=pem, span=SPAN))
    assert state.blobs == {digest_of(b"new"): b"new"}
    assert state.certificates[HOST].source == DIRECTORY


def test_it_is_kept_when_a_certificate_took_the_place_of_another_directorys() -> None:
    state = a_state(HOST)
    state.rules = 2
    replaced = []
    for day, source in enumerate(("", DIRECTORY, DIRECTORY, "https://other", "", DIRECTORY)):
        put = PutCertificate(host=HOST, source=source, pem=b"%d" % day, span=SPAN)
        do(state, put, Millis(NOW + day * DAY_MS))
        replaced.append(state.certificates[HOST].replaced_at)
    third = Millis(NOW + 3 * DAY_MS)
    assert replaced == [0, 0, 0, third, third, third]


@pytest.mark.parametrize(("rules", "expected"), [(2, [0, 0, 0]), (3, [1, 0, 1])])
def test_a_change_of_the_directory_can_be_taken_back_at_once_but_only_once_a_day(
    rules: int, expected: list[int]
) -> None:
    state, other = a_state(HOST), "https://other"
    state.rules = rules
    do(state, PutCertificate(host=HOST, source=DIRECTORY, pem=b"first", span=SPAN))
    due = []
    for day, source, back in ((1, other, DIRECTORY), (1, DIRECTORY, other), (2, other, DIRECTORY)):
        now = Millis(NOW + day * DAY_MS)
        do(state, PutCertificate(host=HOST, source=source, pem=source.encode(), span=SPAN), now)
        do(state, SetIssuer(directory="https://third"), now)
        assert certificates.due(state, now) == []
        do(state, SetIssuer(directory=back), now)
        due.append(len(certificates.due(state, now)))
    assert due == expected


@pytest.mark.parametrize("host", ["app.internal", "db.site1"])
def test_an_apply_says_that_a_directory_may_refuse_a_private_name(host: str) -> None:
    state = State()
    do(state, SetIssuer(directory=DIRECTORY))
    answer = do(state, ApplyApp(environment="default", spec=shop(host)))
    assert isinstance(answer, Applied)
    assert answer.details[-1] == (
        f"{host}: certificate by {DIRECTORY}, or by the cluster's own authority if that one "
        "refuses such a name"
    )


def test_servers_that_were_restored_tell_the_same_of_a_host_that_two_apps_share() -> None:
    state = a_state(HOST)
    other = replace(a_service_spec(), ingress=(Ingress(host=HOST, path="/blog"),))
    do(state, ApplyApp(environment="default", spec=an_app_spec(other, name="blog")))
    do(state, ApplyApp(environment="default", spec=shop(HOST, "b.example.com")))
    restored = snapshots.restored(snapshots.chunks(state))
    for one in (state, restored):
        do(one, PutCertificate(host=HOST, source="", pem=b"both", span=SPAN))
    assert state.events == restored.events


def test_in_a_full_store_a_certificate_is_renewed_and_no_other_is_taken() -> None:
    state = a_state(HOST, "b.example.com")
    state.rules = 2
    put = PutCertificate(host=HOST, source="", pem=b"1" * 5_000, span=SPAN)
    do(state, put)
    while (left := BLOBS_BYTES_MAX - sum(map(len, state.blobs.values()))) > 1_000:
        blobs.keep_one(state, bytes([len(state.blobs)]) * min(left, CONTENT_BYTES_MAX))
    keeps = (certificates.lacks_room(state, HOST), certificates.lacks_room(state, "b.example.com"))
    assert [why is None for why in keeps] == [True, False]
    entry = Entry(command=replace(put, pem=b"2" * 5_000), now=NOW, author="leader")
    assert apply(state, entry, state.index + 1) == Applied(number=1)
    other = replace(entry, command=replace(put, host="b.example.com", pem=b"3" * 5_000))
    answer = apply(state, other, state.index + 1)
    assert isinstance(answer, Refused)
    assert f"over the limit of {BLOBS_BYTES_MAX}" in answer.why


def test_a_certificate_for_a_host_nobody_asks_for_is_refused() -> None:
    state = a_state(HOST)
    put = PutCertificate(host="x.y", source="", pem=b"pem", span=SPAN)
    assert do(state, put) == Refused("no certificate of x.y is wanted", missing=True)
    large = PutCertificate(host=HOST, source="", pem=b"x" * (CONTENT_BYTES_MAX + 1), span=SPAN)
    assert isinstance(do(state, large), Refused)
    assert state.blobs == {}


def test_each_failure_waits_twice_as_long_and_a_success_forgets_them() -> None:
    state = a_state(HOST)
    fail = FailCertificate(host=HOST, message="the CA says no")
    waits = []
    for _ in range(10):
        do(state, fail)
        waits.append((state.certificates[HOST].retry_at - NOW) // 60_000)
    assert waits == [2, 4, 8, 16, 32, 64, 128, 256, 360, 360]
    assert messages(state) == [f"{HOST} gets no certificate: the CA says no"]
    do(state, PutCertificate(host=HOST, source="", pem=b"pem", span=SPAN))
    assert state.certificates[HOST] == Certificate(host=HOST, digest=digest_of(b"pem"), span=SPAN)


def test_after_an_apply_a_failed_request_is_repeated_sooner() -> None:
    state = a_state(HOST, "other.example.com")
    for _ in range(9):
        do(state, FailCertificate(host=HOST, message="no such name in the DNS"))
    do(state, FailCertificate(host="other.example.com", message="the CA says no"))
    waits = []
    for _ in range(2):  # another apply changes nothing more
        do(state, ApplyApp(environment="default", spec=shop(HOST, "other.example.com")))
        waits.append([(one.retry_at - NOW) // 60_000 for one in state.certificates.values()])
    assert waits == [[16, 2], [16, 2]]
    do(state, DeleteApp(app=AppKey("default", "shop")))
    do(state, MarkCertificates(unwanted=(HOST,)))
    for _ in range(9):
        do(state, FailCertificate(host=HOST, message="no such name in the DNS"))
    do(state, ApplyApp(environment="default", spec=shop(HOST)))
    assert state.certificates[HOST].retry_at == NOW + 16 * 60_000


@pytest.mark.parametrize(("failures", "minutes"), [(5, 60), (9, 180), (9, 600)])
def test_an_apply_does_not_shorten_what_the_directory_asked_for(
    failures: int, minutes: int
) -> None:
    state = a_state(HOST)
    for _ in range(failures):
        do(state, FailCertificate(host=HOST, message="too many", after_ms=minutes * 60_000))
    do(state, ApplyApp(environment="default", spec=shop(HOST)))
    assert state.certificates[HOST].retry_at == NOW + minutes * 60_000


def test_hosts_that_failed_without_an_account_are_tried_at_once_with_it() -> None:
    state = a_state(HOST)
    do(state, SetIssuer(directory=DIRECTORY))
    do(state, FailCertificate(host=HOST, message="no account: the contact is no address"))
    do(state, PutAccount(directory=DIRECTORY, url=f"{DIRECTORY}/1", key=b"key", thumbprint="t1"))
    assert state.certificates[HOST] == Certificate(host=HOST)


def test_a_directory_that_asks_for_patience_gets_it_within_bounds() -> None:
    state = a_state(HOST)
    do(state, FailCertificate(host=HOST, message="too many", after_ms=7_200_000))
    assert state.certificates[HOST].retry_at == NOW + 7_200_000
    do(state, FailCertificate(host=HOST, message="too many", after_ms=10**12))
    assert state.certificates[HOST].retry_at == NOW + DAY_MS


def test_another_issuer_is_tried_at_once() -> None:
    state = a_state(HOST)
    do(state, FailCertificate(host=HOST, message="no"))
    assert do(state, SetIssuer(directory=DIRECTORY)) == Applied(number=1)
    assert do(state, SetIssuer(directory=DIRECTORY)) == Applied(changed=False)
    assert state.certificates == {HOST: Certificate(host=HOST)}
    assert certificates.source_of(state, HOST) == DIRECTORY
    assert certificates.source_of(state, "*.example.com") == ""
    assert certificates.source_of(state, "localhost") == ""
    assert certificates.source_of(state, "192.0.2.1") == ""
    assert certificates.source_of(state, "db.site1") == DIRECTORY
    assert do(state, SetIssuer(directory="ftp://x")) == Refused(
        "'ftp://x' is no address of an ACME directory"
    )


def test_of_two_leaders_that_make_an_authority_the_first_has_made_it() -> None:
    state = State()
    first = PutAuthority(replaces="", pem=b"one", span=SPAN)
    assert do(state, first) == Applied(number=1)
    assert do(state, replace(first, pem=b"two")) == Refused(
        "the cluster has another authority by now"
    )
    assert do(state, PutAuthority(replaces=digest_of(b"one"), pem=b"two", span=SPAN)) == Applied(
        number=1
    )
    assert state.authority == Authority(
        digest=digest_of(b"two"), span=SPAN, former_ends_at=SPAN.not_after
    )
    assert state.blobs == {digest_of(b"two"): b"two"}


def test_an_account_is_of_one_directory_and_changes_the_routes_of_its_hosts() -> None:
    state = a_state(HOST)
    account = PutAccount(directory=DIRECTORY, url=f"{DIRECTORY}/1", key=b"key", thumbprint="t1")
    assert do(state, account) == Refused("certificates are by the cluster's own authority by now")
    do(state, SetIssuer(directory=DIRECTORY))
    assert do(state, account) == Applied(number=1)
    assert state.routed_at[WEB] == state.index
    assert certificates.thumbprint_for(state, HOST) == "t1"
    assert certificates.thumbprint_for(state, "*.example.com") == ""
    assert do(state, account) == Refused("the cluster has an account there by now")
    do(state, SetIssuer(directory="https://other.example.org"))
    assert certificates.thumbprint_for(state, HOST) == ""
    other = replace(account, directory="https://other.example.org", key=b"two", thumbprint="t2")
    do(state, other)
    assert state.account == Account(
        directory="https://other.example.org",
        url=f"{DIRECTORY}/1",
        digest=digest_of(b"two"),
        thumbprint="t2",
    )
    assert state.blobs == {digest_of(b"two"): b"two"}


def test_what_nobody_wants_any_more_is_forgotten_with_its_key() -> None:
    state = a_state(HOST)
    do(state, PutCertificate(host=HOST, source="", pem=b"pem", span=SPAN))
    assert do(state, MarkCertificates(unwanted=(HOST,), forget=(HOST,))) == Applied(
        number=0, changed=False
    )
    do(state, DeleteApp(app=AppKey("default", "shop")))
    assert do(state, MarkCertificates(forget=(HOST,))) == Applied(number=0, changed=False)
    do(state, MarkCertificates(unwanted=(HOST,)))
    assert state.certificates[HOST].unwanted_since == NOW
    do(state, ApplyApp(environment="default", spec=shop(HOST)))
    do(state, MarkCertificates(wanted=(HOST,)))
    assert state.certificates[HOST].unwanted_since is None
    do(state, DeleteApp(app=AppKey("default", "shop")))
    do(state, MarkCertificates(unwanted=(HOST,)))
    assert do(state, MarkCertificates(forget=(HOST,))) == Applied(number=1)
    assert (state.certificates, state.blobs) == ({}, {})


def test_a_certificate_is_late_in_its_last_fourteen_days_or_its_last_sixth() -> None:
    long = Certificate(host=HOST, digest="d", span=SPAN)
    assert not long.is_late(Millis(SPAN.not_after - 14 * DAY_MS - 1))
    assert long.is_late(Millis(SPAN.not_after - 14 * DAY_MS))
    short = replace(long, span=Span(not_before=NOW, not_after=Millis(NOW + 6 * DAY_MS)))
    assert not short.is_late(Millis(NOW + 5 * DAY_MS - 1))
    assert short.is_late(Millis(NOW + 5 * DAY_MS))
    assert not Certificate(host=HOST).is_late(NOW)


def test_apps_that_fill_the_store_leave_room_for_a_new_certificate() -> None:
    state = a_state(HOST)
    for size in (CONTENT_BYTES_MAX, 65_536, 4_096):
        answer: Answer = Applied()
        while isinstance(answer, Applied):
            name = f"s{len(state.secrets)}"
            secret = SetSecret(environment="default", name=name, content=name.encode().ljust(size))
            answer = apply(state, Entry(command=secret, now=NOW), state.index + 1)
    assert certificates.lacks_room(state, HOST) is None
    put = PutCertificate(host=HOST, source="", pem=b"1" * 5_000, span=SPAN)
    assert do(state, put) == Applied(number=1)


def with_a_secret() -> ApplyApp:
    """HOST gets a secret by one rule, and has another with `auto`."""
    rules = (Ingress(host=HOST, tls="cert"), Ingress(host=HOST, path="/blog"))
    spec = an_app_spec(replace(a_service_spec(), ingress=rules))
    secret = SecretSpec(name="cert", digest=digest_of(b"mine"))
    spec = replace(spec, secrets=(secret,))
    return ApplyApp(environment="default", spec=spec, contents=(b"mine",))


@pytest.mark.parametrize(("rules", "left"), [(2, [HOST]), (3, [])])
def test_a_wanted_certificate_is_forgotten_only_while_a_secret_has_its_place(
    rules: int, left: list[str]
) -> None:
    state = a_state(HOST)
    state.rules = rules
    do(state, PutCertificate(host=HOST, source="", pem=b"own", span=SPAN))
    assert do(state, MarkCertificates(forget=(HOST,))) == Applied(number=0, changed=False)
    do(state, with_a_secret())
    do(state, MarkCertificates(forget=(HOST,)))
    assert list(state.certificates) == left


def test_nodes_pass_on_the_challenges_of_a_host_with_a_secret() -> None:
    state = a_state(HOST)
    do(state, SetIssuer(directory=DIRECTORY))
    do(state, PutAccount(directory=DIRECTORY, url="https://u", key=b"key", thumbprint="t"))
    assert certificates.thumbprint_for(state, HOST) == "t"
    do(state, with_a_secret())
    assert certificates.thumbprint_for(state, HOST) == ""


def test_an_apply_says_that_staging_takes_the_place_of_a_secret() -> None:
    state, staging = State(), "https://acme-staging.example.org/directory"
    do(state, SetIssuer(directory=staging))
    do(state, with_a_secret())
    answer = do(state, ApplyApp(environment="default", spec=shop(HOST)))
    assert isinstance(answer, Applied)
    assert answer.details[-1] == f"{HOST}: certificate by {staging}; {certificate_notes.STAGING}"
