"""Simulations in which the agent of a database dies while its containers run on.

Users change the database and the services around it meanwhile, and other faults go on.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Final

from controlplane.api.successors import check_successors
from controlplane.state.tables import State, Task
from orb.colocation import service_in
from orb.errors import Conflict
from orb.ids import AppKey, Millis, ServiceKey, TaskId
from orb.lifecycle import NodeStatus, TaskState
from orb.spec import (
    AppSpec,
    Mode,
    Mount,
    MountKind,
    Placement,
    Port,
    PublishMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.simulation import mixed
from tests.simulation.agents import Agent
from tests.simulation.checks import Violated
from tests.simulation.combining import NAMES, Combining
from tests.simulation.features import ENDING, joined_network, kind_of, with_container, with_kind
from tests.simulation.life import Outcome, compare_servers, outcome_of
from tests.simulation.machines import Container
from tests.simulation.people import ENVIRONMENT
from tests.simulation.witnesses import Network
from tests.simulation.world import World

APP: Final = "shop"
TARGET: Final = "/var/lib/postgresql/data"
"""The folder by which Orb recognizes a database."""
LOCAL: Final = Mount(kind=MountKind.VOLUME, target=TARGET, source="pg")
_NFS: Final = {"type": "nfs", "o": "addr=nas", "device": ":/pg"}
SHARED: Final = (
    replace(LOCAL, volume=VolumeSpec(name="pg", driver_opts=_NFS)),
    replace(LOCAL, volume=VolumeSpec(name="pg", external=True)),
    Mount(kind=MountKind.BIND, target=TARGET, source="/mnt/nas/pg"),
)
"""Data on a file server."""
JOINING: Final = 0.5
"""The share of new services that join the network of another one."""
GLOBAL_EVERY: Final = 6
"""With each such seed, the database is global, has shared data, and names one node."""
MOVING: Final = 0.3
"""The share of their manifests that name a random node."""
DEATHS: Final = 3
ALIVE_MS: Final = (8_000, 25_000)
"""The time before each death."""
ACTS_EVERY_MS: Final = (300, 12_000)
FAULTS_EVERY_MS: Final = ((1_000, 8_000), (5_000, 40_000), (5_000, 40_000))
"""Mostly seldom: under leaders that change all the time, no node is found down."""
NOTICED_MS: Final = (0, 20_000, 20_000)
"""From a death to the next actions: mostly until the node is down."""
LOOK_MS: Final = 250
DOUBT_MS: Final = 6_000
"""The time in which the leader must learn that a database can be reached again."""


def simulate_dead_agents(seed: int, nodes: int = 0, seconds: int = 40) -> Outcome:
    """Simulate several deaths of the agent of a database, each for about this time."""
    world, _, faults = mixed.mixed_world(seed, nodes)
    chance = world.chance("dead agents")
    world.people = Owners(world.control, world.chance("owners"), list(world.agents), ties=chance)
    world.people.data = chance.choice((LOCAL, *SHARED))
    if seed % GLOBAL_EVERY == 0:
        world.people.moves = world.chance("global databases")
        world.people.data = world.people.moves.choice(SHARED)
    world.faults.every_ms = faults.every_ms = chance.choice(FAULTS_EVERY_MS)
    world.watchers.append(Databases(world, Network(world)).after)

    def live() -> None:
        world.start()
        world.run(5_000)
        world.people.begin(2)
        world.faults.begin()
        for _ in range(DEATHS):
            world.run(chance.randint(*ALIVE_MS))
            _live_without_agent(world, chance, seconds)
            world.people.rest()
        faults.stop()
        world.faults.stop()
        _await_slow_stops(world)
        mixed.come_to_rest(world)
        compare_servers(world)

    return replace(outcome_of(world, seconds, live), is_mixed=True, has_dead_agents=True)


def _live_without_agent(world: World, chance: Random, seconds: int) -> None:
    agent = chance.choice([one for one, _ in _running(world)] or list(world.agents.values()))
    for _ in range(chance.randint(0, 1)):
        world.people.act()
        world.run(chance.randint(0, 3_000))
    _kill(world, agent)
    world.run(chance.choice(NOTICED_MS))
    end = world.clockwork.now + 1_000 * seconds
    while world.clockwork.now < end:
        _kill(world, agent)  # the end of another fault may have restarted it
        world.run(chance.randint(*ACTS_EVERY_MS))
        world.people.act()
    agent.work_again(restarted=True)


def _await_slow_stops(world: World) -> None:
    """A stop that began on a slow machine outlasts that fault, and releases may miss deadlines."""
    held = (one for agent in world.agents.values() if agent.up for one in agent.containers.values())
    stopping = [one for one in held if one.state is TaskState.STOPPING]
    end = world.clockwork.now + mixed.QUIET_MS
    while any(one.running for one in stopping) and world.clockwork.now < end:
        world.run(LOOK_MS)


def _kill(world: World, agent: Agent) -> None:
    if agent.works:
        agent.stop_working()
        world.control.hung_up(agent)


@dataclass(slots=True)
class Owners(Combining):
    """Users of an app with one database. They never ask for two servers on its files."""

    data: Mount = LOCAL
    moves: Random | None = None
    """Selects the node of a global database; None: it is replicated."""

    def begin(self, replicas: int) -> None:
        """Declare the database and up to two other services."""
        self._set_secret()
        while not self.wishes:
            names = self.rng.sample(NAMES, self.rng.randint(1, 3))
            first, *others = (self._new(one, names, replicas) for one in names)
            self._put(APP, [first, *others])

    def apply(self, spec: AppSpec) -> None:
        """Declare the app, unless the API refuses that."""
        try:
            check_successors(self.control.state, AppKey(ENVIRONMENT, spec.name), spec)
        except Conflict:
            self.refused[spec.name] = None
        else:
            Combining.apply(self, spec)

    def _new(self, name: str, names: Sequence[str], replicas: int) -> ServiceSpec:
        spec = Combining._new(self, name, names, replicas)
        earlier = [one for one in names if one < name]
        return joined_network(spec, self.rng, earlier) if self.rng.random() < JOINING else spec

    def _healed(self, spec: ServiceSpec) -> ServiceSpec:
        """Steps can need more nodes with a free port than there are."""
        has_port = any(port.mode is PublishMode.HOST for port in spec.task.ports)
        return Combining._healed(self, replace(spec, rollout=None) if has_port else spec)

    def _put(self, name: str, services: Iterable[ServiceSpec]) -> None:
        """Give the data to the first service if none has it any more."""
        plain = (with_container(one, volumes_from=()) for one in services)
        db, *others = sorted(plain, key=lambda one: _data_of(one.task) is None)
        db = replace(db, mode=Mode.REPLICATED, replicas=1, autoscale=None)
        db = with_kind(db, "app") if kind_of(db) in ENDING else db
        joined = service_in(db.task.container.networking.mode)
        others = [_listening(one) if one.name == joined else one for one in others]
        app = [_listening(with_container(db, mounts=(self.data,))), *others]
        Combining._put(self, name, self._made_global(app, self.moves) if self.moves else app)

    def _made_global(self, app: Sequence[ServiceSpec], rng: Random) -> Iterator[ServiceSpec]:
        """The database, which is the first, on one node, and all services that join others too."""
        placement = app[0].task.placement
        if not _names_a_node(placement) or rng.random() < MOVING:
            placement = Placement(constraints=(f"node.name == {rng.choice(self.nodes)}",))
        joins = {one.name: service_in(one.task.container.networking.mode) for one in app}
        for one in app:
            if one is app[0] or joins[one.name] or one.name in joins.values():
                task = replace(one.task, placement=placement)
                yield replace(one, mode=Mode.GLOBAL, replicas=1, autoscale=None, task=task)
            else:
                yield one

    def _scale_service(self, key: ServiceKey, count: int) -> None:
        releases = self.control.state.releases.get(key.owner, {}).values()
        specs = (one for release in releases for one in release.spec.services)
        has_data = any(one.name == key.service and _data_of(one.task) for one in specs)
        Combining._scale_service(self, key, min(count, 1) if has_data else count)


class Databases:
    """Checks that a database which other nodes reach is not given up, keeps its requests, and never
    runs twice on shared data."""

    def __init__(self, world: World, network: Network) -> None:
        self._world, self._network = world, network
        self._before: dict[TaskId, Task] = {}
        self._hidden_at: dict[TaskId, Millis] = {}
        """When the leader last had no way to learn that each one runs."""
        self._given_up: set[TaskId] = set()
        """Those that were lost for a good reason: Orb does no fencing."""
        world.clockwork.every(LOOK_MS, self._look)

    def after(self, state: State) -> None:
        """Raise Violated if the last entry or a machine breaks one of these promises."""
        running = [
            one for one in _running(self._world) if one[1].assignment.task not in self._given_up
        ]
        for agent, container in running:
            self._follow(state, agent, container.assignment.task)
        self._before = dict(state.tasks)
        users = [
            f"{one.assignment.replica.name} on {agent.name}"
            for agent, one in running
            if _data_of(one.assignment.spec) in SHARED and one.assignment.task not in self._given_up
        ]
        if len(users) > 1:
            raise Violated(f"a database runs twice on its files: {', '.join(users)}")

    def _follow(self, state: State, agent: Agent, key: TaskId) -> None:
        before, task, node = (
            self._before.get(key),
            state.tasks.get(key),
            state.nodes.get(agent.name),
        )
        is_lost = task is None or task.ended
        is_hidden = self._world.clockwork.now - self._hidden_at.get(key, 0) < DOUBT_MS
        if before is None or before.state is not TaskState.RUNNING or node is None or is_hidden:
            self._given_up.update([key] if is_lost else [])
            return
        name, service = before.replica.name, state.services.get(before.replica.owner)
        is_declared = (
            service is not None and service.spec.replicas == 1 and _data_of(service.spec.task)
        )
        is_needed = is_declared and before.wanted
        if is_lost and is_needed:
            raise Violated(f"{name} is given up although it accepts connections on {agent.name}")
        if (
            task
            and is_needed
            and before.ready
            and not task.wanted
            and node.status is NodeStatus.DOWN
        ):
            raise Violated(f"{name} loses its requests on {agent.name}: {task.stop_reason}")

    def _look(self) -> None:
        agents = [one for one in self._world.agents.values() if one.session and one.works]
        are_deaf = bool(agents) and all(one.deaf for one in agents)
        for agent, container in _running(self._world):
            if are_deaf or not self._network.open_ports(agent, container):
                self._hidden_at[container.assignment.task] = self._world.clockwork.now


def _running(world: World) -> Iterator[tuple[Agent, Container]]:
    """The databases that really run."""
    for agent in world.agents.values():
        for container in agent.containers.values():
            if container.running and _data_of(container.assignment.spec):
                yield agent, container


def _data_of(spec: TaskSpec) -> Mount | None:
    return next((one for one in spec.container.mounts if one.target == TARGET), None)


def _listening(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, ports=spec.task.ports or (Port(target=80),)))


def _names_a_node(placement: Placement) -> bool:
    return any(one.startswith("node.name == ") for one in placement.constraints)
