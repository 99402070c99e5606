"""The addresses of services on a real machine: its routes, its firewall, its port 53."""

import asyncio
import os
import secrets
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from agent.network.addresses import objection
from agent.network.layout import Place
from agent.network.proxy.process import HaproxyProcess, state_of
from agent.network.route_ports import AT_TUNNEL
from agent.network.service_firewall import SHIFT, chain_of, shifted
from agent.network.service_network import (
    LEFT_SECONDS,
    LOOPBACK_NETWORK,
    OPEN_SECONDS,
    ServiceNetwork,
    drop_route,
)
from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import Firewall
from agent.runtime.names import Caller, NoCallers
from orb.clock import SystemClock
from orb.ids import ServiceKey
from orb.routes import Listen
from tests.agent.network.builders import a_network, a_route, a_table, has_route
from tests.sharing import alone_with

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("ip") is None, reason="routes need root, and `ip`"
)
needs_haproxy = pytest.mark.skipif(
    shutil.which("haproxy") is None, reason="HAProxy is not installed"
)


@pytest.fixture(autouse=True)
def _alone() -> Iterator[None]:
    """The tests have the same ports, and a machine has one `LOOPBACK_NETWORK` for each cluster."""
    with alone_with("services"):
        yield


class Containers:
    """Some that nobody has looked at."""

    known: Mapping[str, Caller | None] = {}

    async def look(self, _: str) -> Caller | None:
        return None

    def here(self, _: ServiceKey) -> Mapping[int, str]:
        return {}


def test_who_chooses_another_network_reaches_what_really_has_the_first_one() -> None:
    async def main() -> None:
        first, second = a_network(), "10.251.0.0/24"
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1))
        await services.have(first)
        assert has_route(first)
        await services.have(second)
        assert (has_route(first), has_route(second)) == (False, True)
        await services.have(first)
        assert (has_route(first), has_route(second)) == (True, False)
        services.release()
        drop_route(first)

    asyncio.run(main())


def test_a_network_that_servers_are_in_is_left_to_them() -> None:
    async def main() -> None:
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), ["10.252.0.7"])
        await services.have("10.252.0.0/24")
        assert (services.network, has_route("10.252.0.0/24")) == (LOOPBACK_NETWORK, False)
        assert "is in use (the server 10.252.0.7)" in services.trouble
        services.know(replace(a_table(), network="10.252.0.0/24"))
        assert services.own_table() is None
        services.release()

    asyncio.run(main())


def test_a_network_that_another_cluster_of_this_machine_serves_is_left_to_it() -> None:
    async def main() -> None:
        network = a_network()
        first, second = (
            ServiceNetwork(mark, SystemClock(), Containers(), Random(1)) for mark in ("one", "two")
        )
        await first.have(network)
        await second.have(network)
        assert (first.network, second.network) == (network, LOOPBACK_NETWORK)
        assert second.trouble == (
            f"containers here do not find services: their network {network} is in use (another "
            "cluster on this machine); choose another `service-network` of the servers"
        )
        first.release()
        second.release()
        drop_route(network)

    asyncio.run(main())


@pytest.mark.parametrize("has_containers", [True, False])
async def test_a_network_that_was_in_use_is_taken_once_it_is_free(*, has_containers: bool) -> None:
    """Not for processes: their variables have the addresses that replace it."""
    network, callers = a_network(), Containers() if has_containers else NoCallers()
    first = ServiceNetwork("one", SystemClock(), Containers(), Random(1))
    second = ServiceNetwork("two", SystemClock(), callers, Random(1))
    await first.have(network)
    await second.have(network)
    first.release()
    await asyncio.to_thread(drop_route, network)
    second._opened_at = -OPEN_SECONDS
    await second.have(network)
    found = (second.network, second.reach, second.trouble, second.resolver is not None)
    second.release()
    await asyncio.to_thread(drop_route, network)
    used = network if has_containers else LOOPBACK_NETWORK
    assert found == (used, used, "", has_containers)


