"""A follower takes over if most nodes reach it, but cannot connect to the leader."""

from dataclasses import replace

import pytest

from controlplane.raft.log import Role
from controlplane.unreached_leader import UnreachedLeader
from orb.concurrency import run_until_first_ends
from orb.lifecycle import NodeStatus
from tests.api.looks import an_agreement
from tests.factories import NOW, a_node, a_state_with
from tests.virtual_time import LoopClock, run

FOLLOWING = replace(an_agreement(), role=Role.FOLLOWER)
ADDRESSES = {"s1": "leader:7400", "s2": "other:7400"}
LEADER = [ADDRESSES["s1"]]
NODES = {
    "r": {"status": NodeStatus.READY},
    "e": {"status": NodeStatus.READY, "certificate_ends": 1},
    "v": {"status": NodeStatus.READY, "certificate_ends": 2**60},
    "s": {"status": NodeStatus.SUSPECT},
    "d": {"status": NodeStatus.DOWN, "certificate_ends": 1},
}
"""Ready; ready with an expired or a valid certificate; suspect; down."""


def attempts(
    nodes, callers=1, *, says=lambda _: LEADER, status=lambda _: FOLLOWING, seconds=30, brake=None
):
    """The seconds in which the follower tries to take over. A letter gives the status of each node.
    The first *callers* call every 3 s with what *says* returns for that second, unless it is None.
    """
    clock, tried = LoopClock(), []
    state = a_state_with(*(replace(a_node(f"n{at}"), **NODES[one]) for at, one in enumerate(nodes)))
    state.brake_since = brake
    follower = UnreachedLeader(lambda: status(clock.monotonic()), lambda _: ADDRESSES, state, clock)

    async def call():
        await clock.sleep(0.5)
        for second in range(0, seconds, 3):
            if (unreached := says(second)) is not None:
                for number in range(callers):
                    follower.note(f"n{number}", unreached)
            await clock.sleep(3)

    run(run_until_first_ends(follower.run(lambda: tried.append(round(clock.monotonic()))), call()))
    return tried


@pytest.mark.parametrize(
    ("nodes", "callers", "tried"),
    [
        ("s", 1, [7]),
        ("ssr", 2, [7]),
        ("srd", 1, []),
        ("ssrr", 2, []),
        ("srr", 1, []),
        ("sss", 0, []),
        ("r", 1, []),
        ("", 1, []),
        ("s" * 200, 200, [16]),
    ],
)
def test_more_nodes_must_be_outside_than_the_leader_hears(nodes, callers, tried):
    assert attempts(nodes, callers) == tried


@pytest.mark.parametrize(("nodes", "callers", "tried"), [("ssr", 1, [7]), ("sssrr", 1, [])])
def test_as_many_are_enough_while_the_brake_keeps_all_tasks(nodes, callers, tried):
    """As when one of three machines fails, and the next leader hears only its own agent."""
    assert attempts(nodes, callers, brake=NOW) == tried


def test_the_brake_alone_replaces_no_leader():
    assert attempts("s", says=lambda second: None if second else LEADER, brake=NOW) == []


@pytest.mark.parametrize(("nodes", "tried"), [("ddr", []), ("sdrr", []), ("dds", [7])])
def test_no_ready_node_is_put_at_risk_for_nodes_that_are_down(nodes, tried):
    assert attempts(nodes, 2) == tried


@pytest.mark.parametrize(("nodes", "tried"), [("sse", []), ("ssvd", [7])])
def test_the_leader_stays_while_a_ready_node_could_not_connect_again(nodes, tried):
    assert attempts(nodes, 2) == tried


@pytest.mark.parametrize(
    "says",
    [
        lambda _: [ADDRESSES["s2"]],
        lambda second: LEADER if second < 6 else None,
        lambda second: [] if second % 9 == 6 else LEADER,
        lambda second: None if second % 63 else LEADER,
    ],
)
def test_an_agent_must_keep_failing_at_the_leader(says):
    assert attempts("s", says=says, seconds=200) == []


@pytest.mark.parametrize(
    "status",
    [
        lambda _: replace(FOLLOWING, role=Role.LEARNER),
        lambda _: replace(FOLLOWING, role=Role.LEADER),
        lambda _: replace(FOLLOWING, quorum=False),
        lambda second: replace(FOLLOWING, term=int(second // 6)),
        lambda second: replace(FOLLOWING, quorum=second < 6.75),
    ],
)
def test_only_a_voter_replaces_a_leader_that_has_had_its_time(status):
    assert attempts("s", status=status) == []


def test_the_pauses_between_attempts_grow():
    assert attempts("s", seconds=300) == [7, 38, 99, 220]
