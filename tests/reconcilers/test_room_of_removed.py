"""The room that is kept after a removal does not keep out those that have a right to it."""

from dataclasses import replace

import pytest

from controlplane.scheduler.room import Room
from controlplane.state.commands import ApplyApp, RenameNode, ReportTasks
from controlplane.state.own_commands import CorrectTimes
from orb.lifecycle import ReleaseStatus
from orb.spec import Condition, Dependency, Mode, Placement, Priority
from tests.factories import (
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    joining,
    some_resources,
)
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

NOWHERE = Placement(constraints=("node.labels.typo == 1",))


def service(name, cpus, **changes):
    task = a_task_spec(needs=some_resources(cpus=cpus), **changes)
    return a_service_spec(name, replicas=1, task=task)


NEVER = service("never", 70, image="too large")
"""It always lacks room, and every node suits it."""


def cluster(*services, nodes=1):
    toy = Real(nodes=nodes)
    toy.apply_app(*services)
    toy.run(60, 4_000)
    return toy


def blog(toy, *services):
    toy.do(ApplyApp(environment="default", spec=an_app_spec(*services, name="blog")))
    toy.run(4)


def serving(toy):
    return sorted(task.replica.service for task in toy.state.tasks.values() if task.ready)


@pytest.mark.parametrize("has_database", [False, True])
def test_an_update_displaces_a_removed_service_once(has_database):
    def database(name):
        return [service(name, 10, mounts=(a_volume(),))] * has_database

    toy = cluster(service("old", 30), service("web", 20), *database("db"))
    toy.apply_app(service("web", 30, image="v2"), NEVER, *database("pg"))
    toy.run(10)
    (web,) = (
        task for task in toy.state.tasks.values() if task.replica.service == "web" and task.ready
    )
    assert web.revision == 2


def test_so_does_a_new_task_of_another_app():
    toy = cluster(service("old", 40))
    toy.apply_app(NEVER)
    toy.run(4)
    blog(toy, service("api", 40))
    assert serving(toy) == ["api"]


def test_none_is_kept_for_a_service_that_the_node_does_not_suit():
    toy = cluster(service("db", 60, mounts=(a_volume(),)))
    toy.apply_app(service("pg", 10, mounts=(a_volume(),)), service("typo", 60, placement=NOWHERE))
    toy.run(4)
    blog(toy, service("api", 40))
    assert serving(toy) == ["api", "pg"]


def test_a_dependency_that_is_down_gets_the_room_that_a_release_frees():
    cache, report, web = service("cache", 40), service("report", 40), service("web", 1)
    web = replace(web, depends_on=(Dependency(service="cache", condition=Condition.STARTED),))
    toy = cluster(cache, report, web, nodes=2)
    toy.silent += toy.where("cache/1")
    toy.run(120, 4_000)
    toy.apply_app(cache, replace(web, task=service("web", 2).task), service("new", 1))
    toy.run(10)
    assert serving(toy) == ["cache", "new", "web"]


def preempted(toy, seconds):
    """The services whose tasks are preempted in that time, once for each task."""
    toy.stops_slowly, found = True, {}
    for _ in range(seconds):
        toy.run(1)
        found |= {t.id: t.replica.service for t in toy.state.tasks.values() if t.makes_room_for}
    return sorted(found.values())


def test_nothing_stops_for_room_that_would_then_be_kept():
    db, tmp = service("db", 40, mounts=(a_volume(),)), service("tmp", 20)
    toy = cluster(db)
    toy.apply_app(db, tmp, NEVER)
    toy.run(10)
    toy.apply_app(service("pg", 20, mounts=(a_volume(),)), NEVER)
    toy.run(10)
    toy.do(ApplyApp(environment="default", spec=an_app_spec(service("api", 40), name="blog")))
    assert preempted(toy, 20) == []


def test_a_task_that_waits_cannot_claim_the_room_of_a_sidecar_that_stops():
    def with_sidecar(name):
        return service(name, 40), joining("side", name, replicas=1, needs=some_resources(cpus=12))

    toy = cluster(*with_sidecar("old"))
    blog(toy, service("api", 14))
    toy.apply_app(*with_sidecar("new"))
    assert (preempted(toy, 30).count("old"), serving(toy)) == (1, ["new", "side"])


