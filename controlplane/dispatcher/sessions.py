"""Tracks which agents are connected, what each was told, and what it must be told next."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from controlplane.dispatcher.assignments import (
    Awaiting,
    Difference,
    Wanted,
    Withheld,
    at_once,
    difference,
    has_ended_for_good,
    wanted,
)
from controlplane.dispatcher.callers import NOBODY, UNDATED, Claim
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.mesh_messages import Told
from controlplane.dispatcher.messages import NEEDS_MAX, Encoder, answers
from controlplane.dispatcher.node_addresses import AddressesTold, NodeAddresses
from controlplane.dispatcher.route_messages import RoutesTold
from controlplane.dispatcher.traffic import Traffic
from controlplane.dispatcher.welcome import Welcome, of_cluster
from controlplane.raft.log import FIRST_RELEASE
from controlplane.state.forgotten import is_forgotten
from controlplane.state.tables import State, Task
from orb.address_blocks import OFF
from orb.errors import OrbError, Unavailable
from orb.ids import NodeName, TaskId
from orb.v1 import agent_pb2 as pb

if TYPE_CHECKING:
    from orb.work import NodeFacts, Report

COMMANDS_WAITING_MAX: Final = 500
"""Commands (starts and stops of streams) queued for an agent; further starts are refused."""
SILENT_S_MAX: Final = 10.0
"""A session that is silent for this long, in seconds, has a dead connection and is ended."""


@dataclass(slots=True)
class LostContainers:
    """What `controlplane.dispatcher.lost_containers` knows of a node."""

    may_run: bool = False
    was_up: bool = False
    """Whether the node was not down at the last message of its agent."""


class Session:
    """The session of a connected agent."""

    def __init__(self, node: NodeName, held: Iterable[TaskId], claim: Claim = NOBODY) -> None:
        self.node = node
        self.claim = claim
        """The machine on which the agent runs."""
        self.wake = asyncio.Event()
        """Set when there may be something to send."""
        self.wake.set()
        self.is_urgent = False
        """Whether it is more than routes or a welcome."""
        self.on_urgent: Callable[[Session], None] = lambda _: None
        self.heard_s = 0.0
        """When the agent last sent something, on the monotonic clock."""
        self.facts: NodeFacts | None = None
        """The last facts about the machine."""
        self.early: dict[TaskId, Report] = {}
        """The last reports of its tasks, while older servers cannot store all of their fields."""
        self.certified = UNDATED
        self.registered = False
        """Whether the state has contained its node."""
        self.lost_containers = LostContainers()
        self.ended: OrbError | None = None
        """The reason for which the server ends the session."""
        self._told: Wanted | None = None
        self._held = dict.fromkeys(held)
        self._version = 0
        self._to_end: dict[TaskId, None] = {}
        self._looked_at = -1
        self._keeps_ended = False
        self.withheld = Withheld()
        self.awaiting = Awaiting()
        self._commands: deque[pb.ServerMessage] = deque()
        self._needs: dict[str, None] = {}
        self.takes_routes = False
        """Whether the node has a proxy."""
        self.routes_told = RoutesTold()
        self.welcome = Welcome()
        self._blocks_told: tuple[tuple[str, ...], str] | None = None
        self.mesh_told = Told()
        self.addresses_told = AddressesTold()

    def hurry(self) -> None:
        """Wake it before the sessions that only lack routes or a welcome."""
        self.is_urgent = True
        self.wake.set()
        self.on_urgent(self)

    def end(self, error: OrbError) -> None:
        """End the session; the agent receives *error*."""
        if self.ended is None:
            self.ended = error
            self.hurry()

    @property
    def is_first_release(self) -> bool:
        """Whether the agent runs Orb 0.1, which ignores the messages and fields added since."""
        return self.facts is not None and self.facts.agent_version == FIRST_RELEASE.version

    def command(self, message: pb.ServerMessage) -> None:
        """Queue a start or stop of a stream. Raises Unavailable if the queue is full."""
        if len(self._commands) >= COMMANDS_WAITING_MAX and not message.HasField("stop_stream"):
            raise Unavailable(
                f"{COMMANDS_WAITING_MAX} commands wait for the agent of {self.node} already",
                remedy="try again later",
            )
        self._commands.append(message)
        self.hurry()

    def need(self, digests: Iterable[str]) -> None:
        """Queue requests for contents of its tasks; it repeats those beyond the limit."""
        for digest in digests:
            if len(self._needs) < NEEDS_MAX:
                self._needs[digest] = None
        self.hurry()

    def is_behind(self, state: State) -> bool:
        """Whether the node's assignments have changed since they were last compared."""
        return state.assigned_at.get(self.node, 0) > self._looked_at

    def lacks_assignments(self, state: State, version: int) -> bool:
        """Whether an agent with assignments of that version has yet to receive some."""
        return version != self._version or self.is_behind(state)

    def has_only_told(self, version: int, tasks: int) -> bool:
        """Whether an agent with assignments of that version and so many tasks has no others."""
        return self._told is not None and version == self._version and tasks <= len(self._told)

    def lacks_routes(self, version: int) -> bool:
        """Whether its proxy must be sent the routes of that version."""
        return self.takes_routes and self.routes_told.version != version

    def lacks_mesh(self, mesh: Mesh, way: str) -> bool:
        """Whether there may be changes of the container network to send."""
        told = self.mesh_told
        has_blocks = self.facts is not None and self.facts.blocks > 0
        must_end = told.version < 0 and mesh.part_of(self.node) is not None
        is_behind = mesh.lacks(told, way) or mesh.owes(self.node, told)
        return has_blocks and bool(way or told.way or must_end) and is_behind

    def give_mesh_turn(self) -> None:
        """Send the changes of the container network. Out of turn, they only go with blocks and
        tasks: routes and questions wake all sessions at once."""
        self.mesh_told.has_turn = True
        self.hurry()

    def must_clear(self, state: State) -> bool:
        """Whether tasks that the agent keeps for their output have been reaped."""
        return self._keeps_ended and has_ended_for_good(state, self._told or ())

    def look_again(self) -> None:
        """Compare the assignments again, whatever the state's index is."""
        self._looked_at = -1
        self.hurry()

    def messages(
        self,
        state: State,
        encoder: Encoder,
        traffic: Traffic | None = None,
        mesh: Mesh | None = None,
        addresses: NodeAddresses | None = None,
    ) -> Iterator[pb.ServerMessage | bytes]:
        """The messages to send now: first the complete set of assignments, then changes. Those
        about the container network are serialized already."""
        if self.welcome.is_due(state):  # first, because the agent may have to refuse the rest
            yield self.welcome.message(state)
        if addresses is not None:
            yield from addresses.messages(self.addresses_told)
        while self._commands:
            yield self._commands.popleft()
        routes = None if traffic is None else traffic.routes
        if self._needs:
            needs, self._needs = self._needs, {}
            shown = routes.certificates if self.takes_routes and routes else frozenset()
            yield from answers(state, self.node, needs, shown)
        if self.takes_routes and routes is not None:
            # Routes precede tasks, which receive the addresses of services when they start.
            told, self.routes_told.version = self.routes_told.version, routes.version
            yield from routes.messages(told, self.routes_told.receiver)
        yield from self._blocks(state)
        if mesh is not None:
            yield from self._mesh(state, mesh)
        if self._told is None or self.is_behind(state):
            holds = at_once if traffic is None else traffic.holds
            yield from self._assignments(state, encoder, holds)

    def _mesh(self, state: State, mesh: Mesh) -> Iterator[bytes]:
        told, way = self.mesh_told, state.container_way
        is_due = told.has_turn or told.way != way or self.is_behind(state)
        told.has_turn = False
        if is_due and self.lacks_mesh(mesh, way):
            yield from mesh.messages(self.node, told, way)

    def _blocks(self, state: State) -> Iterator[pb.ServerMessage]:
        """The address blocks of the node; they precede the tasks, whose networks use them."""
        node = state.nodes.get(self.node)
        if node is None or not node.facts.blocks:
            return
        is_off = state.container_network == OFF
        network = "" if is_off or not node.blocks else state.container_network
        if (node.blocks, network) != self._blocks_told and (node.blocks or not is_off):
            self._blocks_told = node.blocks, network
            yield pb.ServerMessage(blocks=pb.Blocks(blocks=node.blocks, network=network))

    def _assignments(
        self, state: State, encoder: Encoder, holds: Callable[[Task], bool]
    ) -> Iterator[pb.ServerMessage]:
        self._looked_at = state.index
        held = self._held if self._told is None else self._told
        now = wanted(state, self.node, held, holds)
        self._keeps_ended = len(now) > len(state.tasks_on_node.get(self.node, ()))
        now = self.withheld.remove_from(now, state, held)
        told, self._told = self._told, now
        again = self.awaiting.changed(now, state)
        if told is None:
            self._held = {}
            self._to_end = {task: None for task in encoder.to_end if task in now}
            yield from self._numbered(encoder.whole(state, now, self._version + 1))
        elif changes := self._with_ends(difference(told, now), now, encoder.to_end, again):
            yield from self._numbered(encoder.changes(state, now, changes, self._version + 1))

    def _with_ends(
        self, changes: Difference, now: Wanted, to_end: Mapping[TaskId, None], again: list[TaskId]
    ) -> Difference:
        """Adds tasks whose permission to end for failed health checks has changed, and those
        that must be sent *again* for another reason."""
        ends = {task: None for task in to_end if task in now}
        news = [task for task in now if (task in ends) != (task in self._to_end)]
        self._to_end = ends
        changed = dict.fromkeys([*changes.changed, *news, *again])
        return Difference(tuple(changed), changes.removed)

    def _numbered(self, messages: Iterable[pb.ServerMessage]) -> Iterator[pb.ServerMessage]:
        """Record the version of the messages. All are built before the first is sent, so that they
        describe one state."""
        made = list(messages)
        if made:
            self._version = made[-1].assignments.version
        return iter(made)


