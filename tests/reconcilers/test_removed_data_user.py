"""A release removes a database, and another app takes its volume before that release has ended."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.data_in_use import data_in_use
from controlplane.reconcilers.survey import look
from controlplane.state.commands import StopTasks
from controlplane.state.view import View
from orb.ids import ServiceKey
from orb.lifecycle import Availability
from orb.spec import Placement, ServiceSpec
from tests.reconcilers.settling import runs_well
from tests.reconcilers.test_data_of_other_apps import apply_all, late_never_starts, serving, using
from tests.reconcilers.test_joiners import Real, newest


def on(node: str, spec: ServiceSpec) -> ServiceSpec:
    placement = Placement(constraints=(f"node.hostname=={node}",))
    return replace(spec, task=replace(spec.task, placement=placement))


DB, STORE = on("n1", using("db", "pg")), on("n1", using("store", "pg"))
WEB, LATE = on("n2", using("web")), on("n2", using("late"))


def removing_the_database() -> Real:
    """The release is not done while `late` starts."""
    toy = Real(behaviour=late_never_starts)
    apply_all(toy, "shop", DB, WEB)
    toy.run(60)
    apply_all(toy, "shop", WEB, LATE)
    toy.run(5)
    return toy


def drain(toy: Real) -> None:
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(90)


def switch_off(toy: Real) -> None:
    toy.silent.append("n1")
    toy.run(90)


def preempt(toy: Real) -> None:
    toy.stops_slowly = True
    toy.do(StopTasks(tasks=(newest(toy, "db/1").id,), reason="preempted"))


@pytest.mark.parametrize("outage", [drain, switch_off, preempt])
def test_a_removed_database_that_was_down_does_not_run_beside_the_new_one(outage) -> None:
    toy = removing_the_database()
    outage(toy)
    apply_all(toy, "blog", STORE)
    toy.run(10)
    toy.silent.clear()
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(60)
    assert serving(toy) == ["db r1", "web r1"]
    toy.behaviour = runs_well
    toy.run(60)
    assert serving(toy) == ["late r2", "store r1", "web r1"]


def test_the_new_one_says_for_which_release_it_waits() -> None:
    toy = removing_the_database()
    switch_off(toy)
    apply_all(toy, "blog", STORE)
    store = toy.state.services[ServiceKey("default", "blog", "store")]
    assert data_in_use(look(View(state=toy.state), toy.now), store) == (
        "waits for the release that removes db/1 of shop, which could start again with its data"
    )


def test_a_service_that_has_shared_the_volume_goes_on_while_the_removed_one_is_down() -> None:
    toy, store = Real(behaviour=late_never_starts), on("n3", using("store", "pg"))
    apply_all(toy, "blog", store)
    apply_all(toy, "shop", DB, WEB)
    toy.run(60)
    apply_all(toy, "shop", WEB, LATE)
    switch_off(toy)
    newer = replace(store.task, container=replace(store.task.container, image="app:v2"))
    apply_all(toy, "blog", replace(store, task=newer))
    toy.run(60)
    assert serving(toy) == ["store r2", "web r1"]