def test_the_room_follows_a_node_that_gets_another_name():
    toy = cluster(service("files", 40, mounts=(a_volume(),)), nodes=2)
    toy.apply_app(service("store", 70, mounts=(a_volume(),)))
    toy.run(4)
    toy.silent.append("n1")
    toy.run(60, 4_000)
    toy.do(RenameNode(node="n1", name="n9"))
    (app,) = toy.state.apps.values()
    assert app.left_room == {"files": {"n9": some_resources(cpus=40)}}


def test_the_work_for_a_renamed_global_service_grows_with_the_nodes(monkeypatch):
    def releases(nodes):
        db = replace(service("db", 40, mounts=(a_volume(),)), mode=Mode.GLOBAL)
        toy, calls, release = cluster(db, nodes=nodes), [], Room.release
        with monkeypatch.context() as patched:
            patched.setattr(Room, "release", lambda *args: calls.append(release(*args)))
            toy.apply_app(replace(db, name="pg"))
            toy.run(2)
        assert serving(toy) == ["pg"] * nodes
        return len(calls)

    assert releases(20) == 4 * releases(5) > 0


@pytest.mark.parametrize(("rules", "recorded"), [(2, []), (3, ["old"])])
def test_no_room_is_recorded_before_all_servers_are_upgraded(rules, recorded):
    toy = cluster(service("old", 40))
    toy.state.rules = rules
    toy.apply_app(service("new", 40))
    (app,) = toy.state.apps.values()
    assert list(app.left_room) == recorded


def test_a_release_that_adds_nothing_gives_the_room_to_a_task_that_waits():
    toy = cluster(service("old", 40), service("web", 1))
    blog(toy, service("api", 40))
    toy.apply_app(service("web", 2))
    toy.run(4)
    assert (serving(toy), toy.release()[1]) == (["api", "web"], ReleaseStatus.ROLLING)


def test_a_priority_that_may_displace_a_removed_service_also_gets_its_room():
    old = replace(service("old", 30), priority=Priority.LOW)
    toy = cluster(old, service("web", 30))
    blog(toy, service("api", 40))
    toy.apply_app(service("web", 1), NEVER)
    assert (preempted(toy, 30), serving(toy)) == (["old"], ["api", "web"])


@pytest.mark.parametrize("is_set_back", [False, True])
@pytest.mark.parametrize("cpus", [40, 41], ids=["the same needs", "other needs"])
def test_a_rename_succeeds_whatever_the_needs_and_the_age_of_a_waiting_task(cpus, is_set_back):
    toy = cluster(service("old", 40))
    blog(toy, service("api", cpus))
    toy.apply_app(service("new", 40))
    if is_set_back:
        toy.now -= 3_600_000
        toy.do(CorrectTimes())
    toy.run(10)
    assert serving(toy) == ["new"]


@pytest.mark.parametrize("crashes", [False, True])
def test_a_service_that_is_scaled_up_again_leaves_a_database_its_room(crashes):
    tool, db = (service(name, 40, mounts=(a_volume(name),)) for name in ("tool", "db"))
    toy = cluster(tool)
    toy.apply_app(replace(tool, replicas=0))
    toy.run(10)
    blog(toy, db)
    toy.apply_app(tool)
    toy.run(40, 2_000)
    if crashes:
        (running,) = (task for task in toy.state.tasks.values() if task.ready)
        toy.do(ReportTasks(node=running.node, reports=(failed(running),)))
    else:
        blog(toy, service("db", 40, mounts=(a_volume("db"),), image="v2"))
    toy.run(20)
    assert serving(toy) == ["db"]


def test_a_service_that_the_release_adds_leaves_a_renamed_database_its_room():
    toy = cluster(service("db", 60, mounts=(a_volume(),)))
    toy.stops_slowly = True
    toy.apply_app(service("pg", 60, mounts=(a_volume(),)), service("added", 40))
    toy.run(10)
    assert serving(toy) == ["pg"]


def test_a_step_that_the_renamed_database_waits_for_may_use_that_room():
    step = service("step", 30)
    after = (Dependency(service="step", condition=Condition.STARTED),)
    toy = cluster(service("db", 60, mounts=(a_volume(),)))
    side = joining("side", "step", replicas=1, needs=some_resources(cpus=2))
    toy.apply_app(replace(service("pg", 30, mounts=(a_volume(),)), depends_on=after), step, side)
    toy.run(10)
    assert serving(toy) == ["pg", "side", "step"]