async def test_a_network_is_not_taken_while_the_agent_of_another_cluster_restarts() -> None:
    network = a_network()
    first = ServiceNetwork("one", SystemClock(), Containers(), Random(1))
    second = ServiceNetwork("two", SystemClock(), Containers(), Random(1))
    await first.have(network)
    await second.have(network)
    first.release()
    second._opened_at = -OPEN_SECONDS
    await second.have(network)
    await first.have(network)
    found = (first.network, first.trouble, second.network)
    first.release()
    second.release()
    await asyncio.to_thread(drop_route, network)
    assert found == (network, "", LOOPBACK_NETWORK)


@pytest.mark.parametrize("was_taken", [True, False])
async def test_a_route_that_came_later_does_not_take_the_network_from_the_next_agent(
    *, was_taken: bool
) -> None:
    network = a_network()
    first, second = (ServiceNetwork("test", SystemClock(), Containers(), Random(1)) for _ in "12")
    if was_taken:
        await first.have(network)
        first.release()
    of_vpn = ("blackhole", network)
    await asyncio.to_thread(subprocess.run, ("ip", "route", "add", *of_vpn), check=True)
    await second.have(network)
    found = (second.network, bool(second.trouble))
    second.release()
    await asyncio.to_thread(subprocess.run, ("ip", "route", "del", *of_vpn), check=True)
    await asyncio.to_thread(drop_route, network)
    assert found == ((network, False) if was_taken else (LOOPBACK_NETWORK, True))


async def test_a_route_that_others_delete_comes_back() -> None:
    network = a_network()
    services = ServiceNetwork("test", SystemClock(), Containers(), Random(1))
    await services.have(network)
    deletion = ("ip", "route", "del", "local", network, "dev", "lo")
    await asyncio.to_thread(subprocess.run, deletion, check=True)
    services._opened_at = -OPEN_SECONDS
    await services.have(network)
    is_back = await asyncio.to_thread(has_route, network)
    services.release()
    await asyncio.to_thread(drop_route, network)
    assert is_back


def test_names_are_answered_once_the_port_for_them_is_free() -> None:
    network = a_network()
    subprocess.run(["ip", "route", "add", "local", network, "dev", "lo"], check=True)

    async def main() -> None:
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
            stranger.bind((network.replace("0/24", "1"), 53))
            await services.have(network)
            assert services.trouble.endswith(": it is taken on this machine")
            assert services.resolver is None
        await services.have(network)
        assert (services.trouble, services.resolver is not None) == ("", True)
        services.release()
        drop_route(network)

    asyncio.run(main())


def test_containers_ask_an_agent_of_an_earlier_version_that_has_the_network() -> None:
    network = a_network()
    subprocess.run(["ip", "route", "add", "local", network, "dev", "lo"], check=True)

    async def main() -> None:
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1))
        with (
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as lock,
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as names,
        ):
            lock.bind(f"\0orb-services-test-{network}")
            names.bind((network.replace("0/24", "1"), 53))
            await services.have(network)
            assert (services.network, services.trouble) == ("", "")
            assert services.resolver is not None
        await services.have(network)
        assert services.network == network
        services.release()
        drop_route(network)

    asyncio.run(main())


@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
def test_a_rule_that_others_delete_comes_back_and_none_comes_twice() -> None:
    network = a_network()
    rule = ("INPUT", "-i", "br-+", "-d", network, "-j", "ACCEPT")

    def rules() -> list[str]:
        found = subprocess.run(["iptables-save"], capture_output=True, check=True)
        return sorted(line for line in found.stdout.decode().splitlines() if network in line)

    async def main() -> None:
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())
        await services.have(network)
        before = await asyncio.to_thread(rules)
        for others in ((), ("iptables", "--wait=5", "-D", *rule)):
            if others:
                await asyncio.to_thread(subprocess.run, others, check=True)
                assert len(await asyncio.to_thread(rules)) == len(before) - 1
            services._opened_at = -OPEN_SECONDS
            await services.have(network)
            assert await asyncio.to_thread(rules) == before
        services.release()
        await asyncio.to_thread(drop_route, network)

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
async def test_a_deleted_redirection_comes_back_before_the_next_regular_check() -> None:
    async def said(*words: str) -> str:
        done = await asyncio.to_thread(subprocess.run, words, capture_output=True, check=True)
        return done.stdout.decode()

    async def rules() -> list[str]:
        return sorted(one for one in (await said("iptables-save")).splitlines() if network in one)

    if "nf_tables" not in await said("iptables", "--version"):
        pytest.skip("the kernel reports no changes of iptables-legacy")
    network = a_network()
    services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())
    for _ in range(2):  # the second call sees the changes of the first
        await services.have(network)
    before = await rules()
    rule = next(one for one in before if one.startswith("-A PREROUTING")).split()[1:]
    await said("iptables", "--wait=5", "-t", "nat", "-D", *rule)
    await services.have(network)
    after = await rules()
    services.release()
    await asyncio.to_thread(drop_route, network)
    assert after == before


