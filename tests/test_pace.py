"""An overloaded leader of a large cluster slows down, and does not blame its nodes."""

from dataclasses import replace
from itertools import groupby

import pytest

from controlplane.leader import TICK_MS
from controlplane.pace import Pace
from controlplane.raft.log import Role
from controlplane.state import indexes
from controlplane.state.apply import apply
from orb.errors import Unknown
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from tests.test_leader import Stage, an_app, play

TICK_S = TICK_MS / 1000


def lived(pace, seconds, late_s, nodes=1_000):
    """Each factor and patience that it goes through."""
    seen = [(pace.factor, pace.patience)]
    while seconds > 0:
        pace.note(TICK_S + late_s, late_s, nodes)
        seen.append((pace.factor, pace.patience))
        seconds -= TICK_S + late_s
    return [one for one, _ in groupby(seen)]


@pytest.mark.parametrize(
    ("nodes", "at_first", "at_most"),
    [(3, 1, 1), (100, 1, 1), (101, 1, 2), (250, 1, 4), (251, 2, 4), (1_000, 4, 8), (5_000, 8, 8)],
)
def test_the_size_of_the_cluster_limits_the_factor(nodes, at_first, at_most):
    pace = Pace()
    pace.begin(nodes)
    steps = lived(pace, 60, 0.2, nodes)
    assert (steps[0], steps[-1]) == ((at_first, at_first), (at_most, at_most))


def test_patience_rises_with_the_factor_and_falls_after_it():
    pace = Pace()
    assert lived(pace, 7, 0.1) == [(1, 1), (2, 2), (4, 4), (8, 8)]
    assert lived(pace, 62, 0.001) == [(8, 8), (4, 8), (2, 4), (1, 2), (1, 1)]


def test_a_stall_and_long_passes_are_no_overload():
    pace = Pace()
    pace.begin(1_000)
    for _ in range(100):
        for late_s in (30.0, 0.0, 0.0):
            pace.note(TICK_S + late_s, late_s, 1_000)
            assert pace.factor <= 4
    assert (pace.factor, pace.patience) == (1, 1)


def test_a_leader_that_is_busy_most_of_the_time_stays_slow():
    pace = Pace()
    pace.begin(1_000)
    for late_s in (0.1, 0.1, 0.0) * 200:
        pace.note(TICK_S + late_s, late_s, 1_000)
    assert (pace.factor, pace.patience) == (4, 4)


def test_a_cluster_that_has_shrunk_speeds_up_even_if_its_leader_is_busy():
    pace = Pace()
    pace.begin(1_000)
    assert lived(pace, 120, 0.1, nodes=50)[-1] == (1, 1)


