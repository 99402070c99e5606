"""The simulated cluster: everything that happens is determined by one seed."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

from controlplane.dispatcher.connection_draining import Handover
from controlplane.reconcilers import decide
from controlplane.state.commands import Single
from controlplane.state.tables import State, Task
from orb.ids import AppKey, Millis, NodeName
from orb.resources import Resources
from orb.work import NodeFacts
from tests.simulation.agents import Agent
from tests.simulation.checks import Safety, Violated
from tests.simulation.clockwork import Clockwork, Trace
from tests.simulation.control import Control, Decide
from tests.simulation.faults import Faults
from tests.simulation.hosts import Keeper
from tests.simulation.machines import Pace
from tests.simulation.people import ZONES, People
from tests.simulation.proxies import KIND, Proxy, ProxyFaults
from tests.simulation.requests import Requests

WEATHER: Final = ((300, 4_000), (300, 4_000), (30, 700))
"""The time between two faults, in milliseconds; one simulation in three has many."""
MILLI_CPUS: Final = (4_000, 4_000, 600)
"""The CPUs of machines; one simulation in three lacks room."""
TIED: Final = 0.4
"""The share of simulations with services that must share a node."""
WITHOUT_PROXY: Final = 7
"""One in this many machines has no proxy."""

_GIB: Final = 1024**3


class World:
    """Machines, agents, servers and users. Each has its own *rng*, so that changes to one do not
    affect others."""

    def __init__(self, seed: int, nodes: int, decide: Decide = decide) -> None:
        self.seed = seed
        self.clockwork = Clockwork()
        self.trace = Trace(self.clockwork)
        self.agents: dict[NodeName, Agent] = {}
        self.watchers: list[Callable[[State], None]] = []
        """Further checks of every state besides *safety*."""
        self.on_rename: list[Callable[[NodeName, NodeName], None]] = []
        """They tell the checks that remember nodes of the old and the new name of one."""
        self.lost_releases: set[tuple[AppKey, int]] = set()
        """The releases whose one-time task was lost with its node."""
        self.safety = Safety(self.agents, every=1 + nodes // 20)
        self.proxies: dict[NodeName, Proxy] = {}
        self.control = Control(
            self.clockwork,
            self.trace,
            self.chance("control"),
            self._witness,
            self._released,
            decide,
        )
        self.control.proxies = self.proxies
        for number in range(1, nodes + 1):
            self.add_agent(number, Pace())
        self.requests = Requests(self.agents, self.proxies, self.clockwork, self.chance("requests"))
        self.keeper = Keeper(self.control, self.clockwork, self.chance("keeper"))
        self.people = People(self.control, self.chance("people"), list(self.agents))
        if self.chance("ties").random() < TIED:
            self.people.ties = self.chance("who is tied")
        self.faults = Faults(
            self.agents, self.control, self.clockwork, self.trace, self.chance("faults")
        )
        self.proxy_faults = ProxyFaults(
            self.proxies, self.clockwork, self.trace, self.chance("faults of proxies")
        )
        self.faults.every_ms = self.chance("weather").choice(WEATHER)

    def chance(self, what: str) -> Random:
        """The rng for one purpose."""
        return Random(f"{self.seed} {what}")

    def add_agent(self, number: int, pace: Pace) -> None:
        """Add a machine, which is switched off."""
        name = NodeName(f"n{number}")
        facts = NodeFacts(
            name=name,
            address=f"{name}.sim",
            os="linux",
            arch="amd64",
            capacity=Resources(self.chance("size").choice(MILLI_CPUS), 8 * _GIB),
            labels={"zone": ZONES[number % len(ZONES)]},
            proxy="" if number % WITHOUT_PROXY == 0 else KIND,
        )
        rng = self.chance(name)
        agent = Agent(facts, self.clockwork, self.trace, rng, self.control, pace)
        self.agents[name] = agent
        if facts.proxy:
            rng = self.chance(f"proxy of {name}")
            self.proxies[name] = Proxy(agent, self.clockwork, rng, self.control.seen)

    def start(self) -> None:
        """Switch everything on."""
        self.control.lead()
        for agent in self.agents.values():
            agent.boot()
        self.requests.begin()

    def run(self, milliseconds: int) -> None:
        """Advance the time. Raises Violated."""
        self.clockwork.run_until(Millis(self.clockwork.now + milliseconds))
        for stale in self.control.desk.stale() if self.control.leads else ():
            raise Violated(stale)

    def _released(self, task: Task, handover: Handover) -> None:
        self.requests.released(task, handover, self.control.desk.asked_at.get(task.id, 0))

    def _witness(self, state: State, commands: Sequence[Single]) -> None:
        self.safety.after(state, commands, self.clockwork.now)
        for watcher in self.watchers:
            watcher(state)
