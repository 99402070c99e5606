"""Clients find a replica with data by the host name that it tells them."""

import pytest

from agent.network.dns_packet import Kind, Question
from agent.network.names import Names
from agent.runtime.names import lasting_name
from orb.ids import ReplicaKey, ServiceKey
from tests.agent.network.builders import a_route, a_table, a_target

TABLE = a_table(
    a_route("web", networks=["default"]),
    a_route("Main_db", a_target(1), place=3, networks=["default"]),
    a_route("kv", a_target(1), a_target(2), a_target(3), place=4, networks=["default"]),
    a_route("hidden", a_target(1), place=5, networks=["back"]),
)


def here(service: ServiceKey) -> dict[int, str]:
    return {1: "172.18.0.5"} if service.service == "kv" else {}


def members(service: ServiceKey, _: ServiceKey | None) -> dict[int, str]:
    return {2: "10.216.0.66"} if service.service == "kv" else {}


@pytest.mark.parametrize(
    ("environment", "service", "number", "addresses"),
    [
        ("default", "kv", 1, ("172.18.0.5",)),
        ("default", "kv", 2, ("10.216.0.66",)),
        ("default", "kv", 3, None),
        ("default", "Main_db", 1, ("10.210.0.3",)),
        ("default", "Main_db", 2, None),
        ("default", "hidden", 1, None),
        ("test", "kv", 1, None),
    ],
)
def test_the_name_leads_to_its_replica_and_never_to_another(
    environment: str, service: str, number: int, addresses: tuple[str, ...] | None
) -> None:
    asked = Question(
        1, 0, lasting_name(ReplicaKey(environment, "shop", service, number)), Kind.A, b""
    )
    answer = Names(TABLE, here, members=members).answer(asked, ServiceKey("default", "shop", "web"))
    assert (answer and answer.addresses) == addresses
