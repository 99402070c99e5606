"""Which hosts need a certificate, when, and by whom."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.certificates import (
    NeedAccount,
    NeedAuthority,
    NeedCertificate,
    certificates,
    needs,
)
from controlplane.state.certificates import KEPT_MS
from controlplane.state.commands import Single
from controlplane.state.indexes import put_service
from controlplane.state.own_commands import MarkCertificates
from controlplane.state.tables import Service, State
from orb.certificates import DAY_MS, Account, Authority, Certificate, Span
from orb.ids import Millis
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress
from tests.factories import NOW, a_service, a_state_with
from tests.reconcilers.seeing import seen_by

HOST = "shop.example.com"
DIRECTORY = "https://ca.example.org/directory"
STAGING = "https://acme-staging-v02.example.org/directory"
SPAN = Span(not_before=NOW, not_after=Millis(NOW + 90 * DAY_MS))
LONG = Span(not_before=NOW, not_after=Millis(NOW + 3_650 * DAY_MS))
HAD = Certificate(host=HOST, digest="d", span=SPAN)


def with_hosts(*hosts: str, tls: str = TLS_AUTO) -> Service:
    service = a_service()
    ingress = tuple(Ingress(host=host, tls=tls) for host in hosts)
    return replace(service, spec=replace(service.spec, ingress=ingress))


def a_state(*kept: Certificate, tls: str = TLS_AUTO) -> State:
    """A state whose only host is HOST, with an authority."""
    state = a_state_with(with_hosts(HOST, tls=tls))
    state.certificates = {one.host: one for one in kept}
    state.authority = Authority(digest="a", span=LONG)
    return state


def marks(state: State, now: Millis = NOW) -> list[Single]:
    return seen_by(certificates, state, now)


def after(days: int) -> Millis:
    return Millis(NOW + days * DAY_MS)


# --- keeping the table in step -----------------------------------------------------------------
def test_a_host_of_a_rule_is_marked_once() -> None:
    assert marks(a_state()) == [MarkCertificates(wanted=(HOST,))]
    assert marks(a_state(Certificate(host=HOST))) == []


def test_a_rule_without_tls_wants_nothing() -> None:
    assert marks(a_state(tls=TLS_OFF)) == []
    assert marks(a_state(tls="a-secret")) == []


def test_what_no_rule_wants_is_marked_and_forgotten_a_week_later() -> None:
    gone = Certificate(host="old.example.com", digest="d", span=SPAN)
    assert marks(a_state(HAD, gone)) == [MarkCertificates(unwanted=("old.example.com",))]
    left = replace(gone, unwanted_since=NOW)
    assert marks(a_state(HAD, left), Millis(NOW + KEPT_MS - 1)) == []
    assert marks(a_state(HAD, left), Millis(NOW + KEPT_MS)) == [
        MarkCertificates(forget=("old.example.com",))
    ]


def test_what_is_wanted_again_is_marked_so() -> None:
    left = replace(HAD, unwanted_since=NOW)
    assert marks(a_state(left)) == [MarkCertificates(wanted=(HOST,))]


# --- what is to be had -------------------------------------------------------------------------
def test_the_authority_comes_before_what_it_signs() -> None:
    state = a_state(Certificate(host=HOST))
    assert needs(state, NOW) == [NeedCertificate(host=HOST, source="")]
    state.authority = None
    assert needs(state, NOW) == [NeedAuthority(replaces="")]


def test_an_authority_that_nobody_needs_is_not_made() -> None:
    state = a_state()
    state.authority = None
    assert needs(state, NOW) == []


def test_an_authority_is_renewed_when_two_thirds_are_over() -> None:
    state = a_state(Certificate(host=HOST))
    assert needs(state, Millis(LONG.renew_at)) == [NeedAuthority(replaces="a")]


def test_a_certificate_is_renewed_when_two_thirds_of_it_are_over() -> None:
    state = a_state(HAD)
    assert needs(state, Millis(after(60) - 1)) == []
    assert needs(state, after(60)) == [NeedCertificate(host=HOST, source="")]


def test_a_host_whose_certificate_a_rule_names_needs_none() -> None:
    state = a_state(Certificate(host=HOST))
    (service,) = state.services.values()
    rules = (Ingress(host=HOST, tls="cert"), Ingress(host=HOST, path="/blog"))
    named = replace(service, spec=replace(service.spec, ingress=rules))
    put_service(state, named)
    assert needs(state, NOW) == []
    put_service(state, service)
    assert needs(state, NOW) == [NeedCertificate(host=HOST, source="")]


def test_what_has_failed_waits_and_what_is_unwanted_is_left() -> None:
    state = a_state(Certificate(host=HOST, failures=1, retry_at=Millis(NOW + 1)))
    assert needs(state, NOW) == []
    assert needs(state, Millis(NOW + 1)) == [NeedCertificate(host=HOST, source="")]
    assert needs(a_state(Certificate(host=HOST, unwanted_since=NOW)), NOW) == []


def test_with_a_directory_an_account_comes_first_and_own_certificates_are_replaced() -> None:
    state = a_state(HAD)
    state.issuer = DIRECTORY
    assert needs(state, NOW) == [NeedAccount(directory=DIRECTORY)]
    state.account = Account(directory="https://other", url="u", digest="k", thumbprint="t")
    assert needs(state, NOW) == [NeedAccount(directory=DIRECTORY)]
    state.account = replace(state.account, directory=DIRECTORY)
    assert needs(state, NOW) == [NeedCertificate(host=HOST, source=DIRECTORY)]
    state.certificates[HOST] = replace(HAD, source=DIRECTORY)
    assert needs(state, NOW) == []


def test_without_a_directory_again_a_public_certificate_is_kept_until_its_last_day() -> None:
    state = a_state(replace(HAD, source=DIRECTORY))
    assert needs(state, Millis(after(89) - 1)) == []
    assert needs(state, after(89)) == [NeedCertificate(host=HOST, source="")]


def test_a_host_changes_from_one_directory_to_another_once_a_day() -> None:
    state = a_state(replace(HAD, source="https://trial.test"))
    state.issuer = DIRECTORY
    state.account = Account(directory=DIRECTORY, url="u", digest="k", thumbprint="t")
    wanted = [NeedCertificate(host=HOST, source=DIRECTORY)]
    assert needs(state, NOW) == wanted
    state.certificates[HOST] = replace(state.certificates[HOST], replaced_at=NOW)
    assert needs(state, Millis(after(1) - 1)) == []
    assert needs(state, after(1)) == wanted


def test_a_staging_directory_does_not_replace_a_public_certificate_before_its_last_day() -> None:
    state = a_state(replace(HAD, source=DIRECTORY))
    state.issuer = STAGING
    state.account = Account(directory=STAGING, url="u", digest="k", thumbprint="t")
    wanted = [NeedCertificate(host=HOST, source=STAGING)]
    assert needs(state, Millis(after(89) - 1)) == []
    assert needs(state, after(89)) == wanted
    state.certificates[HOST] = HAD
    assert needs(state, NOW) == wanted, "browsers do not trust the cluster's own either"
    state.certificates[HOST] = replace(HAD, source=STAGING)
    assert (needs(state, after(59)), needs(state, after(60))) == ([], wanted)


def test_a_staging_certificate_is_replaced_at_once_however_new_it_is() -> None:
    state = a_state(replace(HAD, source=STAGING, replaced_at=NOW))
    state.issuer = DIRECTORY
    state.account = Account(directory=DIRECTORY, url="u", digest="k", thumbprint="t")
    assert needs(state, NOW) == [NeedCertificate(host=HOST, source=DIRECTORY)]


def test_names_that_a_directory_cannot_check_are_signed_by_the_cluster() -> None:
    state = a_state_with(with_hosts("*.example.com", "localhost", HOST))
    state.certificates = {
        host: Certificate(host=host) for host in ("*.example.com", "localhost", HOST)
    }
    state.issuer = DIRECTORY
    state.authority = Authority(digest="a", span=LONG)
    state.account = Account(directory=DIRECTORY, url="u", digest="k", thumbprint="t")
    assert needs(state, NOW) == [
        NeedCertificate(host="*.example.com", source=""),
        NeedCertificate(host="localhost", source=""),
        NeedCertificate(host=HOST, source=DIRECTORY),
    ]


def test_the_most_urgent_comes_first() -> None:
    soon = Certificate(host="b.example.com", digest="e", span=replace(SPAN, not_after=after(30)))
    state = a_state(HAD, soon, Certificate(host="c.example.com"))
    found = [one.host for one in needs(state, after(80)) if isinstance(one, NeedCertificate)]
    assert found == ["c.example.com", "b.example.com", HOST]


@pytest.mark.parametrize(
    ("source", "days", "rules", "is_forgotten"),
    [
        ("", 0, 3, True),
        (STAGING, 0, 3, True),
        (DIRECTORY, 90, 3, True),
        (DIRECTORY, 89, 3, False),
        (STAGING, 0, 2, False),
    ],
)
def test_a_certificate_that_browsers_reject_does_not_outlast_a_secret(
    source: str, days: int, rules: int, *, is_forgotten: bool
) -> None:
    state = a_state(replace(HAD, source=source), tls="cert")
    state.rules = rules
    forgets = MarkCertificates(forget=(HOST,))
    assert marks(state, after(days)) == [
        forgets if is_forgotten else MarkCertificates(unwanted=(HOST,))
    ]
    (service,) = state.services.values()
    both = (*service.spec.ingress, Ingress(host=HOST, path="/blog"))
    put_service(state, replace(service, spec=replace(service.spec, ingress=both)))
    assert marks(state, after(days)) == [forgets] * is_forgotten
    state.certificates[HOST] = Certificate(host=HOST)
    assert marks(state, after(days)) == []