class Sessions:
    """The sessions of this server, at most one per node."""

    def __init__(self, on_leave: Callable[[NodeName], None]) -> None:
        self._of_node: dict[NodeName, Session] = {}
        self._on_leave = on_leave
        self._servers: tuple[str, ...] = ()
        self._woken_at = 0
        self._welcomed: tuple[object, ...] = ()
        """What all welcomes had in common at that index."""

    def __contains__(self, node: NodeName) -> bool:
        return node in self._of_node

    def __len__(self) -> int:
        return len(self._of_node)

    @property
    def nodes(self) -> Iterable[NodeName]:
        """The nodes whose agents are connected."""
        return self._of_node.keys()

    def __iter__(self) -> Iterator[Session]:
        return iter(list(self._of_node.values()))

    @property
    def servers(self) -> tuple[str, ...]:
        """Where agents reach the servers."""
        return self._servers

    @servers.setter
    def servers(self, addresses: tuple[str, ...]) -> None:
        if addresses != self._servers:
            self._servers = addresses
            for session in self._of_node.values():
                session.welcome.servers = addresses

    def get(self, node: NodeName) -> Session | None:
        """The session of a node, if its agent is connected."""
        return self._of_node.get(node)

    def enter(self, session: Session) -> None:
        """Add a session; it replaces an older one of the same node."""
        session.welcome.servers = self._servers
        older = self._of_node.get(session.node)
        self._of_node[session.node] = session
        if older is not None:
            older.end(
                Unavailable(
                    f"another agent has connected as {session.node}",
                    remedy="only one agent may run with a node's certificate",
                )
            )
            self._on_leave(session.node)

    def leave(self, session: Session) -> None:
        """Remove a session that has ended."""
        if self._of_node.get(session.node) is session:
            del self._of_node[session.node]
            self._on_leave(session.node)

    def tell(self, node: NodeName, message: pb.ServerMessage) -> None:
        """Send a command to the agent of *node*. Raises Unavailable if it is not connected, or
        would ignore the command."""
        session = self._of_node.get(node)
        if session is None:
            raise Unavailable(
                f"the agent of {node} is not connected to the leader",
                remedy=f"look at the node with `orbctl describe {node}`",
            )
        if message.HasField("start_search") and session.is_first_release:
            raise Unavailable("its agent runs Orb 0.1, which cannot search: upgrade it")
        session.command(message)

    def end_all(self, error: OrbError) -> None:
        """End every session, as when this server no longer leads."""
        for session in self._of_node.values():
            session.end(error)

    def look_again(self, node: NodeName) -> None:
        """Compare the assignments of *node* again, if its agent is connected."""
        session = self._of_node.get(node)
        if session is not None:
            session.look_again()

    def wake_those_without(self, version: int) -> int:
        """Wake the sessions that lack this version of the routes; returns their number."""
        lacking = [each for each in self._of_node.values() if each.lacks_routes(version)]
        for session in lacking:
            session.wake.set()
        return len(lacking)

    def wake_those_behind(self, state: State) -> None:
        """Wake the sessions whose assignments or welcome have changed. This follows each entry, so
        it must not ask thousands of sessions."""
        since, self._woken_at = self._woken_at, state.index
        before, self._welcomed = self._welcomed, (of_cluster(state), self._servers)
        changed = [node for node, at in state.assigned_at.items() if at >= since]
        for node in changed if before == self._welcomed else self._of_node:
            session = self._of_node.get(node)
            if session and session.is_behind(state):
                session.hurry()
            elif session and session.welcome.is_due(state):
                session.wake.set()

    def ask_for_heartbeats(self, every_ms: int) -> None:
        """Tell the agents the time between heartbeats, if it has changed."""
        for session in self._of_node.values():
            if session.welcome.heartbeat_ms != every_ms:
                session.welcome.heartbeat_ms = every_ms
                session.wake.set()

    def wake_for_addresses(self, addresses: NodeAddresses) -> None:
        """Wake the sessions that want the addresses of all nodes, and lack some."""
        for session in self._of_node.values():
            if addresses.are_due(session.addresses_told):
                session.wake.set()

    def sweep(self, state: State, now_s: float, patience: int = 1) -> None:
        """End silent sessions, and those of removed nodes. Release the output of reaped tasks, and
        follow what tasks wait for while they start."""
        silent_s = SILENT_S_MAX * patience
        for session in self._of_node.values():
            is_known = session.node in state.nodes
            is_removed = session.registered and not is_known
            if now_s - session.heard_s > silent_s:
                session.end(Unavailable(f"nothing heard for {silent_s:.0f} s"))
            elif is_removed or is_forgotten(state, session.node, session.certified.at):
                session.end(Unavailable(f"{session.node} was removed from the cluster"))
            elif session.must_clear(state) or session.awaiting.told or session.awaiting.images:
                session.look_again()
            session.registered = is_known
