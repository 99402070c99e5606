"""A node whose kernel learns its IPv6 default route takes a network with IPv6, and keeps both."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from agent.runtime.containers.body import Owner
from agent.runtime.containers.networks import Networks
from agent.runtime.needed_addresses import NeededAddresses
from tests.agent.test_docker_networks import Refusing
from tests.agent.test_needed_addresses import ASKS_THE_ENGINE, LAN, refusal_of

DUAL = replace(LAN, enable_ipv6=True)
SETTINGS = "sys/net/ipv6/conf"
BEFORE = {"eth0.10": "1", "eth1": "1", "eth2": "2", "eth3": "0", "unrouted": "1"}


def a_node(folder: Path) -> NeededAddresses:
    route = f"{0:032x} 00 {0:032x} 00 fe80{1:028x} 400 1 0 00450003"
    files = {
        "net/ipv6_route": "\n".join(f"{route} {name}" for name in BEFORE if name != "unrouted"),
        f"{SETTINGS}/all/forwarding": "0",
        **{f"{SETTINGS}/{name}/accept_ra": value for name, value in BEFORE.items()},
    }
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True)
        (folder / name).write_text(content)
    return NeededAddresses("192.0.2.1", (), folder, sysctl_files=folder / "sysctl.d")


def settings_in(folder: Path) -> Mapping[str, str]:
    return {file.parent.name: file.read_text() for file in folder.glob(f"{SETTINGS}/*/accept_ra")}


def files_in(folder: Path) -> Mapping[str, list[str]]:
    return {file.name: file.read_text().splitlines()[1:] for file in folder.glob("sysctl.d/*")}


def test_interfaces_go_on_accepting_advertisements_also_after_a_boot(tmp_path: Path) -> None:
    assert refusal_of(DUAL, a_node(tmp_path)) == ASKS_THE_ENGINE
    assert settings_in(tmp_path) == BEFORE | {"eth0.10": "2", "eth1": "2"}
    assert files_in(tmp_path) == {
        "99-orb-accept-ra-eth0.10.conf": ["net.ipv6.conf.eth0/10.accept_ra=2"],
        "99-orb-accept-ra-eth1.conf": ["net.ipv6.conf.eth1.accept_ra=2"],
    }


def test_a_network_without_ipv6_changes_nothing(tmp_path: Path) -> None:
    assert refusal_of(LAN, a_node(tmp_path)) == ASKS_THE_ENGINE
    assert (settings_in(tmp_path), files_in(tmp_path)) == (BEFORE, {})


def test_a_reset_is_undone_unless_it_turns_advertisements_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def none_unused(_self: object) -> frozenset[str]:
        return frozenset()

    asked: list[str] = []
    monkeypatch.setattr("agent.runtime.advertisements._solicit", asked.append)
    known = "agent.runtime.containers.cluster_networks.ClusterNetworks"
    monkeypatch.setattr(f"{known}.unused", none_unused)
    networks = Networks(Refusing(), Owner("cluster", "n1"))
    networks.needed = a_node(tmp_path)
    refusal_of(DUAL, networks.needed)
    for name, value in (("eth0.10", "1"), ("eth1", "0")):
        (tmp_path / SETTINGS / name / "accept_ra").write_text(value)
    asyncio.run(networks.sweep())
    assert (settings_in(tmp_path), asked) == (BEFORE | {"eth0.10": "2", "eth1": "0"}, ["eth0.10"])
