"""Two reconcilers that see one state do not stop more together than each of them may."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import RestartCondition, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, some_facts, some_resources
from tests.reconcilers.test_joiners import Real, joining
from tests.reconcilers.test_rollback_with_dependencies import MIGRATE, Shop, job
from tests.reconcilers.test_upgraded_databases import database


def web(cpus):
    task = a_task_spec(needs=some_resources(cpus=cpus))
    return a_service_spec(replicas=2, task=task, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))


@pytest.mark.parametrize("drained", ["n1", "n2"])
def test_a_drain_and_an_update_that_get_room_together_take_turns(drained):
    toy = Real(nodes=2, stops_slowly=True)
    toy.apply_app(web(40))
    toy.run(30)
    toy.set_availability(drained, Availability.DRAINING)
    toy.apply_app(web(80))
    toy.run(5)
    toy.do(RegisterNode(facts=some_facts("n3", cpus=256, memory_gib=64)))
    serving = set()
    for _ in range(240):
        toy.run(0.5)
        serving.add(sum(task.ready and task.wanted for task in toy.state.tasks.values()))
    assert (serving, toy.release()) == ({1, 2}, (2, ReleaseStatus.DONE, ""))


def test_a_renamed_database_runs_on_if_its_optional_migration_fails_the_release():
    db = replace(database("1", "redis:7"), depends_on=(replace(MIGRATE, required=False),))
    shop = Shop().apply(db, job("migrate::1", "1"))
    (first,) = (task for task in shop.toy.state.tasks.values() if task.replica.service == "db")
    bad = job("migrate::1", "crashes")
    once = replace(bad, restart=replace(bad.restart, condition=RestartCondition.NONE))
    shop.apply(replace(db, name="db2"), once).play(["wait"])
    serving = [task.id for task in shop.toy.state.tasks.values() if task.ready and task.wanted]
    assert (serving, shop.toy.release()) == ([first.id], (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize(("ready_s", "moved_s"), [(20, 20), (1_000, 60)])
def test_a_drain_waits_for_a_sidecar_that_is_down_for_its_update(ready_s, moved_s):
    def side(image):
        spec = joining("side", "web", replicas=2)
        task = replace(spec.task, container=replace(spec.task.container, image=image))
        return replace(spec, task=task, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))

    def starts_slowly(task):
        is_ready = task.revision == 1 or toy.now >= began + ready_s * 1_000
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, container_id="c")

    toy = Real(nodes=3)
    toy.apply_app(web(1), side("v1"))
    toy.run(90, step_ms=3_000)
    toy.behaviour, began = starts_slowly, toy.now
    toy.apply_app(web(1), side("v2"))
    toy.run(2)
    wanted = (task for task in toy.state.tasks.values() if task.wanted)
    (last,) = (task for task in wanted if task.replica.service == "side" and task.ready)
    toy.set_availability(last.node, Availability.DRAINING)
    toy.run(moved_s - 3)
    assert toy.state.tasks[last.id].wanted
    toy.run(15)
    assert not toy.state.tasks_on_node.get(last.node)
