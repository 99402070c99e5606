"""Machines that answer, but drop packets to their containers."""

import asyncio
from ipaddress import IPv4Address

import pytest

from agent.mesh import delivery
from agent.mesh.delivery import CHECK_SECONDS, Delivery
from orb.concurrency import run_until_first_ends
from tests.virtual_time import LoopClock, run

MACHINE, OTHER = IPv4Address("198.18.0.1"), IPv4Address("198.18.1.1")
WEB, DB = IPv4Address("198.18.0.34"), IPv4Address("198.18.0.35")


def test_a_machine_is_blocked_until_one_of_its_containers_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """One that has ended does not answer either, so others are asked too."""
    answering, changes = {DB}, list[bool]()

    async def receives(container: IPv4Address) -> bool:
        return container in answering

    async def work() -> None:
        checked = Delivery(LoopClock(), lambda: changes.append(checked.is_blocked(MACHINE)))

        async def story() -> None:
            await asyncio.sleep(1)
            checked.ask({MACHINE: (WEB, DB)})
            await asyncio.sleep(10 * CHECK_SECONDS)
            assert changes == []
            answering.clear()
            await asyncio.sleep(2 * CHECK_SECONDS)
            assert changes == [True]
            checked.ask({})  # its last container leaves, and another one comes
            checked.ask({MACHINE: (WEB,)})
            assert checked.is_blocked(MACHINE)
            answering.add(WEB)
            await asyncio.sleep(2 * CHECK_SECONDS)
            assert changes == [True, False]
            assert not checked.is_blocked(OTHER)

        await run_until_first_ends(checked.run(), story())

    monkeypatch.setattr(delivery, "receives", receives)
    run(work())


def test_a_machine_without_containers_does_not_stay_blocked(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It was off, and its tasks have moved. A member of a database that starts there must be
    reached before it is ready."""
    changes = list[tuple[int, bool]]()

    async def receives(_: IPv4Address) -> bool:
        return False

    async def work() -> None:
        clock = LoopClock()
        checked = Delivery(
            clock, lambda: changes.append((round(clock.monotonic()), checked.is_blocked(MACHINE)))
        )

        async def story() -> None:
            checked.ask({MACHINE: (DB,)})
            await asyncio.sleep(100)
            for _ in range(10):
                checked.ask({})
                await asyncio.sleep(10)

        await run_until_first_ends(checked.run(), story())

    monkeypatch.setattr(delivery, "receives", receives)
    run(work())
    assert changes == [(1, True), (130, False)]


async def test_a_refused_connection_has_arrived() -> None:
    assert await delivery.receives(IPv4Address("127.0.0.1"))
