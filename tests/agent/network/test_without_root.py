"""An agent that is not root cannot give its containers the names of the cluster."""

import pytest

from agent.network.fake import FakeServices
from agent.network.problems import on_other_machines
from agent.network.service_network import LOOPBACK_NETWORK
from tests.agent.network.builders import a_route, a_table, a_target

HERE, THERE = "10.0.0.1", "10.0.0.2"
TOLD = ["containers here do not find services on other machines: run the agent as root"]


@pytest.mark.parametrize(
    ("network", "has_containers", "address", "expected"),
    [
        (LOOPBACK_NETWORK, True, THERE, TOLD),
        (LOOPBACK_NETWORK, True, HERE, []),
        (LOOPBACK_NETWORK, True, "127.0.0.2", []),
        (LOOPBACK_NETWORK, False, THERE, []),
        ("10.210.0.0/16", True, THERE, []),
    ],
)
def test_that_is_a_problem_once_a_service_is_on_another_machine(
    monkeypatch: pytest.MonkeyPatch,
    network: str,
    address: str,
    expected: list[str],
    *,
    has_containers: bool,
) -> None:
    monkeypatch.setattr("agent.network.problems.own_addresses", lambda: (HERE,))
    services = FakeServices(network)
    services.has_containers = has_containers
    table = a_table(a_route("db", a_target(1, address=HERE), a_target(2, address=address)))

    assert [trouble.message for trouble in on_other_machines(table, services)] == expected
