"""A path that is added to a site of a `*` host leaves the site its certificate."""

from dataclasses import replace

import pytest

from agent.network.layout import Machine, shown_by
from controlplane.dispatcher.routes import Routes
from controlplane.state.commands import ApplyApp
from controlplane.state.own_commands import PutAccount, SetIssuer
from orb import pem
from orb.certificates import OWN
from orb.contents import SecretSpec, digest_of
from orb.lifecycle import ReleaseStatus
from orb.traffic import TLS_OFF, Ingress
from tests.api.test_certificates import (
    AUTHORITY,
    DIRECTORY,
    HOST,
    PAIR,
    WEB,
    a_state,
    do,
    had,
    shop,
    views,
)
from tests.factories import NOW
from tests.reconcilers.test_certificates import marks

ALL = "*.example.com"
STAGING = "https://acme-staging.example.com/directory"
API = Ingress(host=HOST, path="/api", port=80)


def bought() -> bytes:
    """Another certificate each time."""
    return pem.issue(AUTHORITY, ALL, NOW)[0]


def site(content: bytes, tls: str = "cert") -> ApplyApp:
    secret = SecretSpec(name="cert", digest=digest_of(content))
    spec = shop(Ingress(host=ALL, port=80, tls=tls), secrets=(secret,))
    return ApplyApp(environment="default", spec=replace(spec, name="site"), contents=(content,))


def shown(routes: Routes) -> set[str]:
    routes.catch_up()
    return {rule.certificate for rule in routes.of[WEB].rules}


def test_a_path_follows_the_secret_of_its_site() -> None:
    state = do(a_state(shop(API)), had())
    routes = Routes(state)
    assert shown(routes) == {digest_of(PAIR)}

    for content in (bought(), bought()):
        do(state, site(content))
        assert shown(routes) == {digest_of(content)}
        assert [one.host for one in views(state)] == [ALL]

    do(state, site(bought(), TLS_OFF))
    assert shown(routes) == {digest_of(PAIR)}
    assert [one.host for one in views(state)] == [HOST]


@pytest.mark.parametrize(("path", "source"), [("/", OWN), ("/api", DIRECTORY)])
def test_a_host_with_its_own_site_or_a_public_certificate_keeps_it(path: str, source: str) -> None:
    state = a_state(shop(replace(API, path=path)))
    do(state, replace(had(), source=source), site(bought()))

    assert shown(Routes(state)) == {digest_of(PAIR)}
    assert [one.host for one in views(state)] == [ALL, HOST]


def test_a_host_follows_the_secret_of_a_path_that_waits_for_its_first_task() -> None:
    """That path is in no route. Nodes must not be told of a certificate that is forgotten, and must
    answer challenges again once the secret is gone."""
    account = PutAccount(directory=DIRECTORY, url="https://u", key=b"key", thumbprint="t")
    state = do(
        a_state(shop(replace(API, path="/"))), SetIssuer(directory=DIRECTORY), account, had()
    )
    releases = state.releases[WEB.owner]
    releases[1] = replace(releases[1], status=ReleaseStatus.DONE)
    routes, first, renewed = Routes(state), bought(), bought()
    assert shown(routes) == {digest_of(PAIR)}

    for tls, content in (("cert", first), ("cert", renewed), (TLS_OFF, renewed)):
        secret = SecretSpec(name="cert", digest=digest_of(content))
        expected = ("", "t") if tls == TLS_OFF else (secret.digest, "")
        spec = replace(shop(replace(API, tls=tls), secrets=(secret,)), name="api")
        do(state, ApplyApp(environment="default", spec=spec, contents=(content,)))
        routes.catch_up()
        assert [one.certificate for one in routes.of[WEB].rules] == [expected[0]]
        do(state, *marks(state, NOW))
        routes.catch_up()
        assert [(one.certificate, one.challenge) for one in routes.of[WEB].rules] == [expected]


@pytest.mark.parametrize(
    ("source", "trusted_for", "stays"),
    [
        (STAGING, (HOST,), True),
        (STAGING, (ALL,), True),
        (STAGING, ("other.example.com",), False),
        (STAGING, (), False),
        (DIRECTORY, (HOST,), False),
        (OWN, (HOST,), False),
    ],
)
def test_staging_replaces_no_certificate_that_browsers_trust(
    source: str, trusted_for: tuple[str, ...], *, stays: bool
) -> None:
    routes = Routes(do(a_state(shop(API)), replace(had(), source=source)))
    routes.catch_up()
    former, new = "f" * 64, digest_of(PAIR)
    machine = Machine(
        addresses=(),
        certificates=frozenset({former, new}),
        shown={HOST: former},
        trusted_for={former: trusted_for},
    )
    (rule,) = routes.of[WEB].rules
    assert shown_by(rule, machine) == (former if stays else new)
    assert shown_by(rule, replace(machine, shown={})) == new
