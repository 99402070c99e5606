"""A node whose containers need a proxy says that it has none."""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.config import AgentConfig, ProxyKind
from agent.network.base import NoNetwork
from agent.network.proxy.haproxy import Haproxy
from agent.network.setup import NO_PROXY, PROXY_FOLDER, ROUTES_FILE, Made, make
from agent.network.store import DiskRoutes
from agent.reporter import Reporter
from agent.runtime.containers.body import Owner
from agent.runtime.containers.callers import Callers
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from orb.clock import SystemClock
from tests.agent.network.builders import a_table

OUTWARD = "192.0.2.1"


def a_node(data: Path, proxy: ProxyKind = ProxyKind.AUTO, *, containers: bool = True) -> Made:
    """One that has found no proxy."""
    config = AgentConfig(name="n1", servers=(), data=data, proxy=proxy)
    made = make(config, SystemClock(), Reporter(), "mark", None)
    if made.services and containers:
        engine = Engine("unix:///nowhere")
        made.services.callers = Callers(engine, Owner("mark", "n1"), Images(engine))
    return made


def test_it_is_a_problem_until_the_proxy_is_installed(tmp_path: Path) -> None:
    network = NoNetwork()
    made = replace(a_node(tmp_path), network=network)
    assert made.trouble(OUTWARD) == NO_PROXY
    network.proxy = "haproxy 2.6.12"
    assert made.trouble(OUTWARD) == ""


@pytest.mark.parametrize("ip", ["127.0.0.1", "::1"])
def test_a_cluster_on_one_machine_only_misses_a_proxy_that_it_had(tmp_path: Path, ip: str) -> None:
    assert a_node(tmp_path).trouble(ip) == ""
    DiskRoutes(tmp_path / PROXY_FOLDER / ROUTES_FILE).keep(a_table())
    assert a_node(tmp_path).trouble(ip) == NO_PROXY


def test_nodes_that_need_no_proxy_have_no_problem(tmp_path: Path) -> None:
    assert a_node(tmp_path, ProxyKind.OFF).trouble(OUTWARD) == ""
    assert a_node(tmp_path, containers=False).trouble(OUTWARD) == ""


async def test_one_that_is_too_old_counts_as_missing_until_it_is_upgraded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Containers would otherwise ask a DNS server that never learns of a service."""
    monkeypatch.setenv("PATH", str(tmp_path))
    program, proxy, found = tmp_path / "haproxy", Haproxy(tmp_path / "proxy", SystemClock(), ""), []
    for version in ("1.8.27-493ce0b", "2.4.22-f8e3218", "2.6.12-1", "3.3-dev1", "2.4.1"):
        program.write_text(f"#!/bin/sh\necho HAProxy version {version} 2023/12/23\n")
        program.chmod(0o755)
        found.append(await proxy.find())
    assert found == ["", "", "haproxy 2.6.12", "haproxy 3.3", "haproxy 2.4.1"]
