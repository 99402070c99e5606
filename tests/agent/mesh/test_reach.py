"""Which machines are asked whether they answer."""

import asyncio
import socket
from ipaddress import IPv4Address

import pytest

from agent.mesh import reach
from agent.mesh.reach import NEW_SECONDS, Reach
from orb.concurrency import run_until_first_ends
from tests.virtual_time import LoopClock, run

HERE, OTHER = IPv4Address("127.0.0.1"), IPv4Address("127.0.0.2")


def test_a_machine_without_others_sleeps_until_there_is_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    asked: list[tuple[IPv4Address, float]] = []

    def ask(_: Reach, __: socket.socket, address: IPv4Address, ___: object) -> None:
        asked.append((address, asyncio.get_running_loop().time()))

    async def work() -> None:
        machines = Reach(LoopClock(), lambda: None)
        machines.ask(HERE, (), 1420)

        async def story() -> None:
            await asyncio.sleep(100)
            machines.ask(HERE, [OTHER], 1420)
            await asyncio.sleep(1.5 * NEW_SECONDS)

        await run_until_first_ends(machines.run(), story())

    monkeypatch.setattr(Reach, "_ask", ask)
    monkeypatch.setattr(reach, "_socket", lambda _: socket.socket(type=socket.SOCK_DGRAM))
    run(work())
    assert asked == [(OTHER, 100.0), (OTHER, 100.0 + NEW_SECONDS)]


def test_a_machine_goes_on_asking_when_it_gets_another_address_and_a_new_peer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    moved, third = IPv4Address("127.0.0.3"), IPv4Address("127.0.0.4")
    sources: list[str] = []

    def opened(source: str) -> socket.socket:
        sources.append(source)
        return socket.socket(type=socket.SOCK_DGRAM)

    async def work() -> None:
        machines = Reach(LoopClock(), lambda: None)
        machines.ask(HERE, [OTHER], 1420)

        async def story() -> None:
            await asyncio.sleep(NEW_SECONDS / 2)
            machines.ask(moved, [OTHER, third], 1420)
            await asyncio.sleep(100)

        await run_until_first_ends(machines.run(), story())

    monkeypatch.setattr(reach, "_socket", opened)
    run(work())
    assert sources == [str(HERE), str(moved)]