def test_a_factor_that_is_too_low_is_tried_ever_more_rarely():
    pace, tries = Pace(), []
    pace.begin(5_000)
    for tick in range(3_600 * 4):
        before = pace.factor
        pace.note(TICK_S, 0.1 if pace.factor < 4 else 0.0, 5_000)
        if pace.factor == 2 < before:
            tries.append(tick // 4)
    assert tries == [29, 61, 123, 245, 487, 969, 1571, 2173, 2775, 3377]


def names(count):
    return [NodeName(f"n{number}") for number in range(count)]


def unready(stage):
    return [name for name, node in stage.state.nodes.items() if node.status is not NodeStatus.READY]


async def beat(stage, nodes, seconds, late_s=0.0):
    """The nodes send a heartbeat, and time passes."""
    for node in nodes:
        stage.leader.heard(node, stage.clock.now())
    end = stage.clock.seconds + seconds
    while stage.clock.seconds < end:
        stage.clock.freeze(TICK_S + late_s)
        await stage.clock.advance(0)


def test_late_heartbeats_make_no_node_suspect_and_a_lost_node_is_still_found():
    nodes = names(250)

    async def scene(stage: Stage):
        for _ in range(5):
            await beat(stage, nodes, 1)
        for _ in range(5):
            await beat(stage, nodes, 5, late_s=0.25)
        assert (stage.kinds(), stage.leader.pace.heartbeat_ms) == ([], 4_000)
        for _ in range(3):
            await beat(stage, nodes[1:], 5, late_s=0.25)
        assert unready(stage) == nodes[:1]
        for _ in range(70):
            await beat(stage, nodes, 1)
        assert (unready(stage), stage.leader.view.patience) == ([], 1)

    play(scene, nodes=nodes)


def test_a_new_leader_judges_no_node_while_the_others_still_arrive():
    nodes = names(300)

    async def scene(stage: Stage):
        apply(stage.state, an_app(replicas=1), stage.state.index + 1)
        await beat(stage, nodes[-1:], 0)  # a call that the agent has given up
        for count in range(10, 295, 5):
            await beat(stage, nodes[2:count], 1, late_s=0.02)
        assert stage.kinds() == ["OpenService", "CreateTasks", "AssignTasks"]
        for _ in range(15):
            await beat(stage, nodes[:290], 1)
        assert unready(stage) == nodes[290:]

    play(scene, nodes=nodes)


def test_a_busy_leader_that_stalls_now_and_then_finds_a_lost_node():
    nodes = names(250)

    async def scene(stage: Stage):
        await beat(stage, nodes, 1)
        for _ in range(8):
            for _ in range(3):
                await beat(stage, nodes[1:], 4, late_s=0.25)
            await beat(stage, (), 2, late_s=2)
        found = unready(stage), stage.state.nodes[nodes[0]].status
        assert (found, stage.kinds()) == ((nodes[:1], NodeStatus.DOWN), ["SetNodeStatus"] * 2)

    play(scene, nodes=nodes)


@pytest.mark.parametrize("stall_s", [2, 5])
def test_no_node_is_blamed_for_the_time_of_stalls(stall_s):
    nodes = names(300)

    async def scene(stage: Stage):
        await beat(stage, nodes[:200], 1)
        await beat(stage, (), 100, late_s=stall_s)
        assert stage.kinds() == []

    play(scene, nodes=nodes)


def test_after_a_stall_that_ends_sessions_the_nodes_get_all_their_time_again():
    nodes = names(300)

    async def scene(stage: Stage):
        await beat(stage, nodes, 4)
        await beat(stage, (), 5, late_s=5)
        await beat(stage, (), 7)
        assert stage.kinds() == []

    play(scene, nodes=nodes)


def test_the_pace_lasts_as_long_as_the_sessions():
    """They outlast a proposal that has failed, but not the term."""
    nodes = names(250)

    async def scene(stage: Stage):
        pace, seen = stage.leader.pace, []
        await beat(stage, nodes, 5, late_s=0.25)
        apply(stage.state, an_app(), stage.state.index + 1)
        stage.log.failing.append(Unknown("no answer in time"))
        for _ in range(2):
            await beat(stage, nodes, TICK_S)
            seen.append((stage.leader.leads, pace.factor, pace.patience))
        stage.log.become(Role.FOLLOWER, 2)
        await beat(stage, nodes, 1)
        seen.append((stage.leader.leads, pace.factor, pace.patience))
        assert seen == [(False, 4, 4), (True, 4, 4), (False, 1, 1)]

    play(scene, nodes=nodes)


def test_nodes_that_return_or_join_do_not_delay_the_verdict_on_an_unheard_one():
    nodes = names(300)

    async def scene(stage: Stage):
        for node in nodes[290:]:
            indexes.put_node(stage.state, replace(stage.state.nodes[node], status=NodeStatus.DOWN))
        for count in range(291, 301):
            await beat(stage, [*nodes[1:count], NodeName(f"new{count}")], 1)
        assert unready(stage) == nodes[:1]

    play(scene, nodes=nodes)


@pytest.mark.parametrize("is_new_term", [False, True])
def test_the_wait_for_a_calm_time_is_short_again_after_a_success_or_in_a_new_term(is_new_term):
    pace = Pace()
    pace.begin(5_000)
    assert (lived(pace, 15, 0)[-1], lived(pace, 2.5, 0.1)[-1]) == ((4, 8), (8, 8))
    if is_new_term:
        pace.begin(1_000)
    else:
        assert lived(pace, 62, 0) == [(8, 8), (4, 8), (2, 4)]
    assert len(lived(pace, 15, 0)) == 2


def test_a_busy_follower_does_not_slow_down(caplog):
    async def scene(stage: Stage):
        await beat(stage, (), 10, late_s=0.25)
        assert (stage.leader.pace.factor, caplog.messages) == (1, [])

    play(scene, nodes=names(250), role=Role.FOLLOWER)


def test_a_leader_at_full_pace_judges_an_unheard_node_while_others_arrive():
    nodes = names(9)

    async def scene(stage: Stage):
        for count in range(5, 8):
            await beat(stage, nodes[:count], 2)
        assert unready(stage) == nodes[7:]

    play(scene, nodes=nodes)


@pytest.mark.parametrize("arrived", [0, 200])
def test_nodes_that_queue_during_short_stalls_keep_the_rest_of_their_time(arrived):
    nodes = names(300)

    async def scene(stage: Stage):
        await beat(stage, (), 5)
        await beat(stage, nodes[:arrived], 1)
        await beat(stage, (), 20, late_s=2)
        await beat(stage, nodes[:arrived], 1)
        waited_ms = stage.clock.now() - stage.leader.view.leading_since
        since_arrival_ms = stage.clock.now() - stage.leader.view.arrived_at if arrived else None
        assert (waited_ms, since_arrival_ms) == (7_100, 2_000 if arrived else None)
        assert stage.kinds() == []

    play(scene, nodes=nodes)
