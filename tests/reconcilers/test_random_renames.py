"""Random apps on nearly full nodes get new names for some services, of which one may be broken.

`python -m tests.reconcilers.test_random_renames FIRST COUNT` prints the seeds that break a promise.
"""

from dataclasses import replace
from random import Random

import pytest

from orb.spec import Condition, Dependency
from tests.factories import a_volume
from tests.reconcilers.test_renames_on_full_nodes import Full, server
from tests.soak import blocks, print_findings

SLOTS = 4
"""All tasks have the same size, and a node takes this many: no room is lost between them."""
CPUS = 64 // SLOTS
DATABASE_DOWN_S_MAX = 15
SEEDS_PER_BLOCK = 10


def _app(counts, names, broken, *, waits):
    def named(role, **changes):
        image = broken.get(role, role)
        return server(names[role], counts[role], cpus=CPUS, image=image, **changes)

    db, web = named("db", entry=None), named("web")
    data = replace(db.task.container, mounts=(a_volume(),))
    after = (Dependency(service=names["db"], condition=Condition.STARTED),) * waits
    return (
        replace(db, task=replace(db.task, container=data)),
        replace(web, depends_on=after),
        named("work", entry=None),
    )


def broken_promise(seed):
    """What went wrong in this history; empty if nothing did."""
    chance = Random(seed)
    nodes, waits = chance.randint(2, 3), chance.random() < 0.5
    free = nodes * SLOTS - 1 - chance.choice([0, 0, 1])
    web = chance.randint(2, free - 1)
    counts = {"db": 1, "web": web, "work": free - web}
    old = {role: role for role in counts}
    new = {role: role + "2" * (chance.random() < 0.75) for role in counts}
    role, image = chance.choice(["web", "work"]), chance.choice(["crashes", "hangs", None])
    broken = {role: image} if image and new[role] != role else {}
    toy = Full(nodes=nodes, stops_slowly=chance.random() < 0.5)
    toy.start(*_app(counts, old, {}, waits=waits))
    if new == old:
        return ""
    toy.apply_app(*_app(counts, new, broken, waits=waits))
    db_down = 0
    for _ in range(130):
        ready_web, ready_db = toy.fewest(["web", "web2"], ["db", "db2"], seconds=1)
        db_down = 0 if ready_db else db_down + 1
        if not ready_web or db_down > DATABASE_DOWN_S_MAX:
            return f"{seed}: {'db' if ready_web else 'web'} is down: {toy.living()}"
    found = {role: len(toy.ready((old if broken else new)[role])) for role in counts}
    return "" if found == counts else f"{seed}: {found} are ready, not {counts}: {toy.release()}"


@pytest.mark.parametrize("block", blocks(20, tested=2))
def test_web_keeps_answering_and_the_database_only_restarts(block):
    seeds = range(block * SEEDS_PER_BLOCK, (block + 1) * SEEDS_PER_BLOCK)
    assert [found for found in map(broken_promise, seeds) if found] == []


if __name__ == "__main__":
    print_findings(broken_promise)
