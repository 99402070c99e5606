"""An agent finds the leader although the addresses that servers name may lead nowhere."""

import asyncio
import socket
import threading
from collections.abc import Iterable
from dataclasses import replace

import pytest

from agent.link import LinkBroken
from agent.named_servers import PROBE_SECONDS, Prober
from agent.session import QUICK_TRIES_MAX
from controlplane.reconcilers.silent_nodes import DOWN_AFTER_MS
from orb import server_names
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_link import FakeLink
from tests.agent.test_session import Bench, with_bench

OWN = ("s1:1", "s2:1", "s3:1")
WELCOME = pb.ServerMessage(welcome=pb.Welcome(cluster="c", servers=OWN))
FOLLOWER = LinkBroken("not me", leader="s2:1")


def answer_in_turn(bench: Bench, answers: Iterable[pb.ServerMessage | LinkBroken]) -> None:
    """Each further connection gets the next answer."""
    waiting = iter(answers)

    def dial(address: str) -> FakeLink:
        bench.servers.answers[address] = next(waiting)
        return bench.servers.dial(address)

    bench.session._parts = replace(bench.session._parts, dial=dial)


@pytest.mark.parametrize("probe_seconds", [0.0, PROBE_SECONDS], ids=["refused", "dropped"])
def test_an_agent_behind_a_balancer_finds_a_new_leader_before_its_node_is_down(
    probe_seconds: float,
) -> None:
    async def story(bench: Bench) -> None:
        bench.servers.unreachable = dict.fromkeys(OWN, probe_seconds)
        bench.link.say(WELCOME)
        await asyncio.sleep(60)
        answer_in_turn(bench, [LinkBroken("no leader")] * 2 + [FOLLOWER] * 25 + [WELCOME])
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(DOWN_AFTER_MS / 1000)
        assert (bench.session.server, bench.servers.dialled) == ("lb:1", ["lb:1"] * 29)

    with_bench(story, "lb:1")


def test_waits_grow_if_the_leader_stays_out_of_reach() -> None:
    async def story(bench: Bench) -> None:
        bench.servers.unreachable = {"s2:1": 0.0}
        bench.servers.answers = {"a:1": FOLLOWER}
        bench.link.say(FOLLOWER)
        await asyncio.sleep(120)
        assert QUICK_TRIES_MAX < len(bench.servers.links) < QUICK_TRIES_MAX + 40

    with_bench(story, "a:1")


def test_a_leader_is_followed_once_it_accepts_connections() -> None:
    async def story(bench: Bench) -> None:
        bench.servers.unreachable = {"s2:1": 0.0}
        bench.servers.answers = {"a:1": FOLLOWER, "s2:1": WELCOME}
        bench.link.say(FOLLOWER)
        await asyncio.sleep(3)
        bench.servers.unreachable = {}
        await asyncio.sleep(1)
        assert bench.session.server == "s2:1"

    with_bench(story, "a:1")


def test_a_server_that_has_failed_is_probed_before_the_next_attempt() -> None:
    async def story(bench: Bench) -> None:
        bench.servers.answers = {"a:1": FOLLOWER, "s2:1": WELCOME}
        bench.link.say(FOLLOWER)
        await asyncio.sleep(60)
        bench.servers.unreachable = dict.fromkeys(OWN, PROBE_SECONDS)
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(10)
        assert bench.servers.dialled.count("s2:1") == 1

    with_bench(story, "a:1")


def test_configured_addresses_are_not_probed() -> None:
    async def story(bench: Bench) -> None:
        bench.link.say(WELCOME)
        bench.servers.answers = dict.fromkeys(OWN, FOLLOWER)
        bench.link.say(FOLLOWER)
        await asyncio.sleep(60)
        assert bench.servers.probed == []

    with_bench(story, *OWN)


async def test_a_probe_finds_out_whether_a_port_listens() -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        before = await Prober()(address)
        listener.listen()
        assert (before, await Prober()(address)) == (False, True)


@pytest.mark.parametrize("hosts", [(), ("127.0.0.2",), ("127.0.0.2", "127.0.0.1")])
async def test_one_address_of_a_name_is_enough(
    monkeypatch: pytest.MonkeyPatch, hosts: tuple[str, ...]
) -> None:
    def look_up(_host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        if not hosts:
            raise socket.gaierror
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, port)) for host in hosts]

    with socket.create_server(("127.0.0.1", 0)) as listener:
        monkeypatch.setattr(socket, "getaddrinfo", look_up)
        assert await Prober()(f"s2:{listener.getsockname()[1]}") == ("127.0.0.1" in hosts)


async def test_a_name_that_is_slow_to_look_up_is_probed_where_it_was_last(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If it simply counted as reachable, an agent behind a balancer would lose 4 s at each one."""
    daemons: list[bool] = []
    asked, answered = threading.Event(), threading.Event()

    def look_up(_host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        daemons.append(threading.current_thread().daemon)  # or the agent's end would wait for it
        if len(daemons) > 1:
            asked.set()
            answered.wait()
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setattr(server_names, "LOOK_UP_SECONDS", 0.0)
    probe = Prober()
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        address = f"s2:{listener.getsockname()[1]}"
        try:
            before = [await probe(address) for _ in range(3)]
            listener.listen()
            assert (before, await probe(address)) == ([False] * 3, True)
        finally:
            answered.set()
    await asyncio.to_thread(asked.wait)
    assert daemons == [True, True]


@pytest.mark.parametrize("seconds", [5.0, 10.0], ids=["one silent DNS server", "two"])
def test_a_leader_with_a_slow_name_is_found_before_the_node_is_down(seconds: float) -> None:
    async def probe(address: str) -> bool:
        await asyncio.sleep(seconds)
        return address == "s2:1"

    async def story(bench: Bench) -> None:
        bench.session._named._probe = probe
        bench.link.say(WELCOME)
        await asyncio.sleep(60)
        bench.servers.answers = {"a:1": FOLLOWER, "s2:1": WELCOME}
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(DOWN_AFTER_MS / 1000)
        assert bench.session.server == "s2:1"

    with_bench(story, "a:1")
