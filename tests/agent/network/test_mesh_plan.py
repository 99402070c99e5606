"""The plan of a machine, from what the servers say and what is here."""

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network, ip_address

from agent.mesh.plan import Peer, Plan, Service, Way
from agent.mesh.plan import Zone as PlannedZone
from agent.network.kernel_services import Leading
from agent.network.mesh_plan import Ground, MeshTable, members_in, plan_of
from agent.network.names import Names
from agent.runtime.zones import OnZone, Zone, Zones
from orb.ids import ReplicaKey, ServiceKey, TaskId
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.test_names import question

DB = ServiceKey("default", "shop", "db")
WEB = ServiceKey("default", "shop", "web")
HERE = Zone(
    "default/shop/default",
    ("10.9.0.32/27",),
    containers=(
        OnZone(ReplicaKey(*WEB, 1), "10.9.0.34", TaskId(1)),
        OnZone(ReplicaKey(*DB, 1), "10.9.0.35", TaskId(2)),
    ),
)
OTHER = Zone("default/blog/default", ("10.9.1.0/27",))
ROUTES = a_table(
    a_route("db", place=3, networks=["default"]),
    a_route("hidden", place=4, networks=["back"]),
)


def a_node(
    name: str, block: str, machine: str, subnet: str = "", address: str = "", **more: bool
) -> pb.MeshNode:
    service = types_pb2.ServiceKey(environment="default", app="shop", service="db")
    there = [pb.MeshContainer(service=service, number=2, address=address)] if address else []
    networks = [pb.MeshNetwork(name=HERE.name, subnets=[subnet], containers=there)]
    part = pb.MeshPart(
        endpoint="192.0.2.7", port=51820, machine=machine, networks=networks if subnet else []
    )
    return pb.MeshNode(name=name, blocks=[block], part=part, **more)


def a_mesh(*nodes: pb.MeshNode) -> MeshTable:
    table = MeshTable()
    said = pb.Mesh(version=7, full=True, way="routes", ranges=["10.9.0.0/16"], set=nodes)
    assert table.take(said)
    return table


def ground() -> Ground:
    return Ground(
        name="n2",
        cluster="0123456789ab",
        machine="here",
        version=3,
        way=Way.ROUTES,
        blocks=("10.9.0.0/26", "10.9.1.0/26"),
        zones=(HERE, OTHER),
    )


def test_a_plan_has_the_other_machines_and_the_networks_of_this_one() -> None:
    table = a_mesh(
        a_node("n1", "10.9.4.0/26", "here"),
        a_node("n3", "10.9.2.0/26", "there", "10.9.2.32/27", "10.9.2.34"),
        a_node("n4", "10.8.0.0/26", "else", lost=True),
        pb.MeshNode(name="n5", blocks=["10.9.3.0/26"]),
    )
    assert plan_of(ground(), table, ROUTES) == Plan(
        cluster="0123456789ab",
        version=3,
        way=Way.ROUTES,
        ranges=(IPv4Network("10.9.0.0/16"), IPv4Network("10.8.0.0/26")),
        service_range=IPv4Network("10.210.0.0/16"),
        address=IPv4Address("10.9.4.1"),  # that of the first node of this machine
        blocks=tuple(map(IPv4Network, ("10.9.4.0/26", "10.9.0.0/26", "10.9.1.0/26"))),
        peers=(
            Peer(
                name="n3",
                endpoint=ip_address("192.0.2.7"),
                address=IPv4Address("10.9.2.1"),
                blocks=(IPv4Network("10.9.2.0/26"),),
                boot="there",
            ),
            Peer(
                name="n4",
                endpoint=ip_address("192.0.2.7"),
                address=IPv4Address("10.8.0.1"),
                blocks=(IPv4Network("10.8.0.0/26"),),
                is_lost=True,
                boot="else",
            ),
        ),
        zones=(
            PlannedZone(
                name=HERE.name,
                subnets=(IPv4Network("10.9.0.32/27"), IPv4Network("10.9.2.32/27")),
            ),
            PlannedZone(name=OTHER.name, subnets=(IPv4Network("10.9.1.0/27"),)),
        ),
        services=(
            Service(address=IPv4Address("10.210.0.3"), zones=(HERE.name, OTHER.name)),
            Service(address=IPv4Address("10.210.0.4"), zones=("default/shop/back",)),
        ),
        listed=frozenset(map(IPv4Address, ("10.9.0.34", "10.9.0.35"))),
    )


