"""Names that are none of services, asked of the machine's resolvers."""

import asyncio
import os
from ipaddress import IPv4Address
from pathlib import Path
from random import Random

import pytest

from agent.network.dns_packet import Code, refusal
from agent.network.dns_server import CONNECTIONS_MAX, DROPPED, FORWARDS_MAX, PORT, Dns
from agent.network.kept_port import MARK, KeptPort
from agent.network.names import Names
from agent.runtime.names import Caller, NoCallers
from orb.clock import SystemClock
from orb.ids import ServiceKey
from tests.agent.network.builders import a_route, a_table

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="port 53 needs root")

QUESTION = b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x04wiki\x04corp\x00\x00\x01\x00\x01"
OWN = f"127.{os.getpid() // 250 % 250 + 1}.{os.getpid() % 250}"
"""The addresses of this process: other processes run these tests at the same time."""
RESOLVERS = (f"{OWN}.61", f"{OWN}.62")
ADDRESS = f"{OWN}.63"


class OneContainer(NoCallers):
    """It has resolvers of its own."""

    known = {"127.0.0.1": Caller(ServiceKey("prod", "shop", "web"), RESOLVERS)}  # noqa: RUF012


class Resolver(asyncio.DatagramProtocol):
    """Answers everything with one code."""

    def __init__(self, code: Code) -> None:
        self._code = code

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._transport.sendto(refusal(data, self._code), addr)  # type: ignore[attr-defined]


class Asker(asyncio.DatagramProtocol):
    """Waits for an answer."""

    def __init__(self) -> None:
        self.answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, _: tuple[str, int]) -> None:
        self.answer.set_result(data)


@pytest.mark.parametrize(
    ("codes", "told"),
    [
        ((Code.REFUSED, Code.OK), Code.OK),
        ((Code.FAILED, Code.NO_SUCH_NAME), Code.NO_SUCH_NAME),
        ((Code.NO_SUCH_NAME, Code.OK), Code.NO_SUCH_NAME),
        ((Code.FAILED, Code.REFUSED), Code.REFUSED),
    ],
)
def test_a_resolver_that_does_not_say_leaves_it_to_the_next(
    codes: tuple[Code, Code], told: Code
) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        opened: list[asyncio.DatagramTransport] = []
        for address, code in zip(RESOLVERS, codes, strict=True):
            transport, _ = await loop.create_datagram_endpoint(
                lambda code=code: Resolver(code), local_addr=(address, PORT)
            )
            opened.append(transport)
        dns = Dns(ADDRESS, SystemClock(), OneContainer(), Random(1))
        await dns.start()
        async with asyncio.TaskGroup() as group:
            group.create_task(dns.run())
            await asyncio.sleep(0)
            asking, asker = await loop.create_datagram_endpoint(
                Asker, local_addr=("127.0.0.1", 0), remote_addr=(ADDRESS, PORT)
            )
            opened.append(asking)
            asking.sendto(QUESTION)
            async with asyncio.timeout(5):
                answer = await asker.answer
            dns.end()
        for transport in opened:
            transport.close()
        await asyncio.sleep(0)
        assert answer == refusal(QUESTION, told)

    asyncio.run(main())


def test_questions_wait_while_the_agent_is_started_again() -> None:
    question = QUESTION.replace(b"\x04wiki\x04corp", b"\x05store\x03orb")

    def a_dns() -> Dns:
        return Dns(ADDRESS, SystemClock(), OneContainer(), Random(1), cluster="test")

    async def main() -> None:
        first, second = a_dns(), a_dns()
        await first.start()
        async with asyncio.TaskGroup() as group:
            running = group.create_task(first.run())
            await asyncio.sleep(0)
            running.cancel()
        asking, asker = await asyncio.get_running_loop().create_datagram_endpoint(
            Asker, local_addr=("127.0.0.1", 0), remote_addr=(ADDRESS, PORT)
        )
        asking.sendto(question)
        await asyncio.sleep(0)
        await second.start()
        async with asyncio.TaskGroup() as group:
            group.create_task(second.run())
            async with asyncio.timeout(5):
                assert await asker.answer == refusal(question, Code.FAILED)
            second.end()
        first.end()
        asking.close()
        await asyncio.sleep(0)

    asyncio.run(main())


