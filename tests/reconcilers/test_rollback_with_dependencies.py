"""Dependencies neither prevent a rollback nor keep its services down."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ReportTasks, RestartServices, Steering, SteerRollout
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, FailureAction, Mode, RestartCondition
from orb.work import Report
from tests.reconcilers.rejoin_histories import SHOP, Fleet, service
from tests.reconcilers.settling import failed

DB = Dependency(service="db", condition=Condition.HEALTHY)
MIGRATE = Dependency(service="migrate", condition=Condition.COMPLETED)


def server(words, version, *needs, image="db"):
    spec = service(words)
    container = replace(spec.task.container, image=image, environment={"V": version})
    return replace(spec, task=replace(spec.task, container=container), depends_on=needs)


def job(words, version, *needs):
    spec = server(words, version, *needs)
    policy = replace(spec.restart, condition=RestartCondition.ON_FAILURE)
    return replace(spec, mode=Mode.REPLICATED_JOB, restart=policy)


class Shop(Fleet):
    """The versions `crashes` and `hangs` do so, and jobs complete at once."""

    broken = ("", 0)
    """A service and a revision of it that crashes too."""

    def apply(self, *specs):
        self.play([]).toy.apply_app(*specs)
        self.toy.run(60, 5_000)
        return self

    def version(self, task):
        return self.toy.state.spec_of(task).container.environment["V"]

    def serving(self):
        tasks = self.toy.state.tasks.values()
        return {task.replica.service: self.version(task) for task in tasks if task.ready}

    def _run(self, task):
        if self.version(task) == "crashes" or (task.replica.service, task.revision) == self.broken:
            return failed(task)
        if self.version(task) == "hangs":
            return Report(task=task.id, state=TaskState.RUNNING)
        if task.ready and self.toy.state.services[task.replica.owner].spec.is_job:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return super()._run(task)


@pytest.mark.parametrize(
    ("action", "end"),
    [
        (FailureAction.ROLLBACK, (3, ReleaseStatus.DONE)),
        (FailureAction.PAUSE, (2, ReleaseStatus.PAUSED)),
    ],
)
@pytest.mark.parametrize("version", ["1", "2"])
def test_the_database_is_blamed_if_a_service_and_its_migration_wait_for_it(action, end, version):
    def app(db, others):
        need, db = replace(DB, restart=True), server("db:x:1", db)
        db = replace(db, update=replace(db.update, failure_action=action))
        return server("api::1", others, MIGRATE, need), db, job("migrate::1", others, need)

    shop = Shop().apply(*app("1", "1")).apply(*app("hangs", version)).play(["wait"])
    assert (shop.toy.release()[:2], shop.serving()["db"]) == (end, "1")


@pytest.mark.parametrize(
    ("words", "image", "serving"),
    [
        ("db::1", "db:2", {"api": "1", "db": "1"}),
        ("db:x:1", "db", {"api": "1", "db": "1"}),
        ("db:x:1", "db:2", {"db": "2"}),
    ],
)
def test_a_failed_restart_rolls_back_its_cause_but_no_upgrade_of_data(words, image, serving):
    api = server("api::1", "1", replace(DB, restart=True))
    shop = Shop().apply(api, server(words, "1"))
    shop.broken = ("api", 2)
    assert shop.apply(api, server(words, "2", image=image)).serving() == serving


def test_a_change_that_fails_after_a_restart_returns_alone():
    need = replace(DB, restart=True)
    shop = Shop().apply(server("api::1", "1", need), server("db::1", "1"))
    shop.toy.apply_app(server("api::1", "1", need), server("db::1", "2"))
    shop.apply(server("api::1", "crashes", need), server("db::1", "2"))
    assert shop.serving() == {"api": "1", "db": "2"}


@pytest.mark.parametrize("last", ["migrate", "seed"])
def test_a_service_that_is_down_does_not_wait_for_work_on_a_removed_node(last):
    def app(migrate, version, web):
        web = server("web::1", web, replace(MIGRATE, service=last))
        return job(migrate, version), job("seed::1", version, MIGRATE), web

    shop = Shop().apply(*app("migrate:x:1", "1", "1")).play(["forget"])
    shop.apply(*app("migrate::1", "2", "crashes"))
    closed = [key.service for key, one in shop.toy.state.services.items() if not one.is_open]
    waiting = ["seed"] if last == "seed" else []  # else nothing needs it, and it is left out
    assert (shop.serving(), closed) == ({"web": "1"}, waiting)
    assert (shop.play(["join"]).toy.release(), shop.wrong) == ((3, ReleaseStatus.DONE, ""), [])


@pytest.mark.parametrize("web", ["crashes", "hangs"])
def test_the_old_version_serves_if_its_migration_fails_in_the_rollback(web):
    shop = Shop().apply(job("migrate::1", "1"), server("web::1", "1", MIGRATE))
    shop.broken = ("migrate", 3)
    shop.apply(job("migrate::1", "2"), server("web::1", web, MIGRATE)).play(["wait"])
    assert (shop.toy.release()[:2], shop.serving()) == ((3, ReleaseStatus.PAUSED), {"web": "1"})
    shop.broken = Shop.broken
    shop.toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    assert shop.play(["wait"]).toy.release() == (3, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(
    ("then", "rules", "end", "db"),
    [
        ("hangs", 3, (4, ReleaseStatus.PAUSED), "1"),
        ("crashes", 3, (4, ReleaseStatus.ROLLING), "1"),
        ("2", 3, (3, ReleaseStatus.FAILED), "2"),
        ("hangs", 2, (3, ReleaseStatus.FAILED), None),
    ],
)
def test_a_client_that_fails_first_does_not_prevent_the_rollback(then, rules, end, db):
    api, shop = server("api::1", "1"), Shop()
    shop.toy.state.rules = rules
    shop.apply(api, server("db:x:1", "1")).apply(api, server("db:x:1", "hangs"))
    shop.broken = ("api", 3)
    shop.toy.do(RestartServices(app=SHOP, services=("api",)))
    shop.toy.run(300, 10_000)
    assert shop.toy.release()[:2] == (3, ReleaseStatus.FAILED)
    shop.version = lambda task: Shop.version(shop, task).replace("hangs", then)
    runs = shop.toy.behaviour
    ready = Report(task=0, state=TaskState.RUNNING, ready=True)
    shop.toy.behaviour = lambda task: runs(task) or replace(ready, task=task.id)
    shop.toy.run(*((900, 30_000) if then != "crashes" else (90, 5_000)))
    assert (shop.toy.release()[:2], shop.serving().get("db")) == (end, db)


@pytest.mark.parametrize("jump_s", [700, 3_600])
def test_nor_does_a_jump_of_the_clock(jump_s):
    api = server("api::1", "1")
    shop = Shop().apply(api, server("db:x:1", "1")).apply(api, server("db:x:1", "hangs"))
    shop.broken = ("api", 3)
    shop.toy.do(RestartServices(app=SHOP, services=("api",)))
    shop.toy.run(100, 10_000)
    shop.toy.jump(jump_s)
    assert shop.toy.release()[:2] == (3, ReleaseStatus.FAILED)
    shop.toy.run(900, 30_000)
    assert shop.serving().get("db") == "1"


def running(shop, name):
    tasks = (task for task in shop.toy.state.tasks.values() if task.wanted)
    return [shop.version(task) for task in tasks if task.replica.service == name]


@pytest.mark.parametrize(
    ("words", "image", "version"),
    [
        ("db:x:1", "db:2", "2"),
        ("db:x:1", "db:2", "hangs"),
        ("pg:x:1", "db:2", "2"),
        ("db:z:1", "db", "2"),
    ],
)
def test_no_failure_after_a_restart_takes_back_an_upgrade_of_data(words, image, version):
    api = server("api::1", "1", Dependency(service="cache", restart=True))
    shop = Shop().apply(api, server("cache::1", "1"), server("db:x:1", "1"), server("web::1", "1"))
    shop.broken, db = ("api", 2), server(words, version, image=image)
    shop.apply(api, server("cache::1", "2"), db, server("web::1", "hangs")).play(["wait"])
    assert (shop.toy.release()[:2], running(shop, db.name)) == (
        (2, ReleaseStatus.FAILED),
        [version],
    )


def test_a_failed_restart_keeps_the_upgrade_of_an_earlier_release():
    api = server("api::1", "1", Dependency(service="cache", restart=True))
    shop = Shop().apply(api, server("cache::1", "1"), server("db:x:1", "1"))
    shop.broken, db = ("api", 3), server("db:x:1", "2", image="db:2")
    shop.toy.apply_app(api, server("cache::1", "2"), db)
    assert shop.apply(api, server("cache::1", "3"), db).serving() == {"cache": "3", "db": "2"}


def test_a_late_rollback_stops_no_job():
    api = server("api::1", "1")
    shop = Shop().apply(api, job("migrate::1", "1"), server("web::1", "1"))
    shop.apply(api, job("migrate::1", "hangs"), server("web::1", "hangs"))
    shop.broken = ("api", 3)
    shop.toy.do(RestartServices(app=SHOP, services=("api",)))
    shop.toy.run(60, 5_000)
    assert running(shop.play(["wait"]), "migrate") == ["hangs"]


def test_a_paused_rollback_lets_an_updated_database_recover():
    def app(version, web):
        return server("db:x:1", version, MIGRATE), job("migrate::1", version), server("web::1", web)

    shop = Shop().apply(*app("1", "1"))
    shop.broken = ("migrate", 3)
    shop.apply(*app("2", "hangs"))
    (db,) = (one for one in shop.toy.state.tasks.values() if one.ready)
    shop.toy.do(ReportTasks(node=db.node, reports=(failed(db),)))
    shop.version = lambda task: Shop.version(shop, task).replace("2", "hangs")
    shop.play(["wait", "wait"])
    assert (shop.toy.release()[:2], running(shop, "db")) == ((3, ReleaseStatus.PAUSED), ["hangs"])


@pytest.mark.parametrize(("words", "image"), [("web::1", "db:2"), ("web:y:1", "db")])
def test_a_reversed_dependency_takes_back_no_upgrade_of_data(words, image):
    others, bad = (server("db:x:1", "1"), server(words, "1")), server("api::1", "hangs")
    shop = Shop().apply(server("api::1", "1", Dependency(service="web")), *others)
    web = server(words, "2", Dependency(service="api"), image="db:2")
    shop.apply(bad, *others).apply(bad, server("db:x:1", "2", image=image), web).play(["wait"])
    assert shop.serving() == {"api": "1", "db": "2", "web": "2"}
