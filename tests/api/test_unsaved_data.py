"""People hear before a release stops a Redis that may not have saved its changes."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.plan import Plans
from controlplane.api.unsaved_data import Needed, warnings_of_unsaved, with_unsaved_data
from controlplane.state.commands import RegisterNode, ReportTasks
from orb.clock import SystemClock
from orb.container import Networking
from orb.lifecycle import TaskState
from orb.v1 import control_pb2 as pb
from orb.work import Report
from tests.api.test_majorities import Server, warnings
from tests.factories import a_replica_key, a_service_spec, a_volume
from tests.reconcilers.test_joiners import Real

CACHE = a_replica_key("cache/1")
WARNING = (
    "warning: cache/1 is not ready and may have unsaved changes, which this release loses when it "
    "stops it: if the disk of its data is full, first make room and wait until it is ready"
)


@pytest.mark.parametrize(
    ("image", "is_ready", "changed", "expected"),
    [
        ("redis", False, "cache", [WARNING]),
        ("redis", True, "cache", []),
        ("redis", False, "web", []),
        ("postgres", False, "cache", []),
    ],
)
async def test_only_a_release_that_stops_such_a_task_warns(image, is_ready, changed, expected):
    toy = Real()
    for step in (0, 1):
        tags = {"cache": 7, "web": 7, changed: 7 + step}
        cache = a_service_spec(
            "cache", replicas=1, image=f"{image}:{tags['cache']}", mounts=(a_volume(),)
        )
        toy.apply_app(cache, a_service_spec("web", replicas=1, image=f"web:{tags['web']}"))
        toy.run(30, 2_000)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)
        if task.replica.service == "cache" and task.ready != is_ready
        else None
    )
    toy.run(2)
    server, request = Server(toy), pb.UndoRequest(app={"environment": "default", "app": "shop"})
    planned = await Plans(server).plan(pb.PlanRequest(undo=request))
    undone = await Changes(server, server, SystemClock()).undo(request, "ann", "")
    told = (
        [one for one in warnings(c) if "unsaved" in one]
        for c in (planned.plan.changes, undone.changes)
    )
    assert tuple(told) == (expected, expected)


@pytest.mark.parametrize(
    ("name", "replicas", "expected"),
    [("cache", 0, [WARNING]), ("kv", 1, [WARNING]), ("cache", 2, [])],
)
def test_it_also_warns_if_the_replica_goes_away(name, replicas, expected):
    toy = Real()
    toy.apply_app(a_service_spec("cache", replicas=1, image="redis", mounts=(a_volume(),)))
    toy.run(10)
    toy.apply_app(a_service_spec(name, replicas=replicas, image="redis", mounts=(a_volume(),)))
    assert list(warnings_of_unsaved([Needed(CACHE, CACHE, 1)], toy.state)) == expected


@pytest.mark.parametrize(("replicas", "expected"), [(1, []), (0, [WARNING])])
def test_on_a_full_disk_only_an_update_waits_and_needs_no_warning(replicas, expected):
    toy, mounts = Real(nodes=1), (a_volume(),)
    toy.apply_app(a_service_spec("cache", replicas=1, image="redis:7", mounts=mounts))
    toy.run(10)
    (task,), (node,) = toy.state.tasks.values(), toy.state.nodes.values()
    toy.do(RegisterNode(facts=replace(node.facts, disk_full=True)))
    toy.do(ReportTasks(node=node.name, reports=(Report(task=task.id, state=TaskState.RUNNING),)))
    before = with_unsaved_data(toy.state, task.replica.owner.owner)
    toy.apply_app(a_service_spec("cache", replicas=replicas, image="redis:8", mounts=mounts))
    assert list(warnings_of_unsaved(before, toy.state)) == expected


def test_it_warns_if_the_service_stays_only_until_the_release_is_done():
    toy, web = Real(), a_service_spec("web", replicas=1)
    toy.apply_app(a_service_spec("cache", replicas=1, image="redis", mounts=(a_volume(),)), web)
    toy.run(30)
    toy.apply_app(web)
    assert toy.state.services[CACHE.owner].revision == 1
    assert list(warnings_of_unsaved([Needed(CACHE, CACHE, 1)], toy.state)) == [WARNING]


@pytest.mark.parametrize(("image", "expected"), [("vpn:1", []), ("vpn:2", [WARNING])])
def test_it_warns_if_the_container_that_it_joins_is_replaced(image, expected):
    toy = Real()
    cache = a_service_spec("cache", replicas=1, image="redis", mounts=(a_volume(),))
    container = replace(cache.task.container, networking=Networking(mode="service:vpn"))
    cache = replace(cache, task=replace(cache.task, container=container))
    toy.apply_app(a_service_spec("vpn", replicas=1, image="vpn:1"), cache)
    toy.run(30)
    (task,) = toy.state.tasks_in(CACHE)
    toy.do(ReportTasks(node=task.node, reports=(Report(task=task.id, state=TaskState.RUNNING),)))
    before = with_unsaved_data(toy.state, CACHE.owner.owner)
    toy.apply_app(a_service_spec("vpn", replicas=1, image=image), cache)
    assert list(warnings_of_unsaved(before, toy.state)) == expected
