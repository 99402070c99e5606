"""The blocks of addresses of a node, and the networks that get their subnets from them."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from ipaddress import IPv4Network
from typing import Any

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.blocks import WAIT_SECONDS, Blocks
from agent.runtime.containers.body import Owner
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.network_names import part_name
from agent.runtime.containers.networks import Networks
from agent.runtime.containers.segments import is_full, ways_between
from agent.runtime.names import Resolver
from agent.runtime.zones import IN_NFTABLES, LABEL_ZONE
from orb.bridge_options import BRIDGE_NAME
from orb.container import Networking, NetworkSpec
from orb.errors import InvalidInput
from tests.agent.builders import an_assignment
from tests.virtual_time import run

RANGE = ("198.51.100.0/24",)


def nothing() -> tuple[IPv4Network, ...]:
    return ()


class Real(Engine):
    """It remembers its networks, each with so many containers."""

    def __init__(self) -> None:
        self.made: dict[str, str] = {}
        """Subnets by the names of networks."""
        self.containers = 0

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version="1.41")

    async def read(self, order: Callable[..., Any], *_: Any, **given: Any) -> Any:
        if order.__name__ == "containers":
            return [{"Labels": {}}] * self.containers
        pattern = next(iter(given.get("names", [""])))
        return [
            {"Id": name, "Name": name, "Labels": {}, "IPAM": {"Config": [{"Subnet": subnet}]}}
            for name, subnet in self.made.items()
            if pattern in {"", f"^{name.replace('.', '[.]')}$"}
        ]

    async def change(self, order: Callable[..., Any], *given: Any, **more: Any) -> Any:
        if order.__name__ == "create_network":
            self.made[given[0]] = more["ipam"]["Config"][0]["Subnet"]
        if order.__name__ == "remove_network":
            del self.made[given[0]]
        return {"Id": given[0]}


async def all_is_well() -> str:
    return ""


def networks_on(engine: Engine, blocks: Blocks) -> Networks:
    return Networks(engine, Owner("cluster", "n1"), ranges=RANGE, blocks=blocks)


async def three_apps(networks: Networks) -> None:
    for app in ("a", "b", "c"):
        await networks.have("default", app, NetworkSpec(name="default"))


def test_networks_get_subnets_of_the_blocks_and_the_next_block_is_asked_for_in_time() -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)
    asked: list[int] = []

    def answer() -> None:
        asked.append(blocks.wanted)
        given = ("198.18.0.0/26", "198.18.8.0/26", "198.18.9.0/25")[: blocks.wanted]
        asyncio.get_running_loop().call_soon(blocks.take, given)

    blocks = Blocks(answer, nothing)

    async def work() -> None:
        blocks.ask()
        await asyncio.sleep(0)
        await three_apps(networks_on(engine, blocks))

    run(work())
    # The first address of the first block is the machine's own.
    assert list(engine.made.values()) == ["198.18.0.32/27", "198.18.8.0/27", "198.18.8.32/27"]
    assert asked == [1, 2, 3]


@pytest.mark.parametrize(
    ("block", "apps", "starts"),
    [
        ("198.18.0.0/24", "dcba", ["0.128", "0.96", "0.64", "0.32"]),
        ("198.18.0.0/25", "dcb", ["0.32", "0.96", "0.64"]),  # no other subnet is free for d
        ("198.18.1.0/24", "cba", ["1.32", "1.64", "1.96"]),  # the node has lost its block
    ],
)
def test_a_network_that_was_removed_gets_its_subnet_again(
    block: str, apps: str, starts: list[str]
) -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)
    blocks.take(["198.18.0.0/24"])
    networks = networks_on(engine, blocks)

    async def work() -> None:
        await three_apps(networks)
        await networks.remove(list(engine.made))
        blocks.take([block])
        for app in apps:
            await networks.have("default", app, NetworkSpec(name="default"))

    run(work())

    assert list(engine.made.values()) == [f"198.18.{start}/27" for start in starts]


def test_a_kept_subnet_is_used_before_another_block_is_asked_for() -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)
    blocks.take(["198.18.0.0/24"])
    networks = networks_on(engine, blocks)

    async def work() -> None:
        await three_apps(networks)
        await networks.remove(list(engine.made))
        blocks.take(["198.18.0.0/25"])
        await networks.have("default", "d", NetworkSpec(name="default"))

    run(work())

    assert (list(engine.made.values()), blocks.wanted) == (["198.18.0.32/27"], 1)


@pytest.mark.parametrize(
    ("app", "available", "start"), [("d", 2, "1.0"), ("b", 2, "0.64"), ("d", 1, "0.32")]
)
def test_another_network_gets_a_held_subnet_only_if_no_block_is_left(app, available, start) -> None:
    given = ("198.18.0.0/25", "198.18.1.0/25")[:available]
    engine, blocks = Real(), Blocks(reaches=nothing)
    blocks.take(given[:1])
    networks = networks_on(engine, blocks)

    async def work() -> None:
        await three_apps(networks)
        blocks.held = frozenset(map(IPv4Network, engine.made.values()))
        await networks.remove(list(engine.made))
        asyncio.get_running_loop().call_later(1, blocks.take, given)
        await networks.have("default", app, NetworkSpec(name="default"))

    run(work())

    assert list(engine.made.values()) == [f"198.18.{start}/27"]


def test_a_subnet_stays_kept_while_the_engine_does_not_answer() -> None:
    class Busy(Real):
        is_busy = False

        async def change(self, order: Callable[..., Any], *given: Any, **more: Any) -> Any:
            if self.is_busy:
                raise RuntimeFailure("no answer", temporary=True)
            return await super().change(order, *given, **more)

    engine, blocks = Busy(), Blocks(reaches=nothing)
    blocks.take(["198.18.0.0/24"])
    networks = networks_on(engine, blocks)

    async def work() -> None:
        await three_apps(networks)
        before = dict(engine.made)
        await networks.remove(list(engine.made))
        engine.is_busy = True
        for app in "abc":
            with pytest.raises(RuntimeFailure):
                await networks.have("default", app, NetworkSpec(name="default"))
        engine.is_busy = False
        for app in "cba":
            await networks.have("default", app, NetworkSpec(name="default"))
        assert engine.made == before

    run(work())


def test_one_block_of_a_new_container_network_is_enough_for_a_network() -> None:
    """Orb's route to that range covers no block of the node before this one arrives."""
    engine, reserved = Real(), IPv4Network("198.19.0.0/20")
    given = ("198.18.0.0/27", *map(str, reserved.subnets(new_prefix=24)), "198.19.16.0/24")

    def answer() -> None:
        asyncio.get_running_loop().call_soon(blocks.take, given[: blocks.wanted])

    blocks = Blocks(answer, lambda: [reserved])
    blocks.take(given[:1])

    run(three_apps(networks_on(engine, blocks)))

    assert blocks.known == given[:2]
    assert list(engine.made.values()) == ["198.19.0.0/27", "198.19.0.32/27", "198.19.0.64/27"]


