"""Replicas of a database, each with its own copy of a bound folder, never get that of another."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.assignments import assignment
from controlplane.state.commands import RemoveNode
from controlplane.state.tables import Task
from orb.ids import NodeName
from orb.lifecycle import Availability, Desired, TaskState
from orb.spec import Placement, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, joining
from tests.reconcilers.test_database_folders import FILES, db
from tests.reconcilers.test_joiners import Real

OWN = {"n1": {1}, "n2": {2}}


def with_empty_folders(nodes: int, *services: ServiceSpec) -> tuple[Real, dict[str, set[int]]]:
    """Nodes with an empty folder, and the replicas of `db` that have written to each."""
    toy, writers = Real(nodes=nodes), dict[str, set[int]]()

    def behaviour(task: Task) -> Report | None:
        if task.state >= TaskState.RUNNING or task.replica.service != "db":
            return None
        if assignment(toy.state, task.id, Desired.RUN).database_on and task.node not in writers:
            return Report(task=task.id, state=TaskState.FAILED, path_missing=True)
        writers.setdefault(str(task.node), set()).add(task.replica.number)
        return None

    toy.behaviour = behaviour
    toy.apply_app(*services)
    toy.run(60, step_ms=2_000)
    return toy, writers


def a_database(replicas: int) -> ServiceSpec:
    side = joining("db", "web", replicas=replicas)
    container = replace(side.task.container, image="postgres:16", mounts=(FILES,))
    return replace(side, task=replace(side.task, container=container), update=db().update)


@pytest.mark.parametrize("services", [(db(2),), (a_service_spec(replicas=2), a_database(2))])
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("how", ["silent", "drained"])
def test_it_waits_for_its_node(how: str, nodes: int, services: tuple[ServiceSpec, ...]) -> None:
    toy, writers = with_empty_folders(nodes, *services)
    before = toy.living()
    if how == "silent":
        toy.silent.append("n1")
    else:
        toy.set_availability("n1", Availability.DRAINING)
    toy.run(300, step_ms=2_000)
    toy.silent.clear()
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(160, step_ms=2_000)
    assert (toy.living(), writers) == (before, OWN)


def test_a_release_that_excludes_its_node_does_not_stop_it_for_the_other_one() -> None:
    toy, writers = with_empty_folders(2, db(2))
    task = replace(db().task, placement=Placement(constraints=("node.hostname!=n1",)))
    toy.apply_app(replace(db(2), task=task))
    toy.run(100, step_ms=2_000)
    assert (toy.where("db/1"), writers) == (["n1"], OWN)


def test_it_starts_empty_on_a_free_node_once_its_own_is_forgotten() -> None:
    toy, writers = with_empty_folders(3, db(2))
    toy.silent.append("n1")
    toy.run(60, step_ms=2_000)
    toy.do(RemoveNode(node=NodeName("n1")))
    toy.run(160, step_ms=2_000)
    assert (toy.where("db/1"), writers) == (["n3"], {**OWN, "n3": {1}})


def test_it_moves_to_a_node_to_which_its_files_were_copied() -> None:
    toy, writers = with_empty_folders(3, db(2))
    writers["n3"] = set()
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(60, step_ms=2_000)
    assert (toy.where("db/1"), writers) == (["n3"], {**OWN, "n3": {1}})


def test_replicas_with_paths_of_their_own_may_share_a_node() -> None:
    toy, _ = with_empty_folders(2, db(2, mount=replace(FILES, source="/srv/pg/{{.Task.Slot}}")))
    toy.silent.append("n1")
    toy.run(60, step_ms=2_000)
    assert toy.where("db/1") == ["n2"]


@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("how", ["release", "silent"])
def test_the_sidecar_of_a_removed_replica_keeps_no_other_one_down(how: str, nodes: int) -> None:
    web = a_service_spec(replicas=1, update=db().update)
    toy, writers = with_empty_folders(nodes, replace(web, replicas=2), a_database(2))
    toy.apply_app(web, a_database(2))
    toy.run(40, step_ms=2_000)
    if how == "silent":
        toy.silent.append("n1")
    else:
        toy.apply_app(a_service_spec(replicas=1, image="web:2", update=web.update), a_database(2))
    toy.run(200, step_ms=4_000)
    toy.silent.clear()
    toy.run(200, step_ms=4_000)
    assert (toy.where("web/1"), toy.where("db/1"), writers) == (["n1"], ["n1"], OWN)