def test_a_renamed_database_of_a_low_priority_is_not_started_and_displaced_in_turn():
    db, pg = (
        replace(service(name, 60, mounts=(a_volume(),)), priority=Priority.LOW)
        for name in ("db", "pg")
    )
    toy = cluster(db)
    toy.apply_app(pg, service("added", 40))
    assert (preempted(toy, 20), serving(toy)) == ([], ["added"])


def test_a_global_service_that_has_its_data_keeps_no_further_room():
    def logs(name):
        return replace(service(name, 20, mounts=(a_volume(),)), mode=Mode.GLOBAL)

    toy = cluster(logs("logs"), service("db", 40, mounts=(a_volume("db"),)))
    toy.apply_app(logs("shipper"), NEVER, service("added", 40))
    toy.run(20)
    assert serving(toy) == ["added", "shipper"]


@pytest.mark.parametrize("shape", ["alone", "shared volume", "sidecar"])
@pytest.mark.parametrize("cpus", [10, 16])
def test_databases_that_are_renamed_on_one_node_do_not_wait_for_each_other(shape, cpus):
    def group(name, volume):
        data = (a_volume(volume),)
        yield service(name, cpus, mounts=data)
        if shape == "shared volume":
            yield service(f"{name}-backup", cpus, mounts=data)
        if shape == "sidecar":
            yield joining(f"{name}-side", name, replicas=1, needs=some_resources(cpus=cpus))

    toy = cluster(*group("a", "x"), *group("b", "y"))
    renamed = (*group("c", "x"), *group("d", "y"))
    toy.apply_app(*renamed)
    toy.run(60, 2_000)
    assert serving(toy) == sorted(one.name for one in renamed)


def test_nor_do_the_parts_of_a_database_that_is_split():
    toy = cluster(service("both", 64, mounts=(a_volume("x"), replace(a_volume("y"), target="/y"))))
    toy.apply_app(*(service(name, 32, mounts=(a_volume(name),)) for name in "xy"))
    toy.run(10)
    assert serving(toy) == ["x", "y"]


def test_a_displaced_service_that_was_never_good_does_not_return_to_kept_room():
    """Its replicas would take that room in turn, and be displaced for the same task again."""
    pg = service("pg", 2, mounts=(a_volume(),))
    toy = cluster(service("db", 20, mounts=(a_volume(),)))
    toy.apply_app(pg, replace(service("new", 20), replicas=3), NEVER)
    toy.run(10)
    toy.apply_app(pg, NEVER)
    blog(toy, service("api", 20))
    assert serving(toy) == ["api", "new", "pg"]


def test_its_only_replica_does_return():
    pg = service("pg", 2, mounts=(a_volume(),))
    toy = cluster(service("db", 30, mounts=(a_volume(),)))
    toy.apply_app(pg, service("site", 10), NEVER)
    toy.run(10)
    toy.apply_app(pg, NEVER)
    blog(toy, service("api", 30))
    toy.run(20)
    assert serving(toy) == ["api", "pg", "site"]


def test_a_task_of_another_app_that_waits_for_the_room_does_not_keep_the_release_out():
    """Room is reserved for that task too, so each would wait for the other."""
    api = service("api", 10)
    toy = cluster(service("old", 40, mounts=(a_volume(),)))
    blog(toy, api)
    toy.apply_app(service("new", 70, mounts=(a_volume(),)))
    toy.run(10)
    blog(toy, api, joining("side", "api", replicas=1, needs=some_resources(cpus=40)))
    toy.apply_app(service("new", 40, mounts=(a_volume(),)))
    toy.run(20)
    assert serving(toy) == ["api", "new"]


def test_the_release_leaves_room_that_is_reserved_beside_its_own():
    api, gate = service("api", 10), service("gate", 1, placement=NOWHERE)
    side = joining("side", "api", replicas=1, needs=some_resources(cpus=30))
    toy = cluster(service("old", 20, mounts=(a_volume(),)))
    blog(toy, api)
    toy.apply_app(service("new", 70, mounts=(a_volume(),)))
    toy.run(10)
    blog(toy, api, gate, replace(side, depends_on=(Dependency(service="gate"),)))
    toy.apply_app(service("new", 40, mounts=(a_volume(),)))
    toy.run(10)
    assert serving(toy) == ["api"]
