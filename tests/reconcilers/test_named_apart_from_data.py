"""A service gets a named volume of another app, and has other data on another node."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import DeleteApp
from orb.ids import ReplicaKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Dependency, Mode, ServiceSpec, VolumeSpec
from tests.reconcilers.test_data_of_other_apps import PGDATA, apply_all
from tests.reconcilers.test_external_after_delete import DUMPS
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_move_to_named_volume import side
from tests.reconcilers.test_named_beside_shared import SHOP, having, shop_with
from tests.reconcilers.test_named_on_unfit_node import BLOG
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_room_of_newcomers import crash

OLD = "old/1@n2 r1 RUNNING"
REMEDY = "another `name` for data, which is then empty, and copy the data into it"
IS_EMPTY = f"its volume data would be empty on n1: that data is on n2. Use {REMEDY}"


def blog_on_n1(*services: ServiceSpec) -> Real:
    toy = shop_with(PGDATA)
    toy.set_availability("n2", Availability.CORDONED)
    apply_all(toy, "blog", *(services or [having("web", DUMPS)]))
    toy.run(20)
    toy.set_availability("n2", Availability.ACTIVE)
    assert toy.where("web/1") == ["n1"]
    return toy


@pytest.mark.parametrize("is_deleted", [False, True])
def test_the_old_task_stays_and_the_release_says_what_helps(*, is_deleted: bool) -> None:
    toy = blog_on_n1()
    if is_deleted:
        toy.do(DeleteApp(app=SHOP))
    apply_all(toy, "blog", having("web", DUMPS, PGDATA))
    toy.run(700, step_ms=20_000)
    release = toy.state.releases[BLOG][2]
    why = f"but the data of its volume data is on n2, so the old one stays: use {REMEDY}"
    why = why if is_deleted else f"so the old one stays: {IS_EMPTY}"
    assert (release.status, release.message, toy.living()[-1]) == (
        ReleaseStatus.FAILED,
        f"web/1 must run on n1, {why}: no progress within the deadline",
        "web/1@n1 r1 RUNNING",
    )

    renamed = replace(PGDATA, volume=VolumeSpec(name="data", outside_name="another"))
    apply_all(toy, "blog", having("web", DUMPS, renamed))
    toy.run(30)
    assert toy.living()[-1] == "web/1@n1 r4 RUNNING"


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_replica_without_a_task_waits(*, is_deleted: bool) -> None:
    toy = blog_on_n1()
    for app in (BLOG, SHOP) if is_deleted else (BLOG,):
        toy.do(DeleteApp(app=app))
    toy.run(10)
    apply_all(toy, "blog", having("web", DUMPS, PGDATA))
    toy.run(30)
    assert list(schedule(toy.state, toy.now).pending.values()) == [IS_EMPTY]


def test_a_service_stays_with_the_data_of_its_sidecar() -> None:
    toy = blog_on_n1(having("web"), side(DUMPS))
    apply_all(toy, "blog", having("web", PGDATA), side(DUMPS))
    toy.run(30)
    assert toy.living() == [OLD, "side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_constraints_give_it_a_volume_of_its_own_which_it_keeps_without_them() -> None:
    toy = blog_on_n1()
    apply_all(toy, "blog", on("n1", having("web", DUMPS, PGDATA)))
    toy.run(60)
    apply_all(toy, "blog", having("web", DUMPS, PGDATA))
    toy.run(60)
    assert toy.living() == [OLD, "web/1@n1 r3 RUNNING"]

    toy.do(DeleteApp(app=BLOG))
    toy.run(10)
    apply_all(toy, "blog", having("web", DUMPS, PGDATA))
    toy.run(30)
    assert toy.living() == [OLD, "web/1@n1 r1 RUNNING"]


def test_it_shares_the_volume_if_another_replica_has_one_on_its_node() -> None:
    toy = shop_with(PGDATA, replicas=2)
    apply_all(toy, "blog", on("n3", having("web", DUMPS)))
    toy.run(20)
    apply_all(toy, "blog", having("web", DUMPS, PGDATA))
    toy.run(30)
    assert toy.living() == [OLD, "old/2@n3 r1 RUNNING", "web/1@n3 r2 RUNNING"]


def test_a_third_app_does_not_follow_a_service_that_only_waits_for_the_volume() -> None:
    toy = blog_on_n1()
    apply_all(toy, "blog", having("web", DUMPS, PGDATA))
    toy.do(DeleteApp(app=SHOP))
    toy.run(10)
    apply_all(toy, "wiki", having("reader", PGDATA))
    toy.run(30)
    assert toy.living() == ["reader/1@n2 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_a_new_service_waits_if_it_shares_data_on_another_node() -> None:
    toy = blog_on_n1()
    apply_all(toy, "blog", having("web", DUMPS), having("db", DUMPS, PGDATA))
    toy.run(30)
    assert list(schedule(toy.state, toy.now).pending.values()) == [IS_EMPTY]


def test_a_restart_of_the_old_version_does_not_keep_the_new_one_from_its_data() -> None:
    former = replace(DUMPS, volume=VolumeSpec(name=DUMPS.source, outside_name="former"))
    toy = blog_on_n1(having("web", former))
    web = replace(having("web", PGDATA), depends_on=(Dependency(service="api"),))
    toy.set_availability("n3", Availability.CORDONED)
    apply_all(toy, "blog", web, on("n3", having("api")))
    toy.run(5)
    crash(toy, "web/1")
    toy.run(20)
    assert toy.living()[-1] == "web/1@n1 r1 RUNNING"

    toy.set_availability("n3", Availability.ACTIVE)
    toy.run(30)
    assert toy.living()[-1] == "web/1@n2 r2 RUNNING"


def test_it_leaves_no_home_that_would_count_for_later_anonymous_volumes() -> None:
    toy = shop_with(PGDATA)
    apply_all(toy, "blog", having("web", PGDATA))
    toy.run(20)
    toy.set_availability("n3", Availability.CORDONED)
    web = replace(having("web"), depends_on=(Dependency(service="api"),))
    apply_all(toy, "blog", web, on("n3", having("api")))
    toy.run(5)
    crash(toy, "web/1")
    toy.run(20)
    home = toy.state.replicas[ReplicaKey(*BLOG, "web", 1)].home
    assert (toy.living()[-1], home) == ("web/1@n2 r1 RUNNING", None)


@pytest.mark.parametrize("logs_are_left", [False, True])
def test_a_new_app_starts_on_the_node_that_has_all_its_volumes(*, logs_are_left: bool) -> None:
    volume = VolumeSpec(name="logs", outside_name="logs")
    logs = replace(PGDATA, source="logs", target="/logs", volume=volume)
    toy = Real()
    apply_all(toy, "another", on("n1", having("web", logs)))
    if logs_are_left:  # the app is renamed
        apply_all(toy, "shop", on("n2", having("old", PGDATA, logs)))
    else:
        apply_all(toy, "shop", on("n2", having("old", PGDATA)))
        apply_all(toy, "wiki", replace(having("shipper", logs), mode=Mode.GLOBAL))
    toy.run(30)
    toy.do(DeleteApp(app=SHOP))
    toy.run(10)
    apply_all(toy, "blog", having("db", PGDATA, logs))
    toy.run(30)
    assert toy.where("db/1") == ["n2"]


def test_it_waits_rather_than_start_with_an_outdated_copy_of_one() -> None:
    volume = VolumeSpec(name="logs", outside_name="logs")
    logs = replace(PGDATA, source="logs", target="/logs", volume=volume)
    toy = Real()
    apply_all(toy, "shop", on("n2", having("old", PGDATA)))
    toy.run(30)
    toy.do(DeleteApp(app=SHOP))
    toy.run(10)
    apply_all(toy, "store", on("n1", having("db", PGDATA)))
    apply_all(toy, "wiki", on("n2", having("web", logs)))
    toy.run(30)
    apply_all(toy, "blog", having("backup", PGDATA, logs))
    toy.run(30)
    assert toy.where("backup/1") == ["-"]
