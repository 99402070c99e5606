"""A drain is not done while a database has its only files on the node."""

import pytest

from controlplane.api.nodes import node_view
from orb.ids import NodeName
from orb.lifecycle import Availability, TaskState
from orb.work import Report
from tests.api.looks import a_look
from tests.reconcilers.test_database_folders import FILES, db, prepared
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_several_folders import release
from tests.reconcilers.test_shared_folders import without_paths


def drain(toy: Real, name: NodeName) -> tuple[str, ...]:
    """The obstacles when `orbctl drain` ends."""
    toy.set_availability(name, Availability.DRAINING)
    for _ in range(60):
        view = node_view(a_look(toy.state), toy.state.nodes[name])
        if view.tasks == view.tied_tasks:
            return view.obstacles
        toy.run(1, step_ms=1_000)
    pytest.fail("the drain does not end")


def test_it_names_a_database_whose_files_no_other_node_has() -> None:
    toy, _ = prepared()
    release(toy, db())
    own = NodeName(toy.where("db/1")[0])
    why = (
        "shop.db/1 is down: its files are there, and it has started on no other node. Orb keeps "
        "trying, and would start it on half a copy: scale it to 0 while you copy its bound "
        f"folders to one. Or `orbctl uncordon {own}` starts it again"
    )
    assert drain(toy, own) == (why,)
    toy.run(600, step_ms=2_000)
    assert drain(toy, own) == (why,)
    release(toy, db(0))
    assert drain(toy, own) == ()


def test_it_ends_once_the_database_runs_with_the_files_of_a_file_server() -> None:
    toy, _ = prepared(is_shared=True)
    release(toy, db())
    own = NodeName(toy.where("db/1")[0])
    assert drain(toy, own) == ()
    assert [one.split()[-1] for one in toy.living()] == ["RUNNING"]


@pytest.mark.parametrize("goal", [0, 1, 2])
def test_it_waits_for_the_node_that_has_a_copy(goal: int) -> None:
    toy = Real(nodes=4)
    having = without_paths(toy)
    release(toy, db())
    own = NodeName(toy.where("db/1")[0])
    other = sorted(toy.state.nodes.keys() - {own})[goal]
    having.add((other, FILES.source))
    assert (drain(toy, own), toy.where("db/1")) == ((), [other])


def test_it_fails_if_the_database_cannot_start_for_another_reason() -> None:
    toy, _ = prepared(is_shared=True)
    release(toy, db())
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.FAILED, image_missing=True)
    assert len(drain(toy, NodeName(toy.where("db/1")[0]))) == 1


def test_it_names_a_database_that_has_not_run_since_it_was_scaled_to_0() -> None:
    toy = Real(nodes=3)
    without_paths(toy)
    release(toy, db())
    own = NodeName(toy.where("db/1")[0])
    release(toy, db(0))
    toy.apply_app(db())
    assert len(drain(toy, own)) == 1


@pytest.mark.parametrize(("nodes", "waits_for"), [(2, 0), (4, 1)])
def test_it_names_the_database_after_its_first_failed_start(nodes: int, waits_for: int) -> None:
    toy = Real(nodes=nodes)
    without_paths(toy)
    release(toy, db())
    own = NodeName(toy.where("db/1")[0])
    toy.set_availability(own, Availability.DRAINING)
    toy.run(1, step_ms=1_000)
    view = node_view(a_look(toy.state), toy.state.nodes[own])
    assert (view.tasks, len(view.obstacles)) == (waits_for, 1)
