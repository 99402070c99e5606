"""What each node is told of the container network."""

from dataclasses import replace

import pytest

from agent.network.mesh_plan import MeshTable
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_messages import Told
from controlplane.dispatcher.mesh_reports import NETWORKS_MAX
from controlplane.state import indexes
from controlplane.state.tables import State
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from tests.factories import a_node, a_state_with

N1, N2, N3 = map(NodeName, ("n1", "n2", "n3"))


def three_nodes() -> State:
    nodes = [a_node(name) for name in ("n1", "n2", "n3")]
    blocks = ("10.9.0.0/26", "10.9.0.64/26", "10.9.0.128/26")
    state = a_state_with(
        *(replace(node, blocks=(block,)) for node, block in zip(nodes, blocks, strict=True))
    )
    state.container_network = "10.9.0.0/16"
    return state


def network(name: str, subnet: str, *addresses: str) -> pb.MeshNetwork:
    service = types_pb2.ServiceKey(environment="default", app="shop", service="db")
    there = [
        pb.MeshContainer(service=service, number=number, address=address)
        for number, address in enumerate(addresses, start=1)
    ]
    return pb.MeshNetwork(name=name, subnets=[subnet], containers=there)


def part(*networks: pb.MeshNetwork, key: str = "key") -> pb.MeshPart:
    return pb.MeshPart(endpoint="192.0.2.7", port=51820, key=key, networks=networks)


def messages_of(mesh: Mesh, node: NodeName, told: Told, way: str) -> list[pb.ServerMessage]:
    return [pb.ServerMessage.FromString(one) for one in mesh.messages(node, told, way)]


def whole(mesh: Mesh, node: NodeName, told: Told) -> dict[str, list[str] | None]:
    """What the first messages of a session say together, of the other nodes."""
    found: dict[str, list[str] | None] = {}
    messages = [message.mesh for message in messages_of(mesh, node, told, "wireguard")]
    assert [(one.full, one.more) for one in messages] == [(True, True), (True, False)]
    for message in messages:
        for one in message.set:
            has_part = one.HasField("part")
            found[one.name] = [net.name for net in one.part.networks] if has_part else None
    found.pop(node)
    return found


def brief(mesh: Mesh, node: NodeName, told: Told) -> list[object]:
    """What a node is told later: the others with their networks, and who has gone."""
    return [
        (
            message.mesh.full,
            {
                one.name: [net.name for net in one.part.networks] if one.HasField("part") else None
                for one in message.mesh.set
            },
            list(message.mesh.remove),
        )
        for message in messages_of(mesh, node, told, "wireguard")
    ]


def test_a_node_learns_of_all_others_and_of_the_networks_that_it_shares() -> None:
    mesh, told = Mesh(three_nodes()), Told()
    mesh.heard(N1, part(network("a", "10.9.0.32/27")))
    mesh.heard(N2, part(network("a", "10.9.0.96/27"), network("b", "10.9.0.64/27")))

    assert whole(mesh, N1, told) == {"n2": ["a"], "n3": None}
    assert not mesh.lacks(told, "wireguard")
    assert brief(mesh, N1, told) == []


def test_a_node_learns_which_others_are_silent() -> None:
    state, table, told, seen = three_nodes(), MeshTable(), Told(), []
    mesh = Mesh(state)
    mesh.heard(N1, part())
    for status in (*NodeStatus, NodeStatus.READY):
        indexes.put_node(state, replace(state.nodes[N2], status=status))
        mesh.catch_up()
        take_all(table, mesh, told)
        seen.append((table.nodes[N2].silent, table.nodes[N2].lost))

    assert seen == [(False, False), (True, False), (True, True), (False, False)]


def test_suspect_nodes_cause_no_messages_in_a_large_cluster() -> None:
    state, told, counts = three_nodes(), Told(), []
    for number in range(100):
        indexes.put_node(state, a_node(f"more{number}"))
    mesh = Mesh(state)
    mesh.heard(N1, part())
    whole(mesh, N1, told)
    for status in (NodeStatus.SUSPECT, *NodeStatus, NodeStatus.READY):
        indexes.put_node(state, replace(state.nodes[N2], status=status))
        mesh.catch_up()
        counts.append(len(brief(mesh, N1, told)))

    assert counts == [0, 0, 0, 1, 1]


