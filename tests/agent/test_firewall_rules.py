"""Rules of the firewall that other programs sweep out."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.firewall_rules import (
    APART,
    CHECK_SECONDS,
    NOT_FORWARDED,
    OUTDATED,
    REMEDY,
    Bridge,
    Rules,
    bridges_in,
    lacks_address,
)
from agent.runtime.containers.host_binding import EVERYWHERE, OPTION, wider_ports
from agent.runtime.containers.network_names import LABEL_WALL, wall
from agent.runtime.containers.networks import Networks
from agent.runtime.firewall import Firewall
from agent.runtime.surroundings import Surroundings
from orb.ids import ServiceKey
from orb.routes import Listen
from tests.agent.network.builders import a_route
from tests.agent.test_docker_tasks import OWNER, Listed, Listing, listed
from tests.agent.test_openings import a_running
from tests.virtual_time import run

ENGINE = """*filter
:FORWARD ACCEPT [0:0]
:DOCKER - [0:0]
:DOCKER-USER - [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -j DOCKER
COMMIT
*nat
:DOCKER - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A POSTROUTING -s 10.234.0.0/24 ! -o orb-1 -j MASQUERADE
COMMIT
"""
SHOP = {
    "Id": "shop",
    "Driver": "bridge",
    "Options": {"com.docker.network.bridge.name": "orb-1"},
    "IPAM": {"Config": [{"Subnet": "10.234.0.0/24"}]},
    "Labels": {},
}


class Saved:
    """A firewall with these rules."""

    def __init__(self, text: str) -> None:
        self.text = text

    async def saved(self) -> str:
        return self.text


class Known:
    """The networks of the engine; remembers for which rules they were closed."""

    def __init__(self, engine: str = "") -> None:
        self.closed: list[str] = []
        self.engine = engine

    async def backend(self) -> str:
        return self.engine

    async def listed(self) -> Sequence[Mapping[str, Any]]:
        return [SHOP]

    async def close(self, networks: Iterable[Mapping[str, Any]], saved: str) -> None:
        assert list(networks) == [SHOP]
        self.closed.append(saved)


def without(*words: str) -> str:
    """The rules without those that contain one of the words; chains stay."""
    lines = ENGINE.splitlines()
    return "\n".join(line for line in lines if not any(word in line for word in words))


def a_container(network: str = "shop", address: str = "192.0.2.1") -> dict[str, Any]:
    """One with a port that is published at that address, and one that is not."""
    published = {"IP": address, "PrivatePort": 80, "PublicPort": 32_768, "Type": "tcp"}
    return {
        "Id": "c0ffee",
        "State": "running",
        "Ports": [published, {"PrivatePort": 81, "Type": "tcp"}],
        "NetworkSettings": {"Networks": {"n": {"NetworkID": network, "IPAddress": "10.234.0.2"}}},
    }


def leading(*targets: str, address: str = "-d 192.0.2.1/32 ") -> str:
    """The engine's rules, with some that lead the published port to these places."""
    match = f"-A DOCKER {address}! -i orb-1 -p tcp -m tcp --dport 32768"
    return ENGINE + "".join(f"{match} -j DNAT --to-destination {to}\n" for to in targets)


def troubles(
    folder: Path,
    *texts: str,
    engine: str = "",
    containers: Sequence[Mapping[str, Any]] = (),
) -> list[str]:
    """What is told after each check, while the firewall has these rules one after the other."""
    (folder / "orb-1").mkdir(exist_ok=True)

    async def main() -> list[str]:
        firewall, told = Saved(""), []
        rules = Rules(firewall, Known(engine), None, None, folder, folder / "forward")
        for firewall.text in texts:
            await rules.check(containers, [replace(a_running(), container_id="c0ffee")])
            told.append(rules.trouble)
            await asyncio.sleep(CHECK_SECONDS)
        return told

    return run(main())


def test_missing_rules_of_the_engine_are_told_with_the_remedy_until_they_are_back(
    tmp_path: Path,
) -> None:
    cut = "the firewall lacks rules of the Docker Engine: containers on 10.234.0.0/24 reach no"
    swept = without("MASQUERADE")

    told = troubles(tmp_path, ENGINE, swept, swept, ENGINE)

    assert told == ["", "", f"{cut} other machine; {REMEDY}", ""]


def test_a_flush_of_all_chains_and_a_reload_that_leaves_none_are_told(tmp_path: Path) -> None:
    flushed = without("-A")

    assert all(troubles(tmp_path, flushed, flushed)[1:])
    assert all(troubles(tmp_path, ENGINE, "", "")[2:])


@pytest.mark.parametrize(
    "targets", [(), ("10.234.0.3:80",), ("10.234.0.2:81",), ("10.234.0.3:80", "10.234.0.2:80")]
)
def test_a_port_that_restored_rules_lead_elsewhere_is_told(
    tmp_path: Path, targets: tuple[str, ...]
) -> None:
    right, old = leading("10.234.0.2:80"), leading(*targets)

    told = troubles(tmp_path, right, old, old, right, containers=[a_container()])

    assert told == ["", "", f"{OUTDATED}; {REMEDY}", ""]


@pytest.mark.parametrize(
    ("saved", "container"),
    [
        (leading("10.234.0.2:80", address=""), a_container(address=EVERYWHERE)),
        (leading("172.18.0.3:80"), a_container(network="an overlay")),
        (ENGINE, a_container(address="::")),
        (ENGINE, {**a_container(), "State": "exited"}),
        ("", a_container()),
    ],
)
def test_ports_that_need_no_other_rule_are_no_problem(
    tmp_path: Path, saved: str, container: Mapping[str, Any]
) -> None:
    assert troubles(tmp_path, saved, saved, containers=[container]) == ["", ""]


@pytest.mark.parametrize("is_shown", [True, False])
def test_a_container_whose_rules_the_engine_is_removing_is_no_problem(
    tmp_path: Path, *, is_shown: bool
) -> None:
    class Removing(Listing):
        def inspect(self, identity: str) -> Any:
            if not is_shown:
                raise RuntimeFailure("it takes too long", temporary=True)
            return super().inspect(identity)

    async def main() -> str:
        runtime = Listed(Removing({**listed("c0ffee", 10), **a_container()}))
        runtime._rules = Rules(Saved(ENGINE), Known(), None, None, tmp_path, tmp_path / "forward")
        for _ in range(2):
            await runtime.list()
            await asyncio.sleep(CHECK_SECONDS)
        return runtime.trouble

    (tmp_path / "orb-1").mkdir()

    assert run(main()) == f"{OUTDATED}; {REMEDY}" * is_shown


@pytest.mark.parametrize(
    ("binding", "host_ip", "is_told"),
    [
        ("127.0.0.1", "", True),
        ("127.0.0.1", "127.0.0.1", False),
        ("127.0.0.1", EVERYWHERE, False),
        (EVERYWHERE, "", False),
    ],
)
@pytest.mark.parametrize(("protocol", "suffix"), [("tcp", ""), ("udp", "/udp")])
def test_a_port_that_the_engine_would_keep_on_one_address_is_told(
    binding: str, host_ip: str, protocol: str, suffix: str, *, is_told: bool
) -> None:
    container = {**a_container(), "Labels": {LABEL_REPLICA: "default/shop/db/1"}}
    network = {**SHOP, "Options": {OPTION: binding}}
    published = Listen(target=5432, protocol=protocol, published=5433, host_ip=host_ip)
    listens = (published, Listen(target=9187))
    routes = {ServiceKey("default", "shop", "db"): a_route("db", listens=listens)}
    warning = (
        "port 5433 of shop.db ignores `host_binding_ipv4`, and may be open to other machines: "
        f"write `127.0.0.1:5433:5432{suffix}` in the manifest; to keep it open, give its networks "
        "`driver_opts: {com.docker.network.bridge.host_binding_ipv4: 0.0.0.0}`"
    )

    assert list(wider_ports([container], [network], routes.get)) == [warning] * is_told


@pytest.mark.parametrize(
    ("binding", "address", "is_told"),
    [
        ("127.0.0.1", EVERYWHERE, True),
        ("127.0.0.1", "127.0.0.1", False),
        ("127.0.0.1", "192.0.2.1", False),
        (EVERYWHERE, EVERYWHERE, False),
    ],
)
def test_such_a_port_in_host_mode_is_told(binding: str, address: str, *, is_told: bool) -> None:
    port = {"IP": address, "PrivatePort": 5432, "PublicPort": 5433, "Type": "tcp"}
    container = {**a_container(), "Ports": [port], "Labels": {LABEL_REPLICA: "default/shop/db/1"}}
    network = {**SHOP, "Options": {OPTION: binding}}
    warning = (
        "port 5433 of shop.db ignores `host_binding_ipv4`, and may be open to other machines: "
        "write `host_ip: 127.0.0.1` in the manifest; to keep it open, give its networks "
        "`driver_opts: {com.docker.network.bridge.host_binding_ipv4: 0.0.0.0}`"
    )

    assert list(wider_ports([container], [network], lambda _: None)) == [warning] * is_told


@pytest.mark.parametrize("settings", [None, {"Networks": None}])
def test_a_container_that_is_listed_without_networks_ends_no_check(
    tmp_path: Path, settings: Mapping[str, None] | None
) -> None:
    containers = [{**a_container(), "NetworkSettings": settings}]
    narrow = {**SHOP, "Options": {OPTION: "127.0.0.1"}}

    assert troubles(tmp_path, ENGINE, containers=containers) == [""]
    assert list(wider_ports(containers, [narrow], lambda _: None)) == []


@pytest.mark.parametrize(
    ("checked", "is_told"),
    [("-p tcp -m tcp --dport 543 ", True), ("-p tcp -m tcp --dport 5433 ", False), ("", False)],
)
def test_such_a_port_on_an_external_network_is_told(checked: str, *, is_told: bool) -> None:
    async def with_ids(identities: Sequence[str]) -> Sequence[Mapping[str, Any]]:
        return [{"Id": one, "Options": {OPTION: "127.0.0.1"}} for one in identities]

    saved = Saved(f"{ENGINE}-A INPUT {checked}-m comment --comment orb-checked\n")
    rules = Rules(saved, Known(), None)
    rules.with_ids = with_ids
    container = {**a_container("bridge"), "Labels": {LABEL_REPLICA: "default/shop/db/1"}}
    route = a_route("db", listens=[Listen(target=5432, published=5433)])

    run(rules.check([container], routes=lambda _: route))

    assert rules.wider == is_told * (
        "port 5433 of shop.db ignores `host_binding_ipv4`, and may be open to other machines: "
        "write `127.0.0.1:5433:5432` in the manifest; to keep it open, run `iptables -I INPUT -p "
        "tcp --dport 5433 -m comment --comment orb-checked`"
    )


def test_such_a_port_hides_no_other_problem() -> None:
    runtime = Listed(Listing())
    runtime._rules = rules = Rules(Saved(ENGINE), Known(), None)
    rules.wider, runtime._differing = "a port is open", "a network differs"

    assert runtime.trouble == "a network differs; also, a port is open"


def test_a_kernel_that_forwards_no_packets_is_told(tmp_path: Path) -> None:
    (tmp_path / "forward").write_text("0\n")
    assert troubles(tmp_path, ENGINE) == [NOT_FORWARDED]
    (tmp_path / "forward").write_text("1\n")
    assert troubles(tmp_path, ENGINE) == [""]


def test_a_bridge_that_is_down_is_told(tmp_path: Path) -> None:
    flags = tmp_path / "orb-1" / "flags"
    flags.parent.mkdir()
    flags.write_text("0x1002\n")
    down = f"the bridge orb-1 is down: its containers reach nothing; {REMEDY}"
    assert troubles(tmp_path, ENGINE, ENGINE) == ["", down]
    flags.write_text("0x1003\n")
    assert troubles(tmp_path, ENGINE, ENGINE) == ["", ""]


def test_a_bridge_that_has_lost_its_address_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.runtime.containers.firewall_rules.lacks_address", "orb-1".__eq__)
    lost = (
        "the bridge orb-1 has lost its address, as after `nmcli networking off`: its containers "
        "are cut off; reboot the machine: with `live-restore`, a restart of the engine does not "
        "connect them again"
    )
    assert troubles(tmp_path, ENGINE, ENGINE) == ["", lost]


def test_bridges_of_the_container_network_are_checked_but_need_no_rules_of_the_engine() -> None:
    options = {
        "com.docker.network.bridge.name": "orb-1",
        "com.docker.network.bridge.enable_ip_masquerade": "false",
    }
    found = bridges_in([{**SHOP, "Options": options}])
    assert list(found) == [Bridge("orb-1", (), needs_address=True)]


def test_a_bridge_may_be_meant_to_have_no_address() -> None:
    name = "com.docker.network.bridge.name"
    options = {name: "orb-1", "com.docker.network.bridge.inhibit_ipv4": "true"}
    networks = (SHOP, {**SHOP, "Options": options}, {**SHOP, "IPAM": {}})
    assert [one.needs_address for one in bridges_in(networks)] == [True, False, False]
    assert [lacks_address(name) for name in ("lo", "deleted")] == [False, False]


def test_an_engine_that_leaves_the_firewall_alone_is_no_problem(tmp_path: Path) -> None:
    assert troubles(tmp_path, "", "", "") == ["", "", ""]


def test_an_engine_that_keeps_its_rules_elsewhere_is_told(tmp_path: Path) -> None:
    assert troubles(tmp_path, "", engine="nftables") == [APART]
    assert troubles(tmp_path, ENGINE, engine="iptables") == [""]


def test_a_network_on_another_machine_is_no_problem(tmp_path: Path) -> None:
    assert troubles(tmp_path / "..", ENGINE, without("10.234"), without("10.234"))[0] == ""


class Written(Firewall):
    """Remembers the rules it was given."""

    def __init__(self) -> None:
        self.rules: list[tuple[str, ...]] = []

    async def have_forwarding(self, *rule: str) -> None:
        self.rules.append(rule)


def test_an_internal_network_is_closed_again_where_its_rule_or_the_way_to_it_is_missing() -> None:
    closed = {**SHOP, "Labels": {LABEL_WALL: "orb-1"}}
    rule = f"-A DOCKER-USER {' '.join(wall('orb-1'))}\n"

    def put(saved: str) -> list[tuple[str, ...]]:
        firewall = Written()
        networks = Networks(Listing(), OWNER, firewall, Surroundings().ranges)
        run(networks.close([SHOP, closed], saved))
        return firewall.rules

    assert put(ENGINE + rule) == []
    assert put(ENGINE) == [wall("orb-1")]
    assert put(without("-A FORWARD") + "\n" + rule) == [wall("orb-1")]
    first = "-A FORWARD -j DOCKER-ISOLATION-STAGE-1\n-A FORWARD -j DOCKER-USER"
    assert put(ENGINE.replace("-A FORWARD -j DOCKER-USER", first) + rule) == [wall("orb-1")]
