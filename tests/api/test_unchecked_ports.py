"""`plan` and `apply` say if a host name gets a port that the service does not declare."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from orb.clock import SystemClock
from orb.errors import Conflict
from orb.spec import Ingress, Port, Protocol, ServiceSpec
from tests.api.test_majorities import Server
from tests.api.test_replaced_data import request, said
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import Real

WARNING = (
    "warning: requests for shop.test/ go to port 8001 of web from now on, which is not in its "
    "`ports` or `expose`. They fail if nothing listens there"
)


def web(port: int, ports: tuple[int, ...] = (8000,)) -> ServiceSpec:
    spec = a_service_spec(replicas=1)
    task = replace(spec.task, ports=tuple(Port(target=one) for one in ports))
    return replace(spec, task=task, ingress=(Ingress(host="shop.test", port=port, tls="off"),))


async def running(spec: ServiceSpec) -> Server:
    server = Server(Real(nodes=1))
    await Changes(server, server, SystemClock()).apply(request(spec), "ann", "")
    server.toy.run(60, step_ms=2_000)
    return server


@pytest.mark.parametrize(
    ("old", "new", "expected"), [(0, 8001, [WARNING]), (0, 8000, []), (8001, 8001, [])]
)
async def test_another_port_of_a_host_name(old: int, new: int, expected: list[str]) -> None:
    assert await said(await running(web(old)), web(new)) == expected


async def test_the_same_port_moves_from_expose_to_the_rule() -> None:
    server, new = await running(web(0)), web(8000)
    assert await said(server, replace(new, task=replace(new.task, ports=()))) == []


@pytest.mark.parametrize("old", [web(0), web(8000, (9090, 8000))], ids=["added", "no longer named"])
async def test_a_host_name_does_not_follow_a_port_that_comes_first(old: ServiceSpec) -> None:
    server = await running(old)
    with pytest.raises(Conflict) as refused:
        await said(server, web(0, (9090, 8000)))
    assert refused.value.message == (
        "requests for shop.test/ would go to port 9090 of web instead of 8000: an ingress without "
        "`port` takes the first one"
    )
    remedy = "write `port: 8000` or `port: 9090` in that ingress"
    assert refused.value.remedy == remedy


@pytest.mark.parametrize("new", [web(8000, (8000, 9090)), web(0, (8000, 9090))])
async def test_nothing_is_said_if_it_stays_at_its_port(new: ServiceSpec) -> None:
    assert await said(await running(web(0)), new) == []


@pytest.mark.parametrize(
    ("old", "new", "instead"),
    [
        (web(0, (8000, 9090)), web(0, (9090,)), " instead of 8000"),
        (web(0), web(0, (9090,)), " instead of 8000"),
        (replace(web(0), name="former"), web(0, (9090, 8000)), " instead of 8000"),
        (replace(web(0, (9090, 8000)), ingress=()), web(0, (9090, 8000)), ""),
    ],
    ids=["moves up", "replaced", "renamed", "new rule"],
)
async def test_a_port_that_nobody_has_chosen_is_named(old, new, instead) -> None:
    warning = (
        f"warning: requests for shop.test/ go to port 9090 of web{instead}, because that is its "
        "first one. `port` in the ingress chooses it"
    )
    assert await said(await running(old), new) == [warning]


async def test_an_unfinished_release_does_not_hide_the_port_that_serves() -> None:
    server = await running(web(0))
    await said(server, web(0, (9090,)))
    with pytest.raises(Conflict, match="to port 9090 of web instead of 8000"):
        await said(server, web(0, (9090, 8000)))


async def test_a_wrong_port_can_be_reverted() -> None:
    good = web(0, (8000, 9090))
    server = await running(good)
    await said(server, web(9090, (8000, 9090)))
    server.toy.run(60, step_ms=2_000)
    (warning,) = await said(server, good)
    assert "go to port 8000 of web instead of 9090" in warning


ADMIN = Ingress(host="admin.test", port=9090, tls="off")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (web(0), web(8000, (9090, 8000))),
        (web(8000, ()), replace(web(8000, ()), ingress=(ADMIN, *web(8000).ingress))),
    ],
    ids=["port", "rule"],
)
async def test_what_takes_the_check_of_readiness_from_the_site_gets_a_warning(old, new) -> None:
    warning = (
        "warning: web can now count as ready before it listens on port 8000, unless its image has "
        "a health check. Put that port first, or add a `healthcheck`"
    )
    assert await said(await running(old), new) == [warning]


async def test_a_port_that_changes_to_udp_is_not_called_unchecked() -> None:
    def speaking(protocol: Protocol) -> ServiceSpec:
        spec, port = a_service_spec(replicas=1), Port(target=80, published=8103, protocol=protocol)
        return replace(spec, task=replace(spec.task, ports=(port,)))

    assert await said(await running(speaking(Protocol.TCP)), speaking(Protocol.UDP)) == []
