"""A folder or share has the same data, whether a bind or a volume of any key mounts it."""

import asyncio
from dataclasses import replace
from itertools import permutations

import pytest

from controlplane.api.checks import check_undo
from controlplane.api.respelled_data import check_respelled_data
from controlplane.api.undone_databases import risks_of_undo
from controlplane.state.commands import ApplyApp, UndoRelease
from orb.errors import Conflict
from orb.lifecycle import Availability
from orb.same_storage import place_of
from orb.second_writers import second_writers
from orb.spec import Mode, Mount, MountKind, Placement, VolumeSpec
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

FOLDER = {"type": "none", "o": "bind", "device": "/srv/db"}
SHARE = {"type": "nfs", "o": "addr=files,rw", "device": ":/db"}


def volume(key, options, name=""):
    declared = VolumeSpec(name=key, outside_name=name, driver_opts=options)
    return replace(a_volume(key), volume=declared)


BIND = Mount(kind=MountKind.BIND, source="/srv/db", target="/data", create_host_path=True)
LOCAL = [BIND, volume("a", FOLDER), volume("b", FOLDER), volume("a", FOLDER, "files")]
PAIRS = list(permutations(LOCAL, 2))
SHARED = (volume("a", SHARE), volume("b", SHARE))


def redis(mount, name="db", image="redis:8", **changes):
    return replace(a_service_spec(name, replicas=1, image=image, mounts=(mount,)), **changes)


def on_last_node(*services):
    """The scheduler would choose n1."""
    toy = Real(nodes=3)
    for availability in (Availability.CORDONED, Availability.ACTIVE):
        toy.set_availability("n1", availability)
        toy.set_availability("n2", availability)
        toy.apply_app(*services)
        toy.run(15, 1_000)
    return toy


def release(toy, *services):
    """Returns its warnings."""
    answer = toy.do(ApplyApp(environment="default", spec=an_app_spec(*services)))
    toy.run(40, 1_000)
    return [line for line in answer.details if line.startswith("warning")]


@pytest.mark.parametrize(("old", "new"), PAIRS)
def test_a_database_stays_with_its_folder(old, new):
    toy = on_last_node(redis(old))
    assert (release(toy, redis(new)), toy.living()) == ([], ["db/1@n3 r2 RUNNING"])


@pytest.mark.parametrize(("old", "new"), PAIRS)
def test_it_stays_there_in_a_rollback_too(old, new):
    toy = on_last_node(redis(old))
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    release(toy, redis(new))
    assert (toy.release()[0], {task.node for task in toy.state.tasks.values()}) == (3, {"n3"})


@pytest.mark.parametrize(("old", "new"), PAIRS)
def test_an_undo_does_not_speak_of_former_storage(old, new):
    toy = on_last_node(redis(old))
    release(toy, redis(new))
    first, second = toy.state.releases[SHOP].values()
    assert [*risks_of_undo(toy.state, second, first.spec)] == []


def test_a_service_that_shares_the_new_volume_follows_the_database():
    toy = on_last_node(redis(BIND))
    release(toy, redis(replace(LOCAL[1], read_only=True), "backup", "app:1"), redis(LOCAL[1]))
    assert toy.living() == ["backup/1@n3 r2 RUNNING", "db/1@n3 r2 RUNNING"]


@pytest.mark.parametrize("old", LOCAL[:2])
def test_a_constraint_leads_it_to_a_copy_on_another_node(old):
    toy, new = on_last_node(redis(old)), redis(LOCAL[2])
    placement = Placement(constraints=("node.name == n2",))
    release(toy, replace(new, task=replace(new.task, placement=placement)))
    assert toy.living() == ["db/1@n2 r2 RUNNING"]


