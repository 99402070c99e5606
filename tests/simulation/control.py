"""The simulated control plane: the real decisions and the real state, with a simulated log."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING, Final

from controlplane.clock_jumps import ClockJumps
from controlplane.dispatcher.assignments import (
    assignment,
    difference,
    has_ended_for_good,
    is_news,
    must_register,
    wanted,
)
from controlplane.dispatcher.connection_draining import Handover
from controlplane.entries import AUTHOR, in_entries
from controlplane.leader import PAUSE_MS, TICK_MS
from controlplane.reconcilers import decide
from controlplane.scheduler import Scheduler
from controlplane.state.codec import decode_answer
from controlplane.state.commands import (
    Answer,
    Applied,
    Batch,
    Command,
    Entry,
    ReapReplicas,
    ReapTasks,
    Refused,
    RegisterNode,
    ReportTasks,
    Single,
)
from controlplane.state.machine import Machine
from controlplane.state.tables import SpecKey, State, Task
from controlplane.state.view import Gain, Measured, View
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired, TaskState
from orb.routes import Seen
from orb.work import NodeFacts, Report
from tests.simulation.agents import Agent
from tests.simulation.clockwork import Clockwork, Trace
from tests.simulation.desk import Desk
from tests.simulation.entries import encoded, proposed, short, summary

if TYPE_CHECKING:
    from tests.simulation.proxies import Proxy

AGREE_MS: Final = (2, 12)
"""The shortest and longest time from a proposal to its application."""
GATHER_MS: Final = 20
"""How long reports of agents are collected for one entry."""
ROUTES_PER_MS: Final = 3
"""The number of nodes that get new routes in one millisecond."""
TASKS_PER_MS: Final = 20
"""The number of tasks that a pass handles in one millisecond, including the pause after it."""
SERVERS: Final = 2
"""State machines that apply the same entries: the leader's, and one that must stay equal to it."""

Witness = Callable[[State, Sequence[Single]], None]
Released = Callable[[Task, Handover], None]
Decide = Callable[[View, Millis], Sequence[Single]]


@dataclass(slots=True)
class Session:
    """The server's data about one stream."""

    number: int
    agent: Agent
    told: Mapping[TaskId, Desired] = field(default_factory=dict)
    routes_told: int | None = None


