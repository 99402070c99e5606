"""How long a release may come no further: each service answers for itself."""

from dataclasses import replace

from controlplane.state.commands import ReportTasks
from controlplane.state.tables import Task
from orb.ids import AppKey, Millis, NodeName
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Healthcheck, Mode, ServiceSpec, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec, a_volume, some_resources
from tests.reconcilers.settling import Toy, runs_well
from tests.reconcilers.test_one_time import ONCE

SHOP = AppKey("default", "shop")
STEPS = RolloutSpec(steps=(20, 100), bake_ms=Millis(1_000), approve=True)
ENDLESS = a_service_spec("job", replicas=1, mode=Mode.REPLICATED_JOB)


def api(image: str = "app:v1") -> ServiceSpec:
    return a_service_spec("api", replicas=1, image=image)


def web(image: str = "app:v1") -> ServiceSpec:
    return replace(a_service_spec("web", replicas=5, image=image), rollout=STEPS)


def after_a_good_release(*services: ServiceSpec) -> Toy:
    """Nothing of the next one that its api starts is ever ready."""
    toy = Toy()
    toy.apply_app(*services)
    toy.run(5)
    assert toy.release() == (1, ReleaseStatus.DONE, "")
    toy.behaviour = never_ready
    return toy


def never_ready(task: Task) -> Report | None:
    if task.revision == 1 or task.replica.service != "api" or task.state is TaskState.RUNNING:
        return None
    return Report(task=task.id, state=TaskState.RUNNING, ready=False, container_id="c")


def test_a_job_that_never_ends_excuses_no_other_service() -> None:
    toy = after_a_good_release(api())
    toy.apply_app(api("app:v2"), ENDLESS)
    toy.run(590, step_ms=5_000)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
    toy.run(30, step_ms=5_000)
    assert (
        toy.state.releases[SHOP][2].message
        == "api/1 is not ready on n3: no progress within the deadline"
    )
    assert toy.release()[:2] == (3, ReleaseStatus.DONE)


def test_a_missed_deadline_names_no_replica_that_has_completed() -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.name == "api/1":
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        return never_ready(task)

    toy = after_a_good_release(a_service_spec(replicas=1))
    toy.behaviour = behaviour
    toy.apply_app(replace(api(), replicas=2, restart=ONCE))
    toy.run(10)
    [node] = {t.node for t in toy.state.tasks.values() if t.replica.name == "api/2"}
    toy.run(620, step_ms=5_000)
    why = f"api/2 is not ready on {node}: no progress within the deadline"
    assert toy.state.releases[SHOP][2].message == why


def test_a_release_whose_first_replica_stops_listening_returns_after_its_deadline() -> None:
    """An agent does not end a task for a closed port that no health check names."""

    def closes(task: Task) -> Report | None:
        is_closed = task.revision == 2 and toy.now - task.created_at > 70_000
        if not is_closed:
            return None
        running = Report(task=task.id, state=TaskState.RUNNING, ready=False, container_id="c")
        return replace(running, message="nothing listens at port 80")

    toy = Toy(behaviour=closes)
    slow = UpdateConfig(delay_ms=Millis(90_000))
    toy.apply_app(a_service_spec(update=slow))
    toy.run(5)
    toy.apply_app(a_service_spec(update=slow, image="app:v2"))
    toy.run(300, step_ms=5_000)
    assert toy.living() == ["web/1@n1 r2 RUNNING", "web/2@n2 r1 RUNNING", "web/3@n3 r1 RUNNING"]
    toy.run(600, step_ms=5_000)
    assert toy.state.releases[SHOP][2].message == (
        "web/1 is not ready on n1: nothing listens at port 80: no progress within the deadline"
    )
    assert toy.release()[:2] == (3, ReleaseStatus.DONE)


