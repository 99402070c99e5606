"""What `status` says of containers on networks that Orb does not connect between nodes."""

from cProfile import Profile
from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.api.traffic import Proxies
from controlplane.api.unconnected_networks import problems
from controlplane.state.tables import State
from controlplane.state.view import Outage
from orb.ids import Millis, NodeName
from orb.lifecycle import NodeStatus, TaskState
from orb.work import BoundPort, LanAddress, ShutIn, Usage
from tests.api.looks import a_look
from tests.factories import (
    NOW,
    a_node,
    a_replica_key,
    a_service,
    a_service_key,
    a_state_with,
    a_task,
)
from tests.manifest.loading import loaded

N1, N2 = NodeName("n1"), NodeName("n2")
PORT = BoundPort(container=80, host=61_000, address="192.0.2.1")
SAME = (
    "shop.web/1 on n1, shop.db/1 on n2 have the same address 192.0.2.9 in the network lan{}: on "
    "one LAN they disturb each other. Give each its own `ipv4_address`, keep them on one node, or "
    "use an external network that has another `--ip-range` on each node"
)
NO_BRIDGE = (
    "shop.web: published ports and `ingress` do not reach it, because it has only `macvlan` or "
    "`ipvlan` networks: add the network `default`, or remove them and let clients use its address "
    "on the LAN"
)
APART = (
    "shop.web on n1 and shop.db on n2 do not reach each other: the internal network back of n1 "
    "leads to no other node. Keep them on one node, or give both a network without `name` and "
    "`external`"
)


def on_lan(replica: str, *ends: int, **more: bool) -> Usage:
    key = a_replica_key(replica)
    found = (LanAddress(replica=key, network="lan", address=f"192.0.2.{n}", **more) for n in ends)
    return Usage(lan_addresses=tuple(found))


def a_shop(
    folder: Path, web: str, db: str = "", db_on: tuple[str, ...] = ("n2",), *, ready: bool = True
) -> State:
    """`web` runs on n1."""
    text = (
        f"services: {{web: {{image: i, {web}}}, db: {{image: i, {db}}}}}\n"
        "networks: {back: {name: back, internal: true}}"
    )
    places = [("web/1", "n1"), *((f"db/{n}", node) for n, node in enumerate(db_on, 1))]
    return a_state_with(
        a_node("n1"),
        a_node("n2"),
        *(a_service(spec.name, spec=spec) for spec in loaded(folder, text).app.services),
        *(
            replace(a_task(n, name, node=node, state=TaskState.RUNNING, ready=ready), ports=(PORT,))
            for n, (name, node) in enumerate(places, 1)
        ),
    )


@pytest.mark.parametrize(
    ("ends", "second", "told"),
    [
        ((9,), NodeStatus.READY, [SAME.format("")]),
        ((10, 9), NodeStatus.READY, [SAME.format(", and others share 1 more")]),
        ((11,), NodeStatus.READY, []),
        ((9,), NodeStatus.DOWN, []),
    ],
)
def test_an_address_that_two_nodes_have_given_out_is_named(
    ends: tuple[int, ...], second: NodeStatus, told: list[str]
) -> None:
    state = a_state_with(a_node("n1"), a_node("n2", status=second))
    look = replace(a_look(state), usage={N1: on_lan("web/1", 9, 10), N2: on_lan("db/1", *ends)})

    assert [one for one in status(look, Filter()).problems if "is down" not in one] == told


@pytest.mark.parametrize(
    ("web", "facts", "is_refused", "is_told"),
    [
        ("ports: ['8080:80']", "lacks_bridge is_cut_off", False, True),
        ("x-orb: {ingress: [{host: a.example, port: 80}]}", "lacks_bridge is_cut_off", False, True),
        ("expose: [80]", "lacks_bridge is_cut_off", False, False),
        ("ports: ['8080:80']", "lacks_bridge", False, False),
        ("ports: ['8080:80']", "lacks_bridge", True, True),
        ("ports: ['8080:80']", "", True, False),
    ],
)
def test_published_ports_without_a_way_to_the_container_are_named(
    tmp_path: Path, web: str, facts: str, *, is_refused: bool, is_told: bool
) -> None:
    usage = {N1: on_lan("web/1", 9, **dict.fromkeys(facts.split(), True))}
    outage = Outage(first=NOW, since=NOW, last=Millis(NOW + 50_000), requests=20)
    proxies = Proxies(outages={a_service_key(): outage} if is_refused else {})
    look = replace(a_look(a_shop(tmp_path, web)), usage=usage, proxies=proxies)

    assert list(problems(look)) == [NO_BRIDGE] * is_told


@pytest.mark.parametrize(
    ("web", "db", "db_on", "is_told"),
    [
        ("networks: [back]", "networks: [back]", ("n2",), True),
        ("networks: [back, default]", "networks: [back]", ("n2",), True),
        ("networks: [back, default]", "networks: [back, default]", ("n2",), False),
        ("networks: [back]", "networks: [back]", ("n1", "n2"), False),
        ("networks: [back]", "networks: [back]", (), False),
        ("networks: [back]", "networks: [default]", ("n2",), False),
        ("networks: [back], deploy: {mode: global}", "networks: [back]", ("n2",), False),
    ],
)
def test_services_that_share_only_a_closed_bridge_on_different_nodes_are_named(
    tmp_path: Path, web: str, db: str, db_on: tuple[str, ...], *, is_told: bool
) -> None:
    usage = {N1: Usage(shut_in=(ShutIn(replica=a_replica_key("web/1"), network="back"),))}
    look = replace(a_look(a_shop(tmp_path, web, db, db_on, ready=False)), usage=usage)

    assert list(problems(look)) == [APART] * is_told


def test_the_work_grows_with_the_number_of_services_and_not_with_its_square(tmp_path: Path) -> None:
    """`status` holds up the leader."""
    web = a_shop(tmp_path, "networks: [back, default]").services[a_service_key()].spec

    def calls(count: int) -> int:
        names = {NodeName(f"n{n}"): f"web{n}" for n in range(count)}
        state = a_state_with(
            *map(a_node, names),
            *(a_service(name, spec=replace(web, name=name)) for name in names.values()),
            *(
                a_task(n, f"{name}/1", node=node, state=TaskState.RUNNING)
                for n, (node, name) in enumerate(names.items(), 1)
            ),
        )
        usage = {
            node: Usage(
                shut_in=tuple(
                    ShutIn(replica=a_replica_key(f"{name}/1"), network=network)
                    for network in ("back", f"only-{name}")
                )
            )
            for node, name in names.items()
        }
        look, profile = replace(a_look(state), usage=usage), Profile()
        assert profile.runcall(list, problems(look)) == []
        return sum(one.callcount for one in profile.getstats())

    assert calls(100) < 2.5 * calls(50)
