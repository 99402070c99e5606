from dataclasses import replace

import pytest

from controlplane.reconcilers.reap import reap
from controlplane.state.choices import CALLED, IDLE, ChooseReplicas
from controlplane.state.commands import ReapReplicas, ReapTasks, RemoveNode, ScaleService
from controlplane.state.tables import Task
from orb.autoscale import Autoscale
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Availability, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    Mode,
    Port,
    RestartCondition,
    RestartPolicy,
    UpdateConfig,
)
from orb.work import Report
from tests.factories import (
    NOW,
    a_node,
    a_replica,
    a_replica_key,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
)
from tests.reconcilers.seeing import seen_by
from tests.reconcilers.settling import Toy, failed

WORK = a_replica_key("work/1")


def test_of_the_ended_tasks_of_a_replica_the_last_three_are_kept() -> None:
    ended = [
        a_task(n, node="n1", state=TaskState.FAILED, since=Millis(NOW + order))
        for n, order in ((1, 5), (2, 1), (3, 4), (4, 2), (5, 3))
    ]
    state = a_state_with(a_service(replicas=1), *ended, a_task(6, node="n1"))
    assert seen_by(reap, state) == [ReapTasks(tasks=(TaskId(2), TaskId(4)))]


def test_a_number_that_is_not_wanted_goes_when_its_tasks_have_ended() -> None:
    ended = a_task(2, "web/2", node="n1", state=TaskState.STOPPED)
    state = a_state_with(a_service(replicas=1), a_task(1, node="n1"), ended)
    assert seen_by(reap, state) == [ReapReplicas(replicas=(a_replica_key("web/2"),))]
    stopping = a_task(2, "web/2", node="n1", state=TaskState.STOPPING)
    state = a_state_with(a_service(replicas=1), a_task(1, node="n1"), stopping)
    assert seen_by(reap, state) == []


def test_the_output_of_a_service_that_is_scaled_to_0_can_still_be_read() -> None:
    ended = [a_task(n, f"web/{n}", node="n1", state=TaskState.STOPPED) for n in range(1, 6)]
    state = a_state_with(a_service(replicas=0), a_node("n1"), *ended)
    assert seen_by(reap, state) == [
        ReapReplicas(replicas=(a_replica_key("web/4"), a_replica_key("web/5")))
    ]


def test_a_replica_with_data_is_remembered_while_the_node_of_its_data_exists() -> None:
    service = a_service(spec=a_service_spec(replicas=0, mounts=(a_volume(),)))
    ended = a_task(1, node="n1", state=TaskState.STOPPED)
    home = a_replica(home="n1")
    assert seen_by(reap, a_state_with(service, home, a_node("n1"), ended)) == []
    gone = a_state_with(service, a_replica(home="n9"), ended)
    assert seen_by(reap, gone) == [ReapReplicas(replicas=(a_replica_key(),))]


def test_a_global_replica_goes_with_its_node() -> None:
    service = a_service(mode=Mode.GLOBAL)
    lost = a_task(1, node="n1", state=TaskState.LOST)
    state = a_state_with(service, a_replica(home="n9"), lost)
    assert seen_by(reap, state) == [ReapReplicas(replicas=(a_replica_key(),))]


def test_ended_tasks_of_a_deleted_service_go() -> None:
    specs = {(a_service_key(), 1): a_task_spec()}
    ended, living = a_task(1, node="n1", state=TaskState.STOPPED), a_task(2, "web/2", node="n1")
    state = a_state_with(ended, living, specs=specs)
    assert seen_by(reap, state) == [ReapTasks(tasks=(TaskId(1),))]


def test_a_tidy_service_needs_nothing() -> None:
    assert seen_by(reap, a_state_with(a_service(replicas=1), a_task(1, node="n1"))) == []


def test_the_record_of_finished_work_outlives_failures_before_the_first_good_release() -> None:
    """Otherwise a replica that returns to that version repeats its work."""

    def behaviour(task: Task) -> Report | None:
        is_ready = task.replica.service == "work" and task.revision == 1
        runs = Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)
        if task.replica.service == "unready":
            return runs
        if task.revision == 1 and task.state is TaskState.RUNNING:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        fails = task.replica.number == 1 and toy.release()[0] == 3
        return failed(task, "no such image") if fails and task.revision > 1 else runs

    toy = Toy(nodes=1, behaviour=behaviour)
    restart = RestartPolicy(condition=RestartCondition.ON_FAILURE)
    update = UpdateConfig(parallelism=0, failure_action=FailureAction.CONTINUE)
    for version in (1, 2, 3):
        work = a_service_spec("work", replicas=2, image=f"v{version}", update=update)
        toy.apply_app(replace(work, restart=restart), a_service_spec("unready", replicas=1))
        toy.run(2 if version < 3 else 120)
    assert [task.revision for task in toy.state.tasks_in(WORK)] == [1, 3, 3, 3]


