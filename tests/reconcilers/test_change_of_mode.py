"""A service keeps serving while its mode changes, also with `order: stop-first` or sidecars."""

from dataclasses import replace

import pytest

from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mode, Mount, MountKind, UpdateConfig, UpdateOrder, VolumeSpec
from tests.factories import a_service_spec, a_volume, joining
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_joiners import a_cluster
from tests.reconcilers.test_room_of_returning import after_releases, plain
from tests.reconcilers.volume_histories import Disks, Version

STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def web(mode, image):
    return a_service_spec(replicas=3, update=STOP_FIRST, mode=mode, image=image)


def global_after_three_on_n1():
    toy = Toy(nodes=3)
    for availability in (Availability.DRAINING, Availability.ACTIVE):
        toy.set_availability("n2", availability)
        toy.set_availability("n3", availability)
        if availability is Availability.DRAINING:
            toy.apply_app(web(Mode.REPLICATED, "app:v1"))
            toy.run(8)
    toy.apply_app(web(Mode.GLOBAL, "app:v2"))
    return toy


def fewest_ready(toy):
    counts = []

    def behaviour(task, before=toy.behaviour):
        counts.append(sum(each.wanted and each.ready for each in toy.state.tasks.values()))
        return before(task)

    toy.behaviour = behaviour
    toy.run(60)
    return min(counts)


def test_one_of_the_replicas_on_a_node_serves_until_the_other_nodes_do():
    toy = global_after_three_on_n1()
    assert (fewest_ready(toy), toy.release()) == (1, (2, ReleaseStatus.DONE, ""))
    assert toy.living() == ["web/1@n1 r2 RUNNING", "web/4@n2 r2 RUNNING", "web/5@n3 r2 RUNNING"]


def test_a_global_replica_serves_until_those_with_other_numbers_do():
    toy = global_after_three_on_n1()
    toy.run(60)
    toy.apply_app(web(Mode.REPLICATED, "app:v3"))
    assert (fewest_ready(toy), toy.release()) == (1, (3, ReleaseStatus.DONE, ""))


def test_the_only_replica_left_gets_the_room_of_the_others():
    cluster = after_releases([replace(plain("web", 20), replicas=3)])
    cluster.apply_app(replace(plain("web", 60, Mode.GLOBAL), update=STOP_FIRST))
    cluster.run(30)
    assert cluster.living() == ["web/1@n1 r2 RUNNING"]


def test_unchanged_sidecars_start_only_where_they_have_a_container_to_join():
    sidecars = [joining("side", "web"), joining("outer", "side")]
    cluster = a_cluster(*(replace(one, replicas=1) for one in (a_service_spec(), *sidecars)))
    services = (a_service_spec(image="app:v2"), *sidecars)
    cluster.apply_app(*(replace(one, mode=Mode.GLOBAL) for one in services))
    cluster.settle()
    added = [task for task in cluster.state.tasks.values() if task.replica.number > 1]
    assert sorted((task.replica.name, len(task.beside)) for task in added) == [
        ("outer/2", 1),
        ("outer/3", 1),
        ("side/2", 1),
        ("side/3", 1),
        ("web/2", 0),
        ("web/3", 0),
    ]


def replicated_while_n1_is_silent(*former: str) -> list[str]:
    disks = Disks()
    for volumes in former:
        disks.release(40, web=Version(volumes, mode=Mode.GLOBAL))
    disks.cluster.silent.append("n1")
    disks.cluster.run(30, step_ms=2_000)
    disks.release(40, web=Version("x"))
    return disks.cluster.living()


def test_a_replica_that_is_no_longer_global_does_not_wait_for_a_node_without_its_data():
    assert replicated_while_n1_is_silent("") == ["web/1@n2 r2 RUNNING"]
    assert replicated_while_n1_is_silent("y") == ["web/1@n2 r2 RUNNING"]


def test_it_keeps_its_node_under_older_rules_which_record_no_uses():
    disks = Disks()
    disks.cluster.state.rules = 2
    disks.release(40, web=Version("y", mode=Mode.GLOBAL))
    disks.cluster.silent.append("n1")
    disks.cluster.run(30, step_ms=2_000)
    disks.release(40, web=Version("x"))
    assert disks.cluster.where("web/1") == ["-"]


@pytest.mark.parametrize("unnamed", ["@", "#"])
def test_it_waits_for_the_node_of_its_unnamed_volumes(unnamed):
    disks = Disks()
    disks.release(40, web=Version(unnamed, mode=Mode.GLOBAL))
    disks.cluster.silent.append("n1")
    disks.cluster.run(30, step_ms=2_000)
    disks.release(40, web=Version(f"{unnamed}x"))
    assert disks.cluster.where("web/1") == ["-"]


def test_a_replica_waits_for_the_copy_that_it_had_while_it_was_global():
    assert replicated_while_n1_is_silent("x") == ["web/1@None r1 NEW"]
    assert replicated_while_n1_is_silent("x", "y") == ["web/1@None r3 NEW"]


ON_DISK = {"type": "none", "o": "bind", "device": "/srv/db"}
FOLDER = Mount(kind=MountKind.BIND, source="/srv/db", target="/db", create_host_path=True)


def on_disk(key: str) -> Mount:
    return replace(a_volume(key, "/db"), volume=VolumeSpec(name=key, driver_opts=ON_DISK))


@pytest.mark.parametrize(
    ("before", "after"),
    [((FOLDER,), (FOLDER, a_volume("x", "/x"))), ((on_disk("x"),), (on_disk("y"),))],
)
def test_it_waits_for_its_folder_although_its_volumes_are_new(before, after):
    cluster = a_cluster(replace(a_service_spec("db", mounts=before), mode=Mode.GLOBAL))
    cluster.silent.append("n1")
    cluster.run(30, step_ms=2_000)
    cluster.apply_app(a_service_spec("db", mounts=after))
    cluster.run(40, step_ms=2_000)
    assert cluster.where("db/1") == ["-"]


def test_it_waits_for_the_folder_of_its_sidecar():
    side = joining(replicas=1)
    container = replace(side.task.container, mounts=(FOLDER,))
    side = replace(side, task=replace(side.task, container=container))
    cluster = a_cluster(*(replace(one, mode=Mode.GLOBAL) for one in (a_service_spec(), side)))
    cluster.silent.append("n1")
    cluster.run(30, step_ms=2_000)
    cluster.apply_app(a_service_spec(replicas=1, mounts=(a_volume(),)), side)
    cluster.run(40, step_ms=2_000)
    assert cluster.where("web/1") == ["-"]