def test_an_update_without_room_beside_the_old_task_says_what_would_help() -> None:
    toy = Toy(nodes=1)
    for image in ("app:v1", "app:v2"):
        needs = some_resources(cpus=40)  # of 64
        toy.apply_app(a_service_spec("web", replicas=1, image=image, needs=needs))
        toy.run(630, step_ms=5_000)
    assert toy.state.releases[SHOP][2].message == (
        "no node takes web/1 beside its old task (`order: stop-first` in `update_config` stops"
        " that first): no progress within the deadline"
    )
    assert toy.living() == ["web/1@n1 r1 RUNNING"]


def test_a_good_release_goes_on_after_a_time_in_which_nobody_led() -> None:
    toy = after_a_good_release(api())
    toy.apply_app(api("app:v2"))
    toy.run(2)
    toy.now = toy.leading_since = Millis(toy.now + 20 * 60_000)
    toy.run(60)
    toy.behaviour = lambda _: None
    (new,) = (task for task in toy.state.tasks.values() if task.revision == 2)
    ready = Report(task=new.id, state=TaskState.RUNNING, ready=True, container_id="c")
    toy.do(ReportTasks(node=new.node or NodeName(""), reports=(ready,)))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_canary_that_waits_for_a_person_excuses_no_other_service() -> None:
    toy = after_a_good_release(api(), web())
    toy.apply_app(api("app:v2"), web("app:v2"))
    toy.run(660, step_ms=5_000)
    assert (
        toy.state.releases[SHOP][2].message
        == "api/1 is not ready on n1: no progress within the deadline"
    )
    assert toy.release()[:2] == (3, ReleaseStatus.DONE)


def test_a_canary_that_waits_for_a_person_is_never_late_itself_nor_who_waits_for_it() -> None:
    waits = (Dependency(service="web", condition=Condition.HEALTHY),)
    toy = after_a_good_release(api(), web())
    toy.behaviour = lambda _: None
    toy.apply_app(api("app:v2"), web("app:v2"))
    toy.run(3_600, step_ms=10_000)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
    job_done = (Dependency(service="job", condition=Condition.COMPLETED),)
    toy.apply_app(replace(api("app:v3"), depends_on=(*waits, *job_done)), web("app:v2"), ENDLESS)
    toy.run(3_600, step_ms=10_000)
    assert toy.release() == (3, ReleaseStatus.ROLLING, "")


def test_a_good_release_does_not_fail_while_half_of_the_nodes_are_silent() -> None:
    toy = after_a_good_release(api())
    toy.apply_app(api("app:v2"))
    toy.run(1)
    (new,) = (task for task in toy.state.tasks.values() if task.revision == 2)
    toy.silent = sorted({str(new.node), "n1", "n2"})[:2]
    assert new.node in toy.silent
    toy.run(660, step_ms=5_000)
    assert (toy.is_braked(), toy.release()) == (True, (2, ReleaseStatus.ROLLING, ""))
    toy.silent, toy.behaviour = (
        [str(new.node)],
        lambda task: None if task.id != new.id else (never_ready(task)),
    )
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_service_may_wait_for_data_as_long_as_its_user_has_a_good_reason_to_stay() -> None:
    """The reason is a dependency that may take half an hour to be ready."""
    check = Healthcheck(test=("CMD", "true"), start_period_ms=Millis(1_800_000))
    slow = a_service_spec("api", replicas=1, task=a_task_spec(image="app:v2", healthcheck=check))
    waits = (Dependency(service="api", condition=Condition.HEALTHY),)
    toy = after_a_good_release(api(), a_service_spec("old", replicas=1, mounts=(a_volume(),)))
    toy.apply_app(
        slow,
        replace(a_service_spec("old", replicas=1, image="app:v2"), depends_on=waits),
        a_service_spec("heir", replicas=1, mounts=(a_volume(),)),
    )
    toy.run(1_200, step_ms=5_000)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
    toy.behaviour = runs_well
    (new,) = (task for task in toy.state.tasks.values() if task.revision == 2)
    ready = Report(task=new.id, state=TaskState.RUNNING, ready=True, container_id="c")
    toy.do(ReportTasks(node=new.node or NodeName(""), reports=(ready,)))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
