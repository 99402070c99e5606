"""Releases may change which container joins which, in any direction."""

from dataclasses import replace

import pytest

from controlplane.scheduler import schedule
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Dependency
from orb.traffic import RolloutSpec
from orb.validate.app import conflicts
from orb.work import Report
from tests.reconcilers.join_histories import Joins, history, service
from tests.reconcilers.test_joiners import breaks, newest


def test_a_service_and_its_sidecar_change_roles():
    joins = Joins().play("apply web vpn:web", "apply vpn web:vpn")
    assert joins.toy.living() == ["vpn/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING"]


@pytest.mark.parametrize(
    "steps",
    [
        ["apply a d:a b:d c:b", "apply c d:c"],
        ["apply d:::2 c:d::=2 b:c::=2", "apply c:::=2! b:c::=2 d:b::2"],
        ["apply b:::= d:::= c:d:b", "apply d:::= b::d c::b"],
        ["apply b a:b::dt", "apply a:::t b:a::d"],
        *map(history, range(10)),
    ],
    ids=", ".join,
)
def test_all_services_run_after_each_step(steps):
    joins = Joins()
    for step in steps:
        assert (joins.play(step).down(), joins.toy.release()[1]) == ([], ReleaseStatus.DONE)


@pytest.mark.parametrize(
    ("count", "messages"),
    [(32, []), (33, ["s32 ends a chain of more than 32 containers that join one another"])],
)
def test_a_chain_has_a_limit(count, messages):
    words = ("s0", *(f"s{n}:s{n - 1}" for n in range(1, count)))
    assert [one.message for one in conflicts(tuple(service(one, 1) for one in words))] == messages


@pytest.mark.parametrize("step", ["apply vpn web", "apply other vpn web:other::d"])
def test_a_container_stays_until_the_service_that_leaves_it_is_replaced(step):
    joins = Joins().play("apply vpn web:vpn::d")

    def starts_slowly(task):
        is_new = (task.replica.service, task.revision) == ("web", 2)
        return Report(task=task.id, state=TaskState.STARTING) if is_new else None

    joins.toy.behaviour = starts_slowly
    joins.begin(step)
    joins.toy.run(60, step_ms=5_000)
    assert joins.down() == []
    joins.play().toy.run(100, step_ms=5_000)
    assert {task.revision for task in joins.toy.state.tasks.values() if not task.ended} == {2}


def test_a_pause_brings_back_no_version_that_would_wait_for_its_own_sidecar():
    joins = Joins().play("apply b a:b::dpx")
    joins.begin("apply a:::px b:a::d")
    joins.toy.run(20, step_ms=2_000)
    joins.toy.behaviour = breaks(newest(joins.toy, "a/1").id)
    joins.toy.run(100, step_ms=5_000)
    assert (joins.down(), joins.toy.release()[1]) == ([], ReleaseStatus.PAUSED)


def test_a_rollback_takes_along_a_service_that_would_wait_in_a_circle():
    def after(other, spec):
        return replace(spec, depends_on=(Dependency(service=other),))

    toy, bad = Joins().play().toy, service("a:::s!", 1)
    toy.apply_app(after("b", service("a:::s", 0)), service("b", 0))
    toy.run(100, step_ms=10_000)
    toy.apply_app(bad, service("b", 0))
    toy.run(1)
    toy.apply_app(bad, after("a", service("b", 1)))
    toy.run(200, step_ms=5_000)
    assert toy.living() == ["a/1@n1 r4 RUNNING", "b/1@n1 r1 RUNNING"]
    assert toy.release() == (4, ReleaseStatus.DONE, "")


def test_a_pause_brings_back_a_version_whose_old_chain_still_runs():
    joins = Joins().play("apply c b:c::d= a:b::dps", "apply a:::ps! c:a::d b:c::d=")
    assert (joins.down(), joins.toy.release()[1]) == ([], ReleaseStatus.PAUSED)


def leaves_in_long_steps(joins, count, *others):
    rollout = RolloutSpec(steps=(50, 100), bake_ms=900_000)
    leaver = replace(service(f"a:::{count}", 1), rollout=rollout)
    joins.toy.apply_app(service(f"c:::{count}", 1), service(f"b:c::d{count}", 1), leaver, *others)
    joins.toy.run(60, step_ms=5_000)


@pytest.mark.parametrize("count", "12")
def test_the_head_of_a_chain_is_not_late_while_its_end_leaves_in_steps(count):
    joins = Joins().play(f"apply c:::{count} b:c::d{count} a:b::d{count}")
    leaves_in_long_steps(joins, count)
    joins.toy.run(2_400, step_ms=100_000)
    assert joins.toy.release() == (2, ReleaseStatus.DONE, "")
    assert {task.revision for task in joins.toy.state.tasks.values() if not task.ended} == {2}


def test_the_head_of_a_chain_hands_over_its_volume_while_its_end_leaves_in_steps():
    joins = Joins().play("apply c:::x b:c::d a:b::d")
    leaves_in_long_steps(joins, "1", replace(service("c:::x", 1), name="heir"))
    assert joins.down() == []


def test_an_old_task_is_replaced_if_its_container_crashes_while_it_leaves_in_steps():
    joins = Joins().play("apply b:::= a:b::d")
    rollout = RolloutSpec(steps=(50, 100), bake_ms=900_000)
    joins.toy.apply_app(service("b:::=", 1), replace(service("a", 1), rollout=rollout))
    joins.toy.run(60, step_ms=5_000)
    joins.toy.behaviour = breaks(newest(joins.toy, "b/1").id)
    joins.toy.run(60, step_ms=5_000)
    tasks = (one for one in joins.toy.state.tasks.values() if one.replica.service == "a")
    assert sorted((one.revision, one.beside) for one in tasks if one.wanted) == [
        (1, (newest(joins.toy, "b/1").id,)),
        (2, ()),
    ]


class NeverReady(Joins):
    def _run(self, task):
        return super()._run(task) and Report(task=task.id, state=TaskState.RUNNING)


@pytest.mark.parametrize(("step", "revision"), [("undo", 1), ("apply b:a::d a", 3)])
def test_a_drain_waits_for_a_paused_change_of_roles(step, revision):
    joins = NeverReady().play("apply b a:b::d", "apply b:a::d a:::p!", "drain n1")
    assert joins.down() == []
    assert [*schedule(joins.toy.state, joins.toy.now).pending.values()] == [
        "its old version joins shop.b/1, which now joins it: finish or undo the release"
    ]
    assert joins.play(step).toy.living() == [f"{one}/1@n2 r{revision} RUNNING" for one in "ab"]
