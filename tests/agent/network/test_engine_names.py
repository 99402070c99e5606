"""Names that the engine resolves under Compose: IDs of containers, and names with their network."""

from agent.mesh.state import MeshState
from agent.network.dns_packet import Answer, Kind
from agent.network.engine_names import ContainerIds, EngineNames
from agent.network.mesh_part import OwnPart
from agent.runtime.zones import LABEL_ZONE, Zones
from orb.clock import SystemClock
from orb.ids import ReplicaKey, ServiceKey, TaskId
from orb.routes import Alias
from orb.v1 import agent_pb2 as pb
from tests.agent.network.builders import a_route, a_table
from tests.agent.network.test_mesh_plan import DB, HERE, WEB, a_mesh
from tests.agent.network.test_names import here, question

OLD, NEW = "0123456789ab", "ba9876543210"


def a_node_with(addresses: dict[str, str]) -> pb.MeshNode:
    """What a node reports whose containers of one replica have these short IDs."""
    zones = Zones()
    zones.take_network("9f", {LABEL_ZONE: HERE.name}, ["10.9.3.32/27"])
    listed = (
        {
            "Id": short + "f" * 52,
            "NetworkSettings": {"Networks": {"a": {"NetworkID": "9f", "IPAddress": address}}},
        }
        for short, address in addresses.items()
    )
    zones.take_containers((ReplicaKey(*DB, 1), TaskId(n), one) for n, one in enumerate(listed))
    part = OwnPart(SystemClock()).told(zones.here, MeshState(), pb.MeshPart())
    return pb.MeshNode(name="n3", part=part)


def test_the_id_of_a_container_leads_to_it_from_its_networks_on_other_nodes() -> None:
    table = a_mesh(a_node_with({OLD: "10.9.3.34", NEW: "10.9.3.35"}))
    names = EngineNames(a_table(), here)
    names.by_id = ContainerIds(table, lambda: [HERE])
    old, new = Answer(addresses=("10.9.3.34",)), Answer(addresses=("10.9.3.35",))

    assert [names.answer(question(name), WEB) for name in (OLD, NEW, "")] == [old, new, None]
    assert names.answer(question(OLD, Kind.AAAA), WEB) == Answer()
    strangers = (None, ServiceKey("default", "shop", "apart"))
    assert [names.answer(question(OLD), asker) for asker in strangers] == [None, None]
    table.take(pb.Mesh(version=8, way="routes", set=[a_node_with({NEW: "10.9.3.35"})]))
    assert [names.answer(question(name), WEB) for name in (OLD, NEW)] == [None, new]


def test_a_name_with_its_network_leads_to_the_service_on_that_network() -> None:
    alias = Alias(name="sql", networks=("Back",))
    table = a_table(
        a_route("web", networks=["default", "Back", "/our_net"]),
        a_route("db", place=3, names=["sql"], aliases=[alias], networks=["default", "Back", "own"]),
        a_route("db", place=4, app="blog", networks=["default", "/our_net"]),
    )
    names = EngineNames(table, here)
    ours, theirs = Answer(addresses=("10.210.0.3",)), Answer(addresses=("10.210.0.4",))
    expected = {
        "db.shop_default": ours,
        "sql.shop_back": ours,
        "shop-db-1.shop_default": ours,
        "db.our_net": theirs,
        "blog-db-1.our_net": theirs,
        "sql.shop_default": None,
        "db.shop_own": None,
        "db.blog_default": None,
        "blog-db-1.shop_default": None,
        "shop-db-1.our_net": None,
        "db.blog.our_net": None,
        "1.db.our_net": None,
        "example.our_net": None,
    }

    assert {name: names.answer(question(name), WEB) for name in expected} == expected
    assert names.answer(question("db.our_net", Kind.MX), WEB) is None


def test_a_network_hides_no_host_of_the_domain_with_its_name() -> None:
    domains = ["com", "internal", "lan", "example.com", "my_site.example.com"]
    networks = [f"/{one}" for one in domains]
    names = EngineNames(a_table(a_route("web", networks=networks)), here)

    assert [names.answer(question(f"web.{one}"), WEB) for one in domains] == [None] * len(domains)
