"""A release that starts a database again outlasts the wait for its former task."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RemoveNode, RollBack
from controlplane.state.spared_databases import with_spared
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Dependency, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_kept_databases import (
    BIND,
    NFS,
    SHOP,
    a_database,
    behind_a_vpn,
    each_mount,
    listens,
    without_agent,
)
from tests.reconcilers.test_removed_data_user import on

DONE = (3, ReleaseStatus.DONE, "")
ROLLED_BACK = (4, ReleaseStatus.DONE, "")
WEB = a_service_spec("web", replicas=1)


def start_again(cluster, *services):
    cluster.apply_app(*(replace(one, replicas=0) for one in services))
    cluster.run(30, 2_000)
    cluster.apply_app(*services)
    cluster.run(1_500, 20_000)


def recover(cluster):
    cluster.silent, cluster.behaviour = [], listens
    cluster.run(90, 2_000)


def ready(cluster):
    return [one for one in cluster.state.tasks.values() if one.wanted and one.ready]


def serving(cluster):
    return sorted(f"{one.replica.service} r{one.revision}" for one in ready(cluster))


def images(cluster):
    return sorted(cluster.state.spec_of(one).container.image for one in ready(cluster))


def test_a_service_that_it_joins_waits_too():
    cluster = without_agent(*behind_a_vpn())
    cluster.behaviour = lambda task: replace(listens(task), ready=False)
    start_again(cluster, *behind_a_vpn())
    recover(cluster)
    assert cluster.release() == DONE


@pytest.mark.parametrize("mount", [NFS, BIND], ids=["nfs", "bind"])
@pytest.mark.parametrize("then", ["silent", "returns", "forgotten"])
def test_its_next_task_has_time_if_the_agent_only_returns_to_stop_it(mount, then):
    cluster = without_agent(a_database(mount))
    start_again(cluster, a_database(mount))
    cluster.behaviour = lambda task: Report(task=task.id, state=TaskState.PREPARING)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.silent = []
    cluster.run(2)
    cluster.silent = ["n1"]
    cluster.run(6)
    if then == "returns":
        cluster.silent = []
    elif then == "forgotten":
        cluster.do(RemoveNode(node="n1"))
    cluster.run(300, 5_000)
    assert cluster.release() == (3, ReleaseStatus.ROLLING, "")
    cluster.run(400, 20_000)
    assert cluster.release()[0] == 4


@each_mount
@pytest.mark.parametrize("has_client", [False, True])
def test_it_waits_under_the_brake(mount, has_client):
    client = replace(WEB, depends_on=(Dependency(service="db"),))
    services = (a_database(mount), client)[: 1 + has_client]
    cluster = without_agent(*services, seconds=0)
    cluster.silent = ["n1", "n3"]
    cluster.run(30, 2_000)
    cluster.behaviour = lambda task: replace(listens(task), ready=False)
    start_again(cluster, *services)
    assert cluster.is_braked()
    recover(cluster)
    assert cluster.release() == DONE


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("is_removed", [False, True], ids=["scaled", "removed"])
def test_a_client_that_fails_without_it_does_not_take_it_away(order, crashes, is_removed):
    def behaviour(task):
        if task.revision != 3:
            return listens(task)
        return failed(task) if crashes else replace(listens(task), ready=False)

    web = replace(WEB, update=UpdateConfig(order=order))
    cluster = without_agent(a_database(), web)
    cluster.apply_app(*([] if is_removed else [a_database(replicas=0)]), web)
    cluster.run(30, 2_000)
    cluster.behaviour = behaviour
    new = a_database(image="postgres:17"), replace(web, task=a_service_spec(image="app:2").task)
    cluster.apply_app(*new)
    cluster.run(1_500, 20_000)
    assert cluster.release()[:2] == (3, ReleaseStatus.PAUSED)
    assert "a rollback would take away db" in cluster.release()[2]
    assert [one for one in cluster.living() if "web" in one and "r1 RUNNING" in one]
    recover(cluster)
    assert len(cluster.where("db/1")) == 1
    cluster.apply_app(*new)
    cluster.run(90, 2_000)
    assert cluster.release()[1] is ReleaseStatus.DONE


@pytest.mark.parametrize(("name", "lives_ms"), [("web", 40_000), ("renamed", -1)])
def test_a_client_that_would_stay_down_in_a_pause_is_rolled_back(name, lives_ms):
    def behaviour(task):
        ends = task.revision == 3 and cluster.now - task.created_at > lives_ms
        return failed(task) if ends else listens(task)

    files = (a_volume("uploads", "/uploads"),)
    web = on("n2", a_service_spec("web", replicas=1, mounts=files))
    cluster = without_agent(a_database(), web)
    cluster.apply_app(web)
    cluster.run(30, 2_000)
    cluster.behaviour = behaviour
    cluster.apply_app(a_database(), a_service_spec(name, replicas=1, mounts=files, image="app:2"))
    cluster.run(400, 4_000)
    assert serving(cluster) == ["web r4"]
    recover(cluster)
    assert (cluster.release(), serving(cluster)) == (ROLLED_BACK, ["db r3", "web r4"])


@pytest.mark.parametrize("case", ["hangs", "second service", "bound folder"])
def test_a_pause_leaves_no_new_version_that_fails_after_it_has_served(case):
    def behaviour(task):
        is_early = task.replica.service == "web" and cluster.now - task.created_at < 40_000
        if task.revision != 3 or is_early:
            return listens(task)
        return replace(listens(task), ready=False) if case == "hangs" else failed(task)

    def clients(image):
        mounts = () if case == "hangs" else (replace(BIND, source="/srv/up", target="/up"),)
        web = a_service_spec("web", replicas=1, mounts=mounts, image=image)
        web = replace(web, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
        worker = a_service_spec("worker", replicas=1, image=image)
        return [on("n2", one) for one in (web, worker)[: 1 + (case == "second service")]]

    cluster = without_agent(a_database(), *clients("app:1"))
    cluster.apply_app(*clients("app:1"))
    cluster.run(30, 2_000)
    cluster.behaviour = behaviour
    cluster.apply_app(a_database(), *clients("app:2"))
    cluster.run(1_500, 10_000)
    assert images(cluster) == ["app:1"] * len(clients("app:1"))
    recover(cluster)
    assert cluster.release() == ROLLED_BACK
    assert images(cluster) == [*["app:1"] * len(clients("app:1")), "postgres:16"]


def two_clients(image, order=UpdateOrder.STOP_FIRST, **keys):
    specs = (a_service_spec(name, replicas=1, image=image, **keys) for name in ("web", "worker"))
    return [on("n2", replace(one, update=UpdateConfig(order=order))) for one in specs]


def with_failed_client(good, bad):
    """The release *bad* asks for the database again, and its web crashes."""
    cluster = without_agent(a_database(), *two_clients("app:1"))
    cluster.apply_app(*good)
    cluster.run(30, 2_000)

    def behaviour(task):
        is_bad = task.replica.service == "web" and task.revision == 3
        return failed(task) if is_bad else listens(task)

    cluster.behaviour = behaviour
    cluster.apply_app(*bad)
    cluster.run(1_500, 20_000)
    return cluster


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
@pytest.mark.parametrize("off", [[], [a_database(replicas=0)]], ids=["removed", "scaled"])
def test_it_stays_when_two_clients_are_rolled_back(order, off):
    bad = a_database(image="postgres:17"), *two_clients("app:2", order)
    cluster = with_failed_client([*off, *two_clients("app:1")], bad)
    assert images(cluster) == ["app:1", "app:1"]
    assert cluster.state.releases[SHOP][4].reason == (
        "rolled back to 2, except db, which could not start yet: release 3 had failed"
    )
    recover(cluster)
    assert (cluster.release(), images(cluster)) == (ROLLED_BACK, ["app:1", "app:1", "postgres:17"])


@pytest.mark.parametrize("off", [[], [a_database(replicas=0)]], ids=["removed", "scaled"])
def test_one_that_was_spared_is_rolled_back_when_it_fails_itself(off):
    bad = a_database(image="postgres:17"), *two_clients("app:2")
    cluster = with_failed_client([*off, *two_clients("app:1")], bad)
    cluster.silent = []
    cluster.behaviour = lambda task: (failed if task.replica.service == "db" else listens)(task)
    cluster.run(200, 4_000)
    assert (cluster.release(), images(cluster)) == ((5, ReleaseStatus.DONE, ""), ["app:1"] * 2)


def test_it_is_not_spared_if_a_service_of_the_failed_release_would_run_on():
    added = on("n2", a_service_spec("mailer", replicas=1, image="app:2"))
    cluster = with_failed_client(two_clients("app:1"), [a_database(), *two_clients("app:2"), added])
    assert (cluster.release(), images(cluster)) == (ROLLED_BACK, ["app:1", "app:1"])


def test_nor_if_a_service_of_an_earlier_unfinished_release_would():
    added = on("n2", a_service_spec("mailer", replicas=1, image="mail:2"))
    cluster = without_agent(a_database(), *two_clients("app:1"))
    cluster.apply_app(*two_clients("app:1"))
    cluster.run(30, 2_000)

    def behaviour(task):
        is_new = cluster.state.spec_of(task).container.image == "app:2"
        return failed(task) if is_new and task.replica.service == "web" else listens(task)

    cluster.behaviour = behaviour
    cluster.apply_app(a_database(), *two_clients("app:1"), added)
    cluster.run(30, 2_000)
    cluster.apply_app(a_database(), *two_clients("app:2"))
    cluster.run(1_500, 20_000)
    assert (cluster.release(), images(cluster)) == ((5, ReleaseStatus.DONE, ""), ["app:1"] * 2)


def test_the_rollback_names_the_changed_services_that_stay_with_it():
    db = replace(a_database(), depends_on=(Dependency(service="worker"),))
    cluster = with_failed_client(two_clients("app:1"), [db, *two_clients("app:2")])
    assert images(cluster) == ["app:1", "app:2"]
    assert cluster.state.releases[SHOP][4].reason == (
        "rolled back to 2, except db, which could not start yet and needs worker: "
        "release 3 had failed"
    )


def test_the_container_that_it_joins_is_spared_too():
    cluster = with_failed_client(two_clients("app:1"), [*behind_a_vpn(), *two_clients("app:2")])
    recover(cluster)
    assert cluster.release() == ROLLED_BACK
    assert [one.split()[0] for one in serving(cluster)] == ["db", "vpn", "web", "worker"]


@pytest.mark.parametrize("tie", ["needs the failed one", "is needed", "volume", "inner folder"])
def test_it_is_not_spared_if_the_old_versions_could_not_run_beside_it(tie):
    db, old = a_database(replace(BIND, source="/mnt") if tie == "inner folder" else NFS), {}
    if tie == "needs the failed one":
        db = replace(db, depends_on=(Dependency(service="web"),))
    elif tie == "is needed":
        old = {"depends_on": (Dependency(service="db"),)}
    else:
        old = {"mounts": (replace(NFS if tie == "volume" else BIND, target="/files"),)}
    now = an_app_spec(db, *two_clients("app:2"))
    back = an_app_spec(replace(db, replicas=0), *two_clients("app:1", **old))
    command = RollBack(app=SHOP, number=3, cause="", service="web", spares=("db",))
    assert with_spared(now, back, command) is None
