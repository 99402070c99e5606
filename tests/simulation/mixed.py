"""Simulations that combine and change any features, as real users do."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.leader import TICK_MS
from controlplane.state.commands import SetAvailability
from controlplane.state.tables import State
from orb.ids import AppKey, Millis
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from tests.simulation.checks import Violated, still_there, unfinished
from tests.simulation.combining import Combining
from tests.simulation.faults import MachineFaults
from tests.simulation.histories import go_through
from tests.simulation.inherited import Inherited
from tests.simulation.life import (
    QUIET_TICK_MS,
    ROOMY,
    Outcome,
    compare_servers,
    live_through,
    outcome_of,
)
from tests.simulation.outages import NODES_MIN, Outages
from tests.simulation.promises import DataUsers, Finished, LostWork, MadeAgain, secrets_are_current
from tests.simulation.sidecars import a_sidecar_serves_the_port
from tests.simulation.situations import Scene, meet
from tests.simulation.wishes import (
    bound_to_fail,
    is_excused,
    kept_from_data,
    look_at,
    unfulfilled,
    untrue,
    with_lost_work,
)
from tests.simulation.world import World

REPLICAS_MAX: Final = 4
"""The most replicas of a service at first."""
NODES: Final = (2, 3, 4, 5)
MORE_VOLUMES_FROM: Final = 100_000
"""From this seed on, services may have several volumes; the recorded seeds stay as they are."""
PARTS_FROM: Final = 150_000
"""From this seed on, users also undo the changes of single services."""
SIDECARS_FROM: Final = 200_000
"""From this seed on, users also have a service whose port a sidecar serves."""
LIFTS_LIMITS_FROM: Final = 1_770_000
"""From this seed on, users correct a limit per node that a shared volume makes impossible."""
JUMPS_FROM: Final = 8_000_000
"""From this seed on, the clock of a leader also jumps during its term."""
ACTS_EVERY_MS: Final = (300, 4_000)
"""The time between two user actions: most defects need several in a row."""
CALM_ACTS: Final = 8
"""The number of actions after everything has settled: earlier ones must have no effect on them."""
CALM_EVERY_MS: Final = (1_000, 12_000)
SITUATIONS: Final = 2
"""The number of situations at the end of a simulation."""
RETRY_MS: Final = 20_000
"""A release that had failed before may be undone during the quiet period: users then repeat their
request."""
QUIET_MS: Final = 320_000
"""Longer than `status` reports failed tasks."""
LOOK_MS: Final = 10_000
DRAIN_MS: Final = 90_000
"""The time until all movable tasks have left a drained node."""


def simulate_mixed(seed: int, nodes: int = 0, seconds: int = 40) -> Outcome:
    """Simulate users who combine everything; the seed determines the kind of simulation."""
    world, people, faults = mixed_world(seed, nodes)
    watch_promises(world, DataUsers(world.agents))

    def live() -> None:
        _live(world, faults, seconds)
        meet(world, people, SITUATIONS)
        if seed >= SIDECARS_FROM:
            a_sidecar_serves_the_port(Scene(world, people, world.chance("sidecars")))
        come_to_rest(world)
        go_through(world, people)
        compare_servers(world)

    outcome = outcome_of(world, seconds, live)
    return replace(outcome, is_mixed=True)


def mixed_world(seed: int, nodes: int) -> tuple[World, Combining, MachineFaults]:
    """A world that has not started, with its users and the faults of its machines.

    One in four has no faults. In every second one services also join containers and share volumes,
    and in every second one apps share volumes.
    """
    world = World(seed, nodes or NODES[seed % len(NODES)])
    people = Combining(world.control, world.chance("mixed people"), list(world.agents))
    kind = world.chance("kind of mixed world")
    people.ties = kind if kind.random() < 0.5 else None
    if seed >= MORE_VOLUMES_FROM and world.chance("more volumes").random() < 0.5:
        people.more = world.chance("who has more volumes")
    if seed >= PARTS_FROM:
        people.parts = world.chance("who returns alone")
    people.shares_with_apps = world.chance("volumes of all apps").random() < 0.5
    people.lifts_limits = seed >= LIFTS_LIMITS_FROM
    world.people = people
    faults = MachineFaults(
        world.agents, world.control, world.clockwork, world.trace, world.chance("machine faults")
    )
    if seed >= JUMPS_FROM:
        faults.jumps = world.chance("jumps of the clock")
    if kind.random() < 0.25:
        people.is_kind = kind.random() < 0.5
        world.faults.active = False
        for agent in world.agents.values():
            agent.resize(ROOMY)
    else:
        faults.begin()
    return world, people, faults


def watch_promises(world: World, users: DataUsers) -> None:
    """From now on, check the promises about work, data and secrets in every state."""
    finished, inherited = Finished(), Inherited()
    world.on_rename += [finished.rename, users.rename, inherited.rename]
    world.watchers += [
        finished.after,
        LostWork().after,
        MadeAgain(world.clockwork).after,
        users.after,
        inherited.after,
    ]
    world.watchers.append(secrets_are_current)
    world.watchers.append(lambda state: world.lost_releases.update(with_lost_work(state)))


def _live(world: World, faults: MachineFaults, seconds: int) -> None:
    outages = Outages(world.agents).after
    if not world.faults.active:
        world.watchers.append(outages)
    live_with_faults(world, faults, seconds)
    live_calmly(world)
    if outages in world.watchers:
        world.watchers.remove(outages)


def live_with_faults(world: World, faults: MachineFaults, seconds: int) -> None:
    """Start everything, cause user actions and faults for this time, and come to rest."""
    live_through(world, seconds, REPLICAS_MAX, ACTS_EVERY_MS)
    faults.stop()
    if world.faults.active:
        world.faults.stop()
        world.proxy_faults.stop()
    come_to_rest(world)


def live_calmly(world: World) -> None:
    """Let users act in a cluster that is at rest, and drain a node."""
    chance = world.chance("when people act again")
    for _ in range(CALM_ACTS):
        world.people.act()
        world.run(chance.randint(*CALM_EVERY_MS))
    come_to_rest(world)
    _drain_and_return(world)


def come_to_rest(world: World) -> None:
    """Let users break nothing any more, and wait until they have what they requested."""
    world.people.rest()
    world.control.tick_ms = QUIET_TICK_MS
    world.run(RETRY_MS)
    _await_late_nodes(world)
    if _may_be_late(world.control.state):
        world.run(LOOK_MS)
    world.people.rest()
    failing = set(bound_to_fail(world.control.state))
    end, left = Millis(world.clockwork.now + QUIET_MS), ["nothing was looked at"]
    while left and world.clockwork.now < end:
        failing.update(kept_from_data(world.control.state))
        world.run(LOOK_MS)
        left = list(_left(world, failing))
    world.control.tick_ms = TICK_MS
    if left:
        raise Violated(f"after {QUIET_MS // 1000} s of quiet: {'; '.join(left[:5])}")


def _await_late_nodes(world: World) -> None:
    """Wait for running agents whose engine still hangs: releases may fail until they are back."""
    end = world.clockwork.now + QUIET_MS
    while world.clockwork.now < end and any(
        world.agents[name].up and node.status is not NodeStatus.READY
        for name, node in world.control.state.nodes.items()
    ):
        world.run(RETRY_MS)


def _may_be_late(state: State) -> bool:
    """Whether a rolling release has a deadline, which is as long as RETRY_MS: if a node has had too
    little room, the release is undone right after that time."""
    return any(
        service.spec.rollout is not None
        and service.spec.rollout.deadline_ms > 0
        and state.releases[app.key][app.release].status is ReleaseStatus.ROLLING
        for service in state.services.values()
        for app in (state.apps[service.key.owner],)
    )


def _drain_and_return(world: World) -> None:
    """Drain a node of a healthy cluster: all movable tasks leave it without problems. Then activate
    it again: completed work must not run again."""
    up = [name for name, agent in world.agents.items() if agent.up]
    if len(up) < NODES_MIN:
        return
    name = max(up, key=lambda each: (len(world.control.state.tasks_at(each)), each))
    world.people.ask(SetAvailability(node=name, availability=Availability.DRAINING))
    world.run(DRAIN_MS)
    state, view = world.control.state, look_at(world.control)
    for task, other in still_there(state, name):
        raise Violated(f"{name} is drained, and {task} is still there: it could be on {other}")
    is_well = not state.unplaced and not any(is_excused(state, app) for app in state.apps)
    is_well &= all(node.status is NodeStatus.READY for node in state.nodes.values())
    if view.services["degraded"] and is_well:
        raise Violated(f"{name} is drained, and status complains: {'; '.join(view.problems)}")
    world.people.ask(SetAvailability(node=name, availability=Availability.ACTIVE))
    world.run(RETRY_MS)


def _left(world: World, failing: set[tuple[AppKey, int]]) -> Iterator[str]:
    state = world.control.state
    excused = [app for app in state.apps if is_excused(state, app)]
    yield from unfinished(state, world.agents, excused)
    refused = world.people.refused if isinstance(world.people, Combining) else {}
    wishes = {name: wish for name, wish in world.people.wishes.items() if name not in refused}
    yield from unfulfilled(state, wishes, failing | world.lost_releases)
    yield from untrue(world.control, world.agents)