@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
def test_programs_of_the_machine_have_the_ports_that_services_have_too() -> None:
    def rules() -> str:
        found = subprocess.run(["iptables-save"], capture_output=True, check=True)
        return found.stdout.decode()

    async def main() -> None:
        network = a_network()
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())
        await services.have(network)
        saved = await asyncio.to_thread(rules)
        assert f"-A INPUT -d {network} -i orb-+ -j ACCEPT" in saved
        address = network.replace("0/24", "7")
        with (
            socket.create_server((address, shifted(7_777, services.shift))) as service,
            socket.create_server(("0.0.0.0", 7_777)) as program,  # noqa: S104 - as such programs do
        ):
            for host, server in ((address, service), ("127.0.0.1", program)):
                server.settimeout(5)
                with await asyncio.to_thread(socket.create_connection, (host, 7_777), 5):
                    server.accept()[0].close()
        services.release()
        await asyncio.to_thread(drop_route, network)
        assert network not in await asyncio.to_thread(rules)

    asyncio.run(main())


@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
def test_a_high_port_is_redirected_while_a_low_one_has_its_place() -> None:
    async def main() -> None:
        network, high = a_network(), 7_777 + SHIFT
        address = network.replace("0/24", "7")
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())
        for ports, spare in (((7_777, high), 65_535), ((high,), high), ((7_777, high), 65_535)):
            route = a_route(listens=[Listen(target=port) for port in ports], place=7)
            services.know(replace(a_table(route), network=network))
            await services.have(network)
            with socket.create_server((address, spare)):
                (await asyncio.to_thread(socket.create_connection, (address, high), 5)).close()
        services.release()
        await asyncio.to_thread(drop_route, network)
        assert chain_of(network) not in await Firewall().saved()

    asyncio.run(main())


@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
def test_a_client_that_keeps_sending_datagrams_follows_a_port_that_moves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for program in ("ip", "iptables", "iptables-save", "iptables-restore"):  # no `conntrack`
        (tmp_path / program).symlink_to(shutil.which(program) or "")
    monkeypatch.setenv("PATH", str(tmp_path))

    async def main(client: socket.socket) -> None:
        network = a_network()
        address = network.replace("0/24", "7")
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())
        steps = ((), 40_007), ((40_007,), 65_535), ((40_003, 40_007), 65_534), ((), 40_007)
        for ports, spare in steps:
            listens = [Listen(target=port, protocol="udp") for port in ports]
            route = replace(a_route(listens=listens, place=7), on_node=True)
            services.know(replace(a_table(route), network=network))
            await services.have(network)
            with socket.socket(type=socket.SOCK_DGRAM) as relay:
                relay.bind((address, spare))
                relay.settimeout(5)
                client.sendto(b"hello", (address, 40_007))
                assert await asyncio.to_thread(relay.recv, 16) == b"hello"
        services.release()
        await asyncio.to_thread(drop_route, network)

    with socket.socket(type=socket.SOCK_DGRAM) as client:
        asyncio.run(main(client))


@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
async def test_a_low_port_whose_place_the_tunnel_needs_is_redirected() -> None:
    network, low = a_network(), min(AT_TUNNEL)
    address = network.replace("0/24", "7")
    services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())
    route = a_route(listens=[Listen(target=low, protocol="udp")], place=7)
    services.know(replace(a_table(route), network=network))
    await services.have(network)
    with socket.socket(type=socket.SOCK_DGRAM) as relay:
        relay.bind((address, 65_535))
        relay.settimeout(5)
        relay.sendto(b"hello", (address, low))
        assert await asyncio.to_thread(relay.recv, 16) == b"hello"
    services.release()
    await asyncio.to_thread(drop_route, network)