def test_with_older_servers_subnets_are_the_node_s_own_choice_at_once() -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)

    async def work() -> float:
        blocks.ask()
        await three_apps(networks_on(engine, blocks))
        return asyncio.get_running_loop().time()

    assert run(work()) == 0
    assert next(iter(engine.made.values())) == "198.51.100.0/25"


def test_servers_without_another_block_are_waited_for_once() -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)

    async def work() -> float:
        blocks.take(["198.18.0.0/26"])
        await three_apps(networks_on(engine, blocks))
        return asyncio.get_running_loop().time()

    assert run(work()) == pytest.approx(WAIT_SECONDS)
    assert list(engine.made.values()) == ["198.18.0.32/27", "198.51.100.0/25", "198.51.100.128/27"]


def test_a_network_without_a_free_address_gets_a_larger_part_beside_it() -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)
    blocks.take(["198.18.0.0/24"])
    networks = networks_on(engine, blocks)

    async def start() -> str:
        async with networks.attached(an_assignment(), by_node=False) as (attachment,):
            return attachment.identity

    async def work() -> list[str]:
        seen = []
        for engine.containers in (0, 28, 29, 0):
            seen.append(await start())
        return seen

    first, again, other, back = run(work())
    assert (again, back) == (first, first)
    assert engine.made == {first: "198.18.0.32/27", other: "198.18.0.64/26"}


def test_new_containers_move_to_a_block_that_came_late() -> None:
    engine, blocks = Real(), Blocks(reaches=nothing)
    blocks.zones.is_on, blocks.zones.guard = True, all_is_well
    networks = networks_on(engine, blocks)

    async def start() -> None:
        async with networks.attached(an_assignment(), by_node=False):
            pass

    async def work() -> None:
        blocks.ask()
        for given in ([], ["198.18.0.0/27"], ["198.18.0.0/27", "198.18.0.64/27"]):
            blocks.take(given)
            for _ in range(2):
                await start()

    run(work())
    assert list(engine.made.values()) == ["198.51.100.0/25", "198.18.0.64/27"]


def test_a_container_without_known_ports_is_also_found_by_the_address_of_its_service() -> None:
    """The engine would answer with that of the container, which changes when it is replaced."""
    engine, blocks = Real(), Blocks(reaches=nothing)
    blocks.zones.is_on, blocks.zones.guard = True, all_is_well
    resolver = Resolver("198.18.0.1")
    networks = Networks(
        engine, Owner("cluster", "n1"), ranges=RANGE, blocks=blocks, resolving=lambda: resolver
    )

    async def work() -> None:
        blocks.take(["198.18.0.0/24"])
        async with networks.attached(an_assignment(), by_node=False) as (attachment,):
            assert attachment.aliases == ("1.web",)

    run(work())


