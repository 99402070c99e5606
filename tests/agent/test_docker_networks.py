"""Networks of an engine that several nodes share."""

import asyncio
import json
import re
from collections.abc import Callable
from typing import Any

import docker
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_REPLICA, Owner
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.network_names import fingerprint
from agent.runtime.containers.networks import Networks
from agent.runtime.firewall import Firewall
from orb.bridge_options import BRIDGE_NAME
from orb.container import Ipam, IpamPool, Networking, NetworkSpec
from orb.spec import ContainerSpec, TaskSpec
from tests.agent.builders import an_assignment
from tests.virtual_time import run

CLASH = "conflicts with network 9f (orb-1): networks have same bridge name"


class Busy(Engine):
    """Another node makes the network just now: it cannot be made again, and is not shown yet."""

    def __init__(self) -> None:
        self.looks = 0

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version="1.41")

    async def read(self, _: Callable[..., Any], *__: Any, **___: Any) -> Any:
        self.looks += 1
        return [{"Id": "9f"}] if self.looks > 10 else []

    async def change(self, _: Callable[..., Any], *__: Any, **___: Any) -> Any:
        raise RuntimeFailure(CLASH)


def test_a_network_that_another_node_makes_is_waited_for() -> None:
    networks = Networks(Busy(), Owner("cluster", "n1"))

    assert run(networks.have("default", "shop", NetworkSpec(name="default"))) == "9f"


class Held(Busy):
    """Another network has the bridge for good."""

    async def read(self, _: Callable[..., Any], *__: Any, **___: Any) -> Any:
        return []


@pytest.mark.parametrize(
    ("options", "waits"), [({BRIDGE_NAME: "br0"}, [True, False, True]), ({}, [True, True, True])]
)
def test_a_task_waits_only_a_while_for_a_bridge_that_its_manifest_names(options, waits) -> None:
    networks, spec = (
        Networks(Held(), Owner("cluster", "n1")),
        NetworkSpec(name="back", driver_opts=options),
    )

    async def attempts() -> list[bool]:
        found = []
        for pause_s in (0, 150, 300):
            await asyncio.sleep(pause_s)
            with pytest.raises(RuntimeFailure) as refused:
                await networks.have("default", "shop", spec)
            found.append(refused.value.temporary)
        return found

    assert run(attempts()) == waits


class Shared(Engine):
    """It has one network, and remembers what was changed."""

    def __init__(self) -> None:
        self.changed: list[str] = []

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version="1.41")

    async def read(self, _: Callable[..., Any], *__: Any, **___: Any) -> Any:
        return [{"Id": "9f", "Labels": {}}]

    async def change(self, order: Callable[..., Any], *given: Any, **_: Any) -> Any:
        self.changed.append(f"{order.__name__} {given[0]}")


def test_the_network_of_a_container_that_is_being_made_does_not_go_with_the_last_one_there() -> (
    None
):
    engine = Shared()
    networks = Networks(engine, Owner("cluster", "n1"))

    async def replace_the_last() -> None:
        async with networks.attached(an_assignment(), by_node=False):
            await networks.remove(["9f"])
            assert engine.changed == []
        await networks.remove(["9f"])

    run(replace_the_last())
    assert engine.changed == ["remove_network 9f"]


def test_a_container_that_cannot_be_made_leaves_no_network_behind() -> None:
    engine = Shared()
    networks = Networks(engine, Owner("cluster", "n1"))

    async def fail() -> None:
        async with networks.attached(an_assignment(), by_node=False):
            raise RuntimeFailure("no such device")

    with pytest.raises(RuntimeFailure, match="no such device"):
        run(fail())
    assert engine.changed == ["remove_network 9f"]


class Questions(docker.APIClient):
    """Remembers by what the engine is asked to filter its networks."""

    def __init__(self) -> None:
        super().__init__(base_url="unix:///nowhere", version="1.41")
        self.filters: list[Any] = []

    def _get(self, _: str, **given: Any) -> Any:
        self.filters.append(json.loads(given["params"]["filters"]))
        return []

    def _result(self, response: Any, **_: Any) -> Any:
        return response


