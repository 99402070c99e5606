"""Ports that nobody has named: found by looking, and where the node leads to them."""

import asyncio
import cProfile
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.host_config import (
    ENGINE_MAX,
    at_all_addresses,
    bindings,
    bound_ports,
    by_engine,
    remark_on_ipv6,
)
from agent.runtime.containers.listeners import ports_in
from agent.runtime.containers.open_ports import PORTS, Opening, Openings, chain_of, rules
from agent.runtime.firewall import Firewall
from agent.runtime.zones import HIDDEN, LABEL_ZONE, Zones
from orb.ids import TaskId
from orb.spec import Port, Protocol, PublishMode
from orb.work import BoundPort
from tests.agent.builders import an_assignment
from tests.sharing import alone_with


@pytest.fixture(autouse=True)
def _alone() -> Iterator[None]:
    """All tests choose the same ports of this machine, and one of them listens there."""
    with alone_with("openings"):
        yield


def told(port: int, address: str, state: int = 10) -> bytes:
    """A socket as the kernel tells it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    packed = socket.inet_pton(family, address)
    body = struct.pack("!BBBBHH", family, state, 0, 0, port, 0) + packed.ljust(60, b"\0")
    return struct.pack("=IHHII", 16 + len(body), 20, 2, 1, 0) + body


def test_only_what_is_open_to_others_and_chosen_by_somebody_is_found() -> None:
    answer = [
        told(8080, "0.0.0.0"),  # noqa: S104 - nothing is bound
        told(5432, "127.0.0.1"),
        told(53, "127.0.0.11"),
        told(80, "172.18.0.2"),
        told(40_000, "0.0.0.0"),  # noqa: S104
        told(5000, "::"),
        told(5001, "::1"),
        told(5002, "::ffff:127.0.0.1"),
    ]
    assert list(ports_in(b"".join(answer))) == [8080, 80, 5000]


INSPECTED = {
    "State": {"Pid": 77},
    "Config": {"ExposedPorts": {"80/tcp": {}, "53/udp": {}}},
    "NetworkSettings": {"Networks": {"shop": {"IPAddress": "172.18.0.4"}}},
}


class FakeKernel:
    """What the containers listen at."""

    def __init__(self, *ports: int) -> None:
        self.ports, self.is_readable = ports, True

    def sees(self, _container: str) -> bool:
        return self.is_readable

    def listening(self, pid: int, container: str) -> tuple[int, ...]:
        assert (pid, container) == (77, "c0ffee")
        return self.ports

    def forget(self, container: str) -> None: ...


def a_running(*ports: BoundPort, running: bool = True) -> Running:
    return Running(
        task=TaskId(1), container_id="c0ffee", started=True, running=running, ports=ports
    )


def openings(address: str, kernel: FakeKernel) -> Openings:
    return Openings(Owner("feed", "n1"), address, Firewall(), kernel)


def test_a_port_that_nobody_has_named_is_found_while_somebody_listens() -> None:
    kernel = FakeKernel(80, 5000)
    here = openings("127.0.0.1", kernel)
    named = BoundPort(container=80, host=40_000, address="127.0.0.1")
    found = BoundPort(container=5000, host=5000, address="172.18.0.4")
    assert here.look(INSPECTED, a_running(named)).ports == (named, found)
    assert not here.have_changed

    kernel.ports = (80,)
    assert here.have_changed
    assert here.look(INSPECTED, a_running(named)).ports == (named,)

    kernel.ports = (80, 5000)
    ended = a_running(running=False)
    assert here.look(INSPECTED, ended) == ended
    assert not here.have_changed


def test_other_nodes_reach_it_at_a_port_that_stays_the_same() -> None:
    first, again = (
        openings("10.0.0.1", FakeKernel(5000, 5001)).look(INSPECTED, a_running()).ports
        for _ in range(2)
    )
    assert first == again
    assert [(port.container, port.address) for port in first] == [
        (80, "10.0.0.1"),  # it is named, and its engine has not published it
        (5000, "10.0.0.1"),
        (5001, "10.0.0.1"),
    ]
    assert len({port.host for port in first} & set(PORTS)) == 3


def test_a_port_of_the_node_at_which_a_program_listens_is_not_redirected() -> None:
    """Some brokers publish port 61616."""
    here = openings("10.0.0.1", FakeKernel(80))
    (before,) = here.look(INSPECTED, a_running()).ports
    with socket.create_server(("", before.host)):
        (now,) = here.look(INSPECTED, a_running()).ports
    with socket.socket() as calling:  # without a listener
        calling.bind(("127.0.0.1", before.host))
        assert here.look(INSPECTED, a_running()).ports == (before,)
    assert (now.host != before.host, now.host in PORTS) == (True, True)
    assert here.look(INSPECTED, a_running()).ports == (before,)


def test_a_listener_at_another_address_leaves_the_port_of_the_node_free() -> None:
    """For published ports from 28232 on, the proxy listens in this range at service addresses."""
    here = openings("10.0.0.1", FakeKernel(80))
    (before,) = here.look(INSPECTED, a_running()).ports
    with socket.create_server(("127.0.0.2", before.host)):
        assert here.look(INSPECTED, a_running()).ports == (before,)


def test_the_sockets_of_the_machine_are_read_once_for_all_ports_of_a_container() -> None:
    here = openings("10.0.0.1", FakeKernel(*range(80, 90)))
    used = [port.host for port in here.look(INSPECTED, a_running()).ports]
    with ExitStack() as stack, cProfile.Profile() as profile:
        for port in used:
            stack.enter_context(socket.create_server(("", port)))
        now = [port.host for port in here.look(INSPECTED, a_running()).ports]
    reads = [one.callcount for one in profile.getstats() if one.code is Path.read_text.__code__]
    assert (len({*used, *now}), reads) == (20, [2])  # the tables of IPv4 and IPv6


def test_ports_at_an_address_that_the_machine_has_lost_are_led_to_anew() -> None:
    """The engine keeps its own ports at the old address for as long as the container runs."""
    lost = BoundPort(container=80, host=32_768, address="192.0.2.1")
    udp = replace(lost, container=53, protocol="udp")
    seen = openings("10.0.0.1", FakeKernel(80)).look(INSPECTED, a_running(lost, udp))
    left, port = seen.ports
    # Another node may have a container of its own at 172.18.0.4.
    assert (left, "its port 53/udp answers at the former address" in seen.remark) == (udp, True)
    direct = replace(udp, direct="172.18.0.4")
    reached = openings("10.0.0.1", FakeKernel()).look(INSPECTED, a_running(direct))
    assert reached.ports[0] == replace(direct, address="172.18.0.4", host=53)
    assert reached.remark == ""
    assert (port.container, port.address, port.host in PORTS) == (80, "10.0.0.1", True)


def test_the_firewall_leads_to_them_and_lets_answers_come_back_by_the_node() -> None:
    assert rules("ORB-1", "10.0.0.1", [Opening("172.18.0.4", 5000, 61_001)]) == (
        "*nat\n"
        ":ORB-1 - [0:0]\n"
        ":ORB-1-BACK - [0:0]\n"
        "-A ORB-1 -d 10.0.0.1/32 -p tcp --dport 61001 -j DNAT --to-destination 172.18.0.4:5000\n"
        "-A ORB-1-BACK -d 172.18.0.4/32 -p tcp --dport 5000 -m conntrack --ctstate DNAT"
        " --ctorigdst 10.0.0.1 -j MASQUERADE\n"
        "COMMIT\n"
        "*filter\n"
        ":ORB-1 - [0:0]\n"
        "-A ORB-1 -d 172.18.0.4/32 -p tcp --dport 5000 -m conntrack --ctstate DNAT"
        " --ctorigdst 10.0.0.1 -j ACCEPT\n"
        "COMMIT\n"
    )


def test_rules_are_put_again_if_they_are_behind_those_of_the_engine_or_outdated() -> None:
    """An engine that restarts puts its own rules first. `iptables-restore` brings back saved ones,
    which may be as many."""

    class Remembering(Firewall):
        texts: tuple[str, ...] = ()

        async def put(self, text: str) -> None:
            self.texts += (text,)

        async def have(self, table: str, chain: str, *rule: str) -> None: ...

        async def have_forwarding(self, *rule: str) -> None: ...

    owner, firewall = Owner("feed", "n1"), Remembering()
    here, chain = Openings(owner, "10.0.0.1", firewall, FakeKernel()), chain_of(owner)
    here.look(INSPECTED, a_running())
    mine = [f"-A {chain}-BACK …", f"-A {chain} …", "-A FORWARD -j DOCKER-USER"]
    jump, engine = f"-A FORWARD -j {chain}", "-A FORWARD -j DOCKER-ISOLATION-STAGE-1"
    mine += [f"-A {place} -j {chain}" for place in ("PREROUTING", "OUTPUT", "POSTROUTING")]

    async def opened_after(*rules: str) -> int:
        here.check("\n".join([*mine, *rules]))
        await here.open()
        return len(firewall.texts)

    async def story() -> list[int]:
        await here.open()
        (written,) = (line for line in firewall.texts[0].splitlines() if "-j DNAT" in line)
        lead = written.replace("-p tcp", "-p tcp -m tcp")  # as `iptables-save` shows it
        return [
            await opened_after(lead, jump, engine),
            await opened_after(lead, engine, jump),
            await opened_after(lead.replace("172.18.0.4", "172.18.0.5"), jump, engine),
        ]

    assert asyncio.run(story()) == [1, 2, 3]


@pytest.mark.parametrize("in_put", [False, True])
def test_a_port_that_returns_after_a_half_done_change_is_opened_again(*, in_put: bool) -> None:
    class Busy(Firewall):
        is_busy, text = False, ""

        async def put(self, text: str) -> None:
            self.text = text
            if self.is_busy and in_put:  # each table is committed by itself
                raise RuntimeFailure("the second table was not changed", temporary=True)

        async def have(self, *_: str, **__: str) -> None:
            if self.is_busy:
                raise RuntimeFailure("another program holds the lock", temporary=True)

        async def have_forwarding(self, *rule: str) -> None: ...

    firewall, kernel = Busy(), FakeKernel()
    here = Openings(Owner("feed", "n1"), "10.0.0.1", firewall, kernel)

    def rules_for(*ports: int, is_busy: bool = False) -> str:
        kernel.ports, firewall.is_busy = ports, is_busy
        here.look(INSPECTED, a_running())
        asyncio.run(here.open())
        return firewall.text

    first = rules_for(5000)
    rules_for(is_busy=True)

    assert rules_for(5000) == first


def test_a_port_in_host_mode_is_published_at_all_addresses_of_the_node() -> None:
    """Clients may come by another one than other nodes, as from the internet."""
    port = Port(target=443, published=8443, mode=PublishMode.HOST)
    ports = (port, replace(port, target=80, published=80, host_ip="127.0.0.1"), Port(target=9))
    task = at_all_addresses(
        an_assignment(ports=ports), lambda _: ("192.0.2.1", "198.51.100.1"), "192.0.2.1"
    )
    found = bindings(task.spec.ports, "192.0.2.1")
    assert found["443/tcp"] == [
        {"HostIp": "192.0.2.1", "HostPort": "8443"},
        {"HostIp": "198.51.100.1", "HostPort": "8443"},
    ]
    assert [place["HostIp"] for place in found["80/tcp"]] == ["127.0.0.1", "192.0.2.1"]
    body = {
        "NetworkSettings": {"Ports": {"443/tcp": found["443/tcp"]}},
        "HostConfig": {"NetworkMode": "shop"},
    }
    (seen,) = bound_ports(body, "192.0.2.1")  # others need one place only
    assert (seen.address, seen.host) == ("192.0.2.1", 8443)


def test_a_port_in_host_mode_that_is_free_everywhere_is_bound_once() -> None:
    """An IPv6 address of the node needs its own binding."""
    task = an_assignment(ports=(Port(target=80, published=8080, mode=PublishMode.HOST),))
    everywhere = str(IPv4Address(0))

    def bound(address: str) -> list[tuple[str, str]]:
        ports = at_all_addresses(task, lambda _: (everywhere,), address).spec.ports
        return [(each["HostIp"], each["HostPort"]) for each in bindings(ports, address)["80/tcp"]]

    assert bound("192.0.2.1") == [(everywhere, "8080")]
    assert bound("2001:db8::1") == [("2001:db8::1", "8080"), (everywhere, "8080")]


def test_other_nodes_reach_a_port_in_host_mode_after_a_change_of_the_address() -> None:
    """It also answers at 127.0.0.1, where they would look for it on their own machine."""
    port = Port(target=80, published=8080, mode=PublishMode.HOST)

    def seen(former: str) -> BoundPort:
        task = at_all_addresses(an_assignment(ports=(port,)), lambda _: ("127.0.0.1",), former)
        found = bindings(task.spec.ports, former)
        body = {
            **INSPECTED,
            "NetworkSettings": {**INSPECTED["NetworkSettings"], "Ports": found},
            "HostConfig": {"NetworkMode": "shop", "PortBindings": found},
        }
        running = a_running(*bound_ports(body, "10.0.0.1"))
        return openings("10.0.0.1", FakeKernel(80)).look(body, running).ports[0]

    lost = seen("192.0.2.1")
    assert (lost.address, lost.host in PORTS) == ("10.0.0.1", True)
    here = "127.0.0.2"
    assert (seen(here).address, seen(here).host) == (here, 8080)


def test_an_engine_publishes_only_the_first_of_many_ports() -> None:
    """And those that only it can: for datagrams, at a certain port or at an IPv6 address."""

    def published(address: str) -> list[str]:
        ports = [Port(target=number) for number in range(1_000, 2_000)]
        ports += [
            Port(target=53, protocol=Protocol.UDP),
            Port(target=22, published=2222, mode=PublishMode.HOST),
        ]
        body = {"Image": "a:1", "HostConfig": {"PortBindings": bindings(ports, address)}}
        return list(by_engine(body)["HostConfig"]["PortBindings"])

    first = [f"{number}/tcp" for number in range(1_000, 1_000 + ENGINE_MAX)]
    assert published("192.0.2.1") == [*first, "53/udp", "22/tcp"]
    assert len(published("2001:db8::1")) == 1_002


def test_ports_that_the_engine_has_not_published_are_reached_in_the_container_or_named() -> None:
    """The node's address is IPv6, and the engine runs without its `userland-proxy`."""
    networks = {"shop": {"NetworkID": "one", "IPAddress": "198.51.100.4"}}
    inspected = {
        "HostConfig": {
            "PortBindings": {
                "80/tcp": [{"HostIp": "2001:db8::1", "HostPort": ""}],
                "81/tcp": [{"HostIp": "198.51.100.1", "HostPort": ""}],
                "82/tcp": [{"HostIp": "2001:db8::1", "HostPort": ""}],
            }
        },
        "NetworkSettings": {"Networks": networks},
    }
    published = BoundPort(container=82, host=20_000, address="2001:db8::1")
    running = Running(
        task=TaskId(1), container_id="c0ffee", started=True, running=True, ports=(published,)
    )
    zones = Zones()
    assert zones.reached(inspected, running) == replace(running, remark=HIDDEN)

    zones.is_on = True
    zones.take_network("one", {LABEL_ZONE: "default/shop/default"}, ["198.51.100.0/24"])
    direct = "198.51.100.4"
    hidden = BoundPort(container=80, host=80, address=direct, direct=direct)
    reached = replace(running, ports=(replace(published, direct=direct), hidden))
    assert zones.reached(inspected, running) == reached
    assert zones.reached(inspected, reached) == reached
    ended = replace(running, running=False, ports=())
    assert zones.reached(inspected, ended) == ended


