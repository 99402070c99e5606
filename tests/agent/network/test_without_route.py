"""Nodes with addresses of an IP version that this machine does not have."""

from dataclasses import replace

from agent.network.addresses import has_route
from agent.network.parts import Machine
from agent.network.problems import SAMPLES_MAX, without_route
from orb.routes import Target
from tests.agent.network.builders import a_route, a_table, a_target

FAR = a_target(2, address="2001:db8::2")
MACHINE = Machine(addresses=("10.0.0.1",))


def told(machine: Machine, far: Target) -> list[str]:
    table = a_table(a_route("db", a_target(1, address="10.0.0.1"), far))
    return [one.message for one in without_route(table, machine, lambda at: "." in at)]


def test_a_node_without_a_route_to_replicas_says_so() -> None:
    message = (
        f"it has no route to 2001:db8::2, and so to replicas on {FAR.node}: add one, or give all "
        "agents an `address` of the same IP version and restart these replicas"
    )
    assert told(MACHINE, FAR) == [message]


def test_a_direct_connection_needs_no_route_to_the_node() -> None:
    far = replace(FAR, ports=tuple(replace(port, direct="10.216.0.2") for port in FAR.ports))
    assert told(replace(MACHINE, direct=frozenset({"10.216.0.0/26"})), far) == []


def test_few_routes_of_a_large_cluster_are_checked() -> None:
    asked: list[str] = []

    def is_routed(address: str) -> bool:
        asked.append(address)
        return True

    table = a_table(a_route("db", *(a_target(n, address=f"10.0.0.{n}") for n in range(1, 100))))
    assert (list(without_route(table, MACHINE, is_routed)), len(asked)) == ([], SAMPLES_MAX)


def test_a_name_counts_as_reachable() -> None:
    assert [has_route("127.0.0.1"), has_route("n1")] == [True, True]
