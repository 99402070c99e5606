"""The tasks that show whether packets arrive on another machine."""

from ipaddress import IPv4Address

from agent.network.mesh_plan import plan_of
from tests.agent.network.builders import a_route, a_table
from tests.agent.network.test_kernel_services import routed
from tests.agent.network.test_mesh_plan import a_mesh, a_node, ground


def test_one_service_does_not_speak_for_its_machine() -> None:
    """Its containers may have a firewall of their own, as clients of a VPN do."""
    vpn = a_route("vpn", *(routed(at, f"10.9.2.{at}") for at in range(34, 38)), place=3)
    web = a_route("web", routed(1, "10.9.3.34"), routed(2, "10.9.2.40"), place=4)
    table = a_mesh(a_node("n3", "10.9.2.0/26", "there"), a_node("n4", "10.9.3.0/26", "else"))

    assert plan_of(ground(), table, a_table(vpn, web)).containers == {
        IPv4Address("10.9.2.1"): tuple(IPv4Address(f"10.9.2.{at}") for at in (34, 40, 35)),
        IPv4Address("10.9.3.1"): (IPv4Address("10.9.3.34"),),
    }
