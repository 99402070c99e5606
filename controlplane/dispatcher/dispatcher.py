"""While this server leads, sends assignments to the agents and processes their reports."""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from controlplane.dispatcher import lost_containers
from controlplane.dispatcher.assignments import is_news, must_register
from controlplane.dispatcher.background import keep_running
from controlplane.dispatcher.callers import UNDATED, Certified, Claim
from controlplane.dispatcher.checks import of_own_blocks
from controlplane.dispatcher.cloned_machines import NodeNames
from controlplane.dispatcher.collector import Collector, Propose
from controlplane.dispatcher.foreign_agents import Belonging
from controlplane.dispatcher.images import Images
from controlplane.dispatcher.lags import EVERY_S, Lags
from controlplane.dispatcher.listener import Listener
from controlplane.dispatcher.lost_changes import NOTHING, WHY, LostChanges, Obeyed
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_sender import MeshSender
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.node_addresses import NodeAddresses
from controlplane.dispatcher.outside_mesh import FIRST_RELEASE, WITHOUT_PROXY, is_without_proxy
from controlplane.dispatcher.relays import Relays
from controlplane.dispatcher.replaced_machines import ended_tasks, lost_volumes, paths_in_doubt
from controlplane.dispatcher.second_copies import SecondCopies
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.dispatcher.traffic import Traffic
from controlplane.dispatcher.unhealthy import Unhealthy
from controlplane.dispatcher.unknown_tasks import UnknownTasks
from controlplane.dispatcher.witnesses import Witnesses
from controlplane.raft.log import Log, LogStatus, Role
from controlplane.routing.traffic import counted_revisions
from controlplane.state.blocks import unknown_blocks
from controlplane.state.tables import RULES, State
from orb import telemetry
from orb.clock import Clock
from orb.errors import NotLeader, Unavailable
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import TaskState
from orb.logs import Logger
from orb.metrics import MetricsReport
from orb.routes import Traffic as Counts
from orb.work import MESSAGE_CHARACTERS_MAX, UNCONNECTED_MAX, NodeFacts, Report, Usage

SWEEP_EVERY_S: Final = 1.0
"""How often to look for silent sessions and reaped tasks, in seconds."""

log = Logger("dispatcher")
_START: Final = telemetry.Histogram(
    "orb.task.start", "s", "From the making of a task to its container running", telemetry.SECONDS
)


