"""What an agent sends in a session after its hello: heartbeats, reports and questions."""

import asyncio
from typing import Final

from agent.heartbeats import Heartbeats
from agent.intake import Intake
from agent.link import Exchange, Link
from agent.session_parts import SessionParts
from agent.witness import Witness
from orb.concurrency import run_until_set
from orb.routes import Seen
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import HEARTBEAT_EVERY_MS, NodeFacts

SEND_SECONDS: Final = 10.0
"""A server that accepts no message for this long is replaced by the next one."""
REPORTS_GATHER_MS: Final = 10
"""Reports wait this long for others, to be sent in one message."""

SessionCall = Exchange[pb.AgentMessage, pb.ServerMessage]


class Outdated(Exception):
    """The session must begin again, for the given reason."""


class SessionSender:
    """The sending half of one session."""

    def __init__(self, parts: SessionParts, heartbeats: Heartbeats, witness: Witness) -> None:
        self._parts = parts
        self._heartbeats = heartbeats
        self._witness = witness
        self._of_network: Seen | None = None
        self._seen: Seen | None = None

    async def run(self, link: Link, call: SessionCall, facts: NodeFacts, intake: Intake) -> None:
        """Send reports as they arrive, heartbeats, and the facts when they change. Raises
        Outdated, LinkBroken or TimeoutError."""
        clock, reporter = self._parts.clock, self._parts.reporter
        beat_at = clock.monotonic()
        while True:
            if reporter.needs_new_session:
                raise Outdated("the runtime has ended tasks without a record")
            now = clock.monotonic()
            if now >= beat_at:
                await self._send_heartbeat(call, intake.version)
                beat_at = max(beat_at, now - HEARTBEAT_EVERY_MS / 1000) + HEARTBEAT_EVERY_MS / 1000
                if await link.is_outdated():
                    raise Outdated("the certificate was renewed")
                await link.close_idle(now)
            facts = await self._send_facts(call, facts)
            if not await run_until_set(
                reporter.wake, clock.sleep(max(0.0, beat_at - clock.monotonic()))
            ):
                await clock.sleep(REPORTS_GATHER_MS / 1000)
            await self._send_reports(call)
            while digests := self._parts.contents.questions():
                await _send(call, pb.AgentMessage(needs=pb.Needs(digests=digests)))
            for question in self._parts.images.questions():
                await _send(call, question)
            await self._send_measurements(call)

    async def _send_heartbeat(self, call: SessionCall, version: int) -> None:
        if not self._heartbeats.is_due():
            return
        used = to_message(self._parts.machine.usage(self._parts.duties.count), types_pb2.Usage)
        beat = pb.Heartbeat(usage=used, version=version, sent_at=self._parts.clock.now())
        await _send(call, pb.AgentMessage(heartbeat=beat))

    async def _send_reports(self, call: SessionCall) -> None:
        """Send the reports of tasks."""
        while reports := self._parts.reporter.take():
            messages = [to_message(report, types_pb2.Report) for report in reports]
            await _send(call, pb.AgentMessage(reports=pb.Reports(reports=messages)))
            if any(report.ready for report in reports):
                self._parts.metrics.soon.set()

    async def _send_measurements(self, call: SessionCall) -> None:
        """Send the version of the applied routes, the request counts, and other observations."""
        if (reached := self._witness.news()) is not None:
            await _send(call, pb.AgentMessage(reached=reached))
        if (seen := self._newly_seen()) is not None:
            await _send(call, pb.AgentMessage(seen=to_message(seen, types_pb2.Seen)))
        traffic, waiting = self._parts.network.traffic(), self._parts.network.waiting()
        if traffic or waiting:
            keys = [to_message(one, types_pb2.ServiceKey) for one in waiting]
            report = pb.TrafficReport(waiting=keys)
            for one in traffic:
                rows = report.only_dropped if one.is_empty_for_older_servers else report.traffic
                rows.append(to_message(one, types_pb2.Traffic))
            await _send(call, pb.AgentMessage(traffic=report))
        if self._parts.knows_containers() and (part := self._parts.meshing.news()) is not None:
            await _send(call, pb.AgentMessage(mesh=part))
        if (measured := self._parts.metrics.take()) is not None:
            metrics = to_message(measured, types_pb2.MetricsReport)
            await _send(call, pb.AgentMessage(metrics=metrics))

    def _newly_seen(self) -> Seen | None:
        """The report of the network with the tasks that nobody reaches; None if it is not new."""
        self._of_network = self._parts.network.news() or self._of_network
        seen = self._of_network and self._parts.unreached.added_to(self._of_network)
        before, self._seen = self._seen, seen
        return None if seen == before else seen

    async def _send_facts(self, call: SessionCall, known: NodeFacts) -> NodeFacts:
        facts = self._parts.machine.facts
        if facts != known:
            await _send(call, pb.AgentMessage(facts=to_message(facts, types_pb2.NodeFacts)))
        return facts


async def _send(call: SessionCall, message: pb.AgentMessage) -> None:
    async with asyncio.timeout(SEND_SECONDS):
        await call.send(message)
