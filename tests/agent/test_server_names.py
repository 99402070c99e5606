"""An agent reaches its servers, and starts, while DNS is slow or fails."""

import asyncio
import socket
import threading
from dataclasses import replace
from types import SimpleNamespace

import grpc
import pytest

from agent import own_place as places
from agent.link import LinkBroken
from agent.own_place import own_place, until_corrected
from orb import server_names
from orb.config_kinds import Address
from orb.errors import NotFound
from orb.server_names import FILE, NAMES_MAX, ServerNames
from orb.v1 import agent_pb2 as pb
from tests.agent.test_session import with_bench
from tests.virtual_time import LoopClock, run


class Dns:
    def __init__(self, monkeypatch):
        self.hosts, self.error, self.is_up = {"s1": ("127.0.0.1",)}, 0, threading.Event()
        self.is_up.set()
        self._patch, self._real = monkeypatch, socket.getaddrinfo
        monkeypatch.setattr(socket, "getaddrinfo", self.look_up)
        monkeypatch.setattr(server_names, "LOOK_UP_SECONDS", None)

    def look_up(self, host, port, *more, **options):
        if not host[0].isalpha():
            return self._real(host, port, *more, **options)
        self.is_up.wait()
        if self.error or host not in self.hosts:
            raise socket.gaierror(self.error or socket.EAI_NONAME, "not found")
        return [one for ip in self.hosts[host] for one in self._real(ip, port, *more, **options)]

    def break_down(self, how):
        if how == "fails":
            self.error = socket.EAI_AGAIN
        else:
            self.is_up.clear()
            self._patch.setattr(server_names, "LOOK_UP_SECONDS", 0.0)


@pytest.fixture
def dns(monkeypatch):
    made = Dns(monkeypatch)
    yield made
    made.is_up.set()


@pytest.mark.parametrize("how", ["fails", "hangs"])
@pytest.mark.parametrize("restarts", [False, True])
async def test_the_last_answer_is_dialled_only_while_dns_is_broken(dns, tmp_path, how, restarts):
    names = ServerNames(tmp_path)
    await names.ips("s1")
    assert await names.target("s1:7400") == "s1:7400"
    dns.break_down(how)
    names = ServerNames(tmp_path) if restarts else names
    targets = [await names.target(one) for one in ("s1:7400", "s2:7400", "[::1]:7400")]
    assert targets == ["ipv4:127.0.0.1:7400", "s2:7400", "[::1]:7400"]


@pytest.mark.parametrize("ips", [("127.0.0.2", "127.0.0.1"), ("::1", "127.0.0.1")])
async def test_grpc_connects_to_any_of_the_last_addresses(dns, ips):
    server, names = grpc.aio.server(), ServerNames()
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    dns.hosts["s1"] = ips
    await names.ips("s1")
    dns.break_down("fails")
    try:
        options = [("grpc.enable_http_proxy", 0)]
        async with grpc.aio.insecure_channel(await names.target(f"s1:{port}"), options) as channel:
            await asyncio.wait_for(channel.channel_ready(), 30)
            assert channel.get_state() is grpc.ChannelConnectivity.READY
    finally:
        await server.stop(None)


@pytest.mark.parametrize(("now", "kept"), [({"s1": ("127.0.0.9",)}, ("127.0.0.9",)), ({}, ())])
async def test_a_changed_or_deleted_name_replaces_the_answer(dns, tmp_path, now, kept):
    names = ServerNames(tmp_path)
    await names.ips("s1")
    dns.hosts = now
    assert await names.instead_of("s1") == ()
    dns.break_down("fails")
    assert await ServerNames(tmp_path).instead_of("s1") == kept


async def test_the_oldest_answer_is_dropped_at_the_limit(dns):
    dns.hosts = {f"s{number}": ("127.0.0.1",) for number in range(NAMES_MAX + 1)}
    names = ServerNames()
    for host in dns.hosts:
        await names.ips(host)
    dns.break_down("fails")
    assert [await names.instead_of(host) for host in ("s0", "s1")] == [(), ("127.0.0.1",)]


