"""A node falls silent while sidecars that cannot run twice move to the new version."""

from dataclasses import replace

from controlplane.state.records import Cause
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Healthcheck, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.test_joiners import a_cluster
from tests.reconcilers.test_steps import CANARY, web


def test_an_old_task_that_its_sidecar_is_about_to_leave_gets_no_stand_ins_without_end() -> None:
    task = a_task_spec(image="proxy:1", healthcheck=Healthcheck(test=("CMD", "true")))
    networking = replace(task.container.networking, mode="service:web")
    task = replace(task, container=replace(task.container, networking=networking))
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    proxy = a_service_spec("proxy", replicas=6, task=task, update=update)
    steps = replace(CANARY, steps=(100,))
    toy = a_cluster(web(replicas=6, rollout=steps), proxy)
    toy.run(20)
    toy.behaviour = lambda task: Report(
        task=task.id,
        state=TaskState.RUNNING,
        ready=task.replica.service == "web" or toy.now - task.created_at >= 10_000,
    )
    toy.apply_app(web("app:v2", replicas=6, rollout=steps), proxy)
    toy.run(1)
    toy.silent = ["n3"]
    toy.run(10)
    stand_ins = [task for task in toy.state.tasks.values() if task.cause is Cause.STAND_IN]
    for_web = [(task.replica, task.revision) for task in stand_ins if task.replica.service == "web"]
    assert for_web
    assert sorted(for_web) == sorted(set(for_web))
    toy.run(200, step_ms=2_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
