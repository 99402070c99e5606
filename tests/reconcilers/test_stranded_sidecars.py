"""A service without data goes to the data of a sidecar that is down, and serves meanwhile."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from controlplane.state.commands import DeleteApp, ReportTasks, RestartServices, SetReleaseStatus
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Port, PublishMode, ServiceSpec, UpdateConfig, UpdateOrder
from tests.factories import some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.sidecar_histories import History, Version, walk
from tests.reconcilers.test_joiners import Real, newest

PLAIN = Version()
APP = {"db": PLAIN, "web": PLAIN, "side": Version("a", "db"), "log": Version("b", "web")}
APART = ["db/1@n2 r1 RUNNING", "side/1@None r3 NEW"]
TOGETHER = ["db/1@n1 r1 RUNNING", "side/1@n1 r3 RUNNING"]


def spec(name: str, cpus: int, version: Version) -> ServiceSpec:
    one = version.spec(name, 1)
    return replace(one, task=replace(one.task, reservations=some_resources(cpus=cpus)))


def stranded() -> History:
    """The node of `side` is lost while a release ties `db` to the data of `log` too."""
    history = History()
    history.begin_apart(PLAIN, PLAIN)
    history.release(80, **APP)
    history.cluster.silent.append("n1")
    history.release(80, **{**APP, "log": Version("b", "db")})
    history.wait(80)
    history.cluster.silent.clear()
    return history


def pair(history: History) -> list[str]:
    return [one for one in history.cluster.living() if one.startswith(("db", "side"))]


def test_a_service_returns_to_the_data_of_its_sidecar() -> None:
    history = stranded()
    history.release(80, **APP)
    assert (history.end(), pair(history)) == ([], TOGETHER)


def test_a_release_that_ties_it_to_data_on_two_nodes_fails_and_its_rollback_helps() -> None:
    history = stranded()
    assert (history.end(), pair(history)) == ([], TOGETHER)
    release = history.cluster.state.releases[AppKey("default", "shop")][4]
    assert release.status is ReleaseStatus.FAILED
    assert release.message == (
        "side/1 has its data on n1, but this release ties it to log/1, which has its data on n2: "
        "remove the shared volume or the join that ties them: no progress within the deadline"
    )


def test_a_release_does_not_wait_for_data_that_was_apart_before() -> None:
    history = stranded()
    cluster = history.cluster
    cluster.do(SetReleaseStatus(app=AppKey("default", "shop"), number=4, status=ReleaseStatus.DONE))
    history.release(80, **{**APP, "log": Version("b", "db", image=2), "proxy": Version("", "db")})
    assert cluster.release() == (5, ReleaseStatus.DONE, "")


def test_it_does_not_leave_the_data_of_another_sidecar() -> None:
    history = stranded()
    history.cluster.log.clear()
    history.wait(80)
    assert (pair(history), history.cluster.log.count("CreateTasks")) == (APART, 0)


@pytest.mark.parametrize(
    "change",
    [
        {"log": Version("b", "web")},
        {"log": Version("", "db")},
        {"proxy": Version("", "web"), "log": Version("b", "proxy")},
    ],
)
def test_nor_that_of_an_old_sidecar_which_a_pause_keeps(change: dict[str, Version]) -> None:
    history, joins = stranded(), {"proxy": Version("", "db"), "log": Version("b", "proxy")}
    cluster, shop = history.cluster, AppKey("default", "shop")
    history.release(80, **APP | (joins if "proxy" in change else {"log": Version("b", "db")}))
    number = cluster.release()[0]
    cluster.do(SetReleaseStatus(app=shop, number=number, status=ReleaseStatus.DONE))
    history.release(0, **APP | change)
    cluster.do(SetReleaseStatus(app=shop, number=number + 1, status=ReleaseStatus.PAUSED))
    history.wait(80)
    assert (pair(history), cluster.where("log/1")) == (APART, ["n2"])


def test_it_waits_until_that_node_takes_tasks() -> None:
    history = stranded()
    history.cluster.set_availability("n1", Availability.DRAINING)
    history.release(80, **APP)
    assert pair(history) == APART
    assert (history.end(), pair(history)) == ([], TOGETHER)


def test_it_serves_until_its_new_task_is_ready() -> None:
    history = stranded()
    history.cluster.deaf.append("n1")
    history.release(80, **APP)
    assert pair(history)[:2] == ["db/1@n1 r1 ASSIGNED", "db/1@n2 r1 RUNNING"]


def test_it_stays_if_another_sidecar_would_find_no_room_there() -> None:
    history = stranded()
    cluster, proxy = history.cluster, spec("proxy", 20, Version("", "db"))
    others = [one.spec(name, 1) for name, one in APP.items() if name != "log"]
    history.wait(80)
    for joins in ("db", "web"):
        cluster.apply_app(
            *others, Version("b", joins).spec("log", 1), proxy, spec("big", 50, PLAIN)
        )
        history.wait(80)
    assert (cluster.where("big/1"), cluster.where("proxy/1")) == (["n1"], ["n2"])
    assert (pair(history), cluster.release()) == (APART, (6, ReleaseStatus.DONE, ""))


def test_it_stays_if_the_port_of_another_sidecar_is_taken_there() -> None:
    history = stranded()
    cluster, ports = history.cluster, (Port(target=80, published=80, mode=PublishMode.HOST),)
    others = [one.spec(name, 1) for name, one in APP.items() if name != "log"]
    cluster.set_availability("n3", Availability.CORDONED)
    history.wait(80)
    for name, one in (("proxy", Version("", "+db")), ("edge", PLAIN)):
        plain = one.spec(name, 1)
        others.append(replace(plain, task=replace(plain.task, ports=ports)))
        cluster.apply_app(*others, Version("b", "db").spec("log", 1))
        history.wait(80)
    cluster.apply_app(*others, APP["log"].spec("log", 1))
    history.wait(80)
    assert (cluster.where("edge/1"), cluster.where("proxy/1")) == (["n1"], ["n2"])
    assert pair(history) == APART


def test_it_does_not_move_to_other_data_of_its_sidecar_which_an_undo_could_not_leave() -> None:
    *_, (history, _) = walk(215)
    assert (history.end(), history.cluster.release()) == ([], (5, ReleaseStatus.DONE, ""))


def test_a_sidecar_does_not_preempt_the_removed_service_that_it_joins() -> None:
    history = History(cluster=Real(nodes=1))
    cluster, proxy = history.cluster, spec("proxy", 12, PLAIN)
    cluster.apply_app(spec("web", 40, PLAIN), proxy, spec("log", 12, Version("", "web")))
    history.wait(80)
    cluster.apply_app(proxy, spec("log", 12, Version("", "proxy")))
    history.wait(5)
    assert (history.end(), cluster.release()) == ([], (2, ReleaseStatus.DONE, ""))


def test_a_release_is_not_done_while_a_replica_that_is_down_can_never_get_its_new_volume() -> None:
    history = History()
    cluster, web = history.cluster, Version("c").spec("web", 1)
    cluster.apply_app(web, Version("b").spec("side", 2))
    history.wait(80)
    (other,) = {*cluster.where("side/1"), *cluster.where("side/2")} - {*cluster.where("web/1")}
    cluster.silent.append(other)
    history.wait(80)
    cluster.apply_app(web, Version("bc").spec("side", 2))
    history.wait(80)
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")


def stopping_first(history: History, **services: Version) -> None:
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    specs = (one.spec(name, 1) for name, one in services.items())
    history.cluster.apply_app(*(replace(one, update=update) for one in specs))
    history.wait(80)


BESIDE_DB = {"db": PLAIN, "web": Version("x"), "side": Version("a", "db")}
AT_REST = ["db/1@n1 r1 RUNNING", "side/1@n1 r3 RUNNING"]


def beside_db() -> History:
    """`side` has its data beside `db` on n1, and `web` has its own on n2."""
    history = History()
    history.begin_apart(PLAIN, Version("x"))
    stopping_first(history, **BESIDE_DB)
    assert pair(history) == AT_REST
    return history


def test_it_restarts_with_its_sidecar_while_a_release_ties_it_to_other_data() -> None:
    history = beside_db()
    stopping_first(history, **BESIDE_DB, log=Version("x", "db"))
    task = newest(history.cluster, "db/1")
    history.cluster.do(ReportTasks(node=task.node, reports=(failed(task),)))
    history.wait(10)
    assert pair(history) == AT_REST
    assert (history.end(), pair(history)) == ([], AT_REST)


@pytest.mark.parametrize("image", [1, 2])
def test_it_does_not_stop_for_data_to_which_its_sidecar_cannot_follow(image: int) -> None:
    history = beside_db()
    stopping_first(history, **BESIDE_DB | {"db": Version("x"), "side": Version("a", "db", image)})
    assert pair(history) == ["db/1@n1 r1 RUNNING", f"side/1@n1 r{2 + image} RUNNING"]
    assert history.end() == []
    assert history.cluster.state.releases[AppKey("default", "shop")][4].message == (
        "db/1 must run on n2, but side/1, which joins it, has its data on n1, so the old one "
        "stays: remove the shared volume or the join that ties them: "
        "no progress within the deadline"
    )


@pytest.mark.parametrize("has_served_there", [True, False])
def test_one_that_stops_first_returns_to_a_node_where_it_has_served(
    *, has_served_there: bool
) -> None:
    history = beside_db()
    cluster = history.cluster
    cluster.silent.append("n1")
    app = BESIDE_DB | {"db": PLAIN if has_served_there else Version(image=2)}
    stopping_first(history, **app, log=Version("x", "db"))
    cluster.do(SetReleaseStatus(app=AppKey("default", "shop"), number=4, status=ReleaseStatus.DONE))
    assert cluster.where("db/1") == ["n2"]
    cluster.silent.clear()
    stopping_first(history, **app)
    history.wait(80)
    places = [cluster.where("db/1"), cluster.where("side/1")]
    assert places == ([["n1"], ["n1"]] if has_served_there else [["n2"], ["-"]])


def test_it_is_not_updated_while_its_sidecar_cannot_get_to_another_service() -> None:
    history = beside_db()
    stopping_first(history, **BESIDE_DB | {"db": Version(image=2), "side": Version("a", "web")})
    assert pair(history) == AT_REST
    assert (history.end(), pair(history)) == ([], AT_REST)
    release = history.cluster.state.releases[AppKey("default", "shop")][4]
    assert release.message.partition(";")[0] == (
        "side/1 must run on n1, with its data, but web/1, which it joins, is on n2"
    )


def why_pending(history: History) -> str:
    (why,) = schedule(history.cluster.state, history.cluster.now).pending.values()
    return why


def test_status_says_what_helps_if_its_node_has_no_room_for_all() -> None:
    history, proxy = stranded(), spec("proxy", 20, Version("", "db"))
    others = [one.spec(name, 1) for name, one in APP.items() if name != "log"]
    history.wait(80)
    for joins in ("db", "web"):
        log = Version("b", joins).spec("log", 1)
        history.cluster.apply_app(*others, log, proxy, spec("big", 50, PLAIN))
        history.wait(80)
    assert why_pending(history) == (
        "its data lies on n1, and shop.db/1, with which it must be, is on n2. Once n1 takes tasks "
        "and has room for db/1 with all its sidecars, `orbctl restart shop.db -e default` moves "
        "them there. Or "
        "give the sidecar another key for its volume, which is then empty"
    )
    history.cluster.apply_app(*others, log, proxy)
    history.wait(1)
    history.cluster.do(RestartServices(app=AppKey("default", "shop"), services=("db",)))
    assert (history.end(), history.cluster.where("side/1")) == ([], ["n1"])


@pytest.mark.parametrize(
    ("change", "node"),
    [({"db": PLAIN}, "n1"), ({"side": Version("c", "db")}, "n2")],
    ids=["no tie", "another key"],
)
def test_and_if_it_is_tied_to_other_data_after_a_deletion(
    change: dict[str, Version], node: str
) -> None:
    history, app = beside_db(), BESIDE_DB | {"db": Version("x")}
    history.cluster.do(DeleteApp(app=AppKey("default", "shop")))
    history.wait(80)
    history.release(80, **app)
    assert why_pending(history) == (
        "its data lies on n1, and shop.db/1, with which it must be, is on n2. db/1 has its data on "
        "n2: remove what ties them, or give the sidecar another key for its volume, which is then "
        "empty"
    )
    history.release(80, **app | change)
    assert (history.end(), history.cluster.where("side/1")) == ([], [node])
