"""A problem of many proxies must not push all others out of the status."""

from controlplane.api.traffic import Proxies, problems
from orb.ids import NodeName, ServiceKey
from orb.routes import Trouble


def test_a_problem_of_many_nodes_is_one_line() -> None:
    said = {f"n{number:02}": "no route" for number in range(60)} | {"x": "full", "y": "full"}
    troubles = {
        NodeName(node): (Trouble(service=ServiceKey("", "", ""), message=message),)
        for node, message in said.items()
    }
    assert list(problems(Proxies(troubles=troubles))) == [
        "node n00 and 59 other nodes: no route",
        "node x: full",
        "node y: full",
    ]