class Asked(Engine):
    """It answers with the client's own methods."""

    def __init__(self) -> None:
        self.client = Questions()

    async def connect(self) -> docker.APIClient:
        return self.client

    async def read(self, call: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        return call(*args, **kwargs)


def test_the_search_for_one_network_does_not_hide_the_others_later() -> None:
    engine = Asked()
    networks = ClusterNetworks(engine, "cluster")

    async def search() -> None:
        await networks.all()
        await networks.find("shop", ours=True)
        await networks.all()

    run(search())
    first, one, again = engine.client.filters
    assert one == {**first, "name": ["^shop$"]}
    assert again == first


class Older(Engine):
    """It has a network that an agent before 0.2 has made, with these containers."""

    def __init__(self, *replicas: str) -> None:
        self.there = [{"Labels": {LABEL_REPLICA: replica}} for replica in replicas]

    async def connect(self) -> docker.APIClient:
        return docker.APIClient(base_url="unix:///nowhere", version="1.41")

    async def read(self, order: Callable[..., Any], *_: Any, **given: Any) -> Any:
        if order.__name__ == "containers":
            return self.there
        return [{"Id": "older"}] if given.get("names") == ["^orb-cluste-prod-eu-shop$"] else []

    async def change(self, *_: Any, **__: Any) -> Any:
        return {"Id": "new"}


def test_new_containers_join_those_of_their_app_on_a_network_with_an_older_name() -> None:
    async def on(engine: Older) -> str:
        networks, spec = Networks(engine, Owner("cluster", "n1")), NetworkSpec(name="default")
        first = await networks.have("prod-eu", "shop", spec)
        engine.there = []  # while the last older one is replaced
        assert await networks.have("prod-eu", "shop", spec) == first
        return first

    assert run(on(Older("prod-eu/shop/db/1"))) == "older"
    assert run(on(Older("prod/eu-shop/db/1"))) == "new"


class Taken(Shared):
    """Another node is just taking the first subnets, which are not shown yet."""

    async def read(self, *_: Any, **__: Any) -> Any:
        return []

    async def change(self, *_: Any, **given: Any) -> Any:
        (pool,) = given["ipam"]["Config"]
        self.changed.append(pool["Subnet"])
        if len(self.changed) < 3:
            raise RuntimeFailure("Pool overlaps with other one on this address space", status=403)
        return {"Id": "9f"}


def test_a_network_takes_the_next_subnet_if_another_node_takes_the_first() -> None:
    engine = Taken()
    networks = Networks(engine, Owner("cluster", "n1"), ranges=("198.51.100.0/24",))

    assert run(networks.have("default", "shop", NetworkSpec(name="default"))) == "9f"
    assert engine.changed == ["198.51.100.0/25", "198.51.100.128/27", "198.51.100.160/27"]


class Refusing(Shared):
    """It has two networks, and refuses others in words of its own."""

    async def read(self, *_: Any, **given: Any) -> Any:
        pools = [{"Subnet": "198.51.100.0/23"}, {"Subnet": "fd00:7::/64"}]
        there = [
            {"Name": "none", "Driver": "null", "IPAM": {"Config": None}, "Options": None},
            {"Name": "office", "Driver": "bridge", "IPAM": {"Config": pools}},
            {"Name": "cams", "Driver": "macvlan", "Options": {"parent": "eth0"}},
        ]
        return [] if given else there

    async def change(self, *_: Any, **__: Any) -> Any:
        raise RuntimeFailure("no", status=403)


def with_subnets(*subnets: str) -> NetworkSpec:
    return NetworkSpec(name="back", ipam=Ipam(pools=tuple(IpamPool(subnet=one) for one in subnets)))


OVERLAPS = (
    "the network back needs {}, which overlaps the network office of this node: use another "
    "subnet, or remove that network (no)"
)


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        (with_subnets("198.51.100.0/24"), OVERLAPS.format("198.51.100.0/24")),
        (with_subnets("203.0.113.0/24", "fd00:7::/80"), OVERLAPS.format("fd00:7::/80")),
        (with_subnets("203.0.113.0/24", ""), "no"),
        (NetworkSpec(name="lan", driver="macvlan", driver_opts={"parent": "eth1"}), "no"),
        (NetworkSpec(name="lan", driver="macvlan"), "no"),
        (
            NetworkSpec(name="lan", driver="macvlan", driver_opts={"parent": "eth0"}),
            (
                "the network lan needs the parent interface eth0, which the network cams of this "
                "node has: to change its settings, run `orbctl down APP -e ENV` for its app "
                "first; to share it, give it "
                "the same `name` in all apps (no)"
            ),
        ),
    ],
)
def test_the_network_in_the_way_is_named_whatever_the_engine_says(
    spec: NetworkSpec, said: str
) -> None:
    with pytest.raises(RuntimeFailure) as caught:
        run(Networks(Refusing(), Owner("cluster", "n1")).have("default", "shop", spec))
    assert (str(caught.value), caught.value.temporary) == (said, False)


