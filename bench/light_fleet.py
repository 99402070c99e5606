"""Thousands of simulated nodes on one core, so that a leader can have the other one.

    python -m bench.light_fleet CA SERVERS NODES

They look for the leader with the agent's own code. Everything else is imitated
(bench/light_node.py, bench/light_link.py).
"""

import asyncio
import gc
import ssl
import sys
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any, Final, cast

from agent.link import Link, LinkBroken
from agent.named_servers import Prober
from agent.network.mesh_base import NoMeshing
from agent.session import Session
from bench.fleet import ZONES, FixedFacts, raise_file_limit
from bench.light_link import LightLink
from bench.light_node import CLOCK, LightNode, Tables
from orb.logs import LogFormat, LogLevel, configure
from orb.tls import Authority, Credentials, Identity
from orb.v1 import agent_pb2 as pb
from orb.work import NodeFacts

JOINS_PER_SECOND: Final = 40
REDIRECTS: Final[dict[str, tuple[float, LinkBroken]]] = {}
"""The last answer of each follower stands for the others in that second: followers have no core."""
HANDSHAKES: Final = asyncio.Semaphore(50)
"""Thousands at once would time out in this process, which real machines do not share."""
UNSETTLED: Final = "unsettled"
"""A file beside CA with the number of nodes that still wait for the container network."""
SLICES: Final = 50
"""The nodes take their turns in so many parts of a second."""


class LightSession(Session):
    """The search of an agent for the leader, with another exchange of messages."""

    def __init__(
        self, facts: NodeFacts, tls: ssl.SSLContext, servers: list[str], tables: Tables
    ) -> None:
        chance = Random(facts.name)  # noqa: S311 - it spreads tries over time
        parts = SimpleNamespace(addresses=servers, clock=CLOCK, chance=chance, probe=Prober())
        parts.dial, parts.meshing = lambda at: LightLink(at, tls, self._hear), NoMeshing()
        super().__init__(cast("Any", parts))
        self._node, self._tables = LightNode(facts, chance), tables
        self._link: LightLink | None = None
        self._answered = asyncio.Event()
        self._turn_to_connect = ExitStack()
        self.keeps_tables = False

    @property
    def is_settled(self) -> bool:
        return bool(self.server) and self._node.is_settled

    def tick(self, now: float) -> None:
        if self._link is not None and self._link.is_connected():
            if self.server:
                self._node.tick()
                self._queue()
            self._link.keep_alive(now)
            self._link.flush()

    async def _run_session(self, address: str) -> str:
        await HANDSHAKES.acquire()
        self._turn_to_connect.callback(HANDSHAKES.release)
        with self._turn_to_connect:
            until, redirect = REDIRECTS.get(address, (0.0, None))
            if redirect is not None and CLOCK.monotonic() < until:
                self._refused = False
                return self._after_break(address, None, redirect)
            return await super()._run_session(address)

    async def _exchange(self, link: Link, address: str) -> None:
        self._link = light = cast("LightLink", link)
        self._node.greet((b"", b"") if self.keeps_tables else self._tables.checksums)
        self._queue()
        light.flush()
        self._answered = answered = asyncio.Event()
        light.over.add_done_callback(lambda _: answered.set())
        try:
            async with self._patience.limit(address, link.is_connected):
                await light.has_tried.wait()
                self._turn_to_connect.close()
                await answered.wait()
            if not light.over.done():
                self.server, self._unanswered, self._detours = address, 0, 0
                self._patience.succeeded()
            if (broken := await light.over).leader:
                REDIRECTS[address] = CLOCK.monotonic() + 1, broken
            raise broken
        finally:
            self._link = None
            if self.keeps_tables and self.server:
                self._tables.end_session()

    def _hear(self, data: bytes) -> None:
        message = pb.ServerMessage.FromString(data)
        self._answered.set()
        if message.HasField("welcome"):
            self._patience.factor = message.welcome.patience
        if self.keeps_tables:
            self._tables.take(message)
        self._node.take(message)
        self._queue()

    def _queue(self) -> None:
        while self._link is not None and self._node.unsent:
            self._link.send(self._node.unsent.pop(0).SerializeToString())


def tls_of(authority: Authority, name: str, folder: Path) -> ssl.SSLContext:
    authority.issue(Identity("node", name), folder)
    files, tls = Credentials.in_directory(folder), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # our own servers, and it costs CPU
    tls.load_cert_chain(files.certificate, files.key)
    tls.set_alpn_protocols(["h2"])
    return tls


async def run(ca: Path, servers: list[str], count: int) -> None:
    authority, tables, sessions = Authority.load(ca), Tables(), []
    for number in range(count):
        facts = await FixedFacts(f"f{number}", ZONES[number % len(ZONES)]).read()
        tls = tls_of(authority, facts.name, ca.with_name("nodes") / facts.name)
        sessions.append(LightSession(replace(facts, proxy="light", blocks=1), tls, servers, tables))
    sessions[0].keeps_tables = True
    gc.freeze()
    gc.set_threshold(100_000)
    print("the certificates are ready", flush=True)
    async with asyncio.TaskGroup() as group:
        for first in range(SLICES):
            group.create_task(tick(sessions[first::SLICES], first / SLICES))
        group.create_task(count_unsettled(sessions, ca.with_name(UNSETTLED)))
        began = CLOCK.monotonic()
        for number, session in enumerate(sessions):
            await asyncio.sleep(began + number / JOINS_PER_SECOND - CLOCK.monotonic())
            group.create_task(session.run())


async def count_unsettled(sessions: list[LightSession], file: Path) -> None:
    while True:
        await asyncio.to_thread(file.write_text, str(sum(not one.is_settled for one in sessions)))
        await asyncio.sleep(2)


async def tick(sessions: list[LightSession], offset: float) -> None:
    now = asyncio.get_running_loop().time
    while True:
        await asyncio.sleep(1 - (now() - offset) % 1)
        for session in sessions:
            session.tick(now())


def main() -> None:
    ca, servers, count = sys.argv[1:]
    configure(LogLevel.ERROR, LogFormat.TEXT)
    raise_file_limit(int(count) + 256)
    asyncio.run(run(Path(ca), servers.split(","), int(count)))


if __name__ == "__main__":
    main()
