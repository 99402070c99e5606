"""Routes to Orb's addresses hide no other route of a container, and reach no other namespace."""

import os
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from agent.runtime.containers import service_routes
from agent.runtime.containers.network_namespaces import within
from agent.runtime.containers.service_routes import Bridge, Route, have_routes, missing

SERVICES, CONTAINERS = "10.210.0.0/16", "10.216.0.0/13"
GATEWAY = IPv4Address("10.216.0.33")


@pytest.mark.parametrize(
    ("there", "added"),
    [
        ("192.0.2.0/24", [SERVICES, CONTAINERS]),
        ("0.0.0.0/1 128.0.0.0/1", [SERVICES, CONTAINERS]),
        ("10.217.0.0/24", [SERVICES, CONTAINERS]),
        ("10.210.7.0/24", [CONTAINERS]),
        ("10.0.0.0/8", []),
        (SERVICES, [CONTAINERS]),
        (f"{SERVICES} {CONTAINERS}", []),
    ],
)
def test_only_missing_routes_that_hide_no_other_are_added(there: str, added: list[str]) -> None:
    targets = ("0.0.0.0/0", "10.216.0.32/27", *there.split())
    found = [Route(IPv4Network(target), IPv4Address(0)) for target in targets]
    routes = missing(found, GATEWAY, IPv4Network(SERVICES), [IPv4Network(CONTAINERS)])
    assert [str(route.target) for route in routes] == added


@pytest.mark.parametrize("pid", [0, os.getpid()], ids=["ended", "reused"])
def test_the_namespace_of_another_process_is_not_entered(pid: int) -> None:
    calls: list[int] = []
    with pytest.raises(OSError, match=str(pid)):
        within(pid, "c" * 64, lambda: calls.append(pid))
    assert calls == []


@pytest.mark.parametrize(("count", "added"), [(1_000, [SERVICES]), (1_001, [])])
def test_the_table_of_a_router_is_left_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int, added: list[str]
) -> None:
    table = tmp_path / "route"
    table.write_text("Iface\n" + "eth0 C00000C0 00000000 0001 0 0 0 FFFFFFFF 0 0 0\n" * count)
    targets: list[str] = []
    monkeypatch.setattr(service_routes, "_TABLE", table)
    monkeypatch.setattr(service_routes, "_add", lambda route, _: targets.append(str(route.target)))
    assert have_routes([Bridge(GATEWAY + 1, GATEWAY)], IPv4Network(SERVICES), ())
    assert targets == added
