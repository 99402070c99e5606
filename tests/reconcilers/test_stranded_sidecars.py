"""A service without data goes to the data of a sidecar that is down, and serves meanwhile."""

from dataclasses import replace

from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import ServiceSpec
from tests.factories import some_resources
from tests.reconcilers.sidecar_histories import History, Version, walk
from tests.reconcilers.test_joiners import Real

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


def test_it_does_not_leave_the_data_of_another_sidecar() -> None:
    history = stranded()
    history.cluster.log.clear()
    history.wait(80)
    assert (pair(history), history.cluster.log.count("CreateTasks")) == (APART, 0)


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
