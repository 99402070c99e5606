"""A drain waits for a job that joins another container, and names only what it waits for."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import node_view
from controlplane.state.commands import SetAvailability
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability
from orb.spec import Mode, RestartCondition, RestartPolicy, ServiceSpec
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume, joining
from tests.reconcilers.test_joiners import Real, a_cluster
from tests.reconcilers.test_one_time import ONCE
from tests.reconcilers.test_scaled_leaders import STOP_FIRST
from tests.reconcilers.work import after, end

N1 = NodeName("n1")
RETRIES = RestartPolicy(condition=RestartCondition.ON_FAILURE)
DB = a_service_spec("db", replicas=1)
SIDE = joining("side", "db", replicas=1)
JOB = replace(SIDE, mode=Mode.REPLICATED_JOB, restart=ONCE)
APPS = {
    "starts first": (DB, JOB),
    "stops first": (replace(DB, update=STOP_FIRST), JOB),
    "global": (replace(DB, mode=Mode.GLOBAL), replace(JOB, mode=Mode.GLOBAL_JOB)),
    "chain": (a_service_spec("vpn", replicas=1), joining("db", "vpn", replicas=1), JOB),
    "migration": (DB, replace(SIDE, restart=ONCE), a_service_spec(depends_on=after("side"))),
}


def draining(*services: ServiceSpec) -> Real:
    toy = a_cluster(*services)
    toy.set_availability(N1, Availability.DRAINING)
    return toy


def shown(toy: Real) -> tuple[int, tuple[str, ...]]:
    view = node_view(replace(a_look(toy.state), now=toy.now), toy.state.nodes[N1])
    return view.tasks, view.jobs


@pytest.mark.parametrize("finishes", [True, False])
@pytest.mark.parametrize("app", APPS)
def test_the_joined_container_stays_as_long_as_the_job(app: str, *, finishes: bool) -> None:
    toy = draining(*APPS[app])
    tasks, _ = shown(toy)
    toy.run(200, step_ms=4_000)
    assert shown(toy) == (tasks, ("shop.side/1",))
    if finishes:
        end(toy, "side")
    else:
        toy.do(
            SetAvailability(node=N1, availability=Availability.DRAINING, job_timeout_ms=Millis(0))
        )
    toy.run(30)
    assert shown(toy) == (0, ())


@pytest.mark.parametrize("policy", [ONCE, RETRIES])
@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.GLOBAL])
def test_another_sidecar_leaves_with_its_service(mode: Mode, policy: RestartPolicy) -> None:
    toy = draining(replace(DB, mode=mode), replace(SIDE, mode=mode, restart=policy))
    first = shown(toy)
    toy.run(30)
    assert (first, shown(toy)) == ((2, ()), (0, ()))


def test_it_may_finish_beside_a_service_that_cannot_leave() -> None:
    container = replace(DB.task.container, mounts=(a_volume("data", "/data"),))
    bound = replace(DB, task=replace(DB.task, container=container))
    toy = draining(bound, replace(SIDE, restart=ONCE))
    toy.run(30)
    assert shown(toy) == (2, ("shop.side/1",))


def test_a_global_service_that_stays_keeps_its_other_sidecars() -> None:
    toy = draining(*APPS["global"], replace(SIDE, name="proxy", mode=Mode.GLOBAL))
    toy.run(30)
    meanwhile = shown(toy)
    end(toy, "side")
    toy.run(30)
    assert (meanwhile, shown(toy)) == ((3, ("shop.side/1",)), (0, ()))
