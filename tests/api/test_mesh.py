"""What people are told of nodes that take no part in the container network."""

from dataclasses import replace
from pathlib import Path

import pytest

from cli.describe import mesh_lines
from controlplane.api import mesh as mesh_views
from controlplane.api.look import Filter
from controlplane.api.mesh import mesh_of, problems
from controlplane.api.nodes import nodes
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.outside_mesh import WITHOUT_PROXY
from orb.ids import NodeName
from orb.v1 import agent_pb2 as pb
from tests.api.looks import a_look, a_member, an_agreement
from tests.factories import a_node, a_state_with
from tests.serving import Agent, Serving, serve, until

LACKING = "`nft` is missing: install the package nftables"
EFFECT = "until then, names such as `2.db` may not lead to replicas there"


@pytest.mark.parametrize(
    ("way", "mtus", "told"),
    [
        ("wireguard", (0, 0), [f"the container network of n1, n2: {LACKING}; {EFFECT}"]),
        ("auto", (0, 0), []),
        ("auto", (1420, 0), [f"the container network of n2: {LACKING}; {EFFECT}"]),
    ],
)
def test_nodes_are_named_if_others_can_or_if_it_is_asked_for(
    way: str, mtus: tuple[int, ...], told: list[str]
) -> None:
    names = [NodeName(f"n{number}") for number in range(1, len(mtus) + 1)]
    state = a_state_with(
        *(
            replace(a_node(name), blocks=(f"10.9.0.{number * 64}/26",))
            for number, name in enumerate(names)
        )
    )
    state.container_way = way
    mesh = Mesh(state)
    for name, mtu in zip(names, mtus, strict=True):
        mesh.heard(name, pb.MeshPart(mtu=mtu, trouble="" if mtu else LACKING))
    look = replace(a_look(state), mesh=mesh)

    assert list(problems(look)) == told
    views = [mesh_of(look, state.nodes[name]) for name in names]
    assert [view and view.way for view in views] == ["wireguard"] * len(names)


NONE_FREE = (
    "no block of 10.9.0.0/24 is free: `orbctl forget` lost nodes, or choose a larger "
    "`container-network` of the servers"
)
REACHED = "it reaches 10.9.0.0/24 already: choose another `container-network` of the servers"


@pytest.mark.parametrize(
    ("network", "taken", "routed", "why"),
    [
        ("10.9.0.0/24", "10.9.0.0/24", (), NONE_FREE),
        ("10.9.0.0/24", "10.9.0.0/26", ("10.0.0.0/8",), REACHED),
        ("10.9.0.0/24", "10.9.0.0/26", (), ""),
        ("off", "10.9.0.0/24", (), ""),
    ],
    ids=["full", "routed", "about to get one", "off"],
)
def test_a_node_that_gets_no_block_is_named(
    network: str, taken: str, routed: tuple[str, ...], why: str
) -> None:
    first, late = replace(a_node("n1"), blocks=(taken,)), a_node("n2")
    state = a_state_with(first, replace(late, facts=replace(late.facts, blocks=1, routed=routed)))
    state.container_way, state.container_network = "auto", network
    mesh = Mesh(state)
    mesh.heard(first.name, pb.MeshPart(mtu=1420))
    mesh.heard(late.name, pb.MeshPart())

    told = list(problems(replace(a_look(state), mesh=mesh)))
    assert told == ([f"the container network of n2: {why}; {EFFECT}"] if why else [])


@pytest.mark.parametrize(
    ("endpoint", "is_inside"),
    [("10.9.1.11", True), ("10.9.200.11", False), ("2001:db8::1", False), ("", False)],
)
def test_a_container_network_that_hides_the_machines_is_named(
    endpoint: str, *, is_inside: bool
) -> None:
    state = a_state_with(replace(a_node("n1"), blocks=("10.9.0.0/26",)))
    state.container_way, state.container_network = "auto", "10.9.0.0/16"
    mesh = Mesh(state)
    mesh.heard(NodeName("n1"), pb.MeshPart(mtu=1420, endpoint=endpoint))
    told = (
        "the `container-network` 10.9.0.0/16 contains the address of n1 (10.9.1.11), so blocks of "
        "containers may hide other machines in it; set another one on all servers"
    )

    assert list(problems(replace(a_look(state), mesh=mesh))) == [told] * is_inside


@pytest.mark.parametrize(
    ("blocks", "version", "endpoint"),
    [(1, "0.1.0", ""), (1, "0.2.0", "10.0.0.1"), (0, "0.1.0", None)],
    ids=["returned to the first release", "restarted", "never upgraded"],
)
def test_an_agent_of_the_first_release_takes_its_node_out_of_the_network(
    tmp_path: Path, blocks: int, version: str, endpoint: str | None
) -> None:
    n1 = NodeName("n1")

    async def story(served: Serving) -> str | None:
        mesh, before = served.server._dispatcher.mesh, Agent(served, blocks=blocks)
        await before.connect()
        await until(lambda: n1 in served.state.nodes)
        if blocks:
            await until(lambda: bool(served.state.nodes[n1].blocks))
            mesh.heard(n1, pb.MeshPart(endpoint="10.0.0.1", key="key"))
        before.call.cancel()
        await until(lambda: n1 not in served.server._dispatcher.sessions)
        await Agent(served, agent_version=version).connect()
        part = mesh.part_of(n1)
        return None if part is None else part.endpoint

    assert serve(tmp_path, story) == endpoint


