"""A drain names all that data keeps on the node, and nothing that leaves."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import node_view
from orb.lifecycle import Availability
from orb.spec import ServiceSpec
from tests.api.looks import a_look
from tests.api.test_drained_sidecars import DB, JOB, N1, SIDE, draining
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.work import after, end

OF_DB = "the volumes of db/1 lie there, and side/1 must be on the same node"
OF_SIDE = "the volumes of side/1 lie there, and db/1 must be on the same node"


def with_data(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, mounts=(a_volume("data", "/data"),))
    return replace(spec, task=replace(spec.task, container=container))


def shown(toy: Real) -> tuple[int, int, list[str]]:
    view = node_view(replace(a_look(toy.state), now=toy.now), toy.state.nodes[N1])
    return view.tasks, view.tied_tasks, [why.split(". ")[0] for why in view.obstacles]


@pytest.mark.parametrize(
    ("db", "side", "why"), [(with_data(DB), SIDE, OF_DB), (DB, with_data(SIDE), OF_SIDE)]
)
def test_the_volume_of_one_ties_both(db: ServiceSpec, side: ServiceSpec, why: str) -> None:
    toy = draining(db, side)
    toy.run(30)
    assert shown(toy) == (2, 2, [why])
    toy.apply_app(replace(db, replicas=0), replace(side, replicas=0))
    toy.run(30)
    assert shown(toy) == (0, 0, [])
    toy.set_availability(N1, Availability.ACTIVE)
    toy.apply_app(db, side)
    toy.run(30)
    assert (toy.where("db/1"), toy.where("side/1")) == (["n1"], ["n1"])


def test_the_volume_of_a_completed_job_ties_its_service() -> None:
    toy = draining(DB, with_data(JOB))
    end(toy, "side")
    assert shown(toy) == (1, 1, [OF_SIDE])
    toy.apply_app(replace(DB, replicas=0), with_data(JOB))
    toy.run(30)
    assert shown(toy) == (0, 0, [])


def test_the_node_is_not_empty_while_that_service_waits_for_its_restart() -> None:
    toy = draining(replace(DB, restart=replace(DB.restart, delay_ms=120_000)), with_data(JOB))
    end(toy, "side")
    end(toy, "db", exit_code=1)
    meanwhile = shown(toy)
    toy.run(160, step_ms=4_000)
    assert (meanwhile, toy.where("db/1")) == ((0, 0, [OF_SIDE]), ["n1"])


def test_an_old_task_is_tied_while_the_release_that_drops_its_volume_waits() -> None:
    toy = draining(with_data(DB))
    toy.run(60, step_ms=4_000)
    migration = replace(JOB, task=a_service_spec("side").task)
    toy.apply_app(replace(DB, depends_on=after("side")), migration)
    toy.run(30)
    assert shown(toy) == (1, 1, ["the volumes of db/1 lie there"])


def test_the_sidecar_of_a_service_that_is_scaled_to_0_is_not_tied() -> None:
    toy = draining(with_data(DB), SIDE)
    toy.apply_app(replace(with_data(DB), replicas=0), SIDE)
    first = shown(toy)
    toy.run(30)
    assert (first, shown(toy)) == ((2, 0, []), (0, 0, []))


@pytest.mark.parametrize("services", [(with_data(DB), SIDE), (DB, with_data(SIDE))])
def test_the_drain_waits_for_a_release_that_removes_both(services: tuple[ServiceSpec, ...]) -> None:
    toy = draining(*services)
    toy.run(60, step_ms=4_000)
    toy.apply_app(a_service_spec("other", replicas=1))
    first = shown(toy)[:2]
    toy.run(120, step_ms=4_000)
    assert (first, shown(toy)) == ((2, 1), (0, 0, []))
