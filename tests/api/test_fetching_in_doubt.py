"""`apply` refuses only if Orb knows that the release would fail without an image."""

from dataclasses import replace

import pytest

from controlplane.api.fetching import HELPERS_MAX, PULLS_AT_ONCE
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.spec import ServiceSpec
from orb.v1 import agent_pb2
from tests.api.test_fetching import BUILT, DB, MOVABLE, Fleet, new, running
from tests.factories import a_service_spec

WEB = a_service_spec("web", replicas=6)
REFUSED = [("n1", "cut off; no other node has it", True)]


def cut_off(nodes: int, **words: str) -> Fleet:
    """The database runs on n1. Only the nodes with *words* may reach the registry."""
    others = {f"n{number}": "cut off" for number in range(1, nodes + 1)}
    return Fleet(running(DB, nodes=nodes), 20, **others | words)


def never(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, pull_policy="never")
    return new(replace(spec, task=replace(spec.task, container=container)))


@pytest.mark.parametrize("word", ["old", "away"])
def test_a_node_that_cannot_tell_counts_only_if_the_release_may_use_it(word: str) -> None:
    doubt = [("n1", "cut off; n2 may get it and pass it on", False)]
    assert cut_off(2, n2=word).fetch(new(DB), new(WEB)) == doubt
    assert cut_off(2, n2=word).fetch(new(replace(DB, replicas=2))) == doubt
    assert cut_off(2, n2=word).fetch(new(DB)) == REFUSED


def test_further_nodes_are_asked_if_the_release_may_use_them() -> None:
    fleet = cut_off(9, n9="pulls")
    assert (fleet.fetch(new(DB), new(WEB)), fleet.having) == ([], {"n1", "n9"})
    assert cut_off(9).fetch(new(DB), new(WEB)) == REFUSED


def test_a_large_fleet_does_not_flood_a_failing_registry() -> None:
    shared, alone = cut_off(500), cut_off(500)
    fails = [fails for _, _, fails in shared.fetch(new(DB), new(WEB))]
    assert (fails, len(shared.pulls)) == ([False], 1 + HELPERS_MAX + PULLS_AT_ONCE)
    assert (alone.fetch(new(DB)), len(alone.pulls)) == (REFUSED, 1 + HELPERS_MAX)


def test_a_digest_that_is_never_pulled_may_come_with_another_service() -> None:
    doubt = [("n1", "n1 may get it and pass it on", False)]
    assert Fleet(running(DB)).fetch(never(DB), new(WEB)) == doubt
    assert Fleet(running(DB)).fetch(never(DB)) == [("n1", "no other node has it", True)]


def test_an_agent_that_has_not_found_the_leader_yet_causes_a_warning() -> None:
    assert cut_off(2, n1="away").fetch(new(DB)) == [("n1", "not connected", False)]


def test_an_app_that_is_deleted_meanwhile_has_no_replica_to_stop() -> None:
    class Deleting(Fleet):
        def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
            if message.ask_image.fetch.image:
                self.state.services.clear()
            super().tell(node, message)

    fleet = Deleting(running(MOVABLE, nodes=1), n1="cut off")
    assert fleet.fetch(new(MOVABLE)) == [("n1", "cut off; no other node has it", False)]


def test_a_server_that_stops_leading_during_a_copy_refuses_nothing() -> None:
    class Deposed(Fleet):
        async def bring_early(self, pin: str, image: str, ends: tuple[NodeName, NodeName]) -> None:
            del pin, image
            self.words.update(dict.fromkeys(ends, "away"))
            self.stop_serving()
            raise Unavailable("n1 ended the transfer")

    assert Deposed(running(DB), n2="has").fetch(new(DB, BUILT)) == [("n1", "not connected", False)]
