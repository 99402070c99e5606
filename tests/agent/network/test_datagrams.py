"""Datagrams on the loopback network, by a clock that the tests turn."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

import pytest

from agent.network.datagrams import IDLE_SECONDS, Datagrams, Way, ways_of
from agent.network.layout import Machine, Place
from agent.network.proxy.neighbours import LEAVE_SECONDS, Neighbours
from orb.ids import Millis, ServiceKey
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.sharing import free_ports

DNS = ServiceKey("default", "shop", "dns")


class HandClock:
    """Time passes when it is told to."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._passed = asyncio.Event()

    def now(self) -> Millis:
        return Millis(round(self.seconds * 1000))

    def monotonic(self) -> float:
        return self.seconds

    async def sleep(self, seconds: float) -> None:
        until = self.seconds + seconds
        while self.seconds < until:
            await self._passed.wait()

    async def passes(self, seconds: float) -> None:
        self.seconds += seconds
        passed, self._passed = self._passed, asyncio.Event()
        passed.set()
        await asyncio.sleep(0)


class Echo:
    """Answers with its name and what it was told."""

    def __init__(self, name: str) -> None:
        self._name = name.encode()
        self._socket = _a_socket()
        self.place = Place(*self._socket.getsockname())
        asyncio.get_running_loop().add_reader(self._socket, self._read)

    def _read(self) -> None:
        data, sender = self._socket.recvfrom(100)
        self._socket.sendto(self._name + b" " + data, sender)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()


def _a_socket() -> socket.socket:
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    made.settimeout(0)
    made.bind(("127.0.0.1", 0))
    return made


async def ask(client: socket.socket, place: Place, what: str) -> str:
    loop = asyncio.get_running_loop()
    await loop.sock_sendto(client, what.encode(), (place.address, place.port))
    async with asyncio.timeout(10):
        return (await loop.sock_recv(client, 100)).decode()


def a_way(*echoes: Echo) -> Way:
    return Way(DNS, 53, tuple((echo.place, 100) for echo in echoes))


@asynccontextmanager
async def relayed(*names: str) -> AsyncIterator[tuple[Datagrams, HandClock, Place, list[Echo]]]:
    """Some targets, and a relay in front of them."""
    echoes = [Echo(name) for name in names]
    place = Place("127.0.0.1", *free_ports(1))
    clock = HandClock()
    datagrams = Datagrams(clock)
    assert datagrams.put({place: a_way(*echoes)}) == {}
    running = asyncio.ensure_future(datagrams.run())
    await asyncio.sleep(0)
    try:
        yield datagrams, clock, place, echoes
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        for echo in echoes:
            echo.close()


def test_each_client_keeps_its_target_and_all_targets_have_clients() -> None:
    async def story() -> None:
        async with relayed("a", "b") as (_, _, place, _):
            with _a_socket() as one, _a_socket() as two:
                said = [await ask(client, place, "?") for client in (one, two, one, two)]
        assert said == ["a ?", "b ?", "a ?", "b ?"]

    asyncio.run(story())


def test_who_has_left_gets_nothing_new() -> None:
    async def story() -> None:
        async with relayed("a", "b") as (datagrams, _, place, echoes):
            with _a_socket() as client:
                assert await ask(client, place, "1") == "a 1"
                datagrams.put({place: a_way(echoes[1])})
                assert await ask(client, place, "2") == "b 2"

    asyncio.run(story())


def test_a_client_that_was_silent_for_long_may_get_another_target() -> None:
    async def story() -> None:
        async with relayed("a", "b") as (_, clock, place, _):
            with _a_socket() as client:
                assert await ask(client, place, "1") == "a 1"
                await clock.passes(IDLE_SECONDS)
                assert await ask(client, place, "2") == "b 2"

    asyncio.run(story())


def test_a_target_that_does_not_listen_is_left() -> None:
    async def story() -> None:
        async with relayed("a", "b") as (_, _, place, echoes):
            echoes.pop(0).close()
            with _a_socket() as client:
                client.sendto(b"lost", (place.address, place.port))
                assert await ask(client, place, "?") == "b ?"

    asyncio.run(story())


