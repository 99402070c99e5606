"""A task says so if a `macvlan` or `ipvlan` network keeps it from all services, and the
agent cannot add routes."""

from dataclasses import replace

import pytest

from agent.runtime.base import Running
from agent.runtime.containers.past_the_node import DefaultRoutes
from orb.ids import TaskId
from tests.agent.test_way_out import Remembering
from tests.virtual_time import run

RUNNING = Running(task=TaskId(1), container_id="c", started=True, running=True)
IPV6 = {"IPv6Gateway": "fd00::1"}
FIRST = {"GwPriority": 1}
Endpoints = dict[str, dict[str, object]]


def inspected(endpoints: Endpoints) -> dict[str, object]:
    """A container with these settings on its networks."""
    usual = {"IPAddress": "192.0.2.2", "Gateway": "192.0.2.1"}
    there = {name: {"NetworkID": name, **usual, **more} for name, more in endpoints.items()}
    return {"Id": "c", "State": {"Pid": 0}, "NetworkSettings": {"Networks": there}}


def remark(endpoints: Endpoints, running: Running = RUNNING) -> str:
    routes = DefaultRoutes(Remembering(), "cluster")
    return run(routes.with_routes(inspected(endpoints), running)).remark


@pytest.mark.parametrize(
    ("endpoints", "remedy"),
    [
        ({"web": {}, "lan": {}}, "add a network with a `name` that begins with `0-`"),
        (
            {"edge": {}, "lan": IPV6},
            "add a network with a `name` that begins with `0-`, `enable_ipv6` and an IPv6 subnet",
        ),
        ({"edge": IPV6, "lan": FIRST}, "give another network a higher `gw_priority`"),
    ],
)
def test_the_remark_names_the_network_and_a_remedy(endpoints: Endpoints, remedy: str) -> None:
    assert remark(endpoints) == (
        "it reaches no service: the macvlan network lan has its default route. To send its traffic "
        f"through the node instead, {remedy}"
    )


@pytest.mark.parametrize(
    "endpoints",
    [
        {"lan": {}},
        {"lan": {}, "vlan": {}},
        {"lan": {}, "edge": {}},
        {"lan": {}, "web-closed": {}},
        {"lan": {}, "web": FIRST},
        {"lan": {}, "web": IPV6},
        {"lan": {"Gateway": ""}, "web": {}},
    ],
)
def test_no_remark_without_a_bridge_or_if_one_has_the_route(endpoints: Endpoints) -> None:
    assert remark(endpoints) == ""


def test_another_remark_stays() -> None:
    assert remark({"web": {}, "lan": {}}, replace(RUNNING, remark="killed")) == "killed"


@pytest.mark.parametrize(
    ("names", "seen"),
    [
        ("lan web", "web"),
        ("lan web-closed web wifi", "web"),
        ("lan vlan", "lan vlan"),
        ("lan web-closed", "lan web-closed"),
        ("edge web-closed web", "edge web"),
        ("web-closed web", "web"),
        ("web-closed", "web-closed"),
    ],
)
def test_the_node_reaches_a_container_through_its_bridge(names: str, seen: str) -> None:
    routes = DefaultRoutes(Remembering(), "cluster")
    found = run(routes.seen_from_node(inspected({name: {} for name in names.split()})))
    assert found == inspected({name: {} for name in seen.split()})
