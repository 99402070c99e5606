"""`plan`, `apply` and `undo` warn of a certificate in a secret that is for another host."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.plan import Plans
from orb.clock import SystemClock
from orb.contents import SecretSpec, digest_of
from orb.traffic import TLS_AUTO, Ingress
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_certificates import HOST, PAIR, shop
from tests.api.test_majorities import Server
from tests.reconcilers.test_joiners import Real

OTHER = "b.example.com"
WARNING = (
    f"warning: the certificate in the secret cert is not for {OTHER}: clients may reject all paths "
    "of that host. Name another secret with `tls`"
)


async def warnings(server, app, rule):
    """Those of the plan, and those of the release."""
    spec = replace(shop(rule, secrets=(SecretSpec(name="cert", digest=digest_of(PAIR)),)), name=app)
    request = pb.ApplyRequest(spec=to_message(spec, types_pb2.AppSpec), contents=[PAIR])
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