class Control:
    """The servers, their log, the leader's passes, and the sessions of the agents."""

    def __init__(
        self,
        clockwork: Clockwork,
        trace: Trace,
        rng: Random,
        witness: Witness,
        released: Released,
        decide: Decide = decide,
    ) -> None:
        self.machines = [Machine(State()) for _ in range(SERVERS)]
        self.entries = self.reigns = 0
        self.leads, self.tick_ms = False, TICK_MS
        self.ahead_ms = 0
        """How far the leader's clock is ahead of the true time."""
        self.pending: Mapping[TaskId, str] = {}
        self._clockwork, self._trace, self._rng, self._witness = clockwork, trace, rng, witness
        self._decide = decide
        self.measure: Callable[[], Mapping[SpecKey, Measured]] = dict
        """Returns the measurements of the simulated proxies."""
        self.reached: Callable[[], Collection[TaskId]] = tuple
        """Returns the tasks of silent nodes that other nodes have reached."""
        self._scheduler = Scheduler()
        self._gains: Mapping[TaskId, Gain] = {}
        self._leading_since, self._jumps = clockwork.now, ClockJumps()
        self._heard: dict[NodeName, Millis] = {}
        self._sessions: dict[NodeName, Session] = {}
        self._numbers = 0
        self._pushed_at: dict[NodeName, int] = {}
        self._facts: dict[NodeName, NodeFacts] = {}
        self._reports: dict[NodeName, dict[TaskId, Report]] = {}
        self._has_reaped = False
        self.proxies: Mapping[NodeName, Proxy] = {}
        self.desk = Desk(clockwork, self._tell_node, released)
        self._following = False
        self._gathering = self._passing = self._pass_is_due = self._missed_a_look = False
        clockwork.tick(lambda: self.tick_ms, self._look_soon)

    @property
    def state(self) -> State:
        """The state of the leader."""
        return self.machines[0].state

    @property
    def now(self) -> Millis:
        """The time according to the leader's clock."""
        return Millis(self._clockwork.now + self.ahead_ms)

    # --- the log -------------------------------------------------------------------------------
    def commit(self, command: Command, author: str) -> Answer:
        """Encode a command and apply it on every server."""
        data = encoded(self.state, Entry(command=command, now=self.now, author=author))
        if data is None:
            return Refused("some servers do not support it yet")
        self.entries += 1
        answers = [machine.apply(self.entries, data) for machine in self.machines]
        if len(set(answers)) > 1:
            raise AssertionError(f"the servers answer differently to entry {self.entries}")
        answer = decode_answer(answers[0])
        singles = command.commands if isinstance(command, Batch) else (command,)
        self._trace.add(f"#{self.entries} {author}: {summary(singles)} -> {short(answer)}")
        self._witness(self.state, singles)
        if isinstance(answer, Applied) and answer.changed:
            self._has_reaped |= any(isinstance(one, ReapTasks | ReapReplicas) for one in singles)
            self._clockwork.after(1, self._push)
            self._look_soon()
        return answer

    # --- leading -------------------------------------------------------------------------------
    def lead(self) -> None:
        """Make the other server the leader, which knows only the replicated state."""
        self.machines.reverse()
        self.reigns += 1
        self.leads = True
        self._leading_since = self.now
        self._jumps = ClockJumps().with_jump(min(0, self.now - self.state.latest), self.now)
        self.desk.begin(self.state)
        self._trace.add(f"reign {self.reigns} begins")
        self._look_soon()

    def jump(self, jump_ms: int) -> None:
        """Let the leader's clock jump so far that it watches its nodes anew."""
        self.ahead_ms += jump_ms
        self._leading_since, self._jumps = self.now, self._jumps.with_jump(jump_ms, self.now)
        self._heard.clear()

    def fall(self) -> None:
        """Remove the leader and everything that only it had in memory."""
        self._trace.add(f"reign {self.reigns} ends")
        self.leads = self._passing = False
        self._heard.clear()
        self._facts.clear()
        self._reports.clear()
        self._scheduler, self._gains = Scheduler(), {}
        sessions, self._sessions = self._sessions, {}
        self._pushed_at.clear()
        for session in sessions.values():
            if session.agent.reachable and session.number == session.agent.session:
                session.agent.dropped()

    def restart_follower(self) -> None:
        """Restart the other server from a snapshot of this one."""
        fresh = Machine(State())
        fresh.restore(self.machines[0].snapshot())
        self.machines[1] = fresh
        self._trace.add("a server is restored from a snapshot")

    def _look_soon(self) -> None:
        if self.leads and not self._pass_is_due:
            self._pass_is_due = True
            pause = max(PAUSE_MS, len(self.state.tasks) // TASKS_PER_MS)
            self._clockwork.after(pause, self._pass)

    def _pass(self) -> None:
        """One pass of the leader: reconcile, then schedule. Each proposal takes effect some time
        later."""
        self._pass_is_due = False
        if not self.leads or self._passing:
            self._missed_a_look = True
            return
        self._passing, self._missed_a_look = True, False
        reign = self.reigns
        view = View(
            state=self.state,
            heard=self._heard,
            reached=self.reached(),
            leading_since=self._leading_since,
            watching_since=self._leading_since,
            jumps=self._jumps,
            traffic=self.measure(),
            gains=self._gains,
        )
        decided = self._decide(view, self.now)

        def place() -> None:
            decision = self._scheduler.schedule(self.state, self.now)
            self.pending, self._gains = decision.pending, decision.gains
            self._propose(reign, decision.commands, done)

        def done() -> None:
            self._passing = False
            if self._missed_a_look:
                self._look_soon()

        self._propose(reign, decided, place)

    def _propose(self, reign: int, commands: Sequence[Single], then: Callable[[], None]) -> None:
        steps = proposed(self.state, commands)
        if not steps:
            then()
            return

        def agreed() -> None:
            if self.leads and self.reigns == reign:
                for some in in_entries(steps):
                    self.commit(Batch(commands=tuple(some)), AUTHOR)
                then()
            elif self._rng.random() < 0.5:  # it was committed, but nobody learns of it
                self.commit(Batch(commands=tuple(steps)), AUTHOR)

        self._clockwork.after(self._rng.randint(*AGREE_MS), agreed)

    # --- the sessions --------------------------------------------------------------------------
    def hello(self, agent: Agent, reports: Sequence[Report]) -> int:
        """Accept a session of an agent."""
        if not self.leads:
            return 0
        self._numbers += 1
        number = self._numbers

        def arrived() -> None:
            if agent.session == number and agent.reachable:
                self._begin(Session(number, agent), reports)
            elif agent.session == number:
                agent.session = 0

        self._send(agent, arrived)
        return number

    def _begin(self, session: Session, reports: Sequence[Report]) -> None:
        if not self.leads:
            session.agent.dropped()
            return
        agent = session.agent
        self._sessions[agent.name] = session
        self._heard[agent.name] = self.now
        self.desk.handover.connected(agent.name, self._clockwork.now)
        for report in reports:
            if report.state >= TaskState.STOPPING:
                self.desk.handover.let_go(report.task)
        if must_register(self.state, agent.facts):
            self._facts[agent.name] = agent.facts
        self._gather(agent.name, reports)
        self._tell_routes(session)
        held = [report.task for report in reports]
        told = wanted(self.state, agent.name, held, self.desk.holds)
        session.told = told
        full = [assignment(self.state, task, desired) for task, desired in told.items()]
        self._send(agent, lambda: agent.told_all(session.number, full))

    def hung_up(self, agent: Agent) -> None:
        """End a session: the agent's process has ended, and its machine closes the connection."""
        agent.session = 0
        if self._sessions.pop(agent.name, None) is not None:
            self.desk.handover.disconnected(agent.name, self._clockwork.now)

    def beat(self, node: NodeName, session: int) -> None:
        """Accept a heartbeat."""
        known = self._sessions.get(node)
        if known is not None and known.number == session and self.leads:
            self._heard[node] = self.now

    def say(self, node: NodeName, session: int, reports: Sequence[Report]) -> None:
        """Accept reports of an agent."""
        known = self._sessions.get(node)
        if known is not None:

            def arrived() -> None:
                if self._sessions.get(node) is known and known.number == session:
                    self._gather(node, reports)

            self._send(known.agent, arrived)

    def facts(self, facts: NodeFacts, session: int) -> None:
        """Accept changed facts of a machine."""
        known = self._sessions.get(facts.name)
        if known is not None and known.number == session and must_register(self.state, facts):
            self._facts[facts.name] = facts
            self._gather(facts.name, ())

    def _gather(self, node: NodeName, reports: Iterable[Report]) -> None:
        mine = self._reports.setdefault(node, {})
        for report in reports:
            if is_news(self.state, node, report) or report.task in mine:
                mine[report.task] = report
        if not self._gathering:
            self._gathering = True
            self._clockwork.after(GATHER_MS, self._agree_on_gathered)

    def _agree_on_gathered(self) -> None:
        self._gathering = False
        facts, self._facts = self._facts, {}
        reports, self._reports = self._reports, {}
        commands: list[Single] = [RegisterNode(facts=each) for each in facts.values()]
        commands += [
            ReportTasks(node=node, reports=tuple(each.values()))
            for node, each in reports.items()
            if each
        ]
        if commands and self.leads:
            self.commit(Batch(commands=tuple(commands)), "agents")

    def seen(self, node: NodeName, session: int, seen: Seen) -> None:
        """Accept the state of a proxy."""
        known = self._sessions.get(node)
        if known is not None:

            def arrived() -> None:
                if self._sessions.get(node) is known and known.number == session:
                    self.desk.seen(node, seen)

            self._send(known.agent, arrived)

    def _follow_soon(self) -> None:
        """Send routes that change in quick succession together."""
        if self.leads and not self._following:
            self._following = True
            self._clockwork.after(1 + len(self._sessions) // ROUTES_PER_MS, self._follow)

    def _follow(self) -> None:
        self._following = False
        if self.leads and self.desk.follow():
            for session in self._sessions.values():
                self._tell_routes(session)

    def _tell_routes(self, session: Session) -> None:
        changes = self.desk.changes(session) if session.agent.facts.proxy else None
        proxy = self.proxies.get(session.agent.name)
        if changes is not None and proxy is not None:
            version, routes, gone = changes
            self._send(session.agent, lambda: proxy.told(session.number, version, routes, gone))

    def _tell_node(self, node: NodeName) -> None:
        if (session := self._sessions.get(node)) is not None:
            self._tell(session)

    def _push(self) -> None:
        """Send each connected node its changes."""
        self._follow_soon()
        for node, at in self.state.assigned_at.items():
            session = self._sessions.get(node)
            if session is None or self._pushed_at.get(node) == at:
                continue
            self._pushed_at[node] = at
            self._tell(session)
        if self._has_reaped:
            self._has_reaped = False
            for session in self._sessions.values():
                if has_ended_for_good(self.state, session.told):
                    self._tell(session)

    def _tell(self, session: Session) -> None:
        agent = session.agent
        now = wanted(self.state, agent.name, session.told, self.desk.holds)
        change = difference(session.told, now)
        session.told = now
        if change:
            changed = [assignment(self.state, task, now[task]) for task in change.changed]
            removed = change.removed
            self._send(agent, lambda: agent.told(session.number, changed, removed))

    def _send(self, agent: Agent, deed: Callable[[], None]) -> None:
        """Send a message in either direction; it is lost if the connection is cut."""

        def arrive() -> None:
            if agent.reachable and agent.up:
                deed()

        now = self._clockwork.now
        delay = self._rng.randint(*agent.pace.net) * agent.slowness
        agent.line_free_at = max(agent.line_free_at, now + delay)  # messages stay in order
        self._clockwork.after(agent.line_free_at - now, arrive)