def test_servers_with_different_ways_for_packets_are_named() -> None:
    def told_of(*ways: str) -> list[str]:
        members = [replace(a_member(f"s{at}"), mesh=way) for at, way in enumerate(ways, 1)]
        return list(problems(replace(a_look(a_state_with()), agreement=an_agreement(members))))

    assert told_of("auto", "wireguard", "") == []
    assert told_of("auto", "vxlan", "auto") == [
        (
            "the servers have different values of `mesh` (auto on s1, s3; vxlan on s2): that of "
            "the leader applies, and only auto and wireguard encrypt; set the same on all"
        )
    ]


def with_many_peers(size):
    state = a_state_with(*(a_node(f"n{number}") for number in range(size)))
    state.container_way = "auto"
    mesh, peers = Mesh(state), [pb.MeshPeer(name=f"n{number}") for number in range(100)]
    for name in state.nodes:
        mesh.heard(name, pb.MeshPart(mtu=1420, peers=peers))
    return replace(a_look(state), mesh=mesh)


@pytest.mark.parametrize(
    ("size", "name", "peers"), [(100, "", 100), (500, "", 20), (500, "n1", 100)]
)
def test_only_a_long_list_of_nodes_has_fewer_peers(size, name, peers):
    views = nodes(with_many_peers(size), Filter(name=name))
    assert {len(view.mesh.peers) for view in views} == {peers}


def test_the_status_does_not_read_all_peers(monkeypatch):
    read = []
    monkeypatch.setattr(mesh_views, "MeshPeerView", lambda **peer: read.append(peer))
    assert (list(problems(with_many_peers(3))), len(read)) == ([], 3)


def test_a_list_for_one_node_has_all_its_peers():
    views = nodes(with_many_peers(101), Filter(node="n1"))
    assert [len(view.mesh.peers) for view in views] == [100]


def test_a_missing_conntrack_is_described_but_is_no_problem():
    node = replace(a_node("n1"), blocks=("10.9.0.0/26",))
    state = a_state_with(node)
    state.container_way = "auto"
    mesh = Mesh(state)
    mesh.heard(node.name, pb.MeshPart(mtu=1420, lacks_conntrack=True))
    look = replace(a_look(state), mesh=mesh)

    assert list(problems(look)) == []
    assert list(mesh_lines(mesh_of(look, node))) == [
        "wireguard, MTU 1420",
        "`conntrack` is missing, so all calls to services pass the proxy: install the package",
    ]


@pytest.mark.parametrize(
    ("way", "network", "facts", "why"),
    [
        ("auto", "10.9.0.0/16", {}, mesh_views.OWN_RANGES),
        ("auto", "10.9.0.0/16", {"proxy": ""}, WITHOUT_PROXY),
        ("auto", "off", {"blocks": 1}, mesh_views.NETWORK_OFF),
        ("", "10.9.0.0/16", {}, ""),
        ("auto", "10.9.0.0/16", {"runtime": "process"}, ""),
        ("auto", "10.9.0.0/16", {"machine": ""}, ""),
    ],
    ids=["own ranges", "no proxy", "no network", "no mesh", "processes", "first release"],
)
def test_a_node_that_an_option_keeps_out_is_named(way, network, facts, why) -> None:
    first, own = replace(a_node("n1"), blocks=("10.9.0.0/26",)), a_node("n2")
    usual = {"runtime": "docker", "machine": "a-b", "proxy": "haproxy 2.6.12"}
    state = a_state_with(first, replace(own, facts=replace(own.facts, **usual | facts)))
    state.container_way, state.container_network = way, network
    mesh = Mesh(state)
    mesh.heard(first.name, pb.MeshPart(mtu=1420))

    told = list(problems(replace(a_look(state), mesh=mesh)))
    assert told == ([f"the container network of n2: {why}; {EFFECT}"] if why else [])
    assert mesh_views.why_without_blocks(state, state.nodes[own.name]) == why


@pytest.mark.parametrize(("blocks", "endpoint"), [(0, ""), (1, "10.0.0.1")])
def test_an_agent_without_its_proxy_takes_its_node_out(tmp_path, blocks, endpoint) -> None:
    n1, facts = NodeName("n1"), {"runtime": "docker", "machine": "a-b", "proxy": ""}

    async def story(served: Serving) -> str:
        mesh, before = served.server._dispatcher.mesh, Agent(served, blocks=1, **facts)
        await before.connect()
        await until(lambda: n1 in served.state.nodes and bool(served.state.nodes[n1].blocks))
        mesh.heard(n1, pb.MeshPart(endpoint="10.0.0.1", key="key"))
        before.call.cancel()
        await until(lambda: n1 not in served.server._dispatcher.sessions)
        await Agent(served, blocks=blocks, **facts).connect()
        return mesh.part_of(n1).endpoint

    assert serve(tmp_path, story) == endpoint
