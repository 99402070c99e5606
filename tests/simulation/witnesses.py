"""The real questions about the databases of silent nodes, and simulated agents that answer."""

from collections.abc import Collection
from typing import Final

from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.dispatcher.witnesses import EVERY_S, Witnesses
from controlplane.pace import Pace
from orb.clock import SystemClock
from orb.ids import NodeName, TaskId
from orb.v1 import agent_pb2 as pb
from orb.work import HEARTBEAT_EVERY_MS
from tests.simulation.agents import Agent
from tests.simulation.clockwork import Clockwork
from tests.simulation.machines import Container
from tests.simulation.world import World

ISOLATED: Final = 0.5
"""The share of machines that lose the other nodes too when they are cut off from the servers."""


class _Clock(SystemClock):
    def __init__(self, clockwork: Clockwork) -> None:
        self._clockwork = clockwork

    def monotonic(self) -> float:
        return self._clockwork.now / 1_000


class Network(Sessions):
    """Carries the questions of each leader to the agents, and their connections to containers."""

    def __init__(self, world: World) -> None:
        super().__init__(lambda _: None)
        self._world, self._rng = world, world.chance("witnesses")
        self._isolated = {name for name in world.agents if self._rng.random() < ISOLATED}
        self._of_reign: dict[int, Witnesses] = {}
        world.control.reached = self._reached
        world.clockwork.every(int(1_000 * EVERY_S), self._ask)

    def open_ports(self, agent: Agent, container: Container) -> list[int]:
        """The ports of its machine at which other nodes reach the container."""
        if not container.running or (not agent.reachable and agent.name in self._isolated):
            return []
        joined = map(agent.containers.get, container.assignment.beside.values())
        running = (one for one in (container, *joined) if one and one.running)
        return [port.host for one in running for port in one.report.ports]

    def tell(self, node: NodeName, message: pb.ServerMessage) -> None:
        """Let an agent try the endpoints; it answers with its next heartbeat."""
        agent, witnesses = self._world.agents[node], self._witnesses()
        session = agent.session

        def answer() -> None:
            if agent.session == session:
                asked = message.try_tasks.endpoints
                witnesses.heard(node, [one.task for one in asked if self._accepts(one)])

        delay = self._rng.randint(1, HEARTBEAT_EVERY_MS)
        self._world.clockwork.after(delay, lambda: agent.when_hearing(answer))

    def _accepts(self, endpoint: pb.TaskEndpoint) -> bool:
        return any(
            endpoint.port in self.open_ports(agent, container)
            for agent in self._world.agents.values()
            if (container := agent.containers.get(TaskId(endpoint.task)))
        )

    def _witnesses(self) -> Witnesses:
        control = self._world.control
        if control.reigns not in self._of_reign:
            clock = _Clock(self._world.clockwork)
            self._of_reign = {control.reigns: Witnesses(control.state, self, clock, Pace())}
        return self._of_reign[control.reigns]

    def _reached(self) -> Collection[TaskId]:
        return self._witnesses().reached()

    def _ask(self) -> None:
        for session in self:
            self.leave(session)
        for agent in self._world.agents.values():
            if agent.session and self._world.control.leads:
                self.enter(Session(agent.name, ()))
        self._witnesses().ask()