@pytest.mark.parametrize("text", [b"", b"\xff", b"[1]", b'{"s1": 1}', b'{"s1": ["a,b"]}'])
async def test_a_damaged_file_is_ignored(dns, tmp_path, text):
    (tmp_path / FILE).write_bytes(text)
    dns.break_down("fails")
    assert await ServerNames(tmp_path).ips("s1") == ()


async def test_a_folder_that_takes_no_file_does_no_harm(dns, tmp_path):
    assert await ServerNames(tmp_path / "missing").ips("s1") == dns.hosts["s1"]


@pytest.mark.parametrize("how", ["fails", "hangs"])
async def test_an_agent_finds_its_address_with_the_last_answers(dns, monkeypatch, how):
    dns.hosts = {"s1": ("192.0.2.1",), "s2": ("192.0.2.2", "192.0.2.3"), "n1": ("192.0.2.9",)}
    names, asked = ServerNames(), []
    for host in dns.hosts:
        await names.ips(host)
    monkeypatch.setattr(places, "announced_address", lambda own, to: asked.extend(to) or own)
    monkeypatch.setattr(places, "is_here", "192.0.2.9".__eq__)
    dns.break_down(how)
    servers = [Address(host, 7400) for host in ("s1", "192.0.2.7", "s2")]
    assert await own_place("n1", servers, names) == ("n1", "192.0.2.9")
    assert asked == [Address(f"192.0.2.{last}", 7400) for last in (1, 7, 2, 3)]


async def test_the_name_of_a_router_keeps_its_address_while_dns_fails(dns):
    dns.hosts["n1"], names, servers = ("192.0.2.9",), ServerNames(), [Address("127.0.0.1", 7400)]
    await names.ips("n1")
    dns.break_down("fails")
    assert await own_place("n1", servers, names) == ("n1", "192.0.2.9")
    with pytest.raises(NotFound, match="own address n2 is not known"):
        await own_place("n2", servers, names)


@pytest.mark.parametrize(
    ("was_used", "now", "is_renewed", "starts_again"),
    [
        (True, "192.0.2.2", True, True),
        (True, "192.0.2.1", True, False),
        (True, "127.0.0.1", True, False),
        (True, "192.0.2.2", False, False),  # the next agent would do the same
        (False, "192.0.2.2", True, False),
    ],
)
def test_an_agent_starts_again_if_the_last_answers_were_wrong(
    monkeypatch, was_used, now, is_renewed, starts_again
):
    def find():
        if (answer := next(answers)) is None:
            raise NotFound("DNS fails")
        return answer

    async def at_once(call):
        return call()

    async def story():
        names = SimpleNamespace(was_used=was_used, renew=lambda: at_once(lambda: is_renewed))
        waiting = asyncio.ensure_future(until_corrected("192.0.2.1", find, names, LoopClock()))
        await asyncio.sleep(600)
        assert waiting.done() is starts_again
        waiting.cancel()

    answers = iter([None, None, now])
    monkeypatch.setattr(asyncio, "to_thread", at_once)
    run(story())


@pytest.mark.parametrize("ip", ["127.0.0.1", "127.0.0.9"])
async def test_a_renewal_tells_whether_the_stored_answers_have_changed(dns, tmp_path, ip):
    await ServerNames(tmp_path).ips("s1")
    dns.hosts["s1"] = (ip,)
    assert await ServerNames(tmp_path).renew() is (ip != "127.0.0.1")


def test_a_session_learns_the_names_of_all_servers_and_dials_their_targets():
    class Names:
        def learn(self, addresses):
            learnt.extend(addresses)

        async def target(self, _address):
            return "ipv4:192.0.2.1:1"

    def dial(address):
        dialled.append(address)
        return first_dial("a:1")

    async def story(bench):
        nonlocal first_dial
        first_dial = bench.servers.dial
        bench.session._parts = replace(bench.session._parts, names=Names(), dial=dial)
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster="c", servers=["s1:1", "s2:1"])))
        await asyncio.sleep(1)
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(3)
        assert (learnt, {*dialled}) == (["s1:1", "s2:1"], {"ipv4:192.0.2.1:1"})

    learnt, dialled, first_dial = [], [], None
    with_bench(story)
