"""The addresses of ended containers, which the engine gives to the next ones."""

import os
import socket
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import docker
import pytest

from agent.runtime.flows import Flow, forget_flows
from orb.bridge_options import BRIDGE_NAME
from orb.ids import TaskId
from orb.spec import Port, Protocol, PublishMode
from tests.cluster.harness import free_port
from tests.docker.test_docker_runtime import assignment, runtime

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root may change how the kernel asks"),
]


async def test_a_new_container_is_found_at_an_address_that_nobody_had(
    engine: docker.DockerClient, cluster: str
) -> None:
    """Packets to the ended container make the kernel ask for the address. In this test it asks only
    once, so only an announcement can answer."""

    def card(container: str) -> Any:
        (found,) = engine.api.inspect_container(container)["NetworkSettings"]["Networks"].values()
        return found

    async with runtime(cluster) as made:
        await made.start(assignment(1))
        former = card((await made.start(assignment(2, 2))).container_id)
        address, options = former["IPAddress"], engine.networks.get(former["NetworkID"]).attrs
        bridge = options["Options"][BRIDGE_NAME]
        await made.remove(TaskId(2))
        ask_once(bridge, address)
        before = neighbour(bridge, address)
        new = card((await made.start(assignment(3, 2))).container_id)
        after = neighbour(bridge, address)

    assert before == [address, "INCOMPLETE"]
    assert new["IPAddress"] == address
    assert after[:3] == [address, "lladdr", new["MacAddress"]]


async def test_a_client_that_has_sent_too_early_is_not_kept_from_a_udp_port(cluster: str) -> None:
    """The kernel treats all datagrams of a client like the first one, which found no container."""
    place, other = ("127.0.0.1", free_port()), ("127.0.0.1", free_port())
    port = Port(target=53, published=place[1], protocol=Protocol.UDP, mode=PublishMode.HOST)
    second = assignment(2, 2)
    async with runtime(cluster) as made:
        await made.start(assignment(1))  # the kernel follows flows once there are rules
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.sendto(b"early", place)
            client.sendto(b"early", other)
        before = flows_to(place, other)
        await made.start(replace(second, spec=replace(second.spec, ports=(port,))))
        assert (before, flows_to(place, other)) == ({place, other}, {other})


def flows_to(*places: tuple[str, int]) -> set[tuple[str, int]]:
    """Those of the places to which the kernel knows a flow of datagrams."""
    found: list[Flow] = []
    forget_flows(lambda flow: found.append(flow) is not None)
    return {one.asked for one in found if one.protocol == socket.IPPROTO_UDP} & set(places)


def ask_once(bridge: str, address: str) -> None:
    """Make the kernel ask for an address that it does not know."""
    Path(f"/proc/sys/net/ipv4/neigh/{bridge}/retrans_time_ms").write_text("600000")
    subprocess.run(["ip", "neigh", "flush", "dev", bridge], check=True)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as late:
        late.sendto(b"late", (address, 9))


def neighbour(bridge: str, address: str) -> list[str]:
    """What the kernel knows of an address on a bridge."""
    shown = subprocess.run(
        ["ip", "neigh", "show", address, "dev", bridge], capture_output=True, text=True, check=True
    )
    return shown.stdout.split()
