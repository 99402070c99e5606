"""Announces the addresses of new containers on their networks, by ARP (RFC 5227).

An engine gives the address of an ended container to the next one. If another program still sends to
the ended one, the kernel asks for the address for 3 s. Then it drops all packets that wait for the
answer, also those of connections to the new container: they fail with "No route to host". An
announcement answers at once. Docker 28 and newer send one too.

The kernel must also learn of a container with a UDP port in host mode. A client that has sent while
no container had the port would miss the new one for as long as it keeps sending, as a VPN does.
"""

import asyncio
import contextlib
import socket
from collections.abc import Collection, Mapping
from functools import partial
from ipaddress import IPv4Address
from typing import Any, Final

from agent.runtime.base import Running
from agent.runtime.containers.network_namespaces import within
from agent.runtime.docker_endpoints import networks_of
from agent.runtime.flows import Flow, forget_flows

ETHERNET_ARP: Final = 0x0806
EVERYBODY: Final = b"\xff" * 6
_REQUEST: Final = bytes.fromhex("0001 0800 06 04 0001")
"""The header of an ARP request for an IPv4 address over Ethernet."""


async def announce(inspected: Mapping[str, Any], known: Running | None) -> None:
    """Announce the addresses of a running container, unless it was already *known* with the same
    first process. Without the permission nothing is sent."""
    if known is not None and known.pid == inspected["State"]["Pid"]:
        return
    networks = networks_of(inspected).values()
    addresses = {
        bytes.fromhex(each["MacAddress"].replace(":", "")): IPv4Address(each["IPAddress"])
        for each in networks
        if each.get("IPAddress") and each.get("MacAddress")
    }
    if addresses:
        with contextlib.suppress(OSError):
            within(inspected["State"]["Pid"], inspected["Id"], partial(_send, addresses))
    ports = {
        int(place["HostPort"])
        for key, places in (inspected["HostConfig"].get("PortBindings") or {}).items()
        for place in places or ()
        if key.endswith("/udp") and place["HostPort"].isdecimal()
    }
    if addresses and ports:
        with contextlib.suppress(OSError):
            await asyncio.to_thread(forget_flows, partial(_ends_at_node, ports))


def _ends_at_node(ports: Collection[int], flow: Flow) -> bool:
    """Whether datagrams to one of these ports of this machine are not passed on."""
    address, port = flow.asked
    if flow.protocol != socket.IPPROTO_UDP or port not in ports or flow.reached != flow.asked:
        return False
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind((address, 0))  # only an address of this machine can be bound
        return True
    return False


def announcement(hardware: bytes, address: IPv4Address) -> bytes:
    """An ARP request for the sender's own address: all who know the address, or wait for it, take
    the sender's hardware address."""
    return _REQUEST + hardware + address.packed + bytes(6) + address.packed


def _send(addresses: Mapping[bytes, IPv4Address]) -> None:
    """Send from each interface that has one of these hardware addresses."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as link:
        for _, card in socket.if_nameindex():
            link.bind((card, 0))
            hardware = link.getsockname()[4]
            if address := addresses.get(hardware):
                to = (card, ETHERNET_ARP, 0, 0, EVERYBODY)
                link.sendto(announcement(hardware, address), to)