def test_a_node_keeps_what_it_knows_until_a_new_leader_has_its_report() -> None:
    """The leader cannot tell yet which networks of others it needs."""
    state = three_nodes()
    table, former, told = MeshTable(), Mesh(state), Told()
    reports = {N1: part(network("a", "10.9.0.32/27")), N2: part(network("a", "10.9.0.96/27"))}
    for node, report in reports.items():
        former.heard(node, report)
    take_all(table, former, told)
    before = table.nodes["n2"]

    leader, told = Mesh(state), Told()
    leader.heard(N2, reports[N2])
    take_all(table, leader, told)
    assert table.nodes["n2"] == before
    assert (table.way, table.ranges, table.version) == ("wireguard", ("10.9.0.0/20",), 0)
    assert not list(messages_of(leader, N1, told, "wireguard"))
    leader.heard(N1, reports[N1])
    take_all(table, leader, told)
    assert (table.nodes["n2"], table.version) == (before, leader.version)


def take_all(table: MeshTable, mesh: Mesh, told: Told, way: str = "wireguard") -> None:
    """The agent of n1 receives everything."""
    for message in messages_of(mesh, N1, told, way):
        table.take(message.mesh)


REPORTS = {N1: part(network("a", "10.9.0.32/27")), N2: part(network("a", "10.9.0.96/27"))}


def connected(mesh: Mesh) -> MeshTable:
    """What n1 knows while it shares a network with n2."""
    table = MeshTable()
    for node, report in REPORTS.items():
        mesh.heard(node, report)
    take_all(table, mesh, Told())
    return table


@pytest.mark.parametrize("has_led_before", [False, True])
def test_the_first_node_to_hear_that_the_network_is_off_keeps_the_others(
    *, has_led_before: bool
) -> None:
    """It would remove its tunnel, which running replicas still use."""
    former = Mesh(three_nodes())
    table = connected(former)
    before = table.nodes["n2"]
    former.clear()
    leader = former if has_led_before else Mesh(three_nodes())

    leader.heard(N1, REPORTS[N1])
    take_all(table, leader, Told(), "")

    assert (table.way, table.nodes.get("n2")) == ("", before)


def test_a_node_hears_that_the_network_is_off_only_after_its_report() -> None:
    """The list is the last one: without the subnets of others, its firewall would stop them."""
    table, leader, told = connected(Mesh(three_nodes())), Mesh(three_nodes()), Told()
    before = table.nodes["n2"]
    leader.heard(N2, REPORTS[N2])
    take_all(table, leader, told)  # the leader has not stored its option yet

    take_all(table, leader, told, "")
    assert (table.way, table.nodes.get("n2")) == ("wireguard", before)

    leader.heard(N1, REPORTS[N1])
    take_all(table, leader, told, "")
    assert (table.way, table.nodes.get("n2")) == ("", before)


def test_nodes_on_one_machine_learn_of_each_others_networks() -> None:
    """One of their agents manages the firewall for all, and a first container waits for it."""
    mesh, told = Mesh(three_nodes()), Told()
    for node, machine, found in (
        (N1, "here", []),
        (N2, "here", [network("a", "10.9.0.96/27")]),
        (N3, "there", [network("a", "10.9.0.128/27"), network("b", "10.9.0.160/27")]),
    ):
        said = part(*found)
        said.machine = machine
        mesh.heard(node, said)

    assert whole(mesh, N1, told) == {"n2": ["a"], "n3": ["a"]}
    said.number = 1
    mesh.heard(N3, said)
    assert not mesh.settle()
    for node in (N2, N1):
        assert not mesh.settle()
        mesh.heard(node, pb.MeshPart(same=True, version=mesh.version))
    assert mesh.settle()


