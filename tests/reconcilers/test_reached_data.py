"""A job that reaches the files of a database through a folder above them takes turns with it."""

from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Mode, Mount, MountKind, ServiceSpec
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy, scaled
from tests.reconcilers.test_shared_folders import STOP_FIRST
from tests.reconcilers.work import after, end


def bind(source: str, target: str = "/var/lib/postgresql", *, read_only: bool = False) -> Mount:
    return Mount(kind=MountKind.BIND, source=source, target=target, read_only=read_only)


def db(version: int) -> ServiceSpec:
    files = bind(f"/srv/pg/{version}", "/var/lib/postgresql/data")
    task = a_task_spec(image=f"postgres:{version}", mounts=(files,))
    return a_service_spec("db", replicas=1, task=task, update=STOP_FIRST)


def upgrade(mount: Mount, image: str = "upgrade:1") -> ServiceSpec:
    task = a_task_spec(image=image, mounts=(mount,))
    return a_service_spec("upgrade", replicas=1, mode=Mode.REPLICATED_JOB, task=task)


JOBS = {
    "above": upgrade(bind("/srv/pg")),
    "far above": upgrade(bind("/srv", "/mnt"), "postgres:17"),
    "read-only": upgrade(bind("/srv/pg/15", "/old", read_only=True), "postgres:17"),
}
NEXT = {"off": scaled(db(17), 0), "waiting": replace(db(17), depends_on=after("upgrade"))}


def running(*services: ServiceSpec) -> Toy:
    toy = Toy(nodes=1, stops_slowly=True)
    toy.apply_app(*services or [db(15)])
    toy.run(60, 2_000)
    return toy


def turns(toy: Toy, seconds: int = 20) -> list[str]:
    """The services that had a container, whenever that changed."""
    found: list[str] = []
    for _ in range(2 * seconds):
        toy.run(0.5)
        now = " ".join(line.partition("/")[0] for line in toy.living())
        found += [now] if now and [now] != found[-1:] else []
    return found


@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("database", NEXT)
def test_it_starts_after_the_database_has_stopped(job, database):
    toy = running()
    toy.apply_app(NEXT[database], JOBS[job])
    assert turns(toy) == ["db", "upgrade"]
    end(toy, "upgrade")
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)
    assert toy.living() == ["db/1@n1 r2 RUNNING"] * (database == "waiting")


@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("database", NEXT)
def test_after_an_undo_the_database_starts_once_it_has_stopped(job, database):
    toy = running()
    toy.apply_app(NEXT[database], JOBS[job])
    toy.run(20)
    toy.do(UndoRelease(app=AppKey("default", "shop")))
    assert turns(toy) == ["upgrade", "db"]


@pytest.mark.parametrize("database", NEXT)
def test_the_old_version_runs_again_if_it_fails(database):
    toy = running()
    toy.apply_app(NEXT[database], JOBS["above"])
    toy.run(20)
    for _ in range(4):
        end(toy, "upgrade", 1)
    (task,) = (one for one in toy.state.tasks.values() if one.wanted)
    assert toy.state.spec_of(task) == db(15).task


@pytest.mark.parametrize("job", JOBS)
def test_it_runs_beside_a_database_that_keeps_its_folder(job):
    toy = running()
    toy.apply_app(db(15), JOBS[job])
    assert turns(toy) == ["db upgrade"]


@pytest.mark.parametrize("mount", [bind("/srv/p"), bind("/srv/pg/1"), bind("/srv", "/app")])
def test_other_folders_and_other_programs_do_not_wait(mount):
    toy = running()
    toy.apply_app(NEXT["off"], upgrade(mount))
    assert turns(toy) == ["db upgrade", "upgrade"]


def with_project(spec: ServiceSpec) -> ServiceSpec:
    mounts = (*spec.task.container.mounts, bind("/srv", "/project", read_only=True))
    return replace(spec, task=a_task_spec(image=spec.task.container.image, mounts=mounts))


@pytest.mark.parametrize("job", [JOBS["above"], upgrade(bind("/srv/pg/15", "/old"))])
def test_a_database_gives_its_folder_up_although_it_binds_one_above(job):
    toy = running(with_project(db(15)))
    toy.apply_app(with_project(NEXT["waiting"]), replace(job, update=STOP_FIRST))
    assert turns(toy) == ["db", "upgrade"]


def test_one_that_has_only_seen_the_folder_waits_for_a_removed_database():
    other = with_project(replace(db(17), name="other"))
    toy = running(db(15), other)
    toy.apply_app(with_project(replace(db(15), name="other")))
    while "db/1" in " ".join(toy.living()):
        assert [line for line in toy.living() if " r2 " in line] == []
        toy.run(0.5)


@pytest.mark.parametrize("database", NEXT)
@pytest.mark.parametrize("trial", [bind("/srv/pg"), bind("/srv/pg/15", "/old")])
@pytest.mark.parametrize("real", [bind("/srv/pg"), bind("/srv/pg/15", "/old")])
def test_it_waits_also_after_a_trial_beside_the_database(database, trial, real):
    toy = running(db(15), replace(upgrade(trial, "check:1"), update=STOP_FIRST))
    end(toy, "upgrade")
    toy.apply_app(NEXT[database], replace(upgrade(real), update=STOP_FIRST))
    assert turns(toy) == ["db", "upgrade"]
    end(toy, "upgrade")
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)
