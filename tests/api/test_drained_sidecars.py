"""A sidecar leaves a drained node with its service. The drain names only what it waits for."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.nodes import node_view
from controlplane.api.status import status
from controlplane.scheduler import schedule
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
    "chain of work": (
        a_service_spec("vpn", replicas=1),
        replace(joining("db", "vpn", replicas=1), restart=RETRIES),
        JOB,
    ),
    "migration": (DB, replace(SIDE, restart=ONCE), a_service_spec(depends_on=after("side"))),
}


def draining(*services: ServiceSpec) -> Real:
    toy = a_cluster(*services)
    toy.set_availability(N1, Availability.DRAINING)
    return toy


def shown(toy: Real) -> tuple[int, tuple[str, ...]]:
    view = node_view(replace(a_look(toy.state), now=toy.now), toy.state.nodes[N1])
    return view.tasks, view.jobs


@pytest.mark.parametrize("app", APPS)
def test_a_job_that_leaves_with_its_service_is_not_named(app: str) -> None:
    toy = draining(*APPS[app])
    _, named = shown(toy)
    toy.run(30)
    assert (named, shown(toy)) == ((), (0, ()))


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


def test_it_may_finish_in_a_chain_that_begins_with_awaited_work() -> None:
    first, *others = APPS["chain"]
    toy = draining(replace(first, restart=ONCE), *others)
    toy.run(30)
    assert shown(toy) == (3, ("shop.side/1", "shop.vpn/1"))


def test_a_job_does_not_keep_a_crashed_sidecar_down() -> None:
    toy = draining(DB, JOB, replace(SIDE, name="proxy"))
    end(toy, "proxy", exit_code=1)
    assert toy.living() == [f"{name}/1@n2 r1 RUNNING" for name in ("db", "proxy", "side")]


def test_a_job_does_not_hold_up_a_new_sidecar() -> None:
    toy = draining(DB, JOB)
    toy.apply_app(DB, JOB, replace(SIDE, name="proxy"))
    toy.run(30)
    assert toy.where("proxy/1") == ["n2"]


def test_status_names_a_sidecar_that_stays_down_beside_an_awaited_service() -> None:
    toy = draining(replace(DB, restart=RETRIES), SIDE)
    end(toy, "side", exit_code=1)
    toy.run(120, step_ms=4_000)
    look = replace(a_look(toy.state), now=toy.now, pending=schedule(toy.state, toy.now).pending)
    why = "shop.db/1, with which it must be, is on n1, which takes no new tasks"
    assert status(look, Filter()).problems == (f"shop.side: 1 of 1 not ready: {why}",)
    toy.do(SetAvailability(node=N1, availability=Availability.DRAINING, job_timeout_ms=Millis(0)))
    toy.run(30)
    assert toy.living() == ["db/1@n2 r1 RUNNING", "side/1@n2 r1 RUNNING"]