def test_the_record_of_work_on_a_drained_node_outlives_the_next_release() -> None:
    """Otherwise a replica that returns to the older version repeats its work there."""

    def behaviour(task: Task) -> Report | None:
        if task.replica.service == "work":
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        is_old = task.revision == 1
        return None if is_old else Report(task=task.id, state=TaskState.RUNNING, ready=False)

    toy, restart = Toy(behaviour=behaviour), RestartPolicy(condition=RestartCondition.ON_FAILURE)
    for version in (1, 2):
        work = a_service_spec("work", mode=Mode.GLOBAL, image=f"v{version}")
        web = a_service_spec("web", replicas=1, image=f"v{version}")
        toy.apply_app(replace(work, restart=restart), web)
        toy.run(10)
        toy.set_availability("n3", Availability.DRAINING)
        toy.run(5)
    done = (task for task in toy.state.tasks.values() if task.replica.service == "work")
    assert sorted((task.node, task.revision) for task in done) == [
        ("n1", 1),
        ("n1", 2),
        ("n2", 1),
        ("n2", 2),
        ("n3", 1),
    ]


def test_the_next_version_that_waits_does_not_repeat_finished_work_on_a_drained_node() -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.service == "work":
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return Report(task=task.id, state=TaskState.RUNNING, ready=False)

    toy, restart = Toy(behaviour=behaviour), RestartPolicy(condition=RestartCondition.ON_FAILURE)
    for needs in ((), (Dependency(service="web", condition=Condition.HEALTHY),)):
        work = a_service_spec("work", mode=Mode.GLOBAL, image=f"v{len(needs)}")
        web = a_service_spec("web", replicas=1)
        toy.apply_app(replace(work, restart=restart, depends_on=needs), web)
        toy.run(10)
    before = {task.id for task in toy.state.tasks.values() if task.replica.service == "work"}
    for availability in (Availability.DRAINING, Availability.ACTIVE):
        toy.set_availability("n3", availability)
        toy.run(10)
    after = {task.id for task in toy.state.tasks.values() if task.replica.service == "work"}
    assert (len(before), after) == (3, before)


@pytest.mark.parametrize(("why", "nodes"), [("idle", []), ("repair", []), ("person", ["n2"])])
def test_data_on_a_removed_node_is_only_given_up_if_a_person_scales_to_0(
    why: str, nodes: list[str]
) -> None:
    task = replace(a_task_spec(mounts=(a_volume(),)), ports=(Port(target=5432),))
    fixed = replace(a_service_spec("db", replicas=1), task=task)
    database = replace(fixed, autoscale=Autoscale(least=0, most=1))
    cluster, key = Toy(nodes=2), a_service_key("db")
    cluster.apply_app(database)
    cluster.run(5)
    assert cluster.where("db/1") == ["n1"]
    if why == "idle":
        cluster.do(ChooseReplicas(service=key, old=1, new=0, metric=IDLE))
    elif why == "repair":  # as a drain advises; it then waits for a request
        cluster.apply_app(replace(fixed, replicas=0))
        cluster.run(5)
        cluster.apply_app(database)
    else:
        cluster.do(ScaleService(service=key, replicas=0))
    cluster.silent.append("n1")
    cluster.run(20)
    cluster.do(RemoveNode(node=NodeName("n1")))
    cluster.run(5)

    cluster.do(ChooseReplicas(service=key, old=0, new=1, metric=CALLED))
    cluster.run(5)

    assert [one.node for one in cluster.state.tasks.values() if one.ready] == nodes


@pytest.mark.parametrize(
    ("by_hand", "third"), [(None, ["-"]), ((1, 2), ["-"]), ((2, 1), ["n2"])], ids=str
)
def test_a_further_replica_of_autoscaling_waits_for_a_removed_node_until_a_person_scales_down(
    by_hand: tuple[int, int] | None, third: list[str]
) -> None:
    fixed = a_service_spec("db", replicas=3, mounts=(a_volume(),))
    cluster, key = Toy(nodes=3), a_service_key("db")
    cluster.apply_app(replace(fixed, autoscale=Autoscale(least=1, most=3)))
    cluster.run(5)
    assert cluster.where("db/3") == ["n3"]
    before, after = by_hand or (1, 1)
    cluster.do(ChooseReplicas(service=key, old=3, new=before))
    cluster.run(5)
    cluster.silent.append("n3")
    cluster.run(20)
    cluster.do(RemoveNode(node=NodeName("n3")))
    if by_hand:
        cluster.do(ScaleService(service=key, replicas=after))
    cluster.run(5)

    cluster.do(ChooseReplicas(service=key, old=after, new=3))
    cluster.run(5)

    assert cluster.where("db/3") == third
