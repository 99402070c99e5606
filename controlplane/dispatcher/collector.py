"""Batches registrations and the newest report of each task into few log entries."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Protocol

from controlplane.dispatcher.checks import size_of_facts, size_of_report
from controlplane.proposer import AGENTS
from controlplane.state.commands import (
    Answer,
    Applied,
    Batch,
    Command,
    RegisterNode,
    ReportTasks,
    Single,
)
from controlplane.state.own_commands import GiveBlocks, Happened
from orb.clock import Clock
from orb.errors import NotLeader, Unavailable, Unknown
from orb.ids import Millis, NodeName, TaskId
from orb.logs import Logger
from orb.telemetry import SECONDS, Counter, Histogram
from orb.work import NodeFacts, Report

REPORTS_PER_ENTRY_MAX: Final = 2_000
"""Reports in one entry; the rest go into the next."""
ENTRY_BYTES_AIM: Final = 1024 * 1024
"""The target size of an entry; the rest goes into the next."""
REPORTS_WAITING_MAX: Final = 20_000
"""Reports that wait for an entry; at the limit, sessions stop reading from their agents."""
RETRY_AFTER_S: Final = 0.5
"""The pause before a failed proposal is repeated, in seconds."""
HAPPENED_WAITING_MAX: Final = 100
"""Events that wait for an entry; more are dropped."""

log = Logger("dispatcher")
_REPORTS: Final = Counter("orb.dispatcher.reports", "1", "Reports of agents that were news.")
_ENTRIES: Final = Counter("orb.dispatcher.entries", "1", "Entries that carried words of agents.")
_WAIT: Final = Histogram(
    "orb.dispatcher.report_wait", "s", "From a report to its being agreed on.", SECONDS
)


class Propose(Protocol):
    """Proposes commands to the log."""

    async def propose(self, command: Command, *, author: str) -> Answer:
        """Propose a command and return its result."""
        ...


class Collector:
    """Reports that are not yet in the log, at most one per task."""

    def __init__(
        self, proposer: Propose, clock: Clock, leads: Callable[[], bool] = lambda: False
    ) -> None:
        """*leads* tells whether this server still leads, although it names another leader: a
        transfer of leadership may fail, and then no agent repeats its reports."""
        self._leads = leads
        self._proposer = proposer
        self._clock = clock
        self._facts: dict[NodeName, RegisterNode] = {}
        self._blocks: dict[NodeName, GiveBlocks] = {}
        self._reports: dict[NodeName, dict[TaskId, Report]] = {}
        self._happened: list[Happened] = []
        self._proposing: set[tuple[NodeName, TaskId | None]] = set()
        """The reports in the entry that is being proposed; None stands for the facts."""
        self._waiting = 0
        self._has_news = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()

    async def run(self) -> None:
        """Propose the collected reports until cancelled. Entries go one after the other, so that a
        repeated older report cannot follow a newer one."""
        while True:
            await self._has_news.wait()
            commands = self._take()
            if not commands:
                continue
            started = self._clock.monotonic()
            self._proposing = set(_subjects(commands))
            is_done = await self._proposed(commands)
            self._proposing.clear()
            if is_done:
                _WAIT.record(self._clock.monotonic() - started)
            else:
                await self._clock.sleep(RETRY_AFTER_S)

    def has_facts(self, node: NodeName) -> bool:
        """Whether facts about the machine are on their way into the state."""
        return node in self._facts or (node, None) in self._proposing

    def has_report(self, node: NodeName, task: TaskId) -> bool:
        """Whether a report of the task is on its way into the state."""
        return task in self._reports.get(node, ()) or (node, task) in self._proposing

    def register(
        self, facts: NodeFacts, certified_at: Millis | None = None, ends: Millis | None = None
    ) -> None:
        """Queue the facts about a machine and the dates of its certificate; they replace older ones
        in the queue."""
        self._facts[facts.name] = RegisterNode(
            facts=facts, certified_at=certified_at, certificate_ends=ends
        )
        self._has_news.set()

    def leave_blocks(self, node: NodeName, blocks: Sequence[str]) -> None:
        """Queue blocks that a node has and the state does not know. They go with its facts, before
        anybody gives it others, or gives these to another node."""
        if blocks:
            self._blocks[node] = GiveBlocks(blocks=dict.fromkeys(blocks, node))
            self._has_news.set()

    async def report(self, node: NodeName, reports: Sequence[Report]) -> None:
        """Queue reports of an agent. Waits while the queue is full."""
        while self._waiting >= REPORTS_WAITING_MAX:
            self._has_room.clear()
            await self._has_room.wait()
        self._put(node, reports)

    def happened(self, what: Happened) -> None:
        """Queue an event for people; drops it if the queue is full."""
        if len(self._happened) < HAPPENED_WAITING_MAX:
            self._happened.append(what)
            self._has_news.set()

    def clear(self) -> None:
        """Drop the queue when this server no longer leads: agents repeat everything."""
        self._facts.clear()
        self._blocks.clear()
        self._reports.clear()
        self._happened.clear()
        self._waiting = 0
        self._has_room.set()

    def _put(self, node: NodeName, reports: Sequence[Report]) -> None:
        if not reports:
            return
        waiting = self._reports.setdefault(node, {})
        before = len(waiting)
        for report in reports:
            waiting.pop(report.task, None)
            waiting[report.task] = report
        self._waiting += len(waiting) - before
        self._has_news.set()

    async def _proposed(self, commands: Sequence[Single]) -> bool:
        try:
            answer = await self._proposer.propose(Batch(commands=tuple(commands)), author=AGENTS)
        except (Unavailable, Unknown) as error:
            if isinstance(error, NotLeader) and not self._leads():
                self.clear()
                return True
            log.warning(
                "reports could not be stored yet; they will be sent again", why=error.message
            )
            self._take_back(commands)
            return False
        except Exception as error:  # noqa: BLE001 - the reports of other tasks go on
            log.failure("reports of agents cannot be stored; they are dropped", error)
            return True
        _ENTRIES.add()
        _REPORTS.add(sum(len(c.reports) for c in commands if isinstance(c, ReportTasks)))
        if not isinstance(answer, Applied):
            log.error("reports of agents were refused", why=answer.why)
        return True

    def _take(self) -> list[Single]:
        """Remove the commands of the next entry from the queue."""
        commands: list[Single] = [*self._happened]
        self._happened.clear()
        room = ENTRY_BYTES_AIM
        while self._facts and room > 0:
            registration = self._facts.pop(next(iter(self._facts)))
            commands.append(registration)
            room -= size_of_facts(registration.facts)
        registered = [node for node in self._blocks if node not in self._facts]
        commands += [self._blocks.pop(node) for node in registered]
        count = 0
        while self._reports and room > 0 and count < REPORTS_PER_ENTRY_MAX:
            node, taken = self._take_some(REPORTS_PER_ENTRY_MAX - count, room)
            commands.append(ReportTasks(node=node, reports=tuple(taken)))
            room -= sum(map(size_of_report, taken))
            count += len(taken)
        self._waiting -= count
        self._has_room.set()
        if not self._reports and not self._facts:
            self._has_news.clear()
        return commands

    def _take_some(self, most: int, room: int) -> tuple[NodeName, list[Report]]:
        """Between one and *most* reports of the node that has waited longest."""
        node, reports = next(iter(self._reports.items()))
        taken: list[Report] = []
        while reports and len(taken) < most and room > 0:
            report = reports.pop(next(iter(reports)))
            taken.append(report)
            room -= size_of_report(report)
        if not reports:
            del self._reports[node]
        return node, taken

    def _take_back(self, commands: Sequence[Single]) -> None:
        """Return the commands to the queue, except where it has newer reports. An event whose
        answer was lost may be recorded twice, which is better than not at all."""
        events = [command for command in commands if isinstance(command, Happened)]
        self._happened = [*events, *self._happened][:HAPPENED_WAITING_MAX]
        for command in commands:
            if isinstance(command, RegisterNode):
                self._facts.setdefault(command.facts.name, command)
            elif isinstance(command, GiveBlocks):
                self._blocks.update(dict.fromkeys(command.blocks.values(), command))
            elif isinstance(command, ReportTasks):
                newer = self._reports.get(command.node, {})
                older = [report for report in command.reports if report.task not in newer]
                self._put(command.node, older)
        self._has_news.set()


def _subjects(commands: Sequence[Single]) -> Iterator[tuple[NodeName, TaskId | None]]:
    """The nodes and tasks that the commands report on."""
    for command in commands:
        if isinstance(command, RegisterNode):
            yield command.facts.name, None
        elif isinstance(command, ReportTasks):
            yield from ((command.node, report.task) for report in command.reports)
