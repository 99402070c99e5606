"""A container uses the name of its own service."""

from dataclasses import replace
from ipaddress import IPv4Address

from agent.network.kernel_services import Leading
from agent.network.mesh_plan import plan_of
from agent.network.names import Names
from agent.runtime.names import Caller, NoCallers
from orb.routes import Alias, Route
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.test_mesh_plan import HERE, WEB, a_mesh, ground
from tests.agent.network.test_names import question

OWN, SERVICE = "10.9.0.34", "10.210.0.2"
SEVERAL = a_route("web", a_target(1), names=["www"], networks=["a", "b"])
SINGLE = replace(SEVERAL, is_single=True)


def found(*routes: Route, name: str = "web", number: int = 1, has_mesh: bool = True) -> str:
    table, here = a_table(*routes), NoCallers().here
    names = Names(table, here, members=lambda *_: {1: OWN}, by_kernel=lambda: has_mesh)
    answer = names.answer_to(question(name), Caller(WEB, number=number), OWN)
    assert answer is not None
    return " ".join(answer.addresses)


def test_the_only_replica_finds_itself_also_beside_its_old_task() -> None:
    names = ("web", "www", "shop-web-1", "web.shop.default.orb", "web.shop")
    assert [found(SINGLE, name=name) for name in names] == [OWN, OWN, OWN, OWN, SERVICE]


def test_a_second_replica_finds_the_first_before_its_node_has_the_new_route() -> None:
    assert found(SINGLE, number=2) == SERVICE


def test_one_of_several_finds_itself_only_if_the_service_leads_nowhere() -> None:
    empty = replace(SEVERAL, targets=())
    routes = (SEVERAL, empty, replace(empty, on_demand=True))
    assert [found(route) for route in routes] == [SERVICE, SERVICE, OWN]
    assert [found(route, has_mesh=False) for route in routes] == [SERVICE, OWN, OWN]


def test_a_shared_alias_and_one_of_some_networks_lead_to_services() -> None:
    limited = replace(SINGLE, aliases=(Alias(name="www", networks=("b",)),))
    other = a_route("x", place=3, names=["www"])
    assert found(limited, name="www") == SERVICE
    assert found(SINGLE, other, name="www") == f"{SERVICE} 10.210.0.3"


def test_own_containers_pass_the_proxy_only_while_it_has_no_task() -> None:
    here = replace(ground(), tasks=HERE.containers, leading=Leading(is_on=True))
    ready = replace(a_target(1), ports=(replace(a_target(1).ports[0], direct=OWN),))
    plans = [plan_of(here, a_mesh(), a_table(a_route("web", *each))) for each in ((), (ready,))]
    assert [(plan.services[0].by_kernel, plan.services[0].starting) for plan in plans] == [
        (True, (IPv4Address(OWN),)),
        (True, ()),
    ]