@pytest.mark.parametrize(("old", "new"), [*PAIRS, SHARED])
def test_a_rename_with_another_mount_is_refused_until_it_is_split(old, new):
    toy = on_last_node(redis(old))
    with pytest.raises(Conflict, match=f"store takes over {place_of(old)} from db, but as "):
        check_respelled_data(toy.state, SHOP, an_app_spec(redis(new, "store")))
    for mount in (old, new):
        check_respelled_data(toy.state, SHOP, an_app_spec(redis(mount, "store")))
        release(toy, redis(mount, "store"))
    with pytest.raises(Conflict, match=f"db takes over {place_of(old)} from store, but ") as no:
        asyncio.run(check_undo(toy.state, UndoRelease(app=SHOP, to=1)))
    assert no.value.remedy.startswith("go back in steps: name a later release first")
    for number in (2, 1):
        asyncio.run(check_undo(toy.state, UndoRelease(app=SHOP, to=number)))
        toy.do(UndoRelease(app=SHOP, to=number))
        toy.run(40, 1_000)
    assert toy.where("db/1") == ["n3"] or old in SHARED


def test_the_refusal_says_what_helps():
    state = on_last_node(redis(BIND)).state
    with pytest.raises(Conflict) as caught:
        check_respelled_data(state, SHOP, an_app_spec(redis(LOCAL[3], "store")))
    assert caught.value.message == (
        "store takes over /srv/db from db, but as the volume a with the name files instead of a "
        "bind: it could start beside db, or on a node without the data"
    )
    assert caught.value.remedy == (
        "make two releases: first give store a bind; when that is done, change its mount"
    )


@pytest.mark.parametrize(("old", "new"), PAIRS)
def test_the_two_releases_of_the_remedy_keep_the_node(old, new):
    toy = on_last_node(redis(old))
    for step in (redis(old, "store"), redis(new, "store")):
        check_respelled_data(toy.state, SHOP, an_app_spec(step))
        release(toy, step)
    assert toy.where("store/1") == ["n3"]


@pytest.mark.parametrize(("old", "new"), [(LOCAL[1], BIND), SHARED])
def test_the_second_release_waits_until_the_rename_is_done(old, new):
    toy = on_last_node(redis(old))
    toy.apply_app(redis(old, "store"))
    check_respelled_data(toy.state, SHOP, an_app_spec(redis(old, "store", "redis:9")))
    with pytest.raises(Conflict) as caught:
        check_respelled_data(toy.state, SHOP, an_app_spec(redis(new, "store")))
    assert caught.value.remedy == "wait until the release that has replaced db is done"


def test_a_service_that_an_unfinished_release_has_removed_counts_too():
    toy = on_last_node(redis(LOCAL[1]))
    toy.apply_app(redis(LOCAL[1], "tool", "app:1", mode=Mode.REPLICATED_JOB))
    with pytest.raises(Conflict, match="store takes over /srv/db from db") as caught:
        check_respelled_data(toy.state, SHOP, an_app_spec(redis(BIND, "store")))
    assert caught.value.remedy.startswith("make two releases: first give store the volume a")


@pytest.mark.parametrize(("old", "new"), PAIRS[:5])
def test_while_a_server_is_older_the_manifest_must_name_the_node(old, new):
    toy, spec = on_last_node(redis(old)), redis(new)
    toy.state.rules = 2
    with pytest.raises(Conflict, match="db mounts /srv/db in another way"):
        check_respelled_data(toy.state, SHOP, an_app_spec(spec))
    placement = Placement(constraints=("node.name == n3",))
    pinned = replace(spec, task=replace(spec.task, placement=placement))
    check_respelled_data(toy.state, SHOP, an_app_spec(pinned))
    release(toy, pinned)
    assert toy.living() == ["db/1@n3 r2 RUNNING"]


def test_a_service_without_replicas_counts_only_with_a_folder():
    toy = on_last_node(redis(SHARED[0], replicas=0))
    check_respelled_data(toy.state, SHOP, an_app_spec(redis(SHARED[1], "store")))
    release(toy, redis(BIND, replicas=0))
    with pytest.raises(Conflict, match="store takes over /srv/db from db"):
        check_respelled_data(toy.state, SHOP, an_app_spec(redis(LOCAL[1], "store")))


def test_any_service_finds_its_folder_after_it_was_changed_at_0():
    toy = on_last_node(redis(LOCAL[1], image="app:1"))
    for mount, replicas in ((LOCAL[1], 0), (BIND, 0), (BIND, 1)):
        release(toy, redis(mount, image="app:1", replicas=replicas))
    assert toy.where("db/1") == ["n3"]