def test_one_agent_manages_the_networks_of_all_nodes_on_its_machine() -> None:
    table = a_mesh(
        a_node("n1", "10.9.4.0/26", "here", "10.9.4.32/27", "10.9.4.34"),
        a_node("n3", "10.9.2.0/26", "there", "10.9.2.32/27", "10.9.2.34"),
    )
    found = table.on_machine([OTHER], "here")
    planned = plan_of(replace(ground(), zones=found), table, ROUTES).zones

    assert [(zone.name, list(map(str, zone.subnets))) for zone in planned] == [
        (OTHER.name, ["10.9.1.0/27"]),
        (HERE.name, ["10.9.4.32/27", "10.9.2.32/27"]),
    ]


def test_some_tasks_on_each_machine_show_whether_packets_arrive_there() -> None:
    table = a_mesh(
        a_node("n1", "10.9.4.0/26", "here"),
        a_node("n3", "10.9.2.0/26", "there"),
        a_node("n4", "10.9.3.0/26", "else"),
    )
    addresses = ["10.9.4.34", *(f"10.9.2.{number}" for number in range(34, 39)), ""]
    targets = [
        replace(task, ports=(replace(task.ports[0], direct=address),))
        for task, address in ((a_target(number), at) for number, at in enumerate(addresses))
    ]
    routes = a_table(a_route("db", *targets, networks=["default"]))

    assert plan_of(ground(), table, routes).containers == {
        IPv4Address("10.9.2.1"): tuple(map(IPv4Address, addresses[1:4]))
    }


def test_replicas_are_found_by_name_on_all_nodes() -> None:
    table = a_mesh(a_node("n3", "10.9.2.0/26", "there", "10.9.2.32/27", "10.9.2.34"))
    names = Names(
        ROUTES,
        lambda _: {},
        members=lambda *asked: members_in(table.everywhere([HERE, OTHER]), *asked),
    )

    def found(name: str, asker: ServiceKey) -> tuple[str, ...] | None:
        answer = names.answer(question(name), asker)
        return None if answer is None else answer.addresses

    asked = ("1.db", "db-2", "tasks.db", "db-3", "tasks.hidden")
    assert [found(name, WEB) for name in asked] == [
        ("10.9.0.35",),
        ("10.9.2.34",),
        ("10.9.0.35", "10.9.2.34"),
        None,
        None,
    ]
    assert found("tasks.db.shop", ServiceKey("default", "blog", "web")) is None


def test_what_a_new_leader_has_not_heard_of_yet_stays() -> None:
    table = a_mesh(a_node("n1", "10.9.4.0/26", "there"), a_node("n3", "10.9.2.0/26", "there"))
    first = pb.Mesh(version=1, full=True, more=True, way="routes")
    first.set.add(name="n1", blocks=["10.9.4.0/26", "10.9.5.0/26"])

    assert not table.take(first)
    assert table.take(pb.Mesh(version=1, full=True, way="routes"))
    assert {name: (list(one.blocks), one.part.endpoint) for name, one in table.nodes.items()} == {
        "n1": (["10.9.4.0/26", "10.9.5.0/26"], "192.0.2.7")
    }


def test_a_list_that_was_interrupted_does_not_replace_what_is_known() -> None:
    """The next leader first asks for a report, and says nothing of other nodes."""
    table = a_mesh(a_node("n1", "10.9.4.0/26", "there"), a_node("n3", "10.9.2.0/26", "there"))
    first = pb.Mesh(version=8, full=True, more=True, way="routes")
    first.set.add(name="n1", blocks=["10.9.4.0/26"])
    assert not table.take(first)

    table.begin()
    assert table.take(pb.Mesh(way="routes", ranges=["10.9.0.0/16"], settled=0))
    assert sorted(table.nodes) == ["n1", "n3"]


def test_two_tasks_of_a_replica_each_keep_all_their_networks() -> None:
    """A release starts the new task beside the old one, on this node and on another."""
    web, service = ReplicaKey(*WEB, 1), to_message(WEB, types_pb2.ServiceKey)
    node, zones = a_node("n3", "10.9.2.0/26", "there"), []
    for name, first, tasks in (("back", 0, (5, 6)), ("front", 32, (6, 5))):
        places = list(enumerate(tasks, first + 2))
        here = tuple(OnZone(web, f"10.9.0.{at}", TaskId(task)) for at, task in places)
        zones.append(Zone(name, (f"10.9.0.{first}/27",), containers=here))
        there = node.part.networks.add(name=name, subnets=[f"10.9.2.{first}/27"])
        for at, task in places:
            there.containers.add(service=service, number=2, address=f"10.9.2.{at}", task=task + 2)

    plan = plan_of(replace(ground(), zones=zones), a_mesh(node), ROUTES)
    assert [tuple(map(str, each)) for each in plan.joined] == [
        ("10.9.0.2", "10.9.0.35"),
        ("10.9.0.3", "10.9.0.34"),
        ("10.9.2.2", "10.9.2.35"),
        ("10.9.2.3", "10.9.2.34"),
    ]


