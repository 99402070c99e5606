"""A small cluster: machine N has the block 10.234.N.0/24, with a subnet for the apps shop and news.

Its tasks of shop and news have the addresses 10.234.N.34 and 10.234.N.66.
"""

import secrets
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from agent.mesh.plan import Backend, Peer, Plan, Service, Way, Zone

CLUSTER = "0123456789abcdef"
RANGE = IPv4Network("10.234.0.0/16")
SERVICES = IPv4Network("10.235.0.0/16")
SHOP = IPv4Address("10.235.0.2")
"""A service of the app shop. That of news is the next one."""
NEWS = IPv4Address("10.235.0.3")


def another_cluster() -> str:
    """One that no other test has: a machine has one `Mesh` for each cluster."""
    return secrets.token_hex(8)


def shop_task(number: int) -> IPv4Address:
    """The container of shop on a machine."""
    return IPv4Address(f"10.234.{number}.34")


def news_task(number: int) -> IPv4Address:
    """The container of news on a machine."""
    return IPv4Address(f"10.234.{number}.66")


def a_peer(number: int, key: str = "", **changes: Any) -> Peer:
    """Machine *number*, as others see it."""
    return Peer(
        **{
            "name": f"n{number}",
            "endpoint": IPv4Address(f"192.0.2.{number}"),
            "key": key,
            "address": IPv4Address(f"10.234.{number}.1"),
            "blocks": (IPv4Network(f"10.234.{number}.0/24"),),
            **changes,
        }
    )


def a_zone(name: str, numbers: Iterable[int], first: int, **changes: Any) -> Zone:
    """A network with a subnet on each of these machines, which begins at *first* of the block."""
    subnets = tuple(IPv4Network(f"10.234.{number}.{first}/27") for number in numbers)
    return Zone(name=name, subnets=subnets, **changes)


def a_service(address: IPv4Address, zone: str, *tasks: IPv4Address, **changes: Any) -> Service:
    """One that the kernel balances over these tasks."""
    backends = tuple(Backend(address=task) for task in tasks)
    said = {"zones": (zone,), "by_kernel": True, "backends": backends, **changes}
    return Service(address=address, **said)


def a_plan(number: int, peers: Iterable[Peer] = (), **changes: Any) -> Plan:
    """The plan of a machine that knows these peers."""
    own, known = a_peer(number), tuple(peer for peer in peers if peer.name != f"n{number}")
    numbers = sorted({number, *(int(peer.name[1:]) for peer in known)})
    return Plan(
        **{
            "cluster": CLUSTER,
            "version": 1,
            "way": Way.WIREGUARD,
            "ranges": (RANGE,),
            "service_range": SERVICES,
            "address": own.address,
            "blocks": own.blocks,
            "peers": known,
            "zones": (a_zone("shop", numbers, 32), a_zone("news", numbers, 64)),
            "services": (
                a_service(SHOP, "shop", *map(shop_task, numbers)),
                a_service(NEWS, "news", *map(news_task, numbers)),
            ),
            **changes,
        }
    )
