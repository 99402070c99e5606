"""A failure says what stays down, what a person can do, and which node may be the cause."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import under_way
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ScaleService, UndoRelease
from orb.autoscale import Autoscale
from orb.ids import ServiceKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Dependency, RestartCondition, RestartPolicy
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.test_joiners import a_cluster
from tests.reconcilers.test_rollback_with_dependencies import Shop, job, server

STAYS = (
    "; the new version of db may have changed its data, so it stays even if it is down, unless a "
    "later release or `scale` fails: apply a corrected version"
)
UPGRADED = f"{STAYS}, or `undo` to release 1 if that can still read the data"
MAY_LEAVE = "warning: the release of green is not done, and a rollback may leave blue at 0 replicas"
EARLY = f"{MAY_LEAVE}; if one of them must serve, scale blue up again until it is done"
LATE = "no progress within the deadline"
ONLY, READY = "(only n1 has tried this version)", "(this version is ready on n1, so check n2)"


def status(shop):
    return list(under_way(replace(a_look(shop.toy.state), now=shop.toy.now), Filter()))


def scale_blue(shop, count, **others):
    key = ServiceKey(*SHOP, "blue")
    made = shop.toy.do(ScaleService(service=key, replicas=count, others=others))
    return [line for line in made.details if line.startswith("warning")]


@pytest.mark.parametrize(("rules", "note"), [(3, UPGRADED), (2, "")])
def test_the_failure_of_a_client_names_the_database_that_stays_down(rules, note):
    api, shop = server("api::1", "1", Dependency(service="db", restart=True)), Shop()
    shop.apply(api, server("db:x:1", "1"))
    shop.broken = ("api", 2)
    shop.toy.apply_app(api, server("db:x:1", "hangs", image="db:2"))
    shop.toy.state.rules = rules
    shop.toy.run(60, 5_000)
    why = f"shop: release 2 has failed: api/1 failed 6 times, last on n2: exit code 1{note}"
    assert (status(shop.play(["wait"])), shop.serving()) == ([why], {})
    shop.toy.do(UndoRelease(app=SHOP, to=1))
    assert shop.play(["wait"]).serving() == {"api": "1", "db": "1"}


@pytest.mark.parametrize(
    ("data", "how"), [("", " (`orbctl scale shop.blue=2` starts blue again)"), ("x", "")]
)
def test_a_service_that_stops_too_early_is_named_before_and_after_the_rollback(data, how):
    blue = server(f"blue:{data}:2", "1")
    shop = Shop().apply(blue).apply(blue, server("green::2", "hangs"))
    assert scale_blue(shop, 0) == [MAY_LEAVE if data else EARLY]
    back = "shop: release 4 returned to release 1 because release 3 failed"
    assert status(shop.play(["wait"])) == [f"{back}; the rollback leaves blue at 0 replicas{how}"]
    scale_blue(shop, 2)
    assert (status(shop.play(["wait"])), shop.serving()) == ([], {"blue": "1"})


@pytest.mark.parametrize("before", [(), (server("db:y:1", "1"),)])
def test_no_undo_is_suggested_to_a_release_without_the_data(before):
    api = server("api::1", "1", Dependency(service="cache", restart=True))
    shop = Shop().apply(api, server("cache::1", "1"), *before)
    shop.broken = ("api", 2)
    shop.apply(api, server("cache::1", "2"), server("db:x:1", "1"))
    why = "shop: release 2 has failed: api/1 failed 3 times, last on n1: exit code 1"
    assert status(shop) == [why + STAYS]


def test_no_start_is_suggested_on_the_data_of_the_successor():
    blue = server("blue:x:1", "1")
    shop = Shop().apply(blue).apply(blue, server("green:x:1", "hangs"))
    assert scale_blue(shop, 0) == [MAY_LEAVE]


def test_no_start_is_suggested_for_completed_work():
    blue = server("blue::1", "1")
    blue = replace(blue, restart=replace(blue.restart, condition=RestartCondition.NONE))
    shop = Shop().apply(blue)
    shop.toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    shop.toy.run(5, 1_000)
    assert scale_blue(shop.apply(blue, server("green::1", "hangs")), 0) == [MAY_LEAVE]


def test_the_advice_of_that_warning_works():
    blue = server("blue::2", "1")
    shop = Shop().apply(blue).apply(blue, server("green::2", "hangs"))
    assert (scale_blue(shop, 0), scale_blue(shop, 2)) == ([EARLY], [])
    assert shop.play(["wait"]).serving() == {"blue": "1"}


@pytest.mark.parametrize(
    ("version", "blues", "greens", "serving"),
    [("1", 0, 2, "green"), ("hangs", 1, 2, "blue"), ("hangs", 0, 3, "blue")],
)
def test_a_scale_that_leaves_a_service_does_not_warn(version, blues, greens, serving):
    blue = server("blue::2", "1")
    shop = Shop().apply(blue).apply(blue, server("green::2", version))
    assert scale_blue(shop, blues, green=greens) == []
    assert shop.play(["wait"]).serving() == {serving: "1"}


@pytest.mark.parametrize(
    ("node", "state", "why"),
    [
        ("n1", TaskState.FAILED, f"web/1 failed 3 times, last on n1: it did not start {ONLY}"),
        ("n2", TaskState.FAILED, f"web/2 failed 3 times, last on n2: it did not start {READY}"),
        ("n1", TaskState.STARTING, f"web/1 has not started on n1: {LATE} {ONLY}"),
        ("n2", TaskState.PREPARING, f"web/2 has not started on n2: {LATE} {READY}"),
        ("n2", TaskState.RUNNING, f"web/2 is not ready on n2: {LATE}"),
    ],
)
def test_a_failure_names_the_node_whose_drain_helps(node, state, why):
    cluster = a_cluster(a_service_spec("web", replicas=3))
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=state) if task.node == node and not task.ready else None
    )
    new = a_service_spec("web", replicas=3, image="web:v2")
    cluster.apply_app(new)
    cluster.run(40, 2_000)
    cluster.run(900, 100_000)
    assert cluster.state.releases[SHOP][2].message == why
    cluster.set_availability(node, Availability.DRAINING)
    cluster.apply_app(new)
    cluster.run(100, 5_000)
    assert cluster.release() == (4, ReleaseStatus.DONE, "")


def takes_over(why):
    return [f"warning: {why}, so it cannot take over from blue"]


def test_a_scale_warns_if_the_successor_has_been_rolled_back():
    blue = server("blue::2", "1")
    shop = Shop().apply(blue).apply(blue, server("green::2", "crashes"))
    assert scale_blue(shop, 0) == takes_over("the release of green was rolled back")


@pytest.mark.parametrize(
    ("needs", "count", "warnings"),
    [
        ((), 0, takes_over("green has no ready replica")),
        ((), 1, []),
        ((Dependency(service="green"),), 0, []),
    ],
)
def test_a_scale_warns_if_the_successor_has_failed_after_its_release(needs, count, warnings):
    shop = Shop().apply(server("blue::2", "1", *needs), server("green::2", "1"))
    shop.play(["wait"]).broken = ("green", 1)
    shop.toy.run(10, 5_000)
    assert scale_blue(shop, count) == warnings


def test_a_scale_does_not_warn_of_completed_work_or_services_that_are_off():
    shop = Shop().apply(server("blue::2", "1"), job("seed::1", "1"), server("green::2", "1"))
    shop.toy.do(ScaleService(service=ServiceKey(*SHOP, "green"), replicas=0))
    assert scale_blue(shop.play(["wait"]), 0) == []


def test_a_scale_does_not_take_a_failed_periodic_task_for_a_successor():
    backup = replace(server("green::1", "1"), restart=RestartPolicy(delay_ms=3_600_000))
    shop = Shop().apply(server("blue::2", "1"), backup)
    shop.play(["wait"]).broken = ("green", 1)
    shop.toy.run(10, 5_000)
    assert scale_blue(shop, 0) == []


def test_a_scale_does_not_warn_of_a_service_that_autoscaling_has_stopped():
    green = replace(server("green::1", "1"), autoscale=Autoscale(least=0, most=2, requests=10))
    shop = Shop().apply(server("blue::2", "1"), green)
    shop.toy.do(ChooseReplicas(service=ServiceKey(*SHOP, "green"), old=1, new=0, metric="requests"))
    assert scale_blue(shop.play(["wait"]), 0) == []
