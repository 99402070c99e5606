"""`restart APP` starts servers, also crashed ones, and leaves one-time work alone."""

import pytest

from orb.v1 import types_pb2
from orb.wire import to_message
from tests.cli.fake_control import a_release_view, a_service_view
from tests.cli.test_keeping import describe, loaded

SERVICES = {
    "web": "{image: web}",
    "db": "{image: postgres, restart: 'no', volumes: ['d:/var/lib/postgresql/data']}",
    "tuned": "{image: postgres, restart: 'no', command: postgres -c fsync=on, "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "scripted": "{image: postgres, restart: 'no', command: [start.sh], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "flags": "{image: backrest, restart: 'no', command: [--delta, restore], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "wrapped": "{image: postgres, restart: 'no', entrypoint: [entry.sh], command: [postgres], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "loader": "{image: loader, restart: 'no', volumes: ['d:/var/lib/postgresql/data']}",
    "namesake": "{image: postgres-restore, restart: 'no', volumes: ['d:/var/lib/postgresql/data']}",
    "shelled": "{image: redis, restart: 'no', command: [sh, -c, redis-server], volumes: [/data]}",
    "feeder": "{image: redis, restart: 'no', command: redis-cli --pipe, volumes: ['s:/data']}",
    "importer": "{image: mongo-seed, restart: 'no', volumes: ['s:/data/db']}",
    "unpack": "{image: busybox, restart: 'no', command: [tar], volumes: ['d:/volume']}",
    "retried": "{image: busybox, restart: 'on-failure:1', command: [tar], volumes: ['d:/volume']}",
    "built": "{image: own, restart: 'no', volumes: ['d:/var/lib/postgresql/data']}",
    "refill": "{image: own, restart: 'no', command: [x], volumes: ['d:/var/lib/postgresql/data']}",
    "after": "{image: postgres, restart: 'no', depends_on: [unpack], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "dumped": "{image: mongo, restart: 'no', command: mongorestore --host mongod, "
    "volumes: ['s:/data/db']}",
    "flagged": "{image: own, restart: 'no', command: [--restore], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "repair": "{image: postgres, restart: 'no', command: [--repair], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "checked": "{image: postgres, restart: 'on-failure:1', command: [restore], expose: [5432], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "limited": "{image: postgres, restart: 'on-failure:1', "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "second": "{image: postgres, restart: 'no', depends_on: [restore], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "redis": "{image: redis, restart: 'no', volumes: ['s:/data']}",
    "reload": "{image: redis, restart: 'no', command: [sh, -c, redis-server], "
    "volumes: ['s:/data']}",
    "relaxed": "{image: web, depends_on: {seed: {condition: service_started, required: false}}}",
    "backup": "{image: walg, command: [cron], volumes: ['d:/var/lib/postgresql/data:ro']}",
    "dump": "{image: dump, restart: 'no', volumes: ['d:/var/lib/postgresql/data:ro']}",
    "lone": "{image: postgres, restart: 'no', volumes: [/var/lib/postgresql/data]}",
    "cache": "{image: redis, volumes: [/data]}",
    "other": "{image: postgres, volumes: [{type: volume, source: d, "
    "target: /var/lib/postgresql/data, volume: {subpath: other}}]}",
    "filled": "{image: postgres, restart: 'no', command: [-c, fsync=on], "
    "depends_on: {loader: {condition: service_completed_successfully}}, "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "client": "{image: client, depends_on: [scripted]}",
    "api": "{image: api, restart: 'no', expose: [80]}",
    "worker": "{image: worker, restart: 'no'}",
    "restore": "{image: postgres, restart: 'no', command: [restore], "
    "volumes: ['d:/var/lib/postgresql/data']}",
    "seed": "{image: seed, restart: 'no'}",
    "migrate": "{image: migrate, restart: 'no'}",
    "app": "{image: app, depends_on: {migrate: {condition: service_completed_successfully}}}",
    "job": "{image: job, deploy: {mode: replicated-job}}",
}
COUNTS = {
    "runs": {"running": 1, "ready": 1},
    "failed": {"running": 0, "ready": 0, "failed": 1},
    "done": {"running": 0, "ready": 1, "completed": 1},
    "off": {"desired": 0, "running": 0, "ready": 0},
}


@pytest.fixture
def attempt(orbctl, cluster, home):
    def run(states, *named):
        listed = ", ".join(f"{name}: {SERVICES[name]}" for name in states)
        app = loaded(
            home / "project", f"name: shop\nservices: {{{listed}}}\nvolumes: {{d: , s: }}"
        ).app
        views = (
            a_service_view(name, **{"desired": 1} | COUNTS[one]) for name, one in states.items()
        )
        describe(cluster, app, *views)
        return orbctl("restart", "-d", "shop", *named)

    return run


@pytest.fixture
def restart(attempt, cluster):
    def run(states, *named):
        result = attempt(states, *named)
        (asked,) = cluster.asked("Restart")
        return list(asked.services), result.stderr

    return run


@pytest.mark.parametrize(
    ("states", "restarted"),
    [
        ({"db": "failed", "restore": "done"}, ["db"]),
        ({"db": "done", "restore": "done"}, ["db"]),
        ({"api": "failed", "web": "runs", "restore": "failed"}, ["api", "web"]),
        ({"db": "done", "restore": "failed"}, ["db"]),
        ({"db": "done", "api": "failed", "seed": "done"}, ["api", "db"]),
        ({"db": "done", "worker": "failed", "seed": "done"}, ["db", "worker"]),
        ({"tuned": "done", "api": "failed", "restore": "done"}, ["api", "tuned"]),
        ({"db": "failed", "flags": "done"}, ["db"]),
        ({"db": "failed", "backup": "runs", "seed": "done"}, ["backup", "db"]),
        ({"db": "runs", "dump": "failed"}, ["db"]),
        ({"lone": "failed", "cache": "runs", "seed": "done"}, ["cache", "lone"]),
        ({"db": "failed", "other": "runs", "seed": "done"}, ["db", "other"]),
        ({"wrapped": "failed", "api": "failed", "restore": "done"}, ["api", "wrapped"]),
        ({"worker": "off", "db": "done"}, ["db"]),
        ({"worker": "failed", "seed": "done"}, ["worker"]),
        ({"app": "runs", "migrate": "runs"}, ["app"]),
        ({"seed": "done"}, []),
        ({"db": "failed", "loader": "done", "seed": "done"}, ["db"]),
        ({"db": "done", "namesake": "failed"}, ["db"]),
        ({"filled": "failed", "loader": "done", "web": "runs"}, ["filled", "web"]),
        ({"shelled": "done", "feeder": "done", "importer": "done"}, ["shelled"]),
        ({"db": "failed", "unpack": "failed"}, ["db"]),
        ({"db": "runs", "dumped": "failed"}, ["db"]),
        ({"db": "runs", "retried": "failed"}, ["db"]),
        ({"db": "runs", "checked": "failed"}, ["db"]),
        ({"limited": "failed", "restore": "done", "seed": "failed"}, ["limited"]),
        ({"second": "failed", "restore": "done"}, ["second"]),
        ({"redis": "failed", "reload": "done"}, ["redis"]),
        ({"relaxed": "runs", "seed": "failed"}, ["relaxed"]),
        ({"loader": "done", "flags": "done", "web": "runs"}, ["web"]),
        ({"shelled": "failed", "web": "runs", "seed": "done"}, ["shelled", "web"]),
    ],
)
def test_one_time_work_does_not_run_again_with_a_server(restart, states, restarted):
    asked, said = restart(states)
    assert (asked, "warning" in said) == (restarted, False)


@pytest.mark.parametrize(
    ("states", "names"),
    [
        ({"scripted": "failed", "loader": "done"}, "loader, scripted"),
        ({"scripted": "done", "namesake": "failed", "seed": "done"}, "namesake, scripted"),
        ({"db": "done", "tuned": "failed"}, "db, tuned"),
        ({"refill": "done", "flagged": "done"}, "flagged, refill"),
        ({"built": "done", "flagged": "done"}, "built, flagged"),
        ({"scripted": "done", "repair": "done"}, "repair, scripted"),
        ({"db": "done", "repair": "done"}, "db, repair"),
        ({"scripted": "failed", "db": "done", "client": "runs"}, "db, scripted"),
        ({"built": "failed", "refill": "done", "web": "runs"}, "built, refill"),
        ({"scripted": "failed", "loader": "failed", "client": "runs"}, "loader, scripted"),
        ({"scripted": "failed", "namesake": "done", "worker": "failed"}, "namesake, scripted"),
    ],
)
def test_nothing_starts_if_the_server_of_a_database_is_unknown(attempt, cluster, states, names):
    result = attempt(states, "-y")
    assert (result.exit_code, cluster.asked("Restart")) == (2, [])
    assert f"{names} have the files of one database" in " ".join(result.stderr.split())


def test_a_named_service_restarts_although_the_server_of_a_database_is_unknown(restart):
    assert restart({"scripted": "failed", "loader": "failed", "web": "runs"}, "web")[0] == ["web"]


def test_a_named_server_starts_without_its_restore(restart):
    states = {"scripted": "failed", "loader": "failed"}
    assert restart(states, "scripted")[0] == ["scripted"]


def test_a_second_server_does_not_start_although_a_client_waits_for_it(restart):
    asked, said = restart({"db": "runs", "flags": "failed", "scripted": "failed", "client": "runs"})
    assert (asked, "client does not start again while" in said) == (["client", "db"], True)


def test_a_wait_for_a_failed_restore_is_explained(restart):
    asked, said = restart({"after": "failed", "unpack": "failed"})
    assert asked == ["after"]
    assert said.splitlines()[0] == (
        "warning: after does not start again while unpack has failed; remove it from "
        "`depends_on` and apply, or name unpack too if it may run again"
    )


def test_a_job_runs_if_it_is_named_beside_its_app(restart):
    assert restart({"web": "runs", "job": "done"}, "job")[0] == ["job", "web"]


def test_an_app_of_finished_tasks_runs_again_with_a_warning(restart):
    asked, said = restart({"restore": "done", "seed": "done"})
    warning = "restore, seed have ended, and this runs them again; name those that should run"
    assert (asked, said.splitlines()[0]) == ([], f"warning: {warning}")


@pytest.mark.parametrize(
    ("states", "restarted", "doubtful"),
    [
        ({"db": "failed", "api": "done", "seed": "done"}, ["api", "db"], "api has"),
        ({"scripted": "failed", "client": "runs"}, [], "scripted has"),
        ({"built": "done", "seed": "done"}, ["built"], "built has"),
    ],
)
def test_a_service_that_may_be_no_server_runs_again_with_a_warning(
    restart, states, restarted, doubtful
):
    asked, said = restart(states)
    assert (asked, said.partition(" ended, and this runs")[0]) == (
        restarted,
        f"warning: {doubtful}",
    )


@pytest.mark.parametrize(("status", "is_left_out"), [("done", True), ("failed", False)])
def test_failed_work_is_not_called_left_out_if_the_release_tries_it_again(
    restart, cluster, status, is_left_out
):
    release = a_release_view(2, status=status)
    cluster.description.releases.append(to_message(release, types_pb2.ReleaseView))
    _, said = restart({"web": "runs", "seed": "failed"})
    assert ("seed runs once and is not started again" in said) is is_left_out
