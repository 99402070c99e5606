"""New blocks do not hide servers that only the default route leads to."""

from pathlib import Path

import pytest

from agent.config import AgentConfig, ProxyKind
from agent.network.setup import make
from agent.reporter import Reporter
from orb.clock import SystemClock
from orb.config_kinds import Address


def test_a_node_reports_the_ipv4_addresses_of_its_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.network.setup.reached", tuple)
    hosts = ("10.216.0.5", "127.0.0.1", "2001:db8::1", "s1.example.com")
    servers = tuple(Address(host, 7400) for host in hosts)
    config = AgentConfig(name="n1", servers=servers, data=tmp_path, proxy=ProxyKind.OFF)
    blocks = make(config, SystemClock(), Reporter(), "mark", None).blocks
    blocks.ask()
    assert blocks.routed == ("10.216.0.5/32", "127.0.0.1/32")
