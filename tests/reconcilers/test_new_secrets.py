"""A new stored secret that a service cannot use."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RestartServices, SetSecret, UndoRelease
from controlplane.state.new_secrets import is_left_with_new_secrets
from controlplane.state.tables import Task
from orb.contents import FileKind
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    FailureAction,
    Mount,
    MountKind,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.work import Report
from tests.factories import a_grant, a_service_spec, an_app_with_files, with_files
from tests.reconcilers.settling import Toy, failed, runs_well


def served(toy: Toy) -> list[int]:
    """The releases of the ready tasks."""
    return sorted(task.revision for task in toy.state.tasks.values() if task.wanted and task.ready)


def set_secret(toy: Toy, content: bytes) -> None:
    toy.do(SetSecret(environment="default", name="pass", content=content))


def with_secret(order: UpdateOrder) -> ServiceSpec:
    secret = a_grant("pass", b"", kind=FileKind.SECRET, target="/run/secrets/pass")
    spec = a_service_spec("db", replicas=1, update=UpdateConfig(order=order))
    return with_files(spec, secret)


def a_database(folder: str = "/var/lib/postgresql/data") -> ServiceSpec:
    db = with_secret(UpdateOrder.STOP_FIRST)
    mount = Mount(kind=MountKind.VOLUME, source="data", target=folder)
    container = replace(db.task.container, image="postgres", mounts=(mount,))
    return replace(db, task=replace(db.task, container=container))


@pytest.mark.parametrize("order", list(UpdateOrder))
def test_a_service_returns_to_the_secret_with_which_it_ran(order: UpdateOrder) -> None:
    def refuses_the_second(task: Task) -> Report | None:
        return failed(task) if task.revision == 2 else None

    toy = Toy(behaviour=refuses_the_second)
    set_secret(toy, b"good")
    app = an_app_with_files(with_secret(order), external=("pass",))
    toy.do(ApplyApp(environment="default", spec=app))
    toy.run(60)
    set_secret(toy, b"bad")
    toy.run(120)
    assert served(toy) == [1]
    set_secret(toy, b"better")
    toy.run(120)
    assert (served(toy), toy.release()[1]) == ([3], ReleaseStatus.DONE)


@pytest.mark.parametrize(("db_works", "result"), [(False, [1, 1]), (True, [1, 2])])
def test_a_database_returns_to_its_secret_if_another_service_fails_sooner(
    *, db_works: bool, result: list[int]
) -> None:
    def behaviour(task: Task) -> Report | None:
        if task.revision == 1 or (db_works and task.replica.service == "db"):
            return failed(task) if task.id in crashed else None
        is_slow = task.replica.service == "db" and toy.now - task.created_at < 10_000
        return replace(failed(task), state=TaskState.RUNNING) if is_slow else failed(task)

    toy, crashed = Toy(behaviour=behaviour), set[int]()
    set_secret(toy, b"good")
    web = replace(with_secret(UpdateOrder.START_FIRST), name="web")
    app = an_app_with_files(a_database(), web, external=("pass",))
    toy.do(ApplyApp(environment="default", spec=app))
    toy.run(60)
    set_secret(toy, b"bad")
    toy.run(120)
    crashed |= {task.id for task in toy.state.tasks.values() if task.replica.service == "db"}
    toy.run(60)
    assert toy.release()[2].startswith("web/1 failed")
    assert (served(toy), toy.release()[1]) == (result, ReleaseStatus.FAILED)
    toy.behaviour = runs_well
    set_secret(toy, b"better")
    toy.run(120)
    assert (served(toy), toy.release()[1]) == ([3, 3], ReleaseStatus.DONE)


@pytest.mark.parametrize(
    ("is_database", "crashes", "restarts", "revision"),
    [(True, 3, False, 1), (True, 2, False, 2), (False, 3, False, 2), (True, 3, True, 3)],
)
def test_only_a_database_that_has_never_worked_with_a_secret_leaves_it_in_a_failed_release(
    *, is_database: bool, crashes: int, restarts: bool, revision: int
) -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.service == "web":
            return failed(task) if task.revision > 1 else None
        if task.revision != 2 + restarts or len(crashed) == crashes:
            return None
        if toy.now - task.created_at < 10_000:
            return replace(failed(task), state=TaskState.RUNNING)
        crashed.append(task)
        return failed(task)

    toy, crashed = Toy(behaviour=behaviour), list[Task]()
    set_secret(toy, b"leaked")
    other = a_database() if is_database else a_database("/backups")
    web = replace(with_secret(UpdateOrder.START_FIRST), name="web")
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(other, web, external=("pass",))))
    toy.run(60, 2_000)
    set_secret(toy, b"new")
    toy.run(120)
    if restarts:
        toy.do(RestartServices(app=AppKey("default", "shop")))
        toy.run(120)
    assert (served(toy), toy.release()[1]) == ([1, revision], ReleaseStatus.FAILED)


def test_a_database_without_further_attempts_returns_to_its_secret_in_a_failed_release() -> None:
    def behaviour(task: Task) -> Report | None:
        is_slow = task.replica.service == "db" and toy.now - task.created_at < 10_000
        result = replace(failed(task), state=TaskState.RUNNING) if is_slow else failed(task)
        return result if task.revision == 2 else None

    toy = Toy(behaviour=behaviour)
    set_secret(toy, b"good")
    db = replace(a_database(), restart=RestartPolicy(condition=RestartCondition.NONE))
    web = replace(with_secret(UpdateOrder.START_FIRST), name="web")
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, web, external=("pass",))))
    toy.run(60, 2_000)
    set_secret(toy, b"bad")
    toy.run(60)
    assert (served(toy), toy.release()[1]) == ([1, 1], ReleaseStatus.FAILED)


def test_a_database_that_waits_for_its_restart_window_keeps_the_new_secret() -> None:
    def behaviour(task: Task) -> Report | None:
        if task.revision == 1 or (task.replica.service == "db" and len(crashed) == 2):
            return None
        if task.replica.service == "db":
            if toy.now - task.created_at < 10_000:
                return replace(failed(task), state=TaskState.RUNNING)
            crashed.append(task)
        return failed(task)

    toy, crashed = Toy(behaviour=behaviour), list[Task]()
    set_secret(toy, b"revoked")
    db = replace(a_database(), restart=RestartPolicy(attempts_max=1, window_ms=Millis(60_000)))
    web = replace(with_secret(UpdateOrder.START_FIRST), name="web")
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, web, external=("pass",))))
    toy.run(60, 2_000)
    set_secret(toy, b"new")
    toy.run(180, 1_000)
    assert (served(toy), toy.release()[1]) == ([1, 2], ReleaseStatus.FAILED)


def test_a_service_returns_although_its_former_version_failed_to_start_once() -> None:
    """As a database does that finds the lock of the one before it. It stayed down."""
    toy, failures = Toy(), list[Task]()

    def behaviour(task: Task) -> Report | None:
        is_first = task.revision == 1 and toy.release()[1] is ReleaseStatus.PAUSED and not failures
        if is_first:
            failures.append(task)
        return failed(task) if is_first or task.revision == 2 else None

    set_secret(toy, b"good")
    app = an_app_with_files(with_secret(UpdateOrder.STOP_FIRST), external=("pass",))
    toy.do(ApplyApp(environment="default", spec=app))
    toy.run(60)
    toy.behaviour = behaviour
    set_secret(toy, b"bad")
    toy.run(120)
    assert (served(toy), len(failures)) == ([1], 1)


def test_a_secret_of_another_service_does_not_continue_a_paused_release() -> None:
    def refuses_the_second(task: Task) -> Report | None:
        return failed(task) if task.replica.service == "web" and task.revision > 1 else None

    toy = Toy(behaviour=refuses_the_second)
    set_secret(toy, b"first")
    for image in ("v1", "v2"):
        update = UpdateConfig(failure_action=FailureAction.PAUSE)
        web = a_service_spec("web", replicas=1, image=image, update=update)
        db = with_secret(UpdateOrder.STOP_FIRST)
        toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, web, external=("pass",))))
        toy.run(60)
    paused = toy.release()
    set_secret(toy, b"second")
    toy.run(60)
    assert (paused[:2], toy.release()[:2]) == ((2, ReleaseStatus.PAUSED), (3, ReleaseStatus.PAUSED))
    assert paused[2] == toy.release()[2]


def test_later_releases_try_a_wrong_secret_no_longer_than_the_first_one() -> None:
    """The back-off grew with each of them, and the database was down for two minutes."""

    def refuses_the_second(task: Task) -> Report | None:
        return failed(task) if task.replica.service == "db" and task.revision > 1 else None

    def release(image: str) -> None:
        web = a_service_spec("web", replicas=1, image=image)
        app = an_app_with_files(with_secret(UpdateOrder.STOP_FIRST), web, external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        toy.run(20)

    toy = Toy(behaviour=refuses_the_second)
    set_secret(toy, b"good")
    release("v1")
    set_secret(toy, b"bad")
    toy.run(20)
    for number in (3, 4):
        release(f"v{number}")
        assert (served(toy), toy.release()[1]) == ([1, number], ReleaseStatus.PAUSED)


@pytest.mark.parametrize("is_shared", [False, True])
def test_an_undo_of_one_service_leaves_others_their_restored_secret(*, is_shared: bool) -> None:
    toy, db, shop = Toy(), with_secret(UpdateOrder.STOP_FIRST), AppKey("default", "shop")
    web = replace(db, name="web") if is_shared else a_service_spec("web", replicas=1)
    set_secret(toy, b"good")
    for image in ("app:v1", "app:v2"):
        task = replace(web.task, container=replace(web.task.container, image=image))
        app = an_app_with_files(db, replace(web, task=task), external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        toy.run(40, 2_000)
    set_secret(toy, b"bad")
    toy.run(40, 2_000)
    toy.do(UndoRelease(app=shop, to=2, with_secrets=True))
    toy.run(40, 2_000)
    toy.do(UndoRelease(app=shop, to=1, services=("web",)))
    toy.run(40, 2_000)
    assert (served(toy), toy.release()) == ([4, 5], (5, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_single_crash_after_the_old_tasks_have_gone_keeps_the_new_secret(replicas: int) -> None:
    def crashes_once(task: Task) -> Report | None:
        if crashed or task.revision != 2 or toy.now - task.created_at < 12_000:
            return None
        crashed.append(task)
        return failed(task)

    toy, crashed = Toy(behaviour=crashes_once), list[Task]()
    set_secret(toy, b"leaked")
    spec = replace(with_secret(UpdateOrder.START_FIRST), replicas=replicas)
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(spec, external=("pass",))))
    toy.run(60, 10_000)
    set_secret(toy, b"new")
    toy.run(90, 2_000)
    assert (len(crashed), served(toy), toy.release()[1]) == (1, [2] * replicas, ReleaseStatus.DONE)


@pytest.mark.parametrize(
    ("order", "seconds"),
    [(UpdateOrder.START_FIRST, 12), (UpdateOrder.START_FIRST, 50), (UpdateOrder.STOP_FIRST, 50)],
)
def test_late_crashes_name_the_secret_and_the_way_out(order: UpdateOrder, seconds: int) -> None:
    def crashes_late(task: Task) -> Report | None:
        is_due = task.revision == 2 and toy.now - task.created_at > seconds * 1_000
        return failed(task) if is_due else None

    toy = Toy(behaviour=crashes_late)
    set_secret(toy, b"good")
    spec = replace(with_secret(order), replicas=3)
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(spec, external=("pass",))))
    toy.run(60, 10_000)
    set_secret(toy, b"bad")
    toy.run(300, 2_000)
    assert toy.release()[2].partition("exit code 1")[2] == (
        "; its secret pass has changed, which is not rolled back: if that is the cause, store a "
        "working content with `orbctl secret set pass -e default`"
    )
    set_secret(toy, b"good")
    toy.run(90, 2_000)
    assert (served(toy), toy.release()) == ([3] * 3, (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize(
    ("image", "was_done", "is_left"),
    [("postgres", False, True), ("postgres", True, False), ("postgres:18", False, False)],
)
def test_a_database_is_not_left_with_new_secrets_after_success_or_with_a_new_image(
    image: str, *, was_done: bool, is_left: bool
) -> None:
    toy, db, shop = Toy(), a_database(), AppKey("default", "shop")
    set_secret(toy, b"good")
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, external=("pass",))))
    toy.run(60, 2_000)
    set_secret(toy, b"new")
    db = replace(db, task=replace(db.task, container=replace(db.task.container, image=image)))
    toy.do(ApplyApp(environment="default", spec=an_app_with_files(db, external=("pass",))))
    kept, number = toy.state.releases[shop], toy.state.apps[shop].release
    kept[number] = replace(kept[number], status=ReleaseStatus.FAILED, was_done=was_done)
    service = toy.state.services[ServiceKey(*shop, "db")]
    assert is_left_with_new_secrets(toy.state, service) is is_left


@pytest.mark.parametrize("v1_has_secret", [True, False])
def test_a_new_secret_does_not_resume_a_version_that_has_failed(*, v1_has_secret: bool) -> None:
    """Unless only that version has the secret: then the content may be what it has lacked."""

    def apply(service: ServiceSpec, image: str) -> None:
        task = replace(service.task, container=replace(service.task.container, image=image))
        update = UpdateConfig(order=UpdateOrder.STOP_FIRST, failure_action=FailureAction.PAUSE)
        app = an_app_with_files(replace(service, task=task, update=update), external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        toy.run(120)

    toy = Toy(behaviour=lambda task: failed(task) if task.revision > 1 else None)
    set_secret(toy, b"1")
    db = with_secret(UpdateOrder.STOP_FIRST)
    apply(db if v1_has_secret else a_service_spec("db", replicas=1), "v1")
    apply(db, "v2")
    assert (served(toy), toy.release()[1]) == ([1], ReleaseStatus.PAUSED)
    for content in (b"2", b"3"):
        set_secret(toy, content)
        assert toy.release()[1] is (
            ReleaseStatus.PAUSED if v1_has_secret else ReleaseStatus.ROLLING
        )
        toy.run(120)
        assert served(toy) == [1]


def test_a_corrected_secret_reaches_a_version_of_a_release_that_another_service_has_failed() -> (
    None
):
    def apply(db_image: str, web_image: str) -> None:
        web = a_service_spec("web", update=UpdateConfig(failure_action=FailureAction.CONTINUE))
        services = (
            replace(one, task=replace(one.task, container=replace(one.task.container, image=image)))
            for one, image in ((with_secret(UpdateOrder.STOP_FIRST), db_image), (web, web_image))
        )
        app = an_app_with_files(*services, external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        toy.run(900, 5_000)

    def behaviour(task: Task) -> Report | None:
        is_bad = task.revision == (3 if task.replica.service == "db" else 2)
        return failed(task) if is_bad else None

    toy = Toy(behaviour=behaviour)
    set_secret(toy, b"1")
    apply("v1", "w1")
    apply("v2", "w2")
    set_secret(toy, b"bad")
    toy.run(200)
    assert toy.release()[1] is ReleaseStatus.PAUSED
    set_secret(toy, b"good")
    toy.run(200)
    assert 4 in served(toy)


def test_no_number_of_new_secrets_resumes_a_version_that_one_replica_has_got() -> None:
    def behaviour(task: Task) -> Report | None:
        is_bad = task.revision == 2 and first.setdefault(2, task.replica) != task.replica
        return failed(task) if is_bad else None

    first, toy = {}, Toy(behaviour=behaviour)
    set_secret(toy, b"1")
    update = UpdateConfig(parallelism=1, failure_action=FailureAction.PAUSE)
    web = replace(with_secret(UpdateOrder.START_FIRST), replicas=4, update=update)
    for image in ("v1", "v2"):
        task = replace(web.task, container=replace(web.task.container, image=image))
        app = an_app_with_files(replace(web, task=task), external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        toy.run(200)
    for content in (b"2", b"3"):
        set_secret(toy, content)
        toy.run(200)
        assert (served(toy), toy.release()[1]) == ([1, 1, 1, 2], ReleaseStatus.PAUSED)


def test_a_corrected_secret_ends_the_pause_beside_a_replica_of_a_former_version() -> None:
    def behaviour(task: Task) -> Report | None:
        is_left = task.revision == 2 and task.replica.number == 1
        return failed(task) if is_left or task.revision == 3 else None

    toy = Toy(behaviour=behaviour)
    set_secret(toy, b"1")
    update = UpdateConfig(failure_action=FailureAction.PAUSE, max_failure_ratio=0.3)
    web = replace(with_secret(UpdateOrder.START_FIRST), replicas=4, update=update)
    for image in ("v1", "v2"):
        task = replace(web.task, container=replace(web.task.container, image=image))
        app = an_app_with_files(replace(web, task=task), external=("pass",))
        toy.do(ApplyApp(environment="default", spec=app))
        toy.run(900, 5_000)
    set_secret(toy, b"bad")
    toy.run(200)
    assert (served(toy), toy.release()[1]) == ([1, 2, 2, 2], ReleaseStatus.PAUSED)
    set_secret(toy, b"good")
    toy.run(200)
    assert served(toy) == [4, 4, 4, 4]
