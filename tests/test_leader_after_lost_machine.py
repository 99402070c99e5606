"""A machine that has failed with the last leader does not fail the gate of a release."""

from dataclasses import fields, replace

import pytest

from controlplane.reconcilers.steps import baked_at
from controlplane.reconcilers.survey import look
from controlplane.routing.unheard_tasks import LEFT_OUT_MS, UnheardTasks
from orb.routes import Traffic
from tests.reconcilers.test_steps import CANARY, WEB, a_toy, web
from tests.test_leader import Placed, Stage, play

BOTH = [Traffic(service=WEB, revision=revision, requests=60, errors=40) for revision in (1, 2)]


def with_canary(stage: Stage) -> str:
    """Give the leader the state of a release in its first step; returns the node of the canary."""
    toy = a_toy()
    toy.apply_app(web("app:v2"))
    toy.run(3)
    for one in fields(toy.state):
        setattr(stage.state, one.name, getattr(toy.state, one.name))
    (node,) = (task.node for task in toy.state.tasks.values() if task.revision == 2)
    return node


@pytest.mark.parametrize(
    ("is_heard", "after_ms", "counted"),
    [(False, 3_000, [1]), (True, 3_000, [1, 2]), (False, LEFT_OUT_MS, [1, 2])],
)
def test_a_new_version_is_not_counted_at_first_while_its_node_is_unheard(
    is_heard, after_ms, counted
):
    seen = []

    async def scene(stage: Stage) -> None:
        node = with_canary(stage)
        await stage.clock.advance(after_ms / 1000)
        stage.leader.heard(node if is_heard else "other", stage.clock.now())
        stage.leader.measured(BOTH, stage.clock.now())
        view = stage.leader.view
        seen.extend([revision for _, revision in one] for one in (view.traffic, view.step_traffic))

    play(scene, lambda _state, _now: Placed(), reconcilers=())
    assert seen == [counted, counted]


def test_its_step_is_then_watched_for_its_whole_time():
    left = []

    async def scene(stage: Stage) -> None:
        with_canary(stage)
        await stage.clock.advance(9)
        now = stage.clock.now()
        stage.leader.measured(BOTH, now)
        reached_at = stage.state.services[WEB].rollout.reached_at
        views = (stage.leader.view, replace(stage.leader.view, left_out_at=now + 60_000))
        ends = (baked_at(look(view, now), CANARY, reached_at) for view in views)
        left.extend(end - now >= CANARY.bake_ms for end in ends)

    play(scene, lambda _state, _now: Placed(), reconcilers=())
    assert left == [True, False]  # a time from before the clock was set back delays nothing


def test_a_version_whose_release_is_done_is_always_counted():
    toy = a_toy()
    unheard = UnheardTasks(toy.state)
    kept = unheard.without(BOTH[:1], heard=(), since=toy.now, now=toy.now)
    assert (kept, unheard.left_out_at) == (BOTH[:1], 0)
