"""The container network of a node: put in force, told to the servers, and waited for."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from agent.mesh.mesh import Mesh
from agent.mesh.plan import Plan, Way
from agent.mesh.state import MeshState, PeerState
from agent.network.base import ProxyFailure
from agent.network.kernel_ways import KernelWays
from agent.network.mesh_part import machine
from agent.network.mesh_plan import FEW_NODES
from agent.network.meshing import (
    GUARD_SECONDS,
    KEEP_SECONDS,
    OTHERS_SECONDS,
    MeshingParts,
    NodeMeshing,
)
from agent.network.parts import Machine, Place
from agent.network.route_ports import bound_ports
from agent.network.store import MeshStore
from agent.runtime.base import RuntimeFailure
from agent.runtime.blocks import Blocks
from agent.runtime.zones import IN_NFTABLES, LABEL_ZONE
from orb.checksums import GROUPS
from orb.concurrency import run_until_first_ends
from orb.ids import ReplicaKey, TaskId
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.work import BoundPort
from tests.agent.network.builders import a_target
from tests.agent.network.test_kernel_services import Programs
from tests.virtual_time import LoopClock, run

KEY = "QkFTRTY0IG9mIDMyIGJ5dGVzLCBhcyBpdCBtdXN0IGI="


class OnPaper(Mesh):
    """A machine on which each plan is in force at once, unless something is missing."""

    def __init__(self) -> None:
        self.state = MeshState()
        self.missing = ""
        self.lacks_tunnel = ""
        self.left = ""
        self.has_old_rules = False
        self.kernel = KernelWays(LoopClock(), Programs())
        self.plans: list[Plan] = []

    async def obstacle(self, way: Way = Way.WIREGUARD) -> str:
        return self.missing or (self.lacks_tunnel if way is Way.WIREGUARD else "")

    async def key(self) -> str:
        return KEY

    async def left_way(self, _is_used: Callable[[], Awaitable[bool]], /) -> str:
        return self.left

    def has_rules(self) -> bool:
        return self.has_old_rules or bool(self.plans)

    async def put(self, plan: Plan) -> MeshState:
        self.plans.append(plan)
        peers = tuple(
            PeerState(name=peer.name, endpoint="", handshake_seconds=5, answers=True)
            for peer in plan.peers
        )
        self.state = MeshState(version=plan.version, way=plan.way, mtu=1420, peers=peers)
        return self.state

    async def run(self) -> None:
        await asyncio.Event().wait()


Story = Callable[[NodeMeshing, Blocks, OnPaper], Awaitable[None]]


async def own_endpoint() -> str:
    return "192.0.2.1"


def play(
    story: Story,
    store: MeshStore | None = None,
    known: Sequence[str] = ("198.18.0.0/26",),
    left: str = "",
    reaches: Sequence[str] = (),
) -> None:
    async def work() -> None:
        blocks = Blocks(reaches=lambda: map(IPv4Network, reaches))
        mesh, clock = OnPaper(), LoopClock()
        mesh.left = left
        parts = MeshingParts(
            name="n1",
            cluster="0123456789ab",
            mesh=mesh,
            blocks=blocks,
            clock=clock,
            endpoint=own_endpoint,
            routes=lambda: None,
            wake=lambda: None,
            store=store,
            kernel=mesh.kernel,
        )
        meshing = NodeMeshing(parts)
        blocks.ask()
        if known:
            blocks.take(known)
        await run_until_first_ends(meshing.run(), story(meshing, blocks, mesh))

    run(work())


def said(way: str = "wireguard") -> pb.Mesh:
    other = pb.MeshPart(endpoint="192.0.2.2", port=51820, key=KEY, machine="other")
    node = pb.MeshNode(name="n2", blocks=["198.18.0.64/26"], part=other)
    return pb.Mesh(version=7, full=True, way=way, ranges=["198.18.0.0/15"], set=[node])


@pytest.mark.parametrize(
    ("told_at", "block_at", "expected"),
    [(0, 1, (True, 1)), (1.5, 1, (True, 1.5)), (99, 1, (False, 2)), (0, 99, (False, 5))],
)
def test_the_networks_of_a_new_node_wait_for_its_first_block(told_at, block_at, expected) -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()
        blocks.take([])
        loop.call_later(told_at, meshing.take, said())
        loop.call_later(block_at, blocks.take, ["198.18.0.0/26"])
        await blocks.zones.decided()
        assert (blocks.zones.is_on, round(loop.time() - began, 1)) == expected

    play(story, known=())


def test_tasks_that_come_with_the_first_block_do_not_wait_for_the_next_check() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        loop = asyncio.get_running_loop()
        meshing.take(said())
        await asyncio.sleep(1)
        began = loop.time()
        blocks.take(["198.18.0.0/26"])
        await meshing.ready()
        assert (blocks.zones.is_on, round(loop.time() - began, 1)) == (True, 0)

    play(story, known=())


def test_a_node_takes_part_and_says_so() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        assert meshing.news() is None
        meshing.take(said())
        await meshing.ready()
        part = meshing.news()
        assert part is not None
        assert (part.endpoint, part.key, part.version, part.mtu) == ("192.0.2.1", KEY, 7, 1420)
        assert meshing.news() is None
        assert (blocks.zones.is_on, blocks.zones.mtu) == (True, 1420)
        assert meshing.direct == {"198.18.0.64/26"}

    play(story)


def test_a_node_with_blocks_of_a_former_network_does_not_report_the_present_one_as_foreign() -> (
    None
):
    """Else each block that such a node asks for would double the reserved part."""
    routes = ("198.18.0.0/15", "198.18.3.0/24")  # the second one is a LAN

    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        meshing.take(said())
        await meshing.ready()
        after_restart = blocks.routed
        blocks.ask()
        assert (after_restart, blocks.routed) == (routes[1:], routes[1:])

    play(story, known=("10.216.0.0/26",), reaches=routes)


def test_a_node_that_lacks_a_program_goes_on_as_before_and_says_why() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        mesh.missing = "`nft` is missing: install the package nftables"
        meshing.take(said())
        await meshing.ready()
        part = meshing.news()
        assert part is not None
        assert (part.endpoint, part.trouble) == ("", mesh.missing)
        assert not blocks.zones.is_on
        assert mesh.plans == []

    play(story)


def test_networks_stay_apart_if_the_engine_drops_packets_between_them() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        blocks.zones.obstacle = IN_NFTABLES
        meshing.take(said())
        await meshing.ready()
        part = meshing.news()
        assert part is not None
        assert (part.endpoint, part.trouble) == ("", IN_NFTABLES)
        assert (blocks.zones.is_on, mesh.plans) == (False, [])

    play(story)


def test_a_node_without_a_tunnel_connects_its_own_containers_only() -> None:
    """Others get no key, and reach it by proxies. It is a problem only if there are others."""

    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        mesh.lacks_tunnel = "`wg` is missing: install the package wireguard-tools"
        other = said()
        meshing.take(pb.Mesh(version=6, full=True, way="wireguard", ranges=other.ranges))
        await meshing.ready()
        alone = meshing.news()
        meshing.take(other)
        await blocks.zones.guard()
        together = meshing.news()
        assert alone is not None
        assert together is not None
        assert [(one.endpoint, one.key, one.trouble) for one in (alone, together)] == [
            ("192.0.2.1", "", ""),
            ("192.0.2.1", "", mesh.lacks_tunnel),
        ]
        assert blocks.zones.is_on
        assert [plan.peers for plan in mesh.plans] == [(), ()]

    play(story)


def test_a_container_waits_until_the_firewall_knows_its_network() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        meshing.take(said())
        await meshing.ready()
        blocks.zones.take_network("9f", {LABEL_ZONE: "default/shop/default"}, ["198.18.0.32/27"])
        assert await blocks.zones.guard() == ""
        assert [zone.name for zone in mesh.plans[-1].zones] == ["default/shop/default"]

        mesh.missing = "the agent is not root"
        blocks.zones.keep([])
        began = asyncio.get_running_loop().time()
        assert await blocks.zones.guard() == "the agent is not root"
        assert asyncio.get_running_loop().time() - began <= GUARD_SECONDS

    play(story)


def test_a_first_container_waits_until_other_nodes_know_its_subnet() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        def answer(number: int) -> None:
            message = said()
            message.settled = number
            meshing.take(message)

        answer(0)
        await meshing.ready()
        blocks.zones.take_network("9f", {LABEL_ZONE: "default/shop/default"}, ["198.18.0.32/27"])
        waiting = asyncio.ensure_future(blocks.zones.guard())
        await asyncio.sleep(OTHERS_SECONDS / 2)
        part = meshing.news()
        assert part is not None
        assert not waiting.done()
        answer(part.number)
        await asyncio.sleep(0.1)
        assert waiting.done()
        assert await blocks.zones.guard() == ""

        blocks.zones.take_network("a0", {LABEL_ZONE: "default/blog/default"}, ["198.18.0.0/27"])
        began = asyncio.get_running_loop().time()
        assert await blocks.zones.guard() == ""  # no node may hold it up for ever
        assert asyncio.get_running_loop().time() - began == pytest.approx(OTHERS_SECONDS, abs=0.1)

    play(story)


def test_one_agent_names_the_containers_of_all_nodes_on_its_machine() -> None:
    """Its own node may have none of the app."""

    async def story(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        db = types_pb2.ServiceKey(environment="default", app="shop", service="db")
        message = said()
        message.set[0].part.machine = machine()
        one = message.set[0].part.networks.add(
            name="default/shop/default", subnets=["198.18.0.96/27"]
        )
        one.containers.add(service=db, number=2, address="198.18.0.98")
        meshing.take(message)
        await meshing.ready()
        key = ReplicaKey("default", "shop", "db", 2).owner
        assert meshing.members(key, key) == {2: "198.18.0.98"}

    play(story)


def test_a_node_that_runs_and_does_not_answer_is_reached_as_before() -> None:
    """Also the other nodes on its machine."""

    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        db = types_pb2.ServiceKey(environment="default", app="shop", service="db")
        message = said()
        beside = message.set.add(name="n3", blocks=["198.18.0.128/26"])
        beside.part.machine = "other"
        for number, node in enumerate(message.set, start=2):
            one = node.part.networks.add(name="default/shop/default")
            one.containers.add(service=db, number=number, address=f"198.18.0.{number * 64 - 60}")
        meshing.take(message)
        await meshing.ready()
        own = ReplicaKey("default", "shop", "db", 1)
        found = {"9f": {"NetworkID": "9f", "IPAddress": "198.18.0.34"}}
        blocks.zones.take_network("9f", {LABEL_ZONE: "default/shop/default"}, ["198.18.0.32/27"])
        blocks.zones.take_containers([(own, TaskId(1), {"NetworkSettings": {"Networks": found}})])

        def reached() -> tuple[list[int], set[str]]:
            return sorted(meshing.members(own.owner, own.owner)), set(meshing.direct)

        assert reached() == ([1, 2, 3], {"198.18.0.64/26", "198.18.0.128/26"})
        peers = mesh.state.peers
        mesh.state = replace(
            mesh.state, peers=tuple(replace(peer, answers=False) for peer in peers)
        )
        assert reached() == ([1], set())
        for node in message.set:
            node.lost = True
        meshing.take(message)
        assert reached() == ([1, 2, 3], set())  # it may come back, and nothing else leads there

    play(story)


def test_what_is_connected_stays_so_when_the_servers_want_no_more_of_it() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        meshing.take(said())
        await meshing.ready()
        blocks.zones.take_network("9f", {LABEL_ZONE: "default/shop/default"}, ["198.18.0.32/27"])
        await blocks.zones.guard()
        meshing.take(said(way=""))
        assert await blocks.zones.guard() == ""
        assert mesh.plans[-1].way is Way.WIREGUARD
        assert not blocks.zones.is_on

    play(story)


def test_a_node_does_not_say_that_it_takes_no_part_when_the_network_is_turned_on_again() -> None:
    """Others would remove their tunnels, which replicas from before still use."""

    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        for way in ("vxlan", ""):
            meshing.take(said(way))
            await blocks.zones.guard()
        meshing.take(said("vxlan"))
        early = meshing.news()
        await blocks.zones.guard()
        part = meshing.news()
        assert (early, part and part.endpoint) == (None, "192.0.2.1")

    play(story)


async def zones_after_a_new_network(blocks: Blocks, mesh: OnPaper) -> list[str]:
    blocks.zones.take_network("a0", {}, ["198.18.0.32/27"])
    await asyncio.sleep(1)
    return [zone.name for plan in mesh.plans[-1:] for zone in plan.zones]


def test_the_firewall_learns_of_new_networks_after_the_container_network_is_turned_off() -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        meshing.take(said())
        await meshing.ready()
        meshing.take(said(way=""))
        await asyncio.sleep(1)
        assert await zones_after_a_new_network(blocks, mesh) == ["~a0"]

    play(story)


@pytest.mark.parametrize(("left", "zones"), [("vxlan", ["~a0"]), ("", [])])
def test_without_the_container_network_only_a_firewall_from_before_is_maintained(
    left: str, zones: list[str]
) -> None:
    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        assert await zones_after_a_new_network(blocks, mesh) == []  # it may still be on
        meshing.take(said(way=""))
        assert await zones_after_a_new_network(blocks, mesh) == zones
        assert not blocks.zones.is_on

    play(story, left=left)


def test_an_agent_goes_on_with_what_it_knew_before_its_restart(tmp_path: Path) -> None:
    async def first(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        meshing.take(said())
        await meshing.ready()
        await asyncio.sleep(2 * KEEP_SECONDS)

    async def second(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        assert mesh.plans == []
        await mesh.kernel.follow()  # the firewall still has the tasks of before
        assert blocks.known == ("198.18.0.0/26",)
        assert [peer.name for peer in mesh.plans[-1].peers] == ["n2"]
        assert meshing.direct == {"198.18.0.64/26"}

    store = MeshStore(tmp_path, "0123456789ab")
    play(first, store)
    play(second, store, ())


def test_the_proxy_goes_to_containers_that_are_reached_directly() -> None:
    port = BoundPort(container=80, host=32_768, address="192.0.2.2", direct="198.18.0.66")
    machine = Machine(addresses=("192.0.2.1",), direct=frozenset({"198.18.0.64/26"}))

    assert machine.way_to(port) == Place("198.18.0.66", 80)
    assert machine.way_to(replace(port, direct="")) == Place("192.0.2.2", 32_768)
    assert machine.way_to(replace(port, direct="198.18.0.1")) == Place("192.0.2.2", 32_768)
    assert replace(machine, direct=frozenset()).way_to(port) == Place("192.0.2.2", 32_768)


def test_a_port_with_a_new_number_is_reached_by_its_own_one() -> None:
    port = BoundPort(container=80, host=32_768, address="192.0.2.2", direct="198.18.0.66")
    target = replace(a_target(1), ports=(port, replace(port, container=90)))

    assert bound_ports(target, "tcp") == {80: port, 90: port}


def test_a_firewall_from_before_is_maintained_though_the_servers_say_no_more(
    tmp_path: Path,
) -> None:
    """They tell a node only once that the container network is off."""

    async def first(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        meshing.take(said(way=""))
        await asyncio.sleep(1)

    async def second(_: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        assert await zones_after_a_new_network(blocks, mesh) == ["~a0"]
        assert not blocks.zones.is_on

    play(first, MeshStore(tmp_path, "0123456789ab"))
    play(second, MeshStore(tmp_path, "0123456789ab"), left="vxlan")


def test_a_new_session_gets_the_checksums_of_many_nodes() -> None:
    async def story(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        message = said("wireguard")
        message.set.extend(pb.MeshNode(name=f"m{number}") for number in range(FEW_NODES + 1))
        meshing.take(message)
        assert len(meshing.begin()) == 8 * GROUPS

    play(story)


def test_a_new_state_is_saved_though_its_version_is_the_same(tmp_path: Path) -> None:
    """Each server counts by itself, and from 0 after its start."""

    async def story(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        for way in ("wireguard", "vxlan"):
            meshing.begin()
            meshing.take(said(way))
            await asyncio.sleep(2 * KEEP_SECONDS)
            saved = store.load()
            assert saved is not None
            assert saved.way == way

    store = MeshStore(tmp_path, "0123456789ab")
    play(story, store)


def test_without_the_container_network_the_engine_tells_of_other_nodes_on_this_machine() -> None:
    """A new network of such a node may have the subnet of one that it has reported before."""
    subnet = IPv4Network("198.18.0.96/27")

    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        async def look() -> None:
            if blocks.is_guarded(subnet):
                blocks.zones.take_network("b0", {}, [str(subnet)])

        blocks.zones.look, found = look, []
        for way in ("vxlan", ""):
            networks = [pb.MeshNetwork(name="default/blog/back", subnets=[str(subnet)])]
            part = pb.MeshPart(machine=machine(), networks=networks)
            node = pb.MeshNode(name="n2", blocks=["198.18.0.64/26"], part=part)
            meshing.take(pb.Mesh(version=3, full=True, way=way, set=[node]))
            await asyncio.sleep(1)
            found.append([one.name for one in mesh.plans[-1].zones if subnet in one.subnets])
        assert found == [["default/blog/back"], ["~b0"]]

    play(story)


@pytest.mark.parametrize("engine_fails", [False, True])
def test_a_starting_agent_does_not_tell_others_that_it_takes_no_part(*, engine_fails: bool) -> None:
    """They would drop their routes to its containers."""

    async def story(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        answers = asyncio.Event()

        async def look() -> None:
            if engine_fails and not answers.is_set():
                raise RuntimeFailure("no answer", temporary=True)
            await answers.wait()

        blocks.zones.look = look
        meshing.take(said("vxlan"))
        await asyncio.sleep(3)
        early = meshing.news()
        answers.set()
        await blocks.zones.guard()
        part = meshing.news()
        assert (early, part and part.endpoint) == (None, "192.0.2.1")

    play(story)


@pytest.mark.parametrize(("way", "is_applied"), [("vxlan", True), ("", False)])
def test_a_node_whose_engine_has_failed_learns_new_blocks(way: str, *, is_applied: bool) -> None:
    """Its containers may still run, and must answer callers in these blocks."""

    async def look() -> None:
        raise RuntimeFailure("no answer", temporary=True)

    async def story(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        blocks.zones.take_network("b0", {LABEL_ZONE: "default/shop/back"}, ["198.18.0.32/27"])
        meshing.take(said("vxlan"))
        await meshing.ready()
        before, message = mesh.plans[-1], said(way)
        blocks.zones.look = look
        message.set[0].blocks.append("198.18.1.0/26")
        meshing.take(message)

        assert await blocks.zones.guard() == ("" if is_applied else "no answer")
        new = [IPv4Network("198.18.1.0/26")] * is_applied
        assert mesh.plans[-1].peers[0].blocks == (*before.peers[0].blocks, *new)
        assert mesh.plans[-1].zones == before.zones

    play(story)


@pytest.mark.parametrize(("has_rebooted", "at_start"), [(False, {"198.18.0.64/26"}), (True, set())])
def test_nodes_that_answered_before_a_restart_stay_direct_until_they_are_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, at_start: set[str], *, has_rebooted: bool
) -> None:
    """The ports of the fallback may be closed."""

    async def first(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        meshing.take(said())
        await asyncio.sleep(2 * KEEP_SECONDS)

    async def second(meshing: NodeMeshing, blocks: Blocks, mesh: OnPaper) -> None:
        found = [(blocks.zones.is_on, meshing.direct)]
        for answers in (None, False):
            mesh.state = MeshState(peers=(PeerState(name="n2", endpoint="", answers=answers),))
            found.append((blocks.zones.is_on, meshing.direct))
        is_on = not has_rebooted
        assert found == [(is_on, at_start), (is_on, at_start), (is_on, set())]

    store = MeshStore(tmp_path, "0123456789ab")
    play(first, store)
    if has_rebooted:
        monkeypatch.setattr("agent.network.meshing.machine", lambda: "another boot")
    play(second, store, ())


def test_an_agent_that_cannot_apply_its_first_plan_assumes_nothing(tmp_path: Path) -> None:
    async def first(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        meshing.take(said())
        await asyncio.sleep(2 * KEEP_SECONDS)

    async def second(meshing: NodeMeshing, blocks: Blocks, _: OnPaper) -> None:
        async def look() -> None:
            raise ValueError("no plan")

        blocks.zones.look = look
        await meshing.ready()
        assert (blocks.zones.is_on, meshing.direct) == (False, set())

    store = MeshStore(tmp_path, "0123456789ab")
    play(first, store)
    play(second, store, ())


@pytest.mark.parametrize("has_old_rules", [False, True])
def test_routes_of_a_restarted_node_without_nft_wait_only_for_rules_that_exist(
    tmp_path: Path, *, has_old_rules: bool
) -> None:
    async def first(meshing: NodeMeshing, _: Blocks, __: OnPaper) -> None:
        meshing.take(said())
        await asyncio.sleep(2 * KEEP_SECONDS)

    async def second(meshing: NodeMeshing, _: Blocks, mesh: OnPaper) -> None:
        mesh.missing, mesh.has_old_rules = "`nft` is missing", has_old_rules
        with pytest.raises(ProxyFailure) if has_old_rules else nullcontext():
            await mesh.kernel.follow()
        assert mesh.kernel.leads == has_old_rules
        mesh.missing = ""
        meshing.change()
        await asyncio.sleep(1)
        assert not mesh.kernel.is_unused

    store = MeshStore(tmp_path, "0123456789ab")
    play(first, store)
    play(second, store, ())


@pytest.mark.parametrize("is_missing", [False, True])
def test_the_servers_learn_of_a_missing_conntrack(is_missing):
    async def story(meshing, _, mesh):
        meshing.take(said())
        await asyncio.sleep(1)
        mesh.kernel.lacks_conntrack = is_missing
        assert meshing.news().lacks_conntrack is is_missing

    play(story)
