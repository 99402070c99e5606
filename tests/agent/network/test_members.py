"""The containers that DNS names."""

from dataclasses import replace

from agent.mesh.state import PeerState
from agent.network.members import ReachedMembers
from agent.network.mesh_plan import members_in
from agent.runtime.zones import Zone
from orb.v1 import agent_pb2 as pb
from tests.agent.network.test_mesh_plan import DB, HERE, WEB, a_mesh, a_node


def test_nodes_are_searched_again_only_after_a_change() -> None:
    table = a_mesh(a_node("n3", "10.9.3.0/24", "there", "10.9.3.32/27", "10.9.3.34"))
    members = ReachedMembers(table)

    def numbers(*peers: PeerState, is_alone: bool = False) -> list[int]:
        return sorted(members_in(members.of([HERE], peers, is_alone=is_alone), DB, WEB))

    assert members.of([], (), is_alone=False) == {}
    assert numbers() == [1, 2]
    assert members.of([HERE], (), is_alone=False) is members.of([HERE], (), is_alone=False)
    silent = PeerState(name="n3", endpoint="", answers=False)
    assert [numbers(silent), numbers(), numbers(is_alone=True), numbers()] == [[1], [1, 2]] * 2
    table.take(pb.Mesh(version=table.version, way="routes", remove=["n3"]))
    assert numbers() == [1]


def test_all_replicas_are_found_while_only_some_have_a_further_network() -> None:
    table = a_mesh(a_node("n3", "10.9.3.0/24", "there", "10.9.3.32/27", "10.9.3.34"))
    first = replace(HERE.containers[1], address="10.9.1.2")
    zones = [HERE, Zone("default/shop/backup", ("10.9.1.0/27",), containers=(first,))]

    assert [members_in(table.everywhere(zones), DB, asker) for asker in (DB, None, WEB)] == [
        {1: "10.9.1.2", 2: "10.9.3.34"},
        {1: "10.9.1.2", 2: "10.9.3.34"},
        {1: "10.9.0.35", 2: "10.9.3.34"},
    ]
    assert sorted(one.address for one in table.running(zones)[DB]) == ["10.9.1.2", "10.9.3.34"]
