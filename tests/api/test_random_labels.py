"""Random changes of labels: unless Orb would ask first, a database stays with its bound folder."""

import random
from dataclasses import replace

import pytest

from controlplane.api.label_effects import effects_of_labels
from controlplane.state.commands import SetLabels
from orb.ids import NodeName
from orb.spec import Placement
from tests.api.test_misplaced_replicas import FOLDER
from tests.factories import a_service_spec, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_sibling_folders import with_empty_folders

CONSTRAINTS = ("node.labels.a==1", "node.labels.a!=2", "node.labels.b==1", "node.labels.b!=1")


def a_placement(rng):
    return Placement(constraints=tuple(rng.sample(CONSTRAINTS, rng.randint(0, 2))))


def an_app(rng):
    """A database alone, inside of another service, or with a sidecar."""
    shape = rng.choice(("alone", "inside", "around"))
    if shape == "inside":
        db = joining("db", "vpn", replicas=1, placement=a_placement(rng))
        task = replace(db.task, container=replace(db.task.container, mounts=(FOLDER,)))
        vpn = a_service_spec("vpn", replicas=1, placement=a_placement(rng))
        return [replace(db, task=task), vpn]
    db = a_service_spec("db", replicas=1, mounts=(FOLDER,), placement=a_placement(rng))
    side = joining("side", "db", replicas=1, placement=a_placement(rng))
    return [db] if shape == "alone" else [db, side]


def a_change(rng):
    node, key = NodeName(f"n{rng.randint(1, 3)}"), rng.choice("ab")
    if rng.random() < 0.3:
        return SetLabels(node=node, remove=(key,))
    return SetLabels(node=node, labels={key: rng.choice("12")})


def nodes_with_files(seed, *, asks=True):
    """The nodes on which the database has written; all have an empty folder at first."""
    rng = random.Random(seed)
    db, *others = an_app(rng)
    cluster, writers = with_empty_folders(3, db, *others)
    runs = cluster.behaviour
    for _ in range(16):
        change, chance = a_change(rng), rng.random()
        if chance < 0.1:
            cluster.behaviour = lambda task: runs(task) or failed(task)
        elif chance < 0.2:
            cluster.apply_app(replace(db, replicas=rng.randint(0, 1)), *others)
        elif not (asks and effects_of_labels(cluster.state, change).moves_databases):
            cluster.do(change)
        cluster.run(20, 5_000)
        cluster.behaviour = runs
    return set(writers)


@pytest.mark.parametrize("seed", range(30))
def test_a_database_has_one_node(seed):
    assert len(nodes_with_files(seed)) <= 1


def test_without_the_question_some_would_start_empty():
    assert any(len(nodes_with_files(seed, asks=False)) > 1 for seed in range(30))
