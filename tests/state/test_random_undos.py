"""Random releases, undos and rollbacks while a key passes between volumes and services."""

from random import Random

import pytest

from controlplane.state.commands import Applied
from controlplane.state.tables import State
from tests.soak import blocks
from tests.state.test_restored import fail
from tests.state.test_rollouts import S, current, declare
from tests.state.test_swapped_volumes import shop, undo, volumes


def edited(chance, spec):
    """The app after one service has got or lost the volume, or that has got another name."""
    has = volumes(spec)
    name = chance.choice(["db", "web", "backup", ""])
    users = {*has} ^ {name} - {""}
    volume = next(iter(has.values())) if has and name else chance.choice("ab")
    return shop(volume, " ".join(users), " ".join({"web", "api"} - users))


def history(seed):
    chance, state = Random(seed), State()
    declare(state, shop("a", "web", "api"))
    known = {("web", "a")}
    for _ in range(8):
        spec = edited(chance, current(state).spec)
        declare(state, spec, status=chance.choice([S.DONE, S.ROLLING, S.ROLLING]))
        known |= volumes(spec).items()
        name, luck = chance.choice(spec.services).name, chance.random()
        if luck < 0.3:
            answer = undo(state, name, to=chance.choice([None, 1]))
            if isinstance(answer, Applied) and "so it gets that" in " ".join(answer.details):
                known.add((name, volumes(current(state).spec)[name]))
        elif luck < 0.6:
            fail(state, name)
        assert volumes(current(state).spec).items() <= known, seed


@pytest.mark.parametrize("block", blocks(20, 1))
def test_a_service_gets_no_undeclared_volume_without_a_warning(block):
    for seed in range(300 * block, 300 * block + 300):
        history(seed)
