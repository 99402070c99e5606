"""Changes warn of a certificate in a secret that is for another host, or refuse it."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.plan import Plans
from controlplane.api.secret_certificates import notes_on_certificates
from controlplane.state.own_commands import MarkCertificates, PutCertificate
from orb import pem
from orb.clock import SystemClock
from orb.contents import SecretSpec, digest_of
from orb.errors import Conflict, InvalidInput
from orb.ids import AppKey, Millis
from orb.tls_renewal import day
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_certificates import AUTHORITY, DIRECTORY, HOST, PAIR, SPAN, WEB, a_state, shop
from tests.api.test_majorities import Server
from tests.factories import NOW
from tests.reconcilers.test_joiners import Real

OTHER = "b.example.com"
WARNING = (
    f"warning: the certificate in the secret cert is not for {OTHER}: clients may reject all paths "
    "of that host. Name another secret with `tls`"
)
PUBLIC = pem.issue(pem.issue(AUTHORITY, "ca.example.org", NOW)[0], OTHER, NOW)[0]
PRIVATE = pem.issue(AUTHORITY, OTHER, NOW)[0]
SITE = Ingress(host=OTHER, port=80)
BETA = replace(SITE, path="/beta", tls="cert")
REFUSAL = (
    f"the certificate in the secret cert of beta is not for {OTHER}, and would replace the public "
    "one of the whole host, also for shop.web"
)


def a_request(app, rule, content=PAIR, environment=""):
    """Without a *content*, the secret is a stored one."""
    secret = SecretSpec(name="cert", digest=digest_of(content) if content else "")
    spec = replace(shop(rule, secrets=(replace(secret, external=not content),)), name=app)
    contents = [content] if content else []
    message = to_message(spec, types_pb2.AppSpec)
    return pb.ApplyRequest(spec=message, contents=contents, environment=environment)


async def warnings(server, app, rule, content=PAIR, environment=""):
    """Those of the plan, and those of the release."""
    request = a_request(app, rule, content, environment)
    plan = (await Plans(server).plan(pb.PlanRequest(apply=request))).plan
    reply = await Changes(server, server, SystemClock()).apply(request, "ann", "")
    return [[line for line in one.changes if line.startswith("warning")] for one in (plan, reply)]


@pytest.mark.parametrize(
    ("host", "tls", "expected"),
    [(OTHER, "cert", [WARNING]), (HOST, "cert", []), (OTHER, TLS_AUTO, [])],
)
async def test_only_a_secret_for_other_names_gets_a_warning(host, tls, expected):
    rule = Ingress(host=host, port=80, tls=tls)
    assert await warnings(Server(Real(nodes=1)), "shop", rule) == [expected] * 2


async def test_the_secret_of_another_app_gets_none():
    server = Server(Real(nodes=1))
    await warnings(server, "beta", Ingress(host=OTHER, port=80, tls="cert"))
    assert await warnings(server, "shop", Ingress(host=HOST, port=80, tls="cert")) == [[], []]


async def test_an_undo_that_returns_to_such_a_secret_gets_it_too():
    server = Server(Real(nodes=1))
    for host in (OTHER, HOST):
        await warnings(server, "shop", Ingress(host=host, port=80, tls="cert"))
        server.toy.run(60, step_ms=2_000)
    request = pb.UndoRequest(app=types_pb2.AppKey(environment="default", app="shop"))
    reply = await Changes(server, server, SystemClock()).undo(request, "ann", "")
    assert [line for line in reply.changes if line.startswith("warning")] == [WARNING]


def test_the_warning_reads_no_key():
    """Twenty RSA keys would stop the event loop for seconds, and the leader be replaced."""
    chain = pem.certificates_of(PAIR)
    state = a_state(shop(BETA, secrets=(SecretSpec(name="cert", digest=digest_of(chain)),)), chain)
    assert notes_on_certificates(state, WEB.owner) == (WARNING,)


async def stored(server, content, name="cert"):
    """The warnings of `secret set`."""
    request = pb.SetSecretRequest(environment="default", name=name, content=content)
    reply = await Changes(server, server, SystemClock()).set_secret(request, "ann", "")
    return [line for line in reply.changes if line.startswith("warning")]


async def test_a_stored_secret_gets_a_warning_for_the_apps_that_show_it():
    server = Server(Real(nodes=1))
    await stored(server, PUBLIC)
    await warnings(server, "beta", BETA, None)
    await warnings(server, "shop", Ingress(host=HOST, port=80, tls="cert"))
    changes = [(PAIR, "unused"), (PRIVATE, "cert"), (PAIR, "cert")]
    expected = WARNING.replace(": ", ": beta: ", 1).partition(". Name")[0]
    assert [await stored(server, *one) for one in changes] == [[], [], [expected]]


async def a_site(rule=SITE, obtained=PUBLIC):
    """A server with the app shop, for whose host the cluster has obtained a certificate."""
    server = Server(Real(nodes=1))
    await warnings(server, "shop", rule, PUBLIC)
    server.toy.do(MarkCertificates(wanted=(OTHER,)))
    if obtained:
        server.toy.do(PutCertificate(host=OTHER, source=DIRECTORY, pem=obtained, span=SPAN))
    return server


async def test_a_path_must_not_take_the_public_certificate_from_the_site_of_another_app():
    server, request = await a_site(), a_request("beta", BETA)
    with pytest.raises(Conflict) as planned:
        await Plans(server).plan(pb.PlanRequest(apply=request))
    with pytest.raises(Conflict) as applied:
        await Changes(server, server, SystemClock()).apply(request, "ann", "")
    assert [planned.value.message, applied.value.message] == [REFUSAL] * 2


async def test_nor_by_a_new_content_of_its_stored_secret():
    server = await a_site()
    await stored(server, PUBLIC)
    assert await warnings(server, "beta", BETA, None) == [[], []]
    with pytest.raises(Conflict) as refused:
        await stored(server, PAIR)
    assert refused.value.message == REFUSAL
    assert server.toy.state.secrets["default", "cert"].digest == digest_of(PUBLIC)


@pytest.mark.parametrize(
    ("site", "obtained"),
    [
        (SITE, PRIVATE),
        (SITE, None),
        (replace(SITE, tls=TLS_OFF), None),
        (replace(SITE, tls="cert"), None),
        (replace(SITE, path="/beta/shop"), PUBLIC),
    ],
    ids=["private", "none", "without TLS", "its secret wins", "longer path"],
)
async def test_it_is_only_a_warning_if_no_public_site_is_lost(site, obtained):
    assert await warnings(await a_site(site, obtained), "beta", BETA) == [[WARNING]] * 2


async def test_behind_a_cdn_the_site_chooses_such_a_secret_and_a_path_can_then_renew_it():
    server, renewed = await a_site(), pem.issue(PUBLIC, "origin.example.net", NOW)[0]
    steps = [
        ("shop", replace(SITE, tls="cert"), PAIR),
        ("beta", BETA, PAIR),
        ("shop", SITE, PAIR),
        ("beta", BETA, renewed),
    ]
    told = [(await warnings(server, *step))[1] for step in steps]
    assert told == [[WARNING], [WARNING], [], [WARNING]]


async def test_a_secret_that_nodes_do_not_show_is_not_refused():
    """A slash at the end counts when the site takes the secret of the shortest path."""
    server = await a_site()
    await warnings(server, "alpha", replace(BETA, path="/alpha"), PUBLIC)
    assert await warnings(server, "beta", replace(BETA, path="/beta/")) == [[WARNING]] * 2


LONG_AGO = Millis(NOW - 800 * 86_400_000)
ISSUER = pem.issue(pem.new_authority(LONG_AGO)[0], "ca.example.org", LONG_AGO)[0]
EXPIRED = pem.issue(ISSUER, OTHER, LONG_AGO)[0]


@pytest.mark.parametrize("is_wildcard", [False, True])
@pytest.mark.parametrize(
    ("content", "flaw"),
    [
        (PRIVATE, f"for {OTHER} has no public issuer"),
        (EXPIRED, f"for {OTHER} has expired"),
        (PAIR, f"is not for {OTHER}"),
    ],
    ids=["private", "expired", "other names"],
)
async def test_no_certificate_that_browsers_reject_replaces_a_public_one(
    content, flaw, is_wildcard
):
    server = Server(Real(nodes=1)) if is_wildcard else await a_site()
    if is_wildcard:
        rule = Ingress(host="*.example.com", port=80, tls="cert")
        await warnings(server, "shop", rule, pem.issue(PUBLIC, rule.host, NOW)[0])
    with pytest.raises(Conflict) as refused:
        await warnings(server, "beta", BETA, content)
    assert refused.value.message == REFUSAL.replace(f"is not for {OTHER}", flaw)
    whole = replace(BETA, path="/") if is_wildcard else BETA
    assert await warnings(server, "beta", whole, PRIVATE if is_wildcard else PUBLIC) == [[], []]


async def test_a_site_that_gives_up_its_secret_is_told_of_that_of_another_environment():
    server = await a_site(replace(SITE, tls="cert"), None)
    await warnings(server, "beta", BETA, EXPIRED, "staging")
    told = (
        "warning: nodes show the secret cert of beta.web in staging, whose certificate for "
        f"{OTHER} has expired. Remove its `tls` there, or name a secret here"
    )
    assert await warnings(server, "shop", SITE) == [[told]] * 2
    await warnings(server, "beta", replace(BETA, sticky=True), EXPIRED, "staging")


async def test_a_path_is_not_told_to_change_the_secret_of_the_site():
    server = Server(Real(nodes=1))
    await warnings(server, "shop", replace(SITE, tls="cert"), PRIVATE)
    await warnings(server, "beta", replace(SITE, path="/b"), PAIR, "staging")
    assert notes_on_certificates(server.toy.state, AppKey("staging", "beta")) == ()


YEAR_MS = 365 * 86_400_000
OLD, FUTURE = (
    pem.issue(pem.new_authority(at)[0], HOST, at)
    for at in (Millis(NOW - 3 * YEAR_MS), Millis(NOW + 3 * YEAR_MS))
)


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (OLD[0], f"expired on {day(OLD[1].not_after)}: clients reject it"),
        (FUTURE[0], "is not valid before 2024"),
    ],
    ids=["expired", "future"],
)
async def test_a_certificate_that_is_not_valid_now_gets_a_warning(content, words):
    rule = Ingress(host=HOST, port=80, tls="cert")
    (of_plan,), (of_apply,) = await warnings(Server(Real(nodes=1)), "shop", rule, content)
    assert of_plan == of_apply
    assert of_apply.startswith(f"warning: the certificate in the secret cert {words}")


async def test_an_expired_certificate_replaces_no_valid_one():
    server, rule = Server(Real(nodes=1)), Ingress(host=HOST, port=80, tls="cert")
    for content in (OLD[0], OLD[0], PAIR):
        await warnings(server, "shop", rule, content)
    with pytest.raises(Conflict, match=f"would replace the valid one of {HOST}"):
        await warnings(server, "shop", rule, OLD[0])


@pytest.mark.parametrize("between", [b"", b"\n", b"subject=x\n", b"# -----\n", b"# "])
async def test_a_certificate_that_a_byte_order_mark_hides_is_refused(between):
    mark, rule = b"\xef\xbb\xbf", Ingress(host=HOST, port=80, tls="cert")
    content = mark + PAIR + between + mark + pem.certificates_of(AUTHORITY)
    refusal = pytest.raises(InvalidInput, match="byte order mark") if between else nullcontext()
    with refusal:
        assert await warnings(Server(Real(nodes=1)), "shop", rule, content) == [[], []]


@pytest.mark.parametrize("is_stored", [False, True])
async def test_a_certificate_also_expires_while_nothing_is_written_to_the_log(is_stored):
    server, rule = Server(Real(nodes=1)), Ingress(host=HOST, port=80, tls="cert")
    renewed = pem.issue(AUTHORITY, HOST, Millis(SPAN.not_after - 86_400_000))[0]
    await stored(server, renewed)
    await warnings(server, "shop", rule, None if is_stored else renewed)
    server.toy.now = Millis(SPAN.not_after + 1)
    with pytest.raises(Conflict, match="would replace the valid one"):
        await (stored(server, PAIR) if is_stored else warnings(server, "shop", rule, PAIR))


async def test_an_expired_certificate_that_the_app_has_already_holds_up_no_change():
    server = Server(Real(nodes=1))
    contents = {"cert": PAIR, "old": OLD[0]}
    secrets = tuple(SecretSpec(name=name, digest=digest_of(one)) for name, one in contents.items())
    for port in (80, 81):
        rules = (Ingress(host=HOST, port=port, path=f"/{name}", tls=name) for name in contents)
        spec = to_message(shop(*rules, secrets=secrets), types_pb2.AppSpec)
        request = pb.ApplyRequest(spec=spec, contents=contents.values())
        assert (await Changes(server, server, SystemClock()).apply(request, "ann", "")).changed
