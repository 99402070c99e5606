"""Services that join others, with the real scheduler: what a person would see happen."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import Single
from controlplane.state.tables import Task
from orb.ids import TaskId
from orb.lifecycle import Availability, TaskState
from orb.spec import Condition, Dependency, Mode, ServiceSpec, TaskSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, a_volume, joining, some_resources
from tests.reconcilers.settling import Toy, failed, runs_well

WEB = a_service_spec("web", replicas=1)
SIDE = joining("side", "web", replicas=1)


class Real(Toy):
    """A toy cluster whose tasks are placed by the real scheduler."""

    def _place(self) -> list[Single]:
        return list(schedule(self.state, self.now).commands) if self.state.unplaced else []


def a_cluster(*services: object, nodes: int = 3) -> Real:
    cluster = Real(nodes=nodes)
    cluster.apply_app(*(services or (WEB, SIDE)))  # type: ignore[arg-type]
    cluster.run(8)
    cluster.log.clear()
    return cluster


def newest(cluster: Real, replica: str) -> Task:
    tasks = [t for t in cluster.state.tasks.values() if t.replica.name == replica]
    return max(tasks, key=lambda task: task.id)


def breaks(task_id: TaskId) -> Callable[[Task], Report | None]:
    def behaviour(task: Task) -> Report | None:
        return failed(task) if task.id == task_id else None

    return behaviour


def served(cluster: Real, replica: str) -> bool:
    """It has a ready task whose containers are all still there."""
    tasks = cluster.state.tasks
    return any(
        task.ready and all(not tasks[other].ended for other in task.beside)
        for task in tasks.values()
        if task.replica.name == replica and not task.ended
    )


def test_who_joins_another_runs_beside_it_and_a_cluster_at_rest_decides_nothing() -> None:
    cluster = a_cluster()
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]
    cluster.run(60)
    assert cluster.log == []


def test_a_task_follows_the_one_that_replaces_what_it_has_joined() -> None:
    cluster = a_cluster()
    old = newest(cluster, "web/1")
    cluster.behaviour = breaks(old.id)
    cluster.run(10)
    new = newest(cluster, "web/1")
    assert new.id != old.id
    assert newest(cluster, "side/1").beside == (new.id,)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]
    stopped = [t.stop_reason for t in cluster.state.tasks.values() if t.beside == (old.id,)]
    assert stopped == ["web/1 has ended"]


def test_an_update_of_what_is_joined_breaks_nothing() -> None:
    cluster = a_cluster()
    cluster.apply_app(a_service_spec("web", replicas=1, image="app:v2"), SIDE)
    for _ in range(60):
        cluster.run(0.5)
        assert served(cluster, "web/1")
        assert served(cluster, "side/1")
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r2 RUNNING"]
    assert newest(cluster, "side/1").beside == (newest(cluster, "web/1").id,)
    cluster.run(30)
    cluster.log.clear()
    cluster.run(30)
    assert cluster.log == []


def test_a_drain_moves_all_of_them_without_a_gap() -> None:
    cluster = a_cluster()
    cluster.set_availability("n1", Availability.DRAINING)
    for _ in range(60):
        cluster.run(0.5)
        assert served(cluster, "side/1")
    assert cluster.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_what_stops_first_is_stopped_before_its_successor() -> None:
    stop_first = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    cluster = a_cluster(WEB, replace(SIDE, update=stop_first))
    cluster.apply_app(
        a_service_spec("web", replicas=1, image="app:v2"), replace(SIDE, update=stop_first)
    )
    cluster.run(20)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r2 RUNNING"]
    assert newest(cluster, "side/1").beside == (newest(cluster, "web/1").id,)


def test_all_of_them_have_stand_ins_on_one_node_and_are_one_again_when_it_returns() -> None:
    cluster = a_cluster()
    cluster.silent = ["n1"]
    cluster.run(6)
    assert cluster.where("web/1") == cluster.where("side/1") == ["n1", "n2"]
    cluster.silent = []
    cluster.run(30)
    assert cluster.where("web/1") == cluster.where("side/1")
    assert len(cluster.where("side/1")) == 1
    cluster.log.clear()
    cluster.run(30)
    assert cluster.log == []


def test_a_node_that_dies_costs_all_of_them_and_they_begin_anew_on_another() -> None:
    cluster = a_cluster()
    cluster.silent = ["n1"]
    cluster.run(30)
    assert cluster.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_who_follows_data_has_no_stand_in_and_does_not_leave_it() -> None:
    stateful = a_service_spec("web", replicas=1, mounts=(a_volume(),))
    cluster = a_cluster(stateful, SIDE)
    cluster.silent = ["n1"]
    cluster.run(6)
    assert cluster.where("side/1") == ["n1"]
    cluster.silent = []
    cluster.run(15)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(15)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_of_two_copies_that_one_stays_whose_follower_has_data_beside_it() -> None:
    """Before, the follower was told to join the other copy, could not, and restarted for ever."""
    cluster = a_cluster(WEB)
    (first,) = cluster.where("web/1")
    cluster.silent = [first]
    cluster.run(6)
    (stand_in,) = set(cluster.where("web/1")) - {first}
    cluster.apply_app(WEB, replace(SIDE, task=with_data(SIDE.task)))
    cluster.run(4)
    assert cluster.where("side/1") == [stand_in]
    cluster.silent = []
    cluster.run(60)
    assert cluster.where("web/1") == cluster.where("side/1") == [stand_in]
    cluster.log.clear()
    cluster.run(30)
    assert cluster.log == []


def with_data(spec: TaskSpec) -> TaskSpec:
    return replace(spec, container=replace(spec.container, mounts=(a_volume(),)))


def test_a_leader_without_replicas_takes_its_followers_with_it() -> None:
    cluster = a_cluster()
    cluster.apply_app(replace(WEB, replicas=0), SIDE)
    cluster.run(10)
    assert cluster.living() == ["side/1@None r1 NEW"]
    cluster.apply_app(WEB, SIDE)
    cluster.run(10)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_a_volume_has_one_home_whoever_comes_first_or_later() -> None:
    db = a_service_spec("db", replicas=1, mounts=(a_volume(),))
    cluster = a_cluster(db)
    cluster.apply_app(db, replace(db, name="backup"))
    cluster.run(8)
    assert cluster.living() == ["backup/1@n1 r2 RUNNING", "db/1@n1 r1 RUNNING"]
    homes = [replica.home for replica in cluster.state.replicas.values()]
    assert homes == ["n1", "n1"]


def test_a_job_and_the_service_that_waits_for_it_share_a_volume() -> None:
    job = a_service_spec("init", replicas=1, mounts=(a_volume(),))
    web = a_service_spec("web", replicas=1, mounts=(a_volume(),))
    cluster = a_cluster(job, web, nodes=4)
    where = {task.node for task in cluster.state.tasks.values()}
    assert len(where) == 1


def test_a_group_that_outgrows_its_node_is_placed_anew_where_all_of_it_has_room() -> None:
    filler = a_service_spec("filler", replicas=1, needs=some_resources(cpus=60))
    cluster = a_cluster(filler, WEB, SIDE, nodes=2)
    node = cluster.where("web/1")[0]
    assert cluster.where("filler/1") == [node]
    big = joining("side", "web", replicas=1, needs=some_resources(cpus=10))
    cluster.apply_app(filler, WEB, big)
    cluster.run(60)
    (other,) = cluster.where("web/1")
    assert other != node
    assert f"side/1@{other} r2 RUNNING" in cluster.living()
    assert cluster.where("side/1") == [other]


def test_what_stops_first_goes_on_with_its_leaders_one_after_the_other() -> None:
    stop_first = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    side = joining("side", "web", replicas=3, update=stop_first)
    cluster = a_cluster(a_service_spec("web", replicas=1), side)
    cluster.stops_slowly = True
    cluster.apply_app(a_service_spec("web", replicas=1, image="app:v2"), side)
    for _ in range(100):
        cluster.run(0.5)
        assert sum(served(cluster, f"side/{number}") for number in (1, 2, 3)) >= 2
    new = newest(cluster, "web/1").id
    assert [newest(cluster, f"side/{number}").beside for number in (1, 2, 3)] == [(new,)] * 3


# --- a release that changes who joins whom ------------------------------------------------------
LATE = a_service_spec("late", replicas=1, image="late:v1")
ALONE = a_service_spec("side", replicas=1, image="app:v2")


def after_late(spec: ServiceSpec) -> ServiceSpec:
    """The service, whose new version has to wait for one that never starts."""
    waits = Dependency(service="late", condition=Condition.HEALTHY)
    return replace(spec, depends_on=(*spec.depends_on, waits))


def never_late(task: Task) -> Report | None:
    return failed(task) if task.replica.service == "late" else None


def test_an_old_version_comes_back_beside_what_it_joins_though_the_new_one_joins_nobody() -> None:
    cluster = a_cluster()
    cluster.behaviour = never_late
    cluster.apply_app(WEB, after_late(ALONE), LATE)
    cluster.run(2)
    old = newest(cluster, "side/1")
    cluster.behaviour = lambda task: never_late(task) or breaks(old.id)(task)
    cluster.run(4)
    new = newest(cluster, "side/1")
    assert (new.id > old.id, new.revision, new.beside) == (True, 1, old.beside)


def test_an_old_version_follows_what_it_has_joined_though_the_new_one_joins_nobody() -> None:
    cluster = a_cluster()
    cluster.behaviour = never_late
    cluster.apply_app(WEB, after_late(ALONE), LATE)
    cluster.run(2)
    old = newest(cluster, "web/1")
    cluster.behaviour = lambda task: never_late(task) or breaks(old.id)(task)
    cluster.run(5)
    new, side = newest(cluster, "web/1"), newest(cluster, "side/1")
    assert (new.id > old.id, side.revision, side.beside) == (True, 1, (new.id,))


def test_an_old_version_that_joins_nobody_is_left_alone_though_the_new_one_joins() -> None:
    cluster = a_cluster(WEB, ALONE)
    cluster.behaviour = never_late
    cluster.apply_app(WEB, after_late(SIDE), LATE)
    old = newest(cluster, "side/1")
    cluster.run(8)
    assert newest(cluster, "side/1") == old


def test_an_old_version_with_data_is_stopped_before_it_follows() -> None:
    """Its successor would wait for its end, and it for its successor."""
    container = replace(SIDE.task.container, mounts=(a_volume(),))
    stateful = replace(SIDE, task=replace(SIDE.task, container=container))
    missing = Dependency(service="web", condition=Condition.COMPLETED)
    cluster = a_cluster(WEB, stateful)
    cluster.apply_app(a_service_spec("web", replicas=1, image="app:v2"), with_needs(missing))
    cluster.run(60)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r2 RUNNING"]
    assert newest(cluster, "side/1").beside == (newest(cluster, "web/1").id,)


def with_needs(*dependencies: Dependency) -> ServiceSpec:
    return replace(SIDE, depends_on=dependencies)


@pytest.mark.parametrize("is_update", [False, True])
def test_a_drain_stops_who_must_stop_first_only_when_its_container_has_moved(
    *, is_update: bool
) -> None:
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    side = replace(SIDE, update=update) if is_update else replace(SIDE, may_finish=True)
    cluster = a_cluster(WEB, side)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.PREPARING) if task.node != "n1" else None
    )
    cluster.set_availability("n1", Availability.DRAINING)
    for _ in range(60):
        cluster.run(1)
        assert served(cluster, "side/1")

    cluster.behaviour = runs_well
    cluster.run(600)
    assert {task.node for task in cluster.state.tasks.values() if not task.ended} == {"n2"}
    assert served(cluster, "side/1")


def test_a_task_makes_room_for_the_one_that_follows_a_container_on_a_full_node() -> None:
    """New ones were created and stopped in each pass."""
    needs = some_resources(cpus=40)
    container = a_task_spec(needs=needs).container
    task = replace(a_task_spec(needs=needs), container=replace(container, volumes_from=("db",)))
    backup = a_service_spec("backup", replicas=1, task=task)
    cluster = a_cluster(database("app:v1"), backup)

    cluster.apply_app(database("app:v2"), backup)
    cluster.run(30)

    tasks = [task for task in cluster.state.tasks.values() if task.replica.name == "backup/1"]
    assert len(tasks) == 2
    assert served(cluster, "backup/1")


def database(image: str) -> ServiceSpec:
    return a_service_spec("db", replicas=1, task=a_task_spec(image=image, mounts=(a_volume(),)))


def test_a_release_that_adds_a_sidecar_to_a_completed_container_names_that() -> None:
    job = replace(WEB, mode=Mode.REPLICATED_JOB)
    cluster = Real(behaviour=lambda one: Report(task=one.id, state=TaskState.STOPPED, exit_code=0))
    cluster.apply_app(job)
    cluster.run(10)
    cluster.apply_app(job, SIDE)
    cluster.run(700, 5_000)
    (releases,) = cluster.state.releases.values()
    assert releases[2].message == (
        "side/1 joins web/1, which has ended and is not started again: "
        "no progress within the deadline"
    )
