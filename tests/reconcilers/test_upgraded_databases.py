"""The failure of another service does not give a database its old image after the new one ran."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode, ReportTasks, RestartServices, UndoRelease
from controlplane.state.rollback_notes import notes_on_storage
from controlplane.state.upgraded_databases import upgraded_since
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Dependency, FailureAction, Mode, Mount, MountKind, Port, VolumeSpec
from orb.work import Report
from tests.factories import a_service, a_state_with, a_volume, an_app_spec
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed
from tests.reconcilers.test_renamed_nodes import silence
from tests.reconcilers.test_rollback_notes import status
from tests.reconcilers.test_rollback_with_dependencies import DB, MIGRATE, Shop, job, server


def with_container(spec, **changes):
    container = replace(spec.task.container, **changes)
    return replace(spec, task=replace(spec.task, container=container))


def database(version, image):
    return with_container(server("db::1", version, image=image), mounts=(a_volume(),))


KEPT, RETURNED = {"api": "1", "db": "2"}, {"api": "1", "db": "1"}
OLD = (server("api::1", "1", DB), database("1", "redis:7"))
BAD, NEW = server("api::1", "crashes", DB), database("2", "redis:8")


def tasks_of_db(shop):
    tasks = shop.toy.state.tasks.values()
    return [shop.version(task) for task in tasks if task.replica.service == "db"]


@pytest.mark.parametrize("failure", ["crashes", "hangs"])
def test_it_runs_on_until_a_person_undoes_it(failure):
    shop = Shop().apply(*OLD).apply(server("api::1", failure, DB), NEW).play(["wait"])
    assert (shop.serving(), tasks_of_db(shop)) == (KEPT, ["1", "2"])
    assert status(shop) == [
        (
            "shop: release 3 returned to release 1 because release 2 failed; the new version of db "
            "stays, because it may have converted the data"
        )
    ]
    shop.toy.do(UndoRelease(app=SHOP, to=1))
    assert shop.play(["wait"]).serving() == RETURNED


@pytest.mark.parametrize(
    "db",
    [
        database("2", "redis:7"),
        with_container(NEW, mounts=(a_volume("other"),)),
        database("2", "other/redis:8"),
        database("crashes", "redis:8"),
    ],
)
@pytest.mark.parametrize("needs", [(), (DB,)])
def test_it_returns_unless_a_new_version_has_worked_on_its_data(db, needs):
    shop = Shop().apply(*OLD).apply(replace(BAD, depends_on=needs), db).play(["wait"])
    assert (shop.serving(), shop.toy.release()) == (RETURNED, (3, ReleaseStatus.DONE, ""))


PG, MYSQL, COUCH = "/var/lib/postgresql/data", "/var/lib/mysql", "/opt/couchdb/data"


@pytest.mark.parametrize(
    ("image", "before", "after", "end"),
    [
        ("postgres", ({PG: "a"}, ""), ({PG: "a"}, "/new"), RETURNED),
        ("postgres", ({PG: "a"}, ""), ({PG: "a"}, f"{PG}/new"), RETURNED),
        ("postgres", ({PG: "a"}, ""), ({PG: "a"}, f"{PG}/"), KEPT),
        ("redis", ({"/data": "a"}, ""), ({"/data": "a"}, PG), KEPT),
        ("mysql", ({MYSQL: "a", f"{MYSQL}-files": "b"}, ""), ({MYSQL: "a"}, ""), KEPT),
        ("mysql", ({MYSQL: "a", "/data": "b"}, ""), ({MYSQL: "a", "/data": "c"}, ""), KEPT),
        ("mysql", ({MYSQL: "a", "/data": "b"}, ""), ({MYSQL: "c", "/data": "b"}, ""), RETURNED),
        ("couchdb", ({COUCH: "a", "/data": "b"}, ""), ({COUCH: "c", "/data": "b"}, ""), RETURNED),
        ("couchdb", ({COUCH: "a", "/data": "b"}, ""), ({COUCH: "a"}, ""), KEPT),
        ("redis", ({"/data": "a", "/opt/redis": "b"}, ""), ({"/data": "a"}, ""), KEPT),
        ("mysql", ({"/data": "a", f"{MYSQL}-keyring": "b"}, ""), ({"/data": "a"}, ""), KEPT),
        ("etcd", ({"/etcd-data": "a", "/data": "b"}, ""), ({"/etcd-data": "a"}, ""), KEPT),
        ("redis", ({"/data": "a", "/import/redis-data": "b"}, ""), ({"/data": "a"}, ""), KEPT),
        ("postgres", ({PG: "a", "/old/postgres-data": "b"}, ""), ({PG: "a"}, ""), KEPT),
        ("bitnami/kafka", ({"/bitnami": "a"}, ""), ({"/bitnami": "a"}, ""), KEPT),
        ("bitnami/wordpress", ({"/bitnami": "a"}, ""), ({"/bitnami": "a"}, ""), RETURNED),
    ],
)
def test_only_the_place_of_its_files_decides_whether_it_has_the_same_data(
    image, before, after, end
):
    def version(number, volumes, pgdata):
        mounts = tuple(replace(a_volume(name), target=path) for path, name in volumes.items())
        environment = {"V": number, "PGDATA": pgdata}
        spec = database(number, f"{image}:{number}")
        return with_container(spec, mounts=mounts, environment=environment)

    shop = Shop().apply(OLD[0], version("1", *before)).apply(BAD, version("2", *after))
    assert shop.play(["wait"]).serving() == end


@pytest.mark.parametrize(
    ("image", "command"),
    [
        ("mysql", ("--datadir=/opt/files/db",)),
        ("mongo", ("mongod", "--dbpath", "/opt/files/db/1")),
        ("redis", ("sh", "-c", "exec redis-server --dir '/opt/files/db/'")),
    ],
)
@pytest.mark.parametrize(("replaced", "upgraded"), [("/data", ["db"]), ("/opt/files/db", [])])
def test_its_command_can_name_the_place_of_its_files(image, command, replaced, upgraded):
    def version(number):
        paths = {"a": "/opt/files/db", "b": "/data", "c": "/opt"}
        keys = {f"{key}{number}" if at == replaced else key: at for key, at in paths.items()}
        mounts = tuple(a_volume(*one) for one in keys.items())
        return with_container(database("1", f"{image}:{number}"), mounts=mounts, command=command)

    state = a_state_with(a_service("db", spec=version(2)))
    assert upgraded_since(state, SHOP, *(an_app_spec(version(n)) for n in (1, 2))) == upgraded


def declared(key, name="", **options):
    spec = VolumeSpec(name=key, outside_name=name, driver_opts=options)
    return replace(a_volume(key), volume=spec)


BIND = Mount(kind=MountKind.BIND, source="/srv/db", target="/data")
FOLDER = {"type": "none", "o": "bind"}


@pytest.mark.parametrize(
    ("before", "after", "upgraded"),
    [
        (BIND, declared("a", device="/srv/db/", **FOLDER), ["db"]),
        (declared("a", device="/srv/db", **FOLDER), BIND, ["db"]),
        (declared("a", "files"), declared("b", "files"), ["db"]),
        (BIND, declared("a", device="/srv/new", **FOLDER), []),
        (BIND, replace(declared("a", device="/srv/db", **FOLDER), subpath="new"), []),
        (declared("a", "files"), declared("b", "other"), []),
        (declared("a"), declared("b"), []),
    ],
)
def test_the_same_data_counts_however_its_mount_is_written(before, after, upgraded):
    old, new = with_container(OLD[1], mounts=(before,)), with_container(NEW, mounts=(after,))
    state = a_state_with(a_service("db", spec=new))
    assert upgraded_since(state, SHOP, an_app_spec(old), an_app_spec(new)) == upgraded
    assert list(notes_on_storage(an_app_spec(new), an_app_spec(old))) == (
        [] if upgraded else ["db"]
    )


def test_it_stays_if_the_release_turns_its_bind_into_a_volume():
    folder = declared("a", device="/srv/db", **FOLDER)
    old, new = with_container(OLD[1], mounts=(BIND,)), with_container(NEW, mounts=(folder,))
    assert Shop().apply(OLD[0], old).apply(BAD, new).play(["wait"]).serving() == KEPT


@pytest.mark.parametrize(("volume", "upgraded"), [("a", ["db"]), ("b", [])])
def test_an_unused_volume_of_the_image_does_not_stand_for_its_data(volume, upgraded):
    old, new = (
        with_container(database("1", image), mounts=(replace(a_volume(name), target="/data"),))
        for image, name in (("mysql:8", "a"), ("mysql:9", volume))
    )
    state = a_state_with(replace(a_service("db", spec=new), keeps=(MYSQL,)))
    assert upgraded_since(state, SHOP, an_app_spec(old), an_app_spec(new)) == upgraded


def test_it_returns_if_it_has_not_started():
    db = replace(NEW, depends_on=(MIGRATE,))
    shop = Shop().apply(*OLD).apply(OLD[0], db, job("migrate::1", "crashes")).play(["wait"])
    assert (shop.serving(), tasks_of_db(shop)) == (RETURNED, ["1"])


@pytest.mark.parametrize("clients_fail", [False, True])
def test_a_slow_start_gets_its_whole_deadline(clients_fail):
    shop = Shop().apply(server("api::1", "1"), OLD[1])
    shop.broken = ("api", 3) if clients_fail else Shop.broken
    shop.apply(server("api::1", "crashes"), database("hangs", "redis:8"))
    assert (shop.toy.release()[0], tasks_of_db(shop)) == (3, ["1", "hangs"])
    shop.broken = Shop.broken
    assert shop.play(["wait"]).serving() == RETURNED


def test_it_stays_if_a_later_release_fails():
    need = Dependency(service="db", restart=True)
    shop = Shop().apply(server("api::1", "1", need), OLD[1])
    shop.toy.apply_app(server("api::1", "hangs", need), NEW)
    shop.toy.run(20, 1_000)
    assert shop.apply(BAD, NEW).play(["wait"]).serving() == KEPT


def test_it_stays_after_a_restart_in_which_both_keep_crashing():
    shop = Shop().apply(server("api::1", "1"), OLD[1]).apply(server("api::1", "hangs"), NEW)
    usual, shop.toy.behaviour = shop.toy.behaviour, failed
    shop.toy.do(RestartServices(app=SHOP))
    shop.toy.run(25)
    shop.toy.behaviour = usual
    assert shop.play(["wait"]).serving() == KEPT


def test_it_returns_to_the_networks_of_its_clients_and_leaves_new_dependencies():
    new = [with_container(one, networks=("back",)) for one in (BAD, NEW)]
    shop = Shop().apply(*OLD)
    shop.apply(new[0], replace(new[1], depends_on=(MIGRATE,)), job("migrate::1", "2"))
    shop.play(["wait"])
    assert (shop.serving(), shop.toy.state.releases[SHOP][3].spec.services) == (KEPT, (OLD[0], NEW))


def test_it_returns_while_a_server_is_older():
    shop = Shop().apply(*OLD)
    shop.toy.state.rules = 2
    assert shop.apply(BAD, NEW).play(["wait"]).serving() == RETURNED


@pytest.mark.parametrize(
    ("data", "image", "end"),
    [
        ("@", "redis", KEPT),
        ("b", "postgres", KEPT),
        ("", "redis", RETURNED),
        ("@", "app", RETURNED),
    ],
)
def test_only_databases_stay_wherever_they_have_their_data(data, image, end):
    old, new = (server(f"db:{data}:1", one, image=f"{image}:{one}") for one in "12")
    assert Shop().apply(OLD[0], old).apply(BAD, new).play(["wait"]).serving() == end


FIRST, SECOND = (f"sha256:{digit * 64}" for digit in "12")


@pytest.mark.parametrize(
    ("pins", "image", "end"),
    [
        ((FIRST, SECOND), "redis:7", KEPT),
        ((FIRST, FIRST), "redis:7", RETURNED),
        (("", SECOND), "redis:7", RETURNED),
        (("", ""), "docker.io/library/redis:8", KEPT),
    ],
)
def test_the_image_counts_however_it_is_named(pins, image, end):
    old = with_container(OLD[1], image_digest=pins[0])
    new = with_container(NEW, image=image, image_digest=pins[1])
    assert Shop().apply(OLD[0], old).apply(BAD, new).play(["wait"]).serving() == end


def test_status_names_it_before_it_suggests_an_undo_of_a_failed_rollback():
    shop = Shop().apply(*OLD)
    shop.broken = ("api", 3)
    assert status(shop.apply(BAD, NEW).play(["wait"])) == [
        (
            "shop: release 3 is paused: going back has failed too: api/1 failed 3 times, last on "
            "n1: exit code 1; the rollback has left out db, whose data release 1 may no longer be "
            "able to read; `orbctl rollout resume shop` tries again, `orbctl undo shop` goes back"
        )
    ]


def task_of_db(shop):
    return next(t for t in shop.toy.state.tasks.values() if t.replica.service == "db" and t.wanted)


def test_it_stays_if_its_node_is_down_until_the_deadline_of_the_rollback():
    shop = Shop().apply(*OLD)
    shop.toy.apply_app(BAD, NEW)
    shop.toy.run(8, 1_000)
    node = task_of_db(shop).node
    shop.toy.silent.append(node)
    silence(shop.toy, node)
    assert shop.play(["wait"]).toy.release()[:2] == (3, ReleaseStatus.FAILED)
    shop.toy.do(RegisterNode(facts=shop.toy.state.nodes[shop.toy.silent.pop()].facts))
    assert (shop.play(["wait"]).serving(), shop.toy.release()) == (
        KEPT,
        (3, ReleaseStatus.DONE, ""),
    )


def test_it_stays_if_it_crashes_before_a_paused_rollback_has_restarted_it():
    def app(api, config, db):
        db = replace(db, depends_on=(Dependency(service="config", restart=True),))
        return server("api::1", api), server("config::1", config), db

    shop = Shop().apply(*app("1", "1", OLD[1]))
    shop.broken = ("config", 3)
    task = task_of_db(shop.apply(*app("crashes", "2", NEW)))
    assert shop.toy.release()[:2] == (3, ReleaseStatus.PAUSED)
    shop.toy.do(ReportTasks(node=task.node, reports=(failed(task),)))
    assert tasks_of_db(shop.play(["wait"])) == ["1", "2", "2"]
    run = shop.toy.behaviour
    shop.toy.behaviour = lambda t: failed(t) if shop.version(t) == "2" else run(t)
    shop.toy.run(60, 1_000)
    assert shop.serving() == {"api": "1", "config": "1"}


def test_one_that_hangs_returns_at_once_if_nothing_else_would_take_it_back():
    db = database("hangs", "redis:8")
    db = replace(db, update=replace(db.update, failure_action=FailureAction.CONTINUE))
    assert Shop().apply(*OLD).apply(server("api::1", "crashes"), db).serving() == RETURNED


def test_another_tag_of_the_same_image_is_no_upgrade():
    old, new = (with_container(one, image_digest=f"sha256:{'a' * 64}") for one in (OLD[1], NEW))
    assert Shop().apply(OLD[0], old).apply(BAD, new).serving() == RETURNED


def test_it_stays_if_its_start_has_not_been_reported_yet():
    shop = Shop().apply(*OLD)
    run = shop.toy.behaviour
    preparing = Report(task=0, state=TaskState.PREPARING)
    shop.toy.behaviour = lambda t: (
        replace(preparing, task=t.id) if shop.version(t) == "2" else run(t)
    )
    shop.toy.apply_app(server("api::1", "crashes"), NEW)
    shop.toy.run(20, 1_000)
    assert (shop.toy.release()[0], shop.play(["wait"]).serving()) == (3, KEPT)


def test_a_return_to_the_former_volume_names_the_writes_that_are_missing():
    moved = with_container(NEW, mounts=(a_volume("new"),))
    note = "db returns to the volume data, which may lack its writes to the volume new"
    shop = Shop().apply(*OLD).apply(BAD, moved)
    assert status(shop) == [
        f"shop: release 3 returned to release 1 because release 2 failed; {note}"
    ]
    assert shop.apply(OLD[0], moved).toy.do(UndoRelease(app=SHOP)).details[-1] == f"warning: {note}"


def test_it_returns_if_it_fails_the_release_itself_after_one_replica_has_worked():
    shop = Shop().apply(OLD[0], replace(OLD[1], replicas=2))
    run = shop.toy.behaviour
    shop.toy.behaviour = lambda t: failed(t) if (t.replica.number, t.revision) == (2, 2) else run(t)
    shop.toy.apply_app(OLD[0], replace(NEW, replicas=2))
    shop.toy.run(60, 1_000)
    assert "2" in tasks_of_db(shop)
    assert (shop.serving(), shop.toy.release()) == (RETURNED, (3, ReleaseStatus.DONE, ""))


def test_it_returns_if_it_was_ready_only_for_moments():
    shop = Shop().apply(*OLD)
    run = shop.toy.behaviour
    shop.toy.behaviour = lambda t: failed(t) if t.ready and shop.version(t) == "2" else run(t)
    shop.toy.apply_app(server("api::1", "crashes"), NEW)
    shop.toy.run(60, 1_000)
    assert (shop.serving(), shop.toy.release()) == (RETURNED, (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize(
    ("change", "db"), [({"replicas": 2}, NEW), ({"mode": Mode.GLOBAL}, OLD[1])]
)
def test_its_number_and_mode_return(change, db):
    shop = Shop().apply(*OLD).apply(BAD, replace(NEW, **change))
    assert shop.toy.state.releases[SHOP][3].spec.services == (OLD[0], db)


def test_it_returns_if_it_has_taken_the_port_of_a_service_that_returns():
    ports = (Port(target=80, published=8080),)
    api, db = (replace(one, task=replace(one.task, ports=ports)) for one in (OLD[0], NEW))
    back = Shop().apply(api, OLD[1]).apply(BAD, db).toy.state.releases[SHOP][3]
    assert back.spec.services == (api, OLD[1])
    assert "the new version of db cannot stay: " in back.reason


def test_it_returns_if_it_has_only_stopped_to_give_a_volume_to_a_step_that_fails():
    wal = replace(a_volume("wal"), target="/wal")
    old = with_container(OLD[1], mounts=(a_volume(), wal))
    step = with_container(job("migrate::1", "crashes"), mounts=(wal,))
    shop = Shop().apply(OLD[0], old).apply(OLD[0], replace(NEW, depends_on=(MIGRATE,)), step)
    assert (shop.play(["wait"]).serving(), set(tasks_of_db(shop))) == (RETURNED, {"1"})


def test_a_crash_of_its_old_task_does_not_count_against_the_new_image():
    shop = Shop().apply(server("api::1", "1"), OLD[1])
    toy = shop.toy
    (old,) = (task for task in toy.state.tasks.values() if task.replica.service == "db")
    toy.apply_app(server("api::1", "2"), database("hangs", "redis:8"))
    toy.do(ReportTasks(node=old.node, reports=(failed(old),)))
    toy.run(6)
    assert toy.state.replicas[old.replica].failures
    shop.broken = ("api", 2)
    toy.run(60)
    assert (toy.release()[0], tasks_of_db(shop)) == (3, ["1", "1", "hangs"])


def test_it_stays_if_its_old_task_has_stopped_in_the_pass_of_the_failure():
    shop = Shop().apply(server("api::1", "1"), OLD[1])
    toy = shop.toy
    (old,) = (task for task in toy.state.tasks.values() if task.replica.service == "db")
    toy.stops_slowly, toy.told_at[old.id] = True, toy.now + 3_600_000
    toy.apply_app(server("api::1", "2"), NEW)
    toy.run(6)
    api = max(toy.state.tasks.values(), key=lambda task: (task.replica.service == "api", task.id))
    stopped = Report(task=old.id, state=TaskState.STOPPED, exit_code=0)
    toy.do(ReportTasks(node=api.node, reports=(failed(api),)))
    toy.do(ReportTasks(node=old.node, reports=(stopped,)))
    assert (shop.play(["wait"]).serving(), tasks_of_db(shop)) == (KEPT, ["1", "2"])
    assert toy.state.releases[SHOP][2].status is ReleaseStatus.FAILED


def test_it_stays_if_the_step_that_took_its_volume_completes_in_the_pass_of_the_failure():
    wal = replace(a_volume("wal"), target="/wal")
    shop = Shop().apply(server("api::1", "1"), with_container(OLD[1], mounts=(a_volume(), wal)))
    step = with_container(job("migrate::1", "hangs"), mounts=(wal,))
    toy = shop.toy
    toy.apply_app(server("api::1", "2"), replace(NEW, depends_on=(MIGRATE,)), step)
    toy.run(6)
    newest = {task.replica.service: task for task in toy.state.tasks.values()}
    done = Report(task=newest["migrate"].id, state=TaskState.STOPPED, exit_code=0)
    toy.do(ReportTasks(node=newest["api"].node, reports=(failed(newest["api"]),)))
    toy.do(ReportTasks(node=newest["migrate"].node, reports=(done,)))
    assert (shop.play(["wait"]).serving(), tasks_of_db(shop)) == (KEPT, ["1", "2"])