def test_a_container_keeps_its_networks_outside_of_the_container_network() -> None:
    """`web` is also on an external network, and `db` on one with its own `ipam`. A replica of `db`
    runs on another node of this machine, and one on another machine."""
    zones = Zones()
    zones.take_network("id-default", {"orb.zone": HERE.name}, ["10.9.0.32/27"])
    networks = {
        name: {"NetworkID": f"id-{name}", "IPAddress": address}
        for name, address in (("default", "10.9.0.34"), ("edge", "172.18.0.2"))
    }
    listed = {"NetworkSettings": {"Networks": networks}}
    zones.take_containers([(ReplicaKey(*WEB, 1), TaskId(1), listed)])
    table = a_mesh(
        a_node("n1", "10.9.4.0/26", "here", "10.9.4.32/27", "10.9.4.34"),
        a_node("n3", "10.9.2.0/26", "there", "10.9.2.32/27", "10.9.2.34"),
    )
    routes = a_table(
        a_route("web", networks=["default", "/edge"]),
        a_route("db", place=3, networks=["default", "fixed"]),
    )

    plan = plan_of(replace(ground(), zones=zones.here), table, routes)
    assert {str(at): names for at, names in plan.mixed.items()} == {
        "10.9.0.34": ("/edge", "default/shop//edge", HERE.name),
        "172.18.0.2": ("/edge", "default/shop//edge", HERE.name),
        "10.9.4.34": (HERE.name, "default/shop/fixed"),
    }
    assert [one.zones for one in plan.services] == [
        (HERE.name, "/edge"),
        (HERE.name, "default/shop/fixed"),
    ]


def with_outer_tasks() -> Ground:
    """`web` is only on an external network, and `db` on the bridge of the engine."""
    zones = Zones()
    zones.take_containers(
        (
            ReplicaKey(*service, 1),
            TaskId(1),
            {"NetworkSettings": {"Networks": {name: {"NetworkID": name, "IPAddress": address}}}},
        )
        for service, name, address in ((WEB, "edge", "172.18.0.2"), (DB, "bridge", "172.17.0.2"))
    )
    return replace(ground(), zones=(OTHER,), tasks=zones.tasks, leading=Leading(is_on=True))


def test_tasks_outside_of_the_container_network_reach_the_services_that_they_find() -> None:
    routes = a_table(a_route("web", networks=["/edge"]), a_route("db", place=3, networks=[]))

    plan = plan_of(with_outer_tasks(), a_mesh(), routes)
    assert plan.mixed == {IPv4Address("172.18.0.2"): ("/edge", "default/shop//edge")}
    assert plan.free == {IPv4Address("172.17.0.2")}
    assert [one.zones for one in plan.services] == [
        ("/edge",),
        (OTHER.name, "/edge", "default/shop//edge"),
    ]


def test_no_container_is_shut_out_by_a_node_that_may_not_know_it() -> None:
    known = with_outer_tasks()
    plans = (
        plan_of(replace(known, tasks=Zones().tasks), a_mesh(), ROUTES),
        plan_of(replace(known, leading=Leading()), a_mesh(), ROUTES),
        plan_of(known, a_mesh(a_node("n1", "10.9.4.0/26", "here")), ROUTES),
        plan_of(known, a_mesh(), None),
    )
    assert [plan.free for plan in plans] == [None] * 4


def test_on_a_shared_network_only_the_own_app_reaches_tasks_that_are_not_ready() -> None:
    blog = ServiceKey("default", "blog", "web")
    stranger = OnZone(ReplicaKey(*blog, 1), "10.9.0.36", TaskId(3))
    zones = (replace(HERE, name="/edge", containers=(*HERE.containers, stranger)),)
    web = a_route("web", networks=["/edge"])
    db = a_route("db", place=3, networks=["/edge"])
    routes = a_table(db, replace(web, place=0), replace(web, service=blog, place=0))
    running = {key: [one.address for one in on] for key, on in a_mesh().running(zones).items()}
    leading = Leading(is_on=True, running=running)

    plan = plan_of(replace(ground(), zones=zones, leading=leading), a_mesh(), routes)
    (service,) = plan.services
    callers = [str(at) for at, names in plan.mixed.items() if {*names} & {*service.zones}]
    assert [str(one.address) for one in service.backends] == ["10.9.0.35"]
    assert callers == ["10.9.0.34", "10.9.0.35"]


