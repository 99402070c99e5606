"""A container uses the name of its own service."""

from dataclasses import replace
from ipaddress import IPv4Address

from agent.network.kernel_services import Leading
from agent.network.mesh_plan import plan_of
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.test_mesh_plan import HERE, a_mesh, ground

OWN = "10.9.0.34"


def test_own_containers_pass_the_proxy_only_while_it_has_no_task() -> None:
    here = replace(ground(), tasks=HERE.containers, leading=Leading(is_on=True))
    ready = replace(a_target(1), ports=(replace(a_target(1).ports[0], direct=OWN),))
    plans = [plan_of(here, a_mesh(), a_table(a_route("web", *each))) for each in ((), (ready,))]
    assert [(plan.services[0].by_kernel, plan.services[0].starting) for plan in plans] == [
        (True, (IPv4Address(OWN),)),
        (True, ()),
    ]