def test_a_port_that_the_engine_has_not_published_for_ipv6_is_remarked_on() -> None:
    fourth, sixth = ({"HostIp": ip, "HostPort": "8080"} for ip in ("192.0.2.1", "::"))

    def remark(*bound: dict[str, str]) -> str:
        asked = {"PortBindings": {"80/tcp": [fourth, sixth]}}
        return remark_on_ipv6(
            {"HostConfig": asked, "NetworkSettings": {"Ports": {"80/tcp": bound}}}
        )

    assert remark(fourth, sixth) == ""
    assert remark(fourth) == (
        "the port 8080 does not answer on IPv6: set `userland-proxy` to `true` in daemon.json, or "
        "remove `mode: host`"
    )


def test_ports_of_an_image_are_unused_only_if_that_is_sure() -> None:
    kernel, web = FakeKernel(), BoundPort(container=80, host=40_000, address="127.0.0.1")
    here = openings("127.0.0.1", kernel)

    def are_unused(running: Running) -> bool:
        return here.look(INSPECTED, running).ports_unused

    assert are_unused(a_running(web))
    assert not are_unused(replace(a_running(web), image_port=80))  # its server still starts
    assert not are_unused(a_running(web, replace(web, protocol="udp")))
    assert not are_unused(a_running(web, replace(web, container=50_051)))
    kernel.ports = (80,)
    assert not are_unused(a_running(web))
    kernel.ports, kernel.is_readable = (), False
    assert not are_unused(a_running(web))