def test_a_node_that_is_named_twice_without_a_report_is_not_taken_for_one_without_tunnel() -> None:
    table = MeshTable()

    for version in (1, 2):
        silent = pb.MeshNode(name="n2", blocks=["10.9.2.0/24"])
        table.take(pb.Mesh(version=version, full=True, way="wireguard", set=[silent]))

    assert list(table.apart("here", is_alone=True)) == []


def test_neighbouring_blocks_of_a_former_network_are_one_range() -> None:
    """Each range costs firewall rules and a comparison with every route. Gaps are not reserved."""
    blocks = [*IPv4Network("10.8.0.0/20").subnets(new_prefix=26), IPv4Network("10.8.16.64/26")]
    table = a_mesh(*(a_node(f"old{at}", str(one), f"m{at}") for at, one in enumerate(blocks)))

    ranges = plan_of(ground(), table, ROUTES).ranges

    assert tuple(map(str, ranges)) == ("10.9.0.0/16", "10.8.0.0/20", "10.8.16.64/26")


def test_of_a_network_that_contains_machines_only_the_blocks_are_reserved() -> None:
    """Else the node would lose its servers, and could not be told of a better network."""

    def ranges(machine: str, peer: str) -> list[str]:
        other = a_node("n3", "10.9.0.64/26", "there")
        other.part.endpoint = peer
        plan = plan_of(replace(ground(), machines=(machine,)), a_mesh(other), ROUTES)
        return list(map(str, plan.ranges))

    blocks = ["10.9.0.0/25", "10.9.1.0/26"]
    assert [
        ranges("10.9.0.129", "192.0.2.7"),
        ranges("192.0.2.8", "10.9.0.255"),
        ranges("10.9.7.1", "192.0.2.7"),
        ranges("10.9.0.70", "192.0.2.7"),
        ranges("s1.example.com", "2001:db8::1"),
        ranges("127.0.0.1", ""),
    ] == [
        blocks,
        blocks,
        ["10.9.0.0/23"],
        ["10.9.0.0/26", "10.9.0.64/26", "10.9.1.0/26"],
        ["10.9.0.0/16"],
        ["10.9.0.0/16"],
    ]


def test_one_machine_in_the_network_does_not_make_a_range_of_each_block() -> None:
    """Removed nodes leave gaps, and every range costs all nodes five firewall rules."""
    others = [a_node(f"m{at}", f"10.9.{at}.0/26", f"m{at}") for at in range(2, 128)]
    others[0].part.endpoint = "10.9.200.1"
    assert plan_of(ground(), a_mesh(*others), ROUTES).ranges == (IPv4Network("10.9.0.0/17"),)


def test_the_block_of_a_node_without_a_tunnel_stays_reserved_beside_machines() -> None:
    """Else packets of open connections would take the default route, without encryption."""
    apart = pb.MeshNode(name="n3", blocks=["10.9.8.0/26"])
    plan = plan_of(replace(ground(), machines=("10.9.7.1",)), a_mesh(apart), ROUTES)
    assert list(map(str, plan.ranges)) == ["10.9.0.0/23", "10.9.8.0/26"]


def test_machines_with_one_key_lose_it_and_do_not_hold_up_the_plans_of_others() -> None:
    """As a clone that got another name, but has kept the folder with the key."""
    shared, own = "A" * 43 + "=", "B" * 42 + "A="
    nodes = [a_node(f"n{number}", f"10.9.{number}.0/26", f"m{number}") for number in (3, 4, 5)]
    for node, key in zip(nodes, (shared, own, shared), strict=True):
        node.part.key = key

    def keys() -> list[str]:
        plan = plan_of(replace(ground(), way=Way.WIREGUARD), a_mesh(*nodes), ROUTES)
        return [peer.key for peer in plan.peers]

    assert keys() == ["", own, ""]
    nodes[0].lost = True
    assert keys() == ["", own, shared]
    nodes[2].lost = True
    assert keys() == ["", own, ""]


def test_the_name_of_a_replica_leads_to_a_lost_node_only_until_another_node_runs_it() -> None:
    lost = a_node("n3", "10.9.2.0/26", "there", "10.9.2.32/27", "10.9.2.34", lost=True)
    heir = a_node("n4", "10.9.3.0/26", "else", "10.9.3.32/27", "10.9.3.34")

    found = [
        members_in(a_mesh(*nodes).everywhere([HERE]), DB, WEB) for nodes in ([lost], [lost, heir])
    ]

    assert found == [{1: "10.9.0.35", 2: "10.9.2.34"}, {1: "10.9.0.35", 2: "10.9.3.34"}]