async def test_a_datagram_that_is_too_large_for_its_way_does_not_change_the_target() -> None:
    async with relayed("a", "b", "c") as (datagrams, _, narrow, echoes):
        place = Place("::1", narrow.port)
        assert datagrams.put({place: a_way(*echoes)}) == {}
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as client:
            client.settimeout(0)
            assert await ask(client, place, "1") == "a 1"
            client.sendto(bytes(65_520), (place.address, place.port))  # more than IPv4 carries
            assert await ask(client, place, "2") == "a 2"


def test_a_port_that_is_taken_is_told_and_had_once_it_is_free() -> None:
    async def story() -> None:
        async with relayed("a") as (datagrams, _, place, echoes):
            with _a_socket() as other:
                taken = Place(*other.getsockname())
                ways = {place: a_way(*echoes), taken: a_way(*echoes)}
                assert datagrams.put(ways) == {taken: "it is taken on this machine"}
            assert datagrams.put(ways) == {}

    asyncio.run(story())


def test_datagrams_are_led_from_every_address_to_the_targets_that_have_the_port() -> None:
    listens = (Listen(target=53, protocol="udp", published=5353), Listen(target=53))
    targets = (a_target(1, container=53, protocol="udp"), a_target(2, container=53))
    table = a_table(a_route("dns", *targets, listens=listens))
    machine = Machine(addresses=("192.0.2.9",), network="10.210.0.0/16")

    way = Way(DNS, 53, ((Place("10.0.0.1", 32_001), 100),))
    assert ways_of(table, machine) == {
        Place("10.210.0.2", 53): way,
        Place("192.0.2.9", 5353): way,
    }


@pytest.mark.parametrize(
    ("services", "clients", "answer"),
    [(["stats"], 20, "a 2"), (["dns"], 2, "b 2"), (["w", "x", "y", "z"], 2, "b 2")],
)
async def test_a_client_is_dropped_only_if_its_service_or_the_node_is_full(
    services: list[str], clients: int, answer: str
) -> None:
    place, *others = (Place("127.0.0.1", port) for port in free_ports(1 + len(services)))
    a, b = Echo("a"), Echo("b")
    ways = {place: a_way(a, b)}
    for other, name in zip(others, services, strict=True):
        ways[other] = Way(DNS._replace(service=name), 53, ((a.place, 100),))
    datagrams = Datagrams(HandClock(), clients_max=2)
    assert datagrams.put(ways) == {}
    async with asyncio.TaskGroup() as group:
        with ExitStack() as kept, _a_socket() as quiet:
            for end in (a.close, b.close, group.create_task(datagrams.run()).cancel):
                kept.callback(end)
            await asyncio.sleep(0)
            first = await ask(quiet, place, "1")
            for other in others * clients:
                await ask(kept.enter_context(_a_socket()), other, "?")
            assert [first, await ask(quiet, place, "2")] == ["a 1", answer]


async def test_ports_leave_the_agent_files_for_all_else() -> None:
    places = [Place("127.0.0.1", port) for port in free_ports(3)]
    ways = {place: Way(DNS, 53, ()) for place in places}
    datagrams = Datagrams(HandClock(), ports_max=2)

    refused = datagrams.put(ways)
    assert refused == {places[2]: "the agent has 2 such ports already"}
    del ways[places[0]]
    assert datagrams.put(ways) == {}
    datagrams.put({})


async def test_a_dns_server_that_restarts_gets_its_port_back(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, place = HandClock(), Place("127.0.0.1", *free_ports(1))
    monkeypatch.setattr(Neighbours, "_is_neighbour", lambda _, holder: holder is not None)
    datagrams, ways = Datagrams(clock), {place: Way(DNS, 53, ())}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((place.address, place.port))
        assert datagrams.put(ways) == {place: "it is taken on this machine"}
    assert datagrams.put(ways) == {place: "it is taken on this machine"}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((place.address, place.port))
    clock.seconds += LEAVE_SECONDS
    assert datagrams.put(ways) == {}
    datagrams.put({})