@pytest.mark.parametrize(("driver", "why"), [("iptables", ""), ("nftables", IN_NFTABLES)])
def test_an_engine_may_keep_its_networks_apart(driver: str, why: str) -> None:
    class New(Real):
        async def read(self, order: Callable[..., Any], *given: Any, **more: Any) -> Any:
            if order.__name__ == "info":
                return {"FirewallBackend": {"Driver": driver}}
            return await super().read(order, *given, **more)

    blocks = Blocks(reaches=nothing)
    networks_on(New(), blocks)
    run(blocks.zones.look())
    assert blocks.zones.obstacle == why


def test_the_parts_of_a_network_reach_each_other() -> None:
    def listed(name: str, card: str, **labels: str) -> dict[str, Any]:
        ipam = {"Config": [{"Subnet": f"10.9.{card[1]}.0/27"}]}
        return {"Name": name, "Options": {BRIDGE_NAME: card}, "Labels": labels, "IPAM": ipam}

    first, other = listed("shop", "b0"), listed(part_name("shop", 1), "b1")
    strange, in_zone = listed("blog", "b2"), listed(part_name("shop", 2), "b3", **{LABEL_ZONE: "x"})

    assert list(ways_between([first, other, strange, in_zone])) == [
        ("-i", "b0", "-o", "b1", "-j", "ACCEPT"),
        ("-t", "raw", "-d", "10.9.1.0/27", "-i", "b0", "-j", "ACCEPT"),
        ("-i", "b1", "-o", "b0", "-j", "ACCEPT"),
        ("-t", "raw", "-d", "10.9.0.0/27", "-i", "b1", "-j", "ACCEPT"),
    ]


def test_who_gets_no_address_tries_again_unless_the_network_is_fixed() -> None:
    full = RuntimeFailure("no available IPv4 addresses on this network's address pools: shop (1)")

    def is_passing(**network: Any) -> bool:
        spec = NetworkSpec(name="default", **network)
        container = replace(an_assignment().spec.container, networking=Networking(networks=(spec,)))
        return is_full(full, container)

    assert (is_passing(), is_passing(external=True)) == (True, False)


def test_a_container_that_starts_while_addresses_are_counted_is_counted() -> None:
    class Slow(Real):
        """What it lists is old when it answers."""

        async def read(self, order: Callable[..., Any], *given: Any, **more: Any) -> Any:
            found = await super().read(order, *given, **more)
            if order.__name__ == "containers":
                await asyncio.sleep(2)
            return found

    engine, blocks = Slow(), Blocks(reaches=nothing)
    blocks.take(["198.18.0.0/24"])
    networks = networks_on(engine, blocks)

    async def start(number: int, seconds: float) -> str:
        async with networks.attached(an_assignment(number), by_node=False) as (attachment,):
            await asyncio.sleep(seconds)
        return attachment.identity

    async def both() -> list[str]:
        engine.containers = 28
        return list(await asyncio.gather(start(1, 1), start(2, 0)))

    first, other = run(both())
    assert first != other


def test_what_the_machine_reaches_is_told_without_what_is_its_own() -> None:
    routes = ("198.18.0.32/27", "10.0.0.0/8", "10.7.0.0/25", "10.7.0.128/25", "198.18.0.0/26")
    blocks = Blocks(reaches=lambda: map(IPv4Network, (routes[0], *routes[2:])))
    blocks.take(["198.18.0.0/26"])
    blocks.ask()

    assert (blocks.wanted, blocks.routed) == (2, ("10.7.0.0/24",))


def test_a_restarted_agent_takes_back_its_own_routes_once_it_knows_its_blocks() -> None:
    """Else the next block of any node would lie beyond the reserved part, and so double it."""
    routes = ("198.18.0.0/20", "198.18.0.32/27", "198.18.16.0/20")
    blocks = Blocks(reaches=lambda: map(IPv4Network, routes))
    blocks.ask()
    blocks.take(["198.18.0.0/26"])

    assert (blocks.wanted, blocks.routed) == (1, ("198.18.16.0/20",))


def test_the_network_of_the_cluster_is_kept_until_servers_name_another_one() -> None:
    reported = []
    blocks = Blocks(lambda: reported.append(blocks.network), nothing)
    for network in ("10.8.0.0/16", "10.8.0.0/16", "", "10.9.0.0/16"):
        blocks.take(["10.8.0.0/26"], network)
    assert reported == ["10.8.0.0/16", "10.9.0.0/16"]


def test_a_block_that_is_none_is_refused() -> None:
    with pytest.raises(InvalidInput, match="the servers give a block that is none"):
        Blocks().take(["198.18.0.1/26"])