@pytest.mark.skipif(not Firewall().is_ours, reason="the firewall is not ours")
async def test_answers_from_other_ports_arrive_while_a_port_moves() -> None:
    network = a_network()
    address = network.replace("0/24", "7")
    services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Firewall())

    async def release(*ports: int) -> None:
        listens = [Listen(target=port, protocol="udp") for port in ports]
        route = replace(a_route(listens=listens, place=7), on_node=True)
        services.know(replace(a_table(route), network=network))
        await services.have(network)

    await release(40_003)
    with (
        socket.socket(type=socket.SOCK_DGRAM) as client,
        socket.socket(type=socket.SOCK_DGRAM) as relay,
    ):
        relay.bind((address, 65_535))
        for each in (client, relay):
            each.settimeout(5)
        client.sendto(b"question", (address, 40_003))
        _, sender = await asyncio.to_thread(relay.recvfrom, 16)
        await release(40_003, 40_007)
        relay.sendto(b"answer", sender)
        answer = await asyncio.to_thread(client.recvfrom, 16)
    services.release()
    await asyncio.to_thread(drop_route, network)
    assert answer == (b"answer", (address, 40_003))


def test_a_machine_that_makes_no_routes_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")

    async def main() -> None:
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1))
        await services.have("10.253.0.0/24")
        assert services.trouble.startswith(
            "containers on this node cannot resolve services: `ip` cannot"
        )
        services.release()

    asyncio.run(main())


class Late(Firewall):
    """It takes rules for ports only once somebody lets it."""

    is_late = True

    async def have(self, table: str, chain: str, *rule: str) -> None:
        if self.is_late and table == "nat":
            raise RuntimeFailure(f"no {rule} in {chain}", temporary=True)


def test_names_are_answered_where_they_are_looked_for() -> None:
    async def main() -> None:
        network, firewall = a_network(), Late()
        first = network.replace("0/24", "1")
        services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), firewall)
        for is_late, port in ((True, 53), (False, 53 + SHIFT)):
            firewall.is_late = is_late
            services._opened_at = -OPEN_SECONDS
            await services.have(network)
            await asyncio.sleep(0)
            taken = [port for port in (53, 53 + SHIFT) if objection(first, port)]
            assert taken == [port]
        services.release()
        await asyncio.to_thread(drop_route, network)

    asyncio.run(main())


async def test_containers_that_start_while_the_network_changes_get_a_resolver() -> None:
    class Watching(Firewall):
        async def has(self, rules: object) -> bool:  # noqa: ARG002
            return False

        async def have(self, table: str, chain: str, *rule: str) -> None:  # noqa: ARG002
            seen.add(services.resolver.network if services.resolver else None)

    old, new, seen = "10.251.1.0/24", "10.251.2.0/24", set[str | None]()
    services = ServiceNetwork("test", SystemClock(), Containers(), Random(1), (), Watching())
    await services.have(old)
    seen.clear()
    await services.have(new)
    after = services.resolver.network if services.resolver else None
    await services.have("127.0.0.0/24")  # it is in use
    assert (seen, after, services.resolver) == ({old}, new, None)
    services.release()


class SetClock(SystemClock):
    """Its monotonic time is set by hand."""

    seconds = 1_000.0

    def monotonic(self) -> float:
        return self.seconds


def an_agent(clock: SetClock, proxy: Path, cluster: str = "test") -> ServiceNetwork:
    services = ServiceNetwork(cluster, clock, Containers(), Random(1))
    services.proxy = proxy
    return services


async def a_proxy(folder: Path, place: Place, listener: str) -> HaproxyProcess:
    """One that runs, and tells of requests at *listener*."""
    text = (
        "global\n"
        "    stats socket unix@exposed.sock mode 600 level user expose-fd listeners\n"
        f"    log abns@{listener} format raw local0\n"
        "defaults\n    mode tcp\n    timeout client 1s\n"
        f"frontend web\n    bind {place.joined}\nfrontend inner\n    bind 127.0.0.9:7779\n"
    )
    proxy = HaproxyProcess(folder)
    proxy.use(text)
    await proxy.start()
    proxy.is_good(text)
    return proxy


