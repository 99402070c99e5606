"""Runs a complete simulation: faults and user actions, then a quiet period, then the final
checks."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from traceback import format_exception
from typing import Final

from controlplane.leader import TICK_MS
from controlplane.reconcilers import decide
from orb.ids import Millis
from orb.resources import Resources
from tests.simulation.checks import Violated, unfinished
from tests.simulation.clockwork import START
from tests.simulation.control import Decide
from tests.simulation.outages import examine
from tests.simulation.served import Answered, Served, Surge
from tests.simulation.world import World

QUIET_MS: Final = 150_000
"""The length of the quiet period: longer than any back-off and verdict,"""
QUIET_PER_REPLICA_MS: Final = 3_000
"""plus this time for each replica of the largest service, since many are updated one by one."""
QUIET_TICK_MS: Final = 1_000
"""The time between two passes of the leader then: most of them find nothing to do."""
QUIET_LOOK_MS: Final = 10_000
"""The interval of checks for whether the cluster has settled."""
ACTS_EVERY_MS: Final = (500, 8_000)
"""The time between two user actions."""
ROOMY: Final = Resources(32_000, 64 * 1024**3)
"""Machines with enough resources for everything."""
EXAM_EVERY: Final = 3
"""One of this many simulations ends with the node failure checks. Those with two nodes skip them,
so their seeds must not have the same remainder."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a simulation."""

    seed: int
    nodes: int
    seconds: int
    trace_hash: str
    entries: int
    tasks: int
    """The number of tasks at the end."""
    wrong: str
    """The violated invariant; empty for none."""
    tail: Sequence[str]
    """The end of the trace."""
    is_mixed: bool = False
    """Whether it combined any features (tests.simulation.mixed)."""
    is_upgraded: bool = False
    """Whether it began with the first rules (tests.simulation.upgrades)."""
    has_dead_agents: bool = False
    """Whether databases ran without their agents (tests.simulation.dead_agents)."""
    has_renames: bool = False
    """Whether users renamed nodes (tests.simulation.renamed_nodes)."""


def simulate_calm(
    seed: int, nodes: int, seconds: int, reign_ms: tuple[int, int] | None = None
) -> Outcome:
    """Simulate user actions without any fault: services must stay available, and no request may be
    lost. With *reign_ms*, each leader is lost after this time."""
    world = _calm_world(seed, nodes)
    world.watchers += [Served().after, Surge().after]
    if reign_ms is not None:
        world.people.ties = None  # a service that joins a container loses it when that is replaced
        world.faults.fall_again_and_again(reign_ms)
    return _outcome(world, seconds)


def simulate_restarts(seed: int, nodes: int, seconds: int) -> Outcome:
    """Simulate user actions while agents restart one after another: no request may be lost."""
    world = _calm_world(seed, nodes)
    world.people.ties = None
    world.faults.restart_agents(until=Millis(START + 1_000 * seconds))
    return _outcome(world, seconds)


def simulate_names(seed: int, nodes: int, seconds: int) -> Outcome:
    """Simulate the renaming of services without any fault: the old service of a host stays until
    the new one is ready, and no request may be lost."""
    world = _calm_world(seed, nodes)
    world.people.ties = None
    world.people.names = world.chance("other names")
    world.watchers.append(Answered().after)
    return _outcome(world, seconds)


def simulate_releases(
    seed: int, nodes: int, seconds: int, reign_ms: tuple[int, int] = (300, 4_000)
) -> Outcome:
    """Simulate bad releases, pauses, resumes, undos and restarts while leaders are lost: no rollout
    exceeds its surge, and all of them end."""
    world = _roomy_world(seed, nodes)
    world.watchers.append(Surge().after)
    world.people.ties = None
    world.faults.fall_again_and_again(reign_ms)
    return _outcome(world, seconds)


def _roomy_world(seed: int, nodes: int) -> World:
    """Machines without faults and with enough resources for everything."""
    world = World(seed, nodes)
    for agent in world.agents.values():
        agent.resize(ROOMY)
    world.faults.active = False
    return world


def _calm_world(seed: int, nodes: int) -> World:
    """The same, with users who break nothing: no request may be lost."""
    world = _roomy_world(seed, nodes)
    world.people.is_kind = True
    world.requests.strict = True
    return world


def simulate(seed: int, nodes: int, seconds: int, decide: Decide = decide) -> Outcome:
    """Simulate *seconds* of faults and user actions, then a quiet period; return the result.

    Another *decide* shows whether the simulation would detect a mistake.
    """
    return _outcome(World(seed, nodes, decide), seconds)


def _outcome(world: World, seconds: int) -> Outcome:
    def live() -> None:
        live_through(world, seconds)
        _come_to_rest(world)

    return outcome_of(world, seconds, live)


def outcome_of(world: World, seconds: int, live: Callable[[], None]) -> Outcome:
    """The result of the simulation *live*; an error that it raises is a violation."""
    wrong = ""
    try:
        live()
    except Violated as violated:
        wrong = str(violated)
    except Exception as error:  # noqa: BLE001 - whatever breaks in a world is what the run has found
        wrong = "".join(format_exception(error)[-3:])
    return Outcome(
        seed=world.seed,
        nodes=len(world.agents),
        seconds=seconds,
        trace_hash=world.trace.digest,
        entries=world.control.entries,
        tasks=len(world.control.state.tasks),
        wrong=wrong,
        tail=tuple(world.trace.tail),
    )


def live_through(
    world: World,
    seconds: int,
    replicas: int | None = None,
    every_ms: tuple[int, int] = ACTS_EVERY_MS,
) -> None:
    """Start everything, and cause user actions and faults for this time."""
    world.start()
    world.run(5_000)
    world.people.begin(2 * len(world.agents) if replicas is None else replicas)
    world.run(3_000)
    if world.faults.active:
        world.faults.begin()
        world.proxy_faults.begin()
    chance = world.chance("when people act")
    end = START + 1_000 * seconds
    while world.clockwork.now < end:
        world.run(chance.randint(*every_ms))
        world.people.act()


def _come_to_rest(world: World) -> None:
    if world.faults.active:
        world.faults.stop()
        world.proxy_faults.stop()
    world.people.rest()
    services = world.control.state.services.values()
    largest = max((service.spec.replicas for service in services), default=0)
    quiet_ms = QUIET_MS + QUIET_PER_REPLICA_MS * largest
    left = _left_after(world, quiet_ms)
    if not left and world.seed % EXAM_EVERY == 0 and not world.faults.leaders_fall:
        examine(world)
        left = _left_after(world, quiet_ms)
    if left:
        raise Violated(f"after {quiet_ms // 1000} s of quiet: {'; '.join(left[:5])}")
    compare_servers(world)


def compare_servers(world: World) -> None:
    """Raise Violated unless the servers hold the same state."""
    one, other = (b"".join(machine.snapshot()) for machine in world.control.machines)
    if one != other:
        raise Violated("the servers hold different states")


def _left_after(world: World, quiet_ms: int) -> list[str]:
    """What is still unfinished after this time; returns early if nothing is."""
    end, left = world.clockwork.now + quiet_ms, ["nothing was looked at"]
    world.control.tick_ms = QUIET_TICK_MS
    while left and world.clockwork.now < end:
        world.run(QUIET_LOOK_MS)
        left = unfinished(world.control.state, world.agents)
    world.control.tick_ms = TICK_MS
    return left
