"""`plan` and `apply` say if a host name gets a port that the service does not declare."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from orb.clock import SystemClock
from orb.errors import Conflict
from orb.spec import Ingress, Port, ServiceSpec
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
    ("old", "new", "expected"), [(0, 8001, [WARNING]), (0, 8000, []), (8001, 8001, []), (81, 0, [])]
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
    remedy = "write `port: 8000` in that ingress, or name the other port there"
    assert refused.value.remedy == remedy


@pytest.mark.parametrize(
    "new",
    [web(8000, (9090, 8000)), web(9090, (9090, 8000)), web(0, (8000, 9090)), web(0, (9090,))],
    ids=["former named", "other named", "added behind", "replaced"],
)
async def test_it_goes_where_the_manifest_means(new: ServiceSpec) -> None:
    assert await said(await running(web(0)), new) == []


async def test_a_second_port_that_moves_up_gets_a_warning() -> None:
    warning = (
        "warning: requests for shop.test/ go to port 9090 of web from now on, which is its first "
        "one. `port: 8000` in the ingress keeps them"
    )
    assert await said(await running(web(0, (8000, 9090))), web(0, (9090,))) == [warning]
