"""A network outside of the container network that has grown by a further part."""

import asyncio
import os
from typing import Any

import docker
import pytest

from agent.runtime.containers.body import LABEL_CLUSTER
from agent.runtime.containers.network_names import bridge, part_name
from agent.runtime.containers.segments import drop_ways, open_ways, ways_between
from agent.runtime.firewall import Firewall, as_saved
from orb.bridge_options import BRIDGE_NAME
from tests.docker.conftest import IMAGE

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(os.geteuid() != 0, reason="the firewall needs root"),
]


async def test_the_containers_of_two_parts_reach_each_other(
    engine: docker.DockerClient, cluster: str
) -> None:
    """Docker 28 and newer also drop their packets in the table `raw`."""
    labels, names = {LABEL_CLUSTER: cluster}, [part_name(cluster, part) for part in (0, 1)]
    for name in names:
        engine.networks.create(name, options={BRIDGE_NAME: bridge(name)}, labels=labels)
    parts: list[Any] = engine.api.networks(filters={"label": f"{LABEL_CLUSTER}={cluster}"})
    serving = ["sh", "-c", "echo here > /tmp/index.html; exec httpd -f -p 6000 -h /tmp"]
    caller, server = (
        engine.containers.run(IMAGE, serving, network=name, labels=labels, detach=True)
        for name in names
    )
    server.reload()
    address = server.attrs["NetworkSettings"]["Networks"][names[1]]["IPAddress"]
    asking = f"for _ in 1 2 3; do timeout 5 wget -qO- {address}:6000 && break; sleep 1; done"
    firewall, lines = Firewall(), [as_saved(*way) for way in ways_between(parts)]

    await open_ways(firewall, parts)
    answer = await asyncio.to_thread(caller.exec_run, ["sh", "-c", asking])
    opened = await firewall.saved()
    await drop_ways(firewall, parts, parts[1])
    closed = await firewall.saved()

    assert answer.output == b"here\n"
    assert [(line in opened, line in closed) for line in lines] == [(True, False)] * 4
