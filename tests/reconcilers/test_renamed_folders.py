"""A renamed database starts on the node with its folder, although all nodes have that path."""

from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from controlplane.state.sole_writers import database_node
from orb.lifecycle import Availability
from orb.spec import Placement, UpdateConfig, UpdateOrder
from tests.api.test_respelled_data import BIND, on_last_node, redis, release
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed

STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


@pytest.mark.parametrize("kind", [{}, {"image": "wiki:1", "update": STOP_FIRST}])
def test_it_keeps_its_node(kind):
    toy = on_last_node(redis(BIND, **kind))
    assert (release(toy, redis(BIND, "store", **kind)), toy.where("store/1")) == ([], ["n3"])


def test_it_keeps_it_in_the_rollback():
    toy = on_last_node(redis(BIND))
    toy.behaviour = lambda task: failed(task) if task.replica.service == "store" else None
    release(toy, redis(BIND, "store"))
    assert toy.living() == ["db/1@n3 r3 RUNNING"]


def test_it_keeps_it_if_each_name_is_replaced_before_it_has_run():
    toy = on_last_node(redis(BIND))
    toy.apply_app(redis(BIND, "store"))
    toy.apply_app(redis(BIND, "cache"))
    toy.do(UndoRelease(app=SHOP, to=1))
    toy.run(40, 1_000)
    assert toy.where("db/1") == ["n3"]


def test_it_keeps_it_at_0_replicas():
    toy = on_last_node(redis(BIND))
    for step in (redis(BIND, replicas=0), redis(BIND, "store", replicas=0), redis(BIND, "store")):
        release(toy, step)
    assert toy.where("store/1") == ["n3"]


def test_another_node_must_not_start_it_on_an_empty_folder():
    def note(task):
        told.setdefault(task.id, (task.replica.service, task.node, database_node(toy.state, task)))

    toy, told = on_last_node(redis(BIND)), {}
    toy.set_availability("n3", Availability.CORDONED)
    toy.behaviour = note
    release(toy, redis(BIND, "store"))
    assert [*told.values()] == [("store", "n1", "n3")]


def test_a_constraint_leads_it_elsewhere_with_a_warning():
    toy, new = on_last_node(redis(BIND)), redis(BIND, "store")
    placement = Placement(constraints=("node.name == n2",))
    (warning,) = release(toy, replace(new, task=replace(new.task, placement=placement)))
    assert "store may start with another copy of /srv/db than db had (db/1 on n3)" in warning
    assert toy.where("store/1") == ["n2"]
