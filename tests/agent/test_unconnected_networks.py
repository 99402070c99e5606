"""What a node tells the leader of containers on networks that Orb does not connect."""

import asyncio
import sys
from collections.abc import Callable
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.unconnected_networks import UnconnectedNetworks
from orb.work import LanAddress, ShutIn
from tests.agent.test_way_out import Remembering
from tests.factories import a_replica_key

WEB = a_replica_key("web/1")
ADDRESS = "192.0.2.7"


class WithLans(Remembering):
    def __init__(self) -> None:
        super().__init__()
        self.networks["lan"] = {"Driver": "macvlan", "Options": {"parent": "eth0"}}
        self.networks["wifi"] = {"Driver": "ipvlan", "Options": {"parent": "eth0"}}
        self.answers = True

    async def read(self, order: Callable[..., Any], *_: Any, **given: Any) -> Any:
        if not self.answers:
            raise RuntimeFailure("no answer", temporary=True)
        return await super().read(order, **given)


def listed(names: str, state: str = "running", ipv6: str = "") -> dict[str, Any]:
    usual = {"IPAddress": ADDRESS, "GlobalIPv6Address": ipv6}
    there = {name: {"NetworkID": name, **usual} for name in names.split()}
    labels = {LABEL_REPLICA: "default/shop/web/1"}
    return {"State": state, "Labels": labels, "NetworkSettings": {"Networks": there}}


def table(path: Path, routes: list[str]) -> Path:
    """A file like /proc/net/route, from routes such as `0.0.0.0/0 eth0 192.0.2.1`."""

    def number(address: IPv4Address) -> str:
        return f"{int.from_bytes(address.packed, sys.byteorder):08X}"

    lines = ["Iface Destination Gateway Flags RefCnt Use Metric Mask"]
    for to, interface, *via in map(str.split, routes):
        start, mask = number(IPv4Network(to).network_address), number(IPv4Network(to).netmask)
        lines.append(
            f"{interface} {start} {number(IPv4Address(via[0] if via else 0))} 1 0 0 0 {mask}"
        )
    path.write_text("\n".join(lines))
    return path


def on(network: str, address: str = ADDRESS, **more: bool) -> LanAddress:
    return LanAddress(replica=WEB, network=network, address=address, **more)


@pytest.mark.parametrize(
    ("container", "addresses", "closed"),
    [
        (listed("web"), [], []),
        (listed("web lan"), [on("lan")], []),
        (listed("web wifi", ipv6="fd00::7"), [on("wifi"), on("wifi", "fd00::7")], []),
        (listed("web vlan"), [], []),  # it has no parent
        (listed("web web-closed"), [], ["web-closed"]),
        (listed("lan web-closed", "exited"), [], []),
    ],
)
def test_addresses_on_lans_and_closed_bridges_are_told(
    container: dict[str, Any], addresses: list[LanAddress], closed: list[str]
) -> None:
    networks = UnconnectedNetworks(ClusterNetworks(WithLans(), "cluster"))

    assert asyncio.run(networks.of([container])) == (
        tuple(addresses),
        tuple(ShutIn(replica=WEB, network=name) for name in closed),
    )


@pytest.mark.parametrize(
    ("routes", "is_cut_off"),
    [
        ([], True),
        (["0.0.0.0/0 eth0 192.0.2.1", "192.0.2.0/24 eth0"], True),
        (["192.0.2.0/24 eth0", "192.0.2.0/29 shim"], False),
        (["192.0.2.0/24 eth0", "192.0.2.8/29 shim"], True),
        (["0.0.0.0/0 eth0 198.51.100.1"], False),
        (None, False),
    ],
)
def test_a_container_without_a_bridge_is_cut_off_unless_another_route_leads_there(
    tmp_path: Path, routes: list[str] | None, *, is_cut_off: bool
) -> None:
    path = tmp_path / "route" if routes is None else table(tmp_path / "route", routes)
    networks = UnconnectedNetworks(ClusterNetworks(WithLans(), "cluster"), path)

    found = asyncio.run(networks.of([listed("lan")]))

    assert found == ((on("lan", lacks_bridge=True, is_cut_off=is_cut_off),), ())


def test_an_engine_that_does_not_answer_is_asked_again_until_the_network_is_known() -> None:
    engine = WithLans()
    networks = UnconnectedNetworks(ClusterNetworks(engine, "cluster"))
    found = []
    for engine.answers in (False, True, False):
        found.append(asyncio.run(networks.of([listed("web lan")]))[0])

    assert found == [(), (on("lan"),), (on("lan"),)]
