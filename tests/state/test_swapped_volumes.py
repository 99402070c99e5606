"""A key of a volume can stand for other data in another release. No service gets that unnoticed."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Applied, Refused, RollBack, UndoRelease
from controlplane.state.spared_databases import with_spared
from controlplane.state.swapped_volumes import of_upgraded
from controlplane.state.tables import State
from controlplane.state.upgraded_databases import upgraded_since
from orb.spec import Dependency, Mount, MountKind, VolumeSpec
from tests.factories import a_service_spec, a_task_spec, an_app_spec
from tests.state.test_restored import declared, fail
from tests.state.test_rollouts import SHOP, S, current, do

TARGETS = {"db": "/var/lib/postgresql/data"}
IMAGES = {"db": "postgres"}


def shop(volume, users, others="", *, version=1):
    """An app whose *users* have the volume with the key `data`."""
    if isinstance(volume, str):
        volume = VolumeSpec(name="data", outside_name=volume)

    def service(name, has_volume):
        mount = Mount(
            kind=MountKind.VOLUME,
            source="data",
            target=TARGETS.get(name, "/files"),
            volume=volume,
            read_only=name != "db",
        )
        image = f"{IMAGES.get(name, name)}:{version if name != 'backup' else 1}"
        task = a_task_spec(image=image, mounts=(mount,) if has_volume else ())
        return a_service_spec(name, replicas=1, task=task)

    names = sorted((*users.split(), *others.split()))
    app = an_app_spec(*(service(name, name in users.split()) for name in names))
    return replace(app, volumes=(volume,) if users else ())


def volumes(spec):
    return {one.name: m.own_name for one in spec.services for m in one.task.container.mounts}


def undo(state, *names, to=None):
    return do(state, UndoRelease(app=SHOP, services=names, to=to))


def bound(device, options="bind"):
    return VolumeSpec(name="data", driver_opts={"type": "none", "o": options, "device": device})


MOVES = [
    ("pg17", "pg18"),
    (bound("/pg17"), bound("/pg18")),
    (bound(":/pg", "addr=nas1"), bound(":/pg", "addr=nas2")),
    (VolumeSpec(name="data", driver_opts={"o": "size=1g"}), VolumeSpec(name="data", driver="x")),
    ("pg", replace(bound("/pg"), outside_name="pg")),
]


SAME = [
    (
        replace(bound("/pg"), outside_name="pg"),
        VolumeSpec(name="data", outside_name="pg", external=True),
    ),
    (VolumeSpec(name="data", driver="x"), VolumeSpec(name="data", driver="x:latest")),
    (bound("/pg"), bound("/pg/", "bind,noatime")),
]


@pytest.mark.parametrize(
    ("old", "new", "kept"),
    [
        *((old, new, ["db"]) for old, new in (MOVES[2], *SAME)),
        (bound("/dev/sdb1", ""), bound("/dev/disk/by-label/pg", ""), ["db"]),
        (*MOVES[1], []),
        ("", bound("/pg"), []),
        ("", VolumeSpec(name="data", driver_opts={"o": "size=1g"}), []),
    ],
)
def test_a_rollback_keeps_a_new_image_unless_its_volume_is_surely_another_one(old, new, kept):
    back, now = shop(old, "db backup"), shop(new, "db backup", version=2)
    assert upgraded_since(State(), SHOP, back, now) == kept


def test_a_rollback_keeps_a_new_image_if_only_a_second_volume_is_another_one():
    def app(version, second):
        (db,) = shop("", "db", version=version).services
        mount = Mount(
            kind=MountKind.VOLUME, source="dumps", target="/backups/postgres", volume=second
        )
        container = replace(db.task.container, mounts=(*db.task.container.mounts, mount))
        return an_app_spec(replace(db, task=replace(db.task, container=container)))

    assert upgraded_since(State(), SHOP, app(1, None), app(2, bound("/dumps"))) == ["db"]


def rolled_back(old, new, users):
    state = declared(shop(old, users, "web"), shop(new, users, "web", version=2))
    do(state, RollBack(app=SHOP, number=2, cause="web failed", service="web", upgraded=("db",)))
    return current(state)


NAMED = [replace(bound(one), outside_name="pg") for one in ("/pg17", "/pg18")]


@pytest.mark.parametrize(("old", "new"), [NAMED, MOVES[2], MOVES[3]])
def test_no_rollback_starts_a_new_image_on_the_former_volume(old, new):
    release = rolled_back(old, new, "db backup")
    assert (release.number, release.status, release.message) == (
        2,
        S.FAILED,
        (
            "web failed; no way back to 1: the new image of db may have converted its data, but it "
            "shares the volume data with backup, and the release has changed that volume; apply a "
            "corrected manifest, or `undo` if the old image can read the former volume"
        ),
    )


@pytest.mark.parametrize(
    ("old", "new", "users"), [(*NAMED, "db"), *((*pair, "db backup") for pair in SAME[1:])]
)
def test_a_rollback_goes_on_if_the_new_image_keeps_its_data(old, new, users):
    images = {
        one.name: one.task.container.image for one in rolled_back(old, new, users).spec.services
    }
    assert (images["db"], images["web"]) == ("postgres:2", "web:1")


def test_a_dependency_does_not_return_to_the_volume_that_has_its_former_key():
    first = shop("site", "backup", "web")
    web = replace(first.services[1], depends_on=(Dependency(service="backup"),))
    first = replace(first, services=(first.services[0], web))
    state = declared(first, shop("pg", "db", "web", version=2), last=S.DONE)
    assert undo(state, "web").why.startswith("backup cannot get its volume of release 1")


def test_a_removed_reader_returns_to_the_present_volume_of_its_database():
    state = declared(shop("old", "db backup"), shop("new", "db"), last=S.DONE)
    assert isinstance(undo(state, "backup", to=1), Applied)
    assert current(state).spec == shop("new", "db backup")


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(("old", "new"), MOVES)
def test_a_database_does_not_return_without_its_volume(old, new, version):
    first = shop(old, "db backup")
    state = declared(first, shop(new, "db backup", version=version), last=S.DONE)
    assert undo(state, "db") == Refused(
        "db cannot get its volume of release 1: the key data now stands for another one, that of "
        "backup; `orbctl undo shop db backup 1` returns them together, or apply a manifest with "
        "what you want"
    )
    assert isinstance(undo(state, "db", "backup", to=1), Applied)
    assert current(state).spec == first


@pytest.mark.parametrize(("old", "new"), SAME)
def test_a_database_returns_with_the_present_options_of_its_volume(old, new):
    state = declared(shop(old, "db backup"), shop(new, "db backup", version=2), last=S.DONE)
    assert isinstance(undo(state, "db"), Applied)
    assert current(state).spec == shop(new, "db backup")


def test_another_service_keeps_a_shared_volume_with_a_warning():
    state = declared(shop("old", "web backup"), shop("new", "web backup", version=2), last=S.DONE)
    assert (
        "warning: web cannot get its volume of release 1: the key data now stands for another one, "
        "that of backup, so it gets that; `orbctl undo shop web backup 1` returns them together"
    ) in undo(state, "web").details
    assert current(state).spec == shop("new", "web backup")


def test_a_service_does_not_get_the_volume_that_has_its_former_key():
    state = declared(shop("site", "web"), shop("pg", "db", "web"), last=S.DONE)
    assert undo(state, "web") == Refused(
        "web cannot get its volume of release 1: the key data now stands for another one, that of "
        "db; `orbctl undo shop 1` returns the whole app, or apply a manifest with what you want"
    )


def test_a_rollback_does_not_leave_a_later_service_on_the_former_volume():
    first = shop("site", "web")
    state = declared(first, shop("", "", "web", version=2), shop("pg", "db", "web", version=2))
    fail(state, "web")
    assert current(state).spec == first


def test_a_database_is_not_spared_if_it_would_get_another_volume():
    command = RollBack(app=SHOP, number=2, cause="", service="web", spares=("db",))
    now, back = shop("pg", "db", "web", version=2), shop("site", "web")
    assert with_spared(now, back, command) is None
    assert with_spared(now, shop("", "", "web"), command) is not None


def test_a_database_may_return_to_its_former_volume_with_its_old_image():
    back, now = shop(NAMED[0], "db backup"), shop(NAMED[1], "db backup", version=2)
    assert of_upgraded(back, now, ["db"]) == ""


def test_a_new_image_may_get_a_former_volume_without_its_files(monkeypatch):
    monkeypatch.setitem(TARGETS, "db", "/dumps")
    kept, now = (shop(volume, "db backup", version=2) for volume in NAMED)
    assert of_upgraded(kept, now, ["db"]) == ""
