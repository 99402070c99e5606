"""Simulations in which users also rename nodes, among all other actions and faults."""

from dataclasses import replace
from functools import partial
from itertools import count
from typing import Final

from controlplane.state.commands import RemoveNode, RenameNode, RestartServices, SetAvailability
from controlplane.state.tables import State
from orb.ids import NodeName, TaskId
from orb.lifecycle import Availability, TaskState
from tests.simulation import mixed
from tests.simulation.agents import Agent
from tests.simulation.life import Outcome, compare_servers, outcome_of
from tests.simulation.promises import DataUsers
from tests.simulation.world import World

OFF_MS: Final = (4_000, 20_000)
"""From the end of an agent to the rename: its node is suspect or down."""
PAUSE_MS: Final = (100, 8_000)
"""The time between the other steps."""
CALM_RENAMES: Final = 3
DRAINS: Final = 0.5
"""The share of calm renames that follow a drain, as the manual says."""
REMOVALS: Final = 0.3
"""The share of calm renames that ask for the name of a removed node."""


def simulate_renames(seed: int, nodes: int = 0, seconds: int = 40) -> Outcome:
    """Simulate users who combine everything, and rename nodes during the faults and after them."""
    world, _, faults = mixed.mixed_world(seed, nodes)
    renames = Renames(world)
    mixed.watch_promises(world, DataUsers(world.agents))

    def live() -> None:
        renames.plan(1_000 * seconds)
        mixed.live_with_faults(world, faults, seconds)
        for _ in range(CALM_RENAMES):
            renames.step_by_step()
        mixed.come_to_rest(world)
        mixed.live_calmly(world)
        compare_servers(world)

    return replace(outcome_of(world, seconds, live), is_mixed=True, has_renames=True)


class Renames:
    """Gives machines new names, former ones of any machine, and those of removed nodes."""

    def __init__(self, world: World) -> None:
        self._world, self._rng = world, world.chance("names of nodes")
        self._numbers = count(1)
        self._former: list[NodeName] = []
        self._asked: RenameNode | None = None
        world.watchers.insert(0, self._follow)  # before the checks
        self._removed: set[TaskId] = set()
        """Tasks that had ended when a rename removed their containers."""
        world.clockwork.every(mixed.LOOK_MS, self._restart_without_mounts)

    def plan(self, within_ms: int) -> None:
        """Let renames happen one after the other, and all within this time."""
        after, rng, at = self._world.clockwork.after, self._rng, PAUSE_MS[1]
        while (end := at + rng.randint(*OFF_MS)) < within_ms:
            agent = rng.choice(list(self._world.agents.values()))
            after(at, agent.crash)
            after(end, partial(self._rename, agent))
            at = min(within_ms - 1, end + rng.randint(*PAUSE_MS))
            after(at, partial(_switch_on, agent))

    def step_by_step(self) -> None:
        """Rename a node, with another action of users after each step."""
        world, rng = self._world, self._rng
        up = [one for one in world.agents.values() if one.up]
        agent, *removed = rng.sample(up, min(len(up), 1 + (rng.random() < REMOVALS)))
        if rng.random() < DRAINS:
            world.people.ask(SetAvailability(node=agent.name, availability=Availability.DRAINING))
            self._act(OFF_MS)
        for one in (agent, *removed):
            one.crash()
        self._act(OFF_MS)
        for one in removed:
            world.people.ask(RemoveNode(node=one.name))
            self._act(PAUSE_MS)
        self._rename(agent, removed[0].name if removed else None)
        self._act(PAUSE_MS)
        for one in (agent, *removed):
            one.boot()
        world.people.ask(SetAvailability(node=agent.name, availability=Availability.ACTIVE))
        self._act(OFF_MS)

    def _act(self, then_ms: tuple[int, int]) -> None:
        self._world.people.act()
        self._world.run(self._rng.randint(*then_ms))

    def _new_name(self) -> NodeName:
        """It sorts before or after the others."""
        return NodeName(f"{self._rng.choice('az')}{next(self._numbers)}")

    def _rename(self, agent: Agent, name: NodeName | None = None) -> None:
        world = self._world
        if agent.up or agent.name not in world.control.state.nodes:
            return
        free = (one for one in self._former if one not in world.agents)
        name = name or self._rng.choice([self._new_name(), *free])
        self._asked = RenameNode(node=agent.name, name=name)
        world.people.ask(self._asked)
        self._asked = None

    def _follow(self, state: State) -> None:
        """Rename the machine if the servers have agreed. A removed one that had the name is wiped,
        and joins as a new node."""
        if self._asked is None or self._asked.node in state.nodes:
            return
        if removed := self._world.agents.get(self._asked.name):
            self._tell_checks(removed.name, NodeName("wiped"))
            removed.facts = replace(removed.facts, volumes=())
            self._rename_machine(removed.name, self._new_name())
        self._tell_checks(self._asked.node, self._asked.name)
        self._rename_machine(self._asked.node, self._asked.name)
        self._former.append(self._asked.node)

    def _restart_without_mounts(self) -> None:
        """Do what the agent advises if a task needs the mounts of a removed container."""
        state = self._world.control.state
        for task in [one for one in state.tasks.values() if one.state is TaskState.PREPARING]:
            gone = {*task.beside} & self._removed & state.tasks.keys()
            if gone and task.wanted:
                self._removed -= gone
                joiners = (one for one in state.tasks.values() if gone & {one.id, *one.beside})
                names = tuple(sorted({one.replica.service for one in joiners}))
                app = task.replica.owner.owner
                self._world.people.ask(RestartServices(app=app, services=names))

    def _tell_checks(self, old: NodeName, new: NodeName) -> None:
        for rename in self._world.on_rename:
            rename(old, new)

    def _rename_machine(self, old: NodeName, new: NodeName) -> None:
        world = self._world
        agent = world.agents[new] = world.agents.pop(old)
        world.control.hung_up(agent)
        tasks = filter(None, map(world.control.state.tasks.get, agent.containers))
        self._removed.update(one.id for one in tasks if one.state is TaskState.STOPPED)
        agent.containers.clear()  # `orb-agent leave`
        agent.facts = replace(agent.facts, name=new)
        if old in world.proxies:
            world.proxies[new] = world.proxies.pop(old)
        world.people.nodes[:] = world.agents


def _switch_on(agent: Agent) -> None:
    if not agent.up:
        agent.boot()