def test_later_it_is_told_only_what_concerns_it() -> None:
    state = three_nodes()
    mesh, told = Mesh(state), Told()
    first = part(network("a", "10.9.0.32/27"))
    mesh.heard(N1, first)
    whole(mesh, N1, told)

    seen = []
    mesh.heard(N2, part(network("b", "10.9.0.64/27")))  # its key is news, its network is not
    seen.append(brief(mesh, N1, told))
    mesh.heard(N2, part(network("b", "10.9.0.64/27", "10.9.0.66")))
    seen.append(brief(mesh, N1, told))
    mesh.heard(N1, part(network("a", "10.9.0.32/27"), network("b", "10.9.0.0/27")))
    seen.append(brief(mesh, N1, told))
    indexes.put_node(state, replace(state.nodes[N3], status=NodeStatus.DOWN))
    mesh.catch_up()
    seen.append(brief(mesh, N1, told))
    indexes.drop_node(state, N3)
    mesh.catch_up()
    seen.append(brief(mesh, N1, told))

    assert seen == [
        [(False, {"n2": []}, [])],
        [],
        [(False, {"n2": ["b"]}, [])],
        [(False, {"n3": None}, [])],
        [(False, {}, ["n3"])],
    ]


def test_networks_that_are_gone_are_forgotten_after_a_while_and_nobody_keeps_them() -> None:
    mesh, told = Mesh(three_nodes()), Told()
    mesh.heard(N1, part(network("a", "10.9.0.0/27")))
    mesh.heard(N2, part(network("a", "10.9.0.96/27")))
    brief(mesh, N1, told)
    for number in range(2 * NETWORKS_MAX):
        mesh.heard(N2, part(network(f"preview-{number}", "10.9.0.96/27")))

    assert len(mesh._members) < 10
    assert brief(mesh, N1, told) == [(False, {"n2": []}, [])]


def test_nobody_can_claim_addresses_of_another_node() -> None:
    mesh, told = Mesh(three_nodes()), Told()
    mesh.heard(N1, part(network("a", "10.9.0.32/27")))
    mesh.heard(N2, part(network("a", "10.9.0.128/27", "10.9.0.130"), network("a", "x")))

    assert whole(mesh, N1, told) == {"n2": [], "n3": None}


def test_the_other_addresses_of_a_container_come_with_a_shared_network() -> None:
    mesh, told = Mesh(three_nodes()), Told()
    mesh.heard(N1, part(network("a", "10.9.0.32/27")))
    both = network("a", "10.9.0.96/27", "10.9.0.98"), network("b", "10.9.0.64/27", "10.9.0.66")
    mesh.heard(N2, part(*both, network("c", "10.9.0.80/28")))

    *_, message = messages_of(mesh, N1, told, "wireguard")
    (other,) = (one for one in message.mesh.set if one.name == "n2")
    assert [(net.name, list(net.subnets), len(net.containers)) for net in other.part.networks] == [
        ("a", ["10.9.0.96/27"], 1),
        ("b", [], 1),
    ]


def test_a_node_hears_when_all_others_with_its_networks_know_its_subnets() -> None:
    """n3 has another network, and n2 must say that it has come so far."""
    mesh, n1, n2 = Mesh(three_nodes()), Told(), Told()

    def told(node: NodeName, memory: Told) -> tuple[int, int]:
        """The version and the number of the last message."""
        *_, last = messages_of(mesh, node, memory, "wireguard")
        return last.mesh.version, last.mesh.settled

    def numbered(number: int, *networks: pb.MeshNetwork, version: int = 0) -> pb.MeshPart:
        return pb.MeshPart(endpoint="192.0.2.7", networks=networks, number=number, version=version)

    there = network("a", "10.9.0.96/27")
    mesh.heard(N2, numbered(5, there))
    mesh.heard(N3, numbered(6, network("b", "10.9.0.128/27")))
    assert mesh.settle()
    told(N1, n1)
    mesh.heard(N1, numbered(7, network("a", "10.9.0.0/27")))
    assert not mesh.settle()
    assert told(N1, n1)[1] == 0

    version, own = told(N2, n2)
    mesh.heard(N2, pb.MeshPart(same=True, version=version))
    assert (own, mesh.settle(), mesh.owes(N1, n1), told(N1, n1)[1]) == (5, [N1], True, 7)
    assert (mesh.settle(), mesh.owes(N1, n1)) == ([], False)


def test_nobody_waits_for_a_node_that_does_not_answer() -> None:
    state = three_nodes()
    mesh = Mesh(state)
    for node, subnet in ((N1, "10.9.0.0/27"), (N2, "10.9.0.96/27")):
        mesh.heard(node, part(network("a", subnet)))
    part_of_n1 = part(network("a", "10.9.0.0/27"), network("b", "10.9.0.32/27"))
    part_of_n1.number = 1
    mesh.heard(N1, part_of_n1)
    assert not mesh.settle()
    indexes.put_node(state, replace(state.nodes[N2], status=NodeStatus.SUSPECT))
    assert mesh.settle()


