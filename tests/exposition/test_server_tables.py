"""What each server reports about certificates."""

from dataclasses import replace

import pytest

from controlplane.exposition.server_tables import certificate_table, missing_certificates
from controlplane.raft.log import Role
from controlplane.state.own_commands import FailCertificate, PutAuthority, SetIssuer
from orb import pem
from orb.certificates import DAY_MS
from orb.contents import SecretSpec, digest_of
from orb.ids import Millis
from orb.traffic import Ingress
from tests.api.looks import a_look, an_agreement
from tests.api.test_certificates import (
    AUTHORITY,
    AUTHORITY_SPAN,
    DIRECTORY,
    HOST,
    PAIR,
    SPAN,
    a_state,
    do,
    had,
    shop,
)
from tests.factories import NOW, a_node, a_state_with

OWN = [["server", "s1"], ["ca", ""]]


@pytest.mark.parametrize(
    ("role", "expected"),
    [(Role.LEADER, [*OWN, ["node", "n1"], ["user", "ann"]]), (Role.FOLLOWER, OWN)],
)
def test_only_the_leader_reports_certificates_of_nodes_and_people(
    role: Role, expected: list[list[str]]
) -> None:
    """A former leader does not see their renewal: its alert would never end."""
    look = a_look(a_state_with(a_node("n1")), agreement=replace(an_agreement(), role=role))
    ends = dict.fromkeys(["server s1", "the cluster's CA", "node n1", "user ann"], look.now)
    table = certificate_table(replace(look, ends=ends))
    assert [labels for labels, _ in table.rows] == expected


@pytest.mark.parametrize(("days", "is_due"), [(0, 0), (80, 1), (100, 1)])
def test_certificates_in_secrets_are_reported_too(days: int, is_due: int) -> None:
    """Nothing renews them. Of several for one host, the one that expires first counts."""
    later, _ = pem.issue(AUTHORITY, HOST, Millis(NOW + 60 * DAY_MS))
    contents = {"later": later, "first": PAIR}
    secrets = tuple(SecretSpec(name=name, digest=digest_of(one)) for name, one in contents.items())
    rules = [Ingress(host=HOST, path=f"/{name}", tls=name) for name in contents]
    state = a_state(shop(*rules, secrets=secrets), *contents.values())
    table = certificate_table(replace(a_look(state), now=Millis(NOW + days * DAY_MS)))
    assert list(table.rows) == [(["host", HOST], [SPAN.not_after / 1000, is_due])]


def test_a_certificate_that_a_secret_has_replaced_is_not_reported() -> None:
    """Another rule of the host still has `tls: auto`, but nothing shows or renews that one."""
    bought, span = pem.issue(AUTHORITY, HOST, Millis(NOW + 60 * DAY_MS))
    rules = (Ingress(host=HOST), Ingress(host=HOST, path="/api", tls="cert"))
    secret = SecretSpec(name="cert", digest=digest_of(bought))
    state = a_state(shop(*rules, secrets=(secret,)), bought)
    do(state, PutAuthority(replaces="", pem=AUTHORITY, span=AUTHORITY_SPAN), had())
    table = certificate_table(replace(a_look(state), now=Millis(NOW + 100 * DAY_MS)))
    assert list(table.rows) == [(["host", HOST], [span.not_after / 1000, 0])]


MISSING = [([HOST], [1])]


def test_a_host_is_reported_from_a_failed_request_until_it_has_a_certificate() -> None:
    state = a_state(shop(Ingress(host=HOST)))
    failure = FailCertificate(host=HOST, message="the CA says no")
    steps = ((), (failure,), (had(),), (failure,))
    found = [list(missing_certificates(a_look(do(state, *step))).rows) for step in steps]
    assert found == [[], MISSING, [], []]


def test_only_the_leader_reports_a_host_that_the_directory_refuses() -> None:
    """It shows a certificate of the cluster's own CA, which browsers refuse."""
    state = a_state(shop(Ingress(host=HOST)))
    do(state, had(), SetIssuer(directory=DIRECTORY), FailCertificate(host=HOST, message="no"))
    follower = a_look(state, agreement=replace(an_agreement(), role=Role.FOLLOWER))
    assert list(missing_certificates(a_look(state)).rows) == MISSING
    assert list(missing_certificates(follower).rows) == []


@pytest.mark.parametrize(("name", "expected"), [(HOST, []), ("other.example.com", MISSING)])
def test_a_secret_for_another_name_is_reported(name: str, expected: list[object]) -> None:
    pair, _ = pem.issue(AUTHORITY, name, NOW)
    secret = SecretSpec(name="cert", digest=digest_of(pair))
    state = a_state(shop(Ingress(host=HOST, tls="cert"), secrets=(secret,)), pair)
    assert list(missing_certificates(a_look(state)).rows) == expected