class Agreeing(Firewall):
    """It has every rule already."""

    async def have_forwarding(self, *_: str) -> None:
        pass


@pytest.mark.parametrize(
    ("others", "first"),
    [
        ([NetworkSpec(name="back", internal=True)], "back"),
        ([NetworkSpec(name="back", internal=True), NetworkSpec(name="front")], "front"),
        ([NetworkSpec(name="shared", outside_name="web")], "shared"),
    ],
)
def test_an_internal_network_with_its_own_addresses_does_not_get_the_default_route(
    others: list[NetworkSpec], first: str
) -> None:
    """The firewall lets nothing leave it, not even for the container's other networks."""
    ipam = Ipam(pools=(IpamPool(subnet="198.51.100.0/24"),))
    specs = (NetworkSpec(name="fixed", internal=True, ipam=ipam), *others)
    names, networking = tuple(spec.name for spec in specs), Networking(networks=specs)
    task = TaskSpec(container=ContainerSpec(image="app:v1", networks=names, networking=networking))
    networks = Networks(Shared(), Owner("cluster", "n1"), Agreeing())

    async def in_force() -> str:
        return ""

    async def by_name() -> str:
        async with networks.attached(an_assignment(spec=task), by_node=False) as found:
            return min(found, key=lambda each: each.name).endpoint.network

    networks.zones.is_on, networks.zones.guard = True, in_force
    assert run(by_name()) == first


class Named(Shared):
    """It has networks with these names, each of which is also the ID."""

    def __init__(self, *names: str) -> None:
        self.names = list(names)

    async def read(self, *_: Any, **given: Any) -> Any:
        patterns = given.get("names", ())
        return [{"Id": name} for name in self.names for one in patterns if re.match(one, name)]

    async def change(self, _: Callable[..., Any], *given: Any, **__: Any) -> Any:
        self.names.append(given[0])
        return {"Id": given[0]}


def test_a_closed_network_sorts_after_a_lan_unless_an_older_agent_has_created_it() -> None:
    ipam = Ipam(pools=(IpamPool(subnet="198.51.100.0/24"),))
    spec = NetworkSpec(name="fixed", internal=True, ipam=ipam)
    older = f"orb-cluste-default-shop_fixed.{fingerprint(spec)}"

    def names(engine: Named) -> list[str]:
        for _ in range(2):
            run(Networks(engine, Owner("cluster", "n1"), Agreeing()).have("default", "shop", spec))
        return sorted(engine.names)

    assert names(Named("vlan")) == ["vlan", f"zz-{older}"]
    assert names(Named("vlan", older)) == [older, "vlan"]
