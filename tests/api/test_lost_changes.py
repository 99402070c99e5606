"""Servers that have lost changes take no change of an app: they lack the nodes of newer volumes."""

from dataclasses import dataclass, replace

import pytest

from controlplane.api.changes import Changes
from controlplane.api.look import Filter, Look
from controlplane.api.plan import Plans
from controlplane.api.status import status
from controlplane.raft.log import Role
from orb.clock import SystemClock
from orb.errors import Conflict
from orb.ids import NodeName
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.test_majorities import Server
from tests.factories import an_app_spec
from tests.reconcilers.test_indirect_dependencies import a_cluster, member

LATE = pb.ApplyRequest(spec=to_message(an_app_spec(name="late"), types_pb2.AppSpec))
MORE = pb.ScaleRequest(service={"app": "shop", "service": "db1"}, replicas=2)


@dataclass
class Reverted(Server):
    role: Role = Role.LEADER

    async def look(self, **_: bool) -> Look:
        look = await super().look()
        agreement = replace(look.agreement, role=self.role)
        return replace(look, ahead=(NodeName("n1"),), agreement=agreement)


async def test_no_replica_is_added_while_a_node_has_obeyed_lost_changes() -> None:
    server = Reverted(a_cluster(member(1)))
    changes, index = Changes(server, server, SystemClock()), server.toy.state.index
    for request in (
        lambda: Plans(server).plan(pb.PlanRequest(apply=LATE)),
        lambda: changes.apply(LATE, "ann", ""),
        lambda: changes.scale(MORE, "ann", ""),
    ):
        with pytest.raises(Conflict, match="the servers have lost changes"):
            await request()
    assert server.toy.state.index == index


async def test_a_former_leader_leaves_the_answer_to_the_log() -> None:
    server = Reverted(a_cluster(member(1)), Role.FOLLOWER)
    assert (await Changes(server, server, SystemClock()).apply(LATE, "ann", "")).changed


async def test_status_keeps_users_from_starting_the_server_with_the_newer_data() -> None:
    look = await Reverted(a_cluster(member(1))).look()
    (problem,) = (one for one in status(look, Filter()).problems if "lost changes" in one)
    assert "do not start it now: this leader can overwrite it. Stop all servers" in problem