class Dispatcher:
    """The sessions with agents, and the messages that pass through them."""

    def __init__(
        self, agreement: Log, state: State, proposer: Propose, leader: Listener, clock: Clock
    ) -> None:
        self.encoder: Final = Encoder()
        self.pace: Final = leader.pace
        self.sessions: Final = Sessions(self._node_left)
        self.relays: Final = Relays(self.sessions.tell)
        self.images: Final = Images(
            state, self.relays, self.sessions.tell, lambda: self.sessions.nodes, clock
        )
        self.belonging: Final = Belonging(state, clock)
        self.lost: Final = LostChanges(state, clock)
        self.names: Final = NodeNames(state, clock)
        self.unknown: Final = UnknownTasks(state, clock, self.pace)
        self.witnesses: Final = Witnesses(state, self.sessions, clock, self.pace)
        self.usage: dict[NodeName, Usage] = {}
        """The current usage of the machines of connected agents."""
        self.clocks: dict[NodeName, int] = {}
        """How many milliseconds their clocks are ahead of this server's."""
        self.state: Final = state
        self._agreement = agreement
        self._collector = Collector(proposer, clock, lambda: agreement.status().role is Role.LEADER)
        self.traffic: Final = Traffic(state, clock, self.sessions, self._collector.happened)
        self.mesh: Final = Mesh(state)
        self.addresses: Final = NodeAddresses(state, clock)
        self.unhealthy: Final = Unhealthy(state, self._collector.happened)
        self.lags: Final = Lags(state, self.relays, clock, self._waiting, self._collector.happened)
        self._leader = leader
        self._clock = clock
        self._term = -1
        self._beginning = asyncio.Lock()
        telemetry.gauge(
            "orb.dispatcher.sessions",
            "1",
            "Agents that are connected",
            lambda: [(len(self.sessions), {})],
        )

    async def run(self) -> None:
        """Serve until cancelled; then end all sessions."""
        sender = MeshSender(self.mesh, self.state, self.sessions, self._clock)
        loops = {
            "watch": self._watch,
            "sweep": self._sweep,
            "lags": self._ask_for_lags,
            "mesh": lambda: sender.run(self.traffic.turns),
            "witnesses": self.witnesses.run,
            "collector": self._collector.run,
            "images": self.images.run,
            "image-needs": self.images.needs.run,
            "second-copies": SecondCopies(self.state, self.images, self._clock).run,
        }
        try:
            async with asyncio.TaskGroup() as group:
                for name, loop in loops.items():
                    group.create_task(
                        keep_running(name, loop, self._clock), name=f"dispatcher-{name}"
                    )
                group.create_task(self.traffic.run(), name="dispatcher-traffic")
        finally:
            self.sessions.end_all(NotLeader(None))

    async def check_recoveries(self, node: NodeName, cluster: str, known: Sequence[str]) -> None:
        """Raise Conflict if the recoveries *known* to an agent have superseded this *cluster*, else
        what `enter` raises on a server that does not lead."""
        self.belonging.check_recorded(self._agreement.status())
        await self._be_sure()
        await self.belonging.learn(node, cluster)
        if cluster == self.state.cluster:
            self.belonging.check_recoveries(node, known)

    async def enter(
        self,
        facts: NodeFacts,
        reports: Sequence[Report],
        cluster: str | None = None,
        address: str = "",
        certified: Certified = UNDATED,
        *,
        obeyed: Obeyed = NOTHING,
    ) -> Session:
        """Open a session for an agent that connects from *address* and belongs to *cluster*; None
        if the agent is too old to know its cluster. It has *obeyed* an earlier leader.

        Raises NotLeader, Conflict if it belongs to another cluster, Forgotten if its node was
        removed, Denied if another machine has the name of the node, Unavailable if the servers have
        lost changes, or what `Log.barrier` raises.
        """
        await self._be_sure()
        self.belonging.check(facts.name, cluster or "", certified.at, facts.volumes, certified.ends)
        await self._check_changes(facts.name, obeyed)
        claim = Claim(facts.machine, address or facts.address)
        session = Session(facts.name, [report.task for report in reports], claim)
        self.names.take(
            session, is_connected=facts.name in self.sessions, patience=self.pace.patience
        )
        session.welcome.is_expected = cluster is not None
        session.withheld.must_wait = partial(
            self.unknown.must_wait, reports_gone=cluster is not None
        )
        session.welcome.lost_volumes = lost_volumes(self.state, facts, claim)
        session.welcome.lost_volumes += paths_in_doubt(self.state, facts, claim)
        session.welcome.heartbeat_ms = self.pace.heartbeat_ms
        session.certified = certified
        self.sessions.servers = _addresses(self._agreement.status())
        self.sessions.enter(session)
        self.traffic.connected(session.node)
        self.unknown.connected(session.node, reports)
        lost_containers.connected(self.state, session, reports)
        for report in reports:
            if report.state >= TaskState.STOPPING:
                self.traffic.handover.let_go(report.task)
        self.heard(session, None)
        self._collector.leave_blocks(facts.name, unknown_blocks(self.state, facts, obeyed.blocks))
        ended = ended_tasks(self.state, facts.name, claim, reports)
        self.facts(session, facts)
        if session.is_first_release:
            self.mesh.withdraw(facts.name, FIRST_RELEASE)
        elif is_without_proxy(facts):
            self.mesh.withdraw(facts.name, WITHOUT_PROXY)
        await self._collector.report(facts.name, ended)
        return session

    async def _check_changes(self, node: NodeName, obeyed: Obeyed) -> None:
        """Raise Unavailable while a node has obeyed changes that the servers have lost."""
        lost, recovery = self.lost, self.belonging.own_recovery
        if lost.lacks(obeyed, recovery):  # or another server leads, and this one does not know yet
            await self._agreement.barrier()
            await self._be_sure()
        was_any = lost.is_any
        lost.note(node, obeyed, is_lost=lost.lacks(obeyed, recovery))
        if lost.is_any:
            refusal = Unavailable(f"{WHY}: no tasks are changed; see `orbctl status`")
            if not was_any:
                log.error(WHY, node=node, obeyed=obeyed.entry, last_entry=self.state.index)
                self.sessions.end_all(refusal)
            raise refusal

    def withheld(self) -> dict[NodeName, str]:
        """The nodes that do not get a task yet, though the state has placed it there, and why."""
        why = self.unknown.why_data_waits()
        return {one.node: why for one in self.sessions if one.withheld.is_any} if why else {}

    def heard(self, session: Session, usage: Usage | None, sent_at: int = 0) -> None:
        """Record a heartbeat of the agent."""
        session.heard_s = self._clock.monotonic()
        lost_containers.heard(self.state, session)
        self._leader.heard(session.node, self._clock.now())
        if sent_at:
            self.clocks[session.node] = sent_at - self._clock.now()
        if usage is not None:
            self.usage[session.node] = replace(
                usage,
                trouble=usage.trouble[:MESSAGE_CHARACTERS_MAX],
                lan_addresses=usage.lan_addresses[:UNCONNECTED_MAX],
                shut_in=usage.shut_in[:UNCONNECTED_MAX],
            )

    def receiving(self, session: Session, version: int) -> None:
        """Process the version of a heartbeat. Tasks of later ones may still arrive and start."""
        if session.lacks_assignments(self.state, version):
            self._leader.receiving(session.node, self._clock.now())

    def facts(self, session: Session, facts: NodeFacts) -> None:
        """Process the facts about the agent's machine; propose them if the state has others."""
        session.facts = facts
        if session.takes_routes is not bool(facts.proxy):
            session.takes_routes = bool(facts.proxy)
            session.wake.set()
        created, ends = session.certified
        if must_register(self.state, facts, ends) or self._collector.has_facts(facts.name):
            self._collector.register(facts, created, ends)

    async def report(self, session: Session, reports: Sequence[Report]) -> None:
        """Process reports of the agent's tasks. Waits while the queue is full."""
        self.unhealthy.heard(reports, self.unhealthy.read(self._clock))
        node = self.state.nodes.get(session.node)
        blocks = node.blocks if node is not None else ()
        reports = [replace(of_own_blocks(one, blocks), unhealthy=False) for one in reports]
        self._keep_early(session, reports)
        await self._propose_news(session, reports)

    def _keep_early(self, session: Session, reports: Iterable[Report]) -> None:
        """Keep the newest report of each task until all servers support all of its fields."""
        is_early = self.state.rules < RULES
        if not is_early and not session.early:
            return
        for one in reports:
            session.early.pop(one.task, None)
            if is_early:
                session.early[one.task] = one
        mine = self.state.tasks_on_node.get(session.node, ())
        session.early = {task: one for task, one in session.early.items() if task in mine}

    async def _propose_news(self, session: Session, reports: Iterable[Report]) -> None:
        """Queue the reports that differ from the state, or follow one that will change it."""
        news = []
        for report in reports:
            if is_news(self.state, session.node, report):
                self._trace_start(report)
                news.append(report)
            elif self._collector.has_report(session.node, report.task):
                news.append(report)
        if news:
            await self._collector.report(session.node, news)

    def measured(self, session: Session, counts: Sequence[Counts]) -> None:
        """Process the request counts of a proxy; skips unknown services."""
        mine = [one for one in counts if one.revision in counted_revisions(self.state, one.service)]
        self._leader.measured(mine, self._clock.now(), session.node)

    def waited(self, services: Iterable[ServiceKey]) -> None:
        """Process the services for which requests wait at a proxy; skips unknown ones."""
        mine = [service for service in services if service in self.state.services]
        if mine:
            self._leader.waited(mine, self._clock.now())

    def metered(self, session: Session, report: MetricsReport) -> None:
        """Process the measurements of an agent; skips tasks of other nodes."""
        tasks = self.state.tasks
        mine = tuple(
            one
            for one in report.tasks
            if one.task in tasks and tasks[one.task].node == session.node
        )
        self._leader.metered(session.node, replace(report, tasks=mine), self._clock.now())

    def _trace_start(self, report: Report) -> None:
        """Record the span from the creation of the task until its container runs."""
        task = self.state.tasks[report.task]
        if report.state is TaskState.RUNNING and task.state < TaskState.RUNNING:
            now = self._clock.now()
            _START.record((now - task.created_at) / 1000)
            telemetry.record_span(
                "start of a task", task.trace, task.created_at, now, replica=task.replica.name
            )

    def stop_serving(self) -> None:
        """End all sessions; the agents connect to the leader and repeat all reports to it."""
        self._collector.clear()
        self.unhealthy.clear()
        self.images.stop_serving()
        self.mesh.clear()
        if not len(self.sessions):
            return
        leader = self._agreement.status().leader
        log.info(
            "this server is no longer the leader: its agents connect to the new one", leader=leader
        )
        self.sessions.end_all(NotLeader(leader))

    async def _be_sure(self) -> None:
        """Read all agreed changes once a term: an agent ends tasks that its assignments lack."""
        status = self._agreement.status()
        if status.role is not Role.LEADER:
            raise NotLeader(status.leader if status.quorum else None)
        if status.term == self._term:
            return  # the lock lets only one agent pass in each turn of the event loop
        async with self._beginning:  # many agents connect at once; the first one does this for all
            if status.term != self._term:
                await self._agreement.barrier()
                await self.traffic.begin()
                self.names.begin()
                self.unknown.begin()
                self._term = status.term

    async def _watch(self) -> None:
        """Notify sessions of changes; end them when this server no longer leads."""
        async for status in self._agreement.changes():
            if status.role is Role.LEADER and status.term == self._term:
                self.traffic.state_changed()
                self.sessions.servers = _addresses(status)
                self.sessions.wake_those_behind(self.state)
            else:
                self.stop_serving()
            if status.role is Role.FOLLOWER and status.leader is not None:
                self.unknown.follow()

    async def _sweep(self) -> None:
        words = self.state.words
        while True:
            await self._clock.sleep(SWEEP_EVERY_S)
            if words != self.state.words:
                words = self.state.words
                await self._repeat()
            self.sessions.ask_for_heartbeats(self.pace.heartbeat_ms)
            self.sessions.wake_for_addresses(self.addresses)
            self.sessions.sweep(self.state, self._clock.monotonic(), self.pace.patience)
            self.traffic.handover.patience = self.pace.patience
            self._end_unhealthy()
            for session in self.sessions:
                if session.withheld.is_any:
                    session.look_again()
            if len(self.sessions):
                self.traffic.sweep()

    async def _ask_for_lags(self) -> None:
        while True:
            await self._clock.sleep(EVERY_S)
            if self._agreement.status().term == self._term:
                await self.lags.ask_all()

    async def _repeat(self) -> None:
        """After an upgrade of the servers, propose again what older servers could not store."""
        for session in self.sessions:
            if session.facts is not None:
                self.facts(session, session.facts)
            early, session.early = session.early, {}
            await self._propose_news(session, early.values())

    def _waiting(self, service: ServiceKey, amount: float | None, most: int | None) -> None:
        self._leader.waiting(service, amount, most)

    def _end_unhealthy(self) -> None:
        """Let agents end tasks that fail their health check, unless all replicas fail."""
        nodes = self.unhealthy.look(self.unhealthy.read(self._clock))
        self.encoder.to_end = self.unhealthy.to_end
        for node in nodes:
            self.sessions.look_again(node)

    def _node_left(self, node: NodeName) -> None:
        self.usage.pop(node, None)
        self.clocks.pop(node, None)
        self.traffic.left(node)
        self.mesh.left(node)
        self.relays.node_left(node)
        self.images.node_left(node)


def _addresses(status: LogStatus) -> tuple[str, ...]:
    """Where agents reach the servers."""
    return tuple(sorted(member.client for member in status.members if member.client))