class SlowCallers(NoCallers):
    """One caller is known and has no resolvers. The questions of all others wait."""

    known = {"127.0.0.1": Caller(ServiceKey("prod", "shop", "web"), ())}  # noqa: RUF012

    async def look(self, address: str) -> Caller | None:  # noqa: ARG002 - all the same
        await asyncio.Event().wait()
        return None


async def test_waiting_questions_of_one_caller_leave_room_for_others(
    caplog: pytest.LogCaptureFixture,
) -> None:
    dns = Dns(ADDRESS, SystemClock(), SlowCallers(), Random(1))
    await dns.start()
    running = asyncio.ensure_future(dns.run())
    asking, asker = await asyncio.get_running_loop().create_datagram_endpoint(
        Asker, local_addr=("127.0.0.1", 0), remote_addr=(ADDRESS, PORT)
    )
    try:
        for _ in range(3 * FORWARDS_MAX):
            dns.received(QUESTION, (f"{OWN}.64", 4_000))
        asking.sendto(QUESTION)
        async with asyncio.timeout(5):
            assert await asker.answer == refusal(QUESTION, Code.FAILED)
    finally:
        asking.close()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        dns.end()

    assert [one.getMessage() for one in caplog.records if one.name == "orb.dns"] == [DROPPED]


async def test_connections_of_one_caller_leave_room_for_others() -> None:
    dns = Dns(ADDRESS, SystemClock(), SlowCallers(), Random(1))
    await dns.start()
    connections = [
        await asyncio.open_connection(ADDRESS, PORT, local_addr=(address, 0))
        for address in [f"{OWN}.64"] * CONNECTIONS_MAX + ["127.0.0.1"]
    ]
    reader, writer = connections[-1]
    length = len(QUESTION).to_bytes(2, "big")
    try:
        writer.write(length + QUESTION)
        writer.write_eof()
        assert await reader.read() == length + refusal(QUESTION, Code.FAILED)
    finally:
        for reader, writer in connections:
            writer.write_eof()
            await reader.read()
            writer.close()
        dns.end()
        await asyncio.sleep(0)


def test_the_process_that_keeps_the_port_can_be_found_at_once() -> None:
    found = []
    for _ in range(200):  # a program that is still being loaded shows no environment
        kept = KeptPort("test", ADDRESS, PORT)
        found.append(MARK in Path(f"/proc/{kept._keeper.pid}/environ").read_text())
        kept.end()

    assert found == [True] * 200


class Database(NoCallers):
    """The only container of `db`."""

    known = {"127.0.0.1": Caller(ServiceKey("default", "shop", "db"))}  # noqa: RUF012


async def test_a_container_gets_the_address_of_its_service_for_its_own_name() -> None:
    """Programs tell the answer to other apps and nodes, and new tasks join old ones there."""
    dns = Dns(ADDRESS, SystemClock(), Database(), Random(1))
    dns.names = Names(a_table(a_route("db")), dns.callers.here)
    await dns.start()
    running = asyncio.ensure_future(dns.run())
    asking, asker = await asyncio.get_running_loop().create_datagram_endpoint(
        Asker, local_addr=("127.0.0.1", 0), remote_addr=(ADDRESS, PORT)
    )
    try:
        asking.sendto(QUESTION[:12] + b"\x02db\0\0\x01\0\x01")
        async with asyncio.timeout(5):
            assert str(IPv4Address((await asker.answer)[-4:])) == "10.210.0.2"
    finally:
        asking.close()
        dns.end()
        await running