@pytest.mark.parametrize("is_read_only", [True, False])
@pytest.mark.parametrize("fails", [True, False])
def test_a_common_folder_takes_no_database_from_its_own(is_read_only, fails):
    def database(name, kind, *constraints):
        mounts = [
            volume(key, {**FOLDER, "device": f"/srv/{key}"})
            if kind == "volumes"
            else replace(BIND, source=f"/srv/{key}")
            for key in (name, "common")
        ]
        mounts[1] = replace(mounts[1], target="/backups", read_only=is_read_only)
        spec = a_service_spec(name, replicas=1, image="redis:8", mounts=tuple(mounts))
        return replace(spec, task=replace(spec.task, placement=Placement(constraints=constraints)))

    toy = Real(nodes=3)
    release(
        toy, database("a", "binds", "node.name == n1"), database("b", "binds", "node.name == n3")
    )
    toy.behaviour = lambda task: failed(task) if fails and task.revision == 2 else None
    both = [database(name, "volumes") for name in "ab"]
    with pytest.raises(Conflict, match=r"a and b would share the volume common .* on n1 and n3"):
        check_respelled_data(toy.state, SHOP, an_app_spec(*both))
    release(toy, *both)  # a rollback is not checked
    toy.run(700, 5_000)
    placed = {(task.replica.service, task.node) for task in toy.state.tasks.values() if task.node}
    assert (placed, toy.where("a/1"), toy.where("b/1")) == (
        {("a", "n1"), ("b", "n3")},
        ["n1"],
        ["n3"],
    )


@pytest.mark.parametrize(
    "services",
    [
        [redis(BIND), redis(LOCAL[1], "second")],
        [redis(volume("a", {**FOLDER, "device": "/srv/other"}), "store")],
        [redis(replace(LOCAL[1], subpath="new"), "store")],
        [redis(replace(LOCAL[1], read_only=True), "store")],
        [redis(LOCAL[1], "restore", mode=Mode.REPLICATED_JOB)],
        [redis(replace(LOCAL[1], target="/old"), "tool", "app:1")],
    ],
)
def test_other_uses_of_the_folder_are_allowed(services):
    assert (
        check_respelled_data(on_last_node(redis(BIND)).state, SHOP, an_app_spec(*services)) is None
    )


@pytest.mark.parametrize(("old", "new"), [(BIND, LOCAL[1]), SHARED])
def test_a_partial_apply_sees_the_second_writer(old, new):
    now, declared = redis(old), redis(new, "store")
    found = second_writers(an_app_spec(now, declared), an_app_spec(now), an_app_spec(declared))
    assert list(found) == [(declared, now, place_of(old))]


@pytest.mark.parametrize(
    ("options", "place"),
    [
        ({**FOLDER, "o": "rw,rbind", "device": "/srv//db/"}, "/srv/db"),
        (SHARE, "files:/db"),
        ({"type": "nfs4", "o": "addr=files", "device": "nas:/db/"}, "files:/db"),
        ({"type": "nfs", "device": "files:/db"}, "files:/db"),
        ({"type": "cifs", "o": "username=a,password=b", "device": "//files/db"}, "//files/db"),
        ({"type": "ext4", "o": "noatime", "device": "/dev/sdb"}, "/dev/sdb"),
        ({"type": "btrfs", "o": "ssd,subvol=db", "device": "/dev/sdb"}, "/dev/sdb subvol=db"),
        ({"type": "ceph", "o": "name=a,secret=b", "device": "files:/db"}, "files:/db"),
        ({"type": "davfs", "device": "https://a:b@files/db"}, "https://a@files/db"),
        ({"type": "9p", "o": "trans=virtio", "device": "files"}, "files"),
        ({"type": "overlay", "o": "lowerdir=/a", "device": "overlay"}, ""),
        ({"type": "tmpfs", "device": "tmpfs"}, ""),
        ({"size": "1G"}, ""),
    ],
)
def test_the_place_of_a_volume_has_no_other_options(options, place):
    assert place_of(volume("a", options)) == place
