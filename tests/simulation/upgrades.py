"""Simulations that begin while some servers are of the first release.

The leader decides as it does today. The state follows the first rules, and the log has only what
that release can read, until the last server is upgraded.
"""

from dataclasses import replace
from typing import Final

from controlplane.entries import AUTHOR
from controlplane.state.machine import Machine
from controlplane.state.own_commands import SetRules
from controlplane.state.rules import FIRST_RELEASE
from controlplane.state.tables import RULES, State
from controlplane.state.vocabulary import SINCE
from tests.simulation import mixed
from tests.simulation.life import Outcome, compare_servers, outcome_of
from tests.simulation.promises import DataUsers, MadeAgain
from tests.simulation.world import World

LATE: Final = 0.5
"""The share of simulations that must come to rest before the upgrade."""


def simulate_upgrade(seed: int, nodes: int = 0, seconds: int = 40) -> Outcome:
    """Simulate users who combine everything, and an upgrade that ends among their actions or after
    them.

    The first rules do not record enough for the promises about data and completed work, so these
    are checked from the first rest after the upgrade on.
    """
    world, people, faults = mixed.mixed_world(seed, nodes)
    first = (State(rules=FIRST_RELEASE, words=frozenset()) for _ in world.control.machines)
    world.control.machines = [Machine(state) for state in first]
    users = DataUsers(world.agents)
    world.watchers += [users.declare, MadeAgain(world.clockwork).after]
    chance = world.chance("upgrade")
    if chance.random() < LATE:
        # The first rules wait for a time that a wrong clock has stored, and start every service
        # without a restart policy again.
        faults.clock_ms, people.unsaid = (0, 0), 0
    else:
        world.clockwork.after(chance.randint(0, 1_000 * seconds), lambda: _upgrade(world))

    def live() -> None:
        mixed.live_with_faults(world, faults, seconds)
        if world.control.state.rules == FIRST_RELEASE:
            _upgrade(world)
            mixed.come_to_rest(world)
        mixed.watch_promises(world, users)
        mixed.live_calmly(world)
        compare_servers(world)

    return replace(outcome_of(world, seconds, live), is_mixed=True, is_upgraded=True)


def _upgrade(world: World) -> None:
    world.control.commit(SetRules(rules=RULES, words=tuple(sorted(SINCE))), AUTHOR)