def test_an_agent_begins_whatever_other_programs_call_themselves(tmp_path: Path) -> None:
    program = tmp_path / os.fsdecode(b"caf\xe9")
    shutil.copy(shutil.which("sleep") or "", program)

    async def main() -> None:
        network = a_network()
        services = an_agent(SetClock(), tmp_path)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other:
            other.bind(b"\0caf\xe9" + secrets.token_bytes(4))
            await services.have(network)
            assert services.network == network
        services.release()
        drop_route(network)

    with subprocess.Popen([program, "60"]) as running:
        try:
            HaproxyProcess(tmp_path / "proxy").kill()  # as before each start of the proxy
            assert state_of(running.pid)
            asyncio.run(main())
        finally:
            running.kill()


@needs_haproxy
def test_an_agent_that_is_started_again_keeps_the_network_that_its_proxy_serves(
    tmp_path: Path,
) -> None:
    async def main() -> None:
        network, clock = a_network(), SetClock()
        place = Place(network.replace("0/24", "7"), 7_777)
        first, second = an_agent(clock, tmp_path / "first"), an_agent(clock, tmp_path / "second")
        await first.have(network)
        proxy = await a_proxy(tmp_path / "first", place, f"orb-test-{secrets.token_hex(4)}")
        try:
            await second.have(network)
            assert (first.network, second.network) == (network, "")
            first.release()
            await second.have(network)
            assert (second.network, second.resolver is not None) == ("", True)
            await first.have(network)
            assert first.network == network
            assert first.resolver is not None  # though the second one answers for names now
            assert objection(place.address, place.port)  # its proxy has gone on

            first.release()
            await second.have(network)
            clock.seconds += LEFT_SECONDS
            await second.have(network)
            assert second.network == network
            assert not objection(place.address, place.port)
        finally:
            proxy.kill()
            first.release()
            second.release()
            drop_route(network)

    asyncio.run(main())


@needs_haproxy
def test_the_proxy_of_another_cluster_keeps_no_agent_waiting(tmp_path: Path) -> None:
    async def main() -> None:
        network, clock = a_network(), SetClock()
        place = Place(network.replace("0/24", "7"), 7_777)
        services = an_agent(clock, tmp_path / "own", "test")
        await services.have(network)  # the route
        services.release()
        proxy = await a_proxy(tmp_path / "other", place, f"orb-other-{secrets.token_hex(4)}")
        try:
            await services.have(network)
            assert services.network == network
            assert objection(place.address, place.port)
        finally:
            proxy.kill()
            services.release()
            drop_route(network)

    asyncio.run(main())


@needs_haproxy
@pytest.mark.parametrize("lives", [True, False])
def test_services_do_not_stay_with_the_proxy_of_an_agent_that_is_gone(
    tmp_path: Path, *, lives: bool
) -> None:
    network, listener = a_network(), f"orb-test-{secrets.token_hex(4)}"
    service, published = Place(network.replace("0/24", "7"), 7_777), Place("127.0.0.9", 7_778)
    text = (
        "global\n"
        "    stats socket unix@exposed.sock mode 600 level user expose-fd listeners\n"
        f"    log abns@{listener} format raw local0\n"
        "defaults\n    mode tcp\n    timeout client 1s\n"
        f"frontend web\n    bind {service.joined}\n    bind {published.joined}\n"
        f"frontend inner\n    bind {service.address}:7779\n"
    )

    async def main() -> None:
        clock, left = SetClock(), HaproxyProcess(tmp_path)
        services = ServiceNetwork("test", clock, Containers(), Random(1))
        await services.have(network)  # the route
        services.release()
        left.use(text)
        await left.start()
        left.is_good(text)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as agent:
            if lives:
                agent.bind(f"\0{listener}")
            try:
                await services.have(network)
                clock.seconds += LEFT_SECONDS
                await services.have(network)
                assert services.network == network
                places = (service, published)
                taken = [place for place in places if objection(place.address, place.port)]
                assert taken == (list(places) if lives else [published])
            finally:
                left.kill()
                services.release()
                drop_route(network)

    asyncio.run(main())