def test_nobody_waits_for_a_node_whose_engine_does_not_answer() -> None:
    """It applies nothing meanwhile, so every start on other nodes would wait in vain."""
    state = three_nodes()
    mesh = Mesh(state)
    mesh.heard(N2, part(network("a", "10.9.0.96/27")))
    part_of_n1 = part(network("a", "10.9.0.0/27"))
    part_of_n1.number = 1
    mesh.heard(N1, part_of_n1)
    assert not mesh.settle()
    facts = replace(state.nodes[N2].facts, trouble="the Docker Engine does not answer")
    indexes.put_node(state, replace(state.nodes[N2], facts=facts))
    assert mesh.settle()


def test_the_report_of_a_node_without_blocks_is_kept() -> None:
    """A node that cannot take part gives the reason once, perhaps before it gets its blocks."""
    state = three_nodes()
    indexes.put_node(state, replace(state.nodes[N3], blocks=()))
    mesh = Mesh(state)
    mesh.heard(N3, pb.MeshPart(trouble="`nft` is missing"))
    indexes.put_node(state, replace(state.nodes[N3], blocks=("10.9.0.128/26",)))
    mesh.catch_up()

    reported = mesh.part_of(N3)
    assert reported is not None
    assert reported.trouble == "`nft` is missing"
    mesh.heard(N1, part())
    assert whole(mesh, N1, Told()) == {"n2": None, "n3": []}


def test_nodes_reserve_only_the_part_of_the_network_that_blocks_use() -> None:
    state = three_nodes()
    mesh, told, ranges = Mesh(state), Told(), []
    mesh.heard(N1, part())
    for block in ("10.9.0.0/26", "10.9.16.0/26", "10.9.128.0/26"):
        indexes.put_node(state, replace(state.nodes[N2], blocks=(block,)))
        mesh.catch_up()
        *_, message = messages_of(mesh, N1, told, "wireguard")
        ranges.append(list(message.mesh.ranges))

    assert ranges == [["10.9.0.0/20"], ["10.9.0.0/19"], ["10.9.0.0/16"]]


def test_blocks_of_a_former_network_reserve_nothing_of_the_present_one() -> None:
    state = three_nodes()
    mesh, told, ranges = Mesh(state), Told(), []
    mesh.heard(N1, part())
    mesh.catch_up()
    for network, block in (("10.8.0.0/16", 0), ("10.8.0.0/16", 16), ("10.9.0.0/16", 32)):
        state.container_network = network
        indexes.put_node(state, replace(state.nodes[N2], blocks=(f"10.8.{block}.0/26",)))
        mesh.catch_up()
        *_, message = messages_of(mesh, N1, told, "wireguard")
        ranges.append(list(message.mesh.ranges))

    assert ranges == [["10.8.0.0/20"], ["10.8.0.0/19"], ["10.9.0.0/20"]]


def test_a_report_that_comes_before_its_node_is_registered_counts_afterwards() -> None:
    """The agent reports only changes, and the node gets no list of the others without a report."""
    state = three_nodes()
    node = state.nodes.pop(N1)
    mesh, report = Mesh(state), part(network("a", "10.9.0.32/27"))
    mesh.heard(N2, part(network("a", "10.9.0.96/27")))
    mesh.heard(N1, report)
    mesh.heard(N1, pb.MeshPart(version=3, same=True))

    state.nodes[N1] = node
    mesh.catch_up()

    assert whole(mesh, N2, Told()) == {"n1": ["a"], "n3": None}
    assert whole(mesh, N1, Told()) == {"n2": ["a"], "n3": None}
    assert getattr(mesh.part_of(N1), "version", None) == 3


def test_the_report_of_an_agent_that_has_left_unregistered_is_dropped() -> None:
    state = three_nodes()
    node, mesh = state.nodes.pop(N1), Mesh(state)
    mesh.heard(N1, part())
    mesh.left(N1)

    state.nodes[N1] = node
    mesh.catch_up()

    assert mesh.part_of(N1) is None
