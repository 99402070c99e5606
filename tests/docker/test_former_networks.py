"""The agent uses the firewall of a container only when it must, and never that of the node."""

import asyncio
import os
import subprocess
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

import docker
import pytest

from agent.runtime.containers.body import LABEL_CLUSTER, LABEL_REPLICA, LABEL_SERVICES
from agent.runtime.containers.former_networks import CHAIN, CUT_OFF, TRIES_MAX, FormerNetworks
from agent.runtime.names import Resolver
from agent.runtime.task_files import Places
from tests.cluster.harness import patiently
from tests.docker.conftest import IMAGE

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(os.geteuid() != 0, reason="the firewalls of containers need root"),
]

OLD, NEW = "10.244.0.0/16", "10.245.0.0/16"


def a_container(
    engine: docker.DockerClient, cluster: str, *before: str, **options: Any
) -> Mapping[str, Any]:
    labels = {LABEL_CLUSTER: cluster, LABEL_REPLICA: "default/shop/web/1", LABEL_SERVICES: OLD}
    command = [*before, "sleep", "1000000"]
    made = engine.containers.run(IMAGE, command, labels=labels, detach=True, **options)
    return dict(engine.api.inspect_container(made.id))


async def start_agent(folder: Path, network: str, container: Mapping[str, Any]) -> None:
    places = Places(folder, None, former_networks=folder / "former-networks")
    await FormerNetworks(lambda: Resolver("", (), network), places).follow(container)


def rules_of(pid: int) -> list[str]:
    words = ("nsenter", f"--target={pid}", "--net", "iptables", "--wait", "-t", "nat", "-S")
    lines = subprocess.check_output(words, text=True).splitlines()
    return [line for line in lines if line.startswith(f"-A {CHAIN}")]


async def test_no_firewall_is_read_while_the_network_has_never_changed(
    tmp_path: Path, engine: docker.DockerClient, cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    container = a_container(engine, cluster)
    (tmp_path / "iptables").write_text(f"#!/bin/sh\n: > {tmp_path}/asked\n")
    (tmp_path / "iptables").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))

    await start_agent(tmp_path, OLD, container)

    assert not (tmp_path / "asked").exists()


async def test_the_next_agent_undoes_the_rules(
    tmp_path: Path, engine: docker.DockerClient, cluster: str
) -> None:
    container = a_container(engine, cluster)
    for network, former in ((NEW, OLD), (OLD, NEW)):
        await start_agent(tmp_path, network, container)
        rule = f"-A {CHAIN} -d {former} -j NETMAP --to {network}"
        assert rules_of(container["State"]["Pid"]) == [rule]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("failures", [1, TRIES_MAX + 1])
async def test_rules_that_cannot_be_undone_are_a_trouble_until_the_firewall_works(
    tmp_path: Path,
    engine: docker.DockerClient,
    cluster: str,
    monkeypatch: pytest.MonkeyPatch,
    *,
    failures: int,
    restarts: bool,
) -> None:
    container, networks = a_container(engine, cluster), [NEW]
    places = Places(tmp_path, None, former_networks=tmp_path / "former-networks")
    new_agent = partial(FormerNetworks, lambda: Resolver("", (), networks[-1]), places)
    former = new_agent()
    await former.follow(container)
    networks.append(OLD)
    former = new_agent() if restarts else former
    with monkeypatch.context() as patch:
        patch.setenv("PATH", str(tmp_path))
        for _ in range(failures):
            await former.follow(container)
    told = former.trouble

    await former.follow(container)

    remedy = "run `orbctl restart shop -e default`"
    assert (told, former.trouble) == (f"containers of shop.web {CUT_OFF}; {remedy}", "")
    assert rules_of(container["State"]["Pid"]) == [f"-A {CHAIN} -d {NEW} -j NETMAP --to {OLD}"]


async def test_a_failing_firewall_is_no_trouble_for_a_container_that_never_had_rules(
    tmp_path: Path, engine: docker.DockerClient, cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    await start_agent(tmp_path, NEW, a_container(engine, cluster))
    places = Places(tmp_path, None, former_networks=tmp_path / "former-networks")
    former = FormerNetworks(lambda: Resolver("", (), OLD), places)
    monkeypatch.setenv("PATH", str(tmp_path))

    await former.follow(a_container(engine, cluster))

    assert former.trouble == ""


async def test_a_container_that_has_entered_the_network_of_its_node_brings_no_rules_there(
    tmp_path: Path, engine: docker.DockerClient, cluster: str
) -> None:
    enter = ("nsenter", "-t", str(os.getpid()), "-n")
    rights = ["SYS_ADMIN", "SYS_PTRACE"]
    container = a_container(engine, cluster, *enter, pid_mode="host", cap_add=rights)
    network = Path(f"/proc/{container['State']['Pid']}/ns/net")

    async def has_entered() -> bool:
        return await asyncio.to_thread(network.samefile, "/proc/self/ns/net")

    await patiently(has_entered)
    await start_agent(tmp_path, NEW, container)

    assert rules_of(os.getpid()) == []
