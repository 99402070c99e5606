"""A leader with an expired certificate resigns only if that loses no node."""

import asyncio
from dataclasses import replace

import pytest

from controlplane.expired_leader import resign_if_expired, valid_heir
from controlplane.raft.log import Member, Role
from orb.errors import Conflict
from orb.lifecycle import NodeStatus
from tests.api.looks import an_agreement
from tests.factories import NOW, a_node
from tests.virtual_time import LoopClock, run

OVER, SOON, VALID = NOW - 1, NOW + 5_000, NOW + 86_400_000


@pytest.mark.parametrize(
    ("servers", "node", "status", "heir"),
    [
        ((VALID, VALID), VALID, NodeStatus.READY, "s2"),
        ((OVER, VALID), VALID, NodeStatus.READY, "s3"),
        ((SOON, None), VALID, NodeStatus.READY, None),
        ((VALID, VALID), SOON, NodeStatus.READY, None),
        ((VALID, VALID), None, NodeStatus.READY, None),
        ((VALID, VALID), OVER, NodeStatus.DOWN, "s2"),
    ],
)
def test_all_ready_nodes_can_connect_to_the_heir(servers, node, status, heir):
    members = [
        Member(name, "a:7401", Role.FOLLOWER, healthy=True, certificate_ends=ends)
        for name, ends in zip(("s2", "s3"), servers, strict=True)
    ]
    nodes = [replace(a_node(status=status), certificate_ends=node)]
    leading = an_agreement(members=members)
    following = replace(leading, role=Role.FOLLOWER)
    assert [valid_heir(one, nodes, NOW) for one in (leading, following)] == [heir, None]


def test_a_failed_transfer_is_repeated_after_a_pause():
    clock, attempts = LoopClock(), []

    async def refuse(name):
        attempts.append((name, round(clock.monotonic())))
        raise Conflict("it did not take over")

    async def main():
        await asyncio.wait_for(resign_if_expired(lambda: "s2", refuse, clock), 60)

    with pytest.raises(TimeoutError):
        run(main())
    assert attempts == [("s2", 1), ("s2", 32)]
