"""The only server of a cluster learns from greetings that another cluster counts on it."""

import pytest

from controlplane.raft import wire
from controlplane.raft.claims import CLAIM_LASTS_S, Claims
from controlplane.raft.messages import Hello, Removed, encode
from controlplane.raft.snapshots import MemberRecord
from tests.raft.test_addresses import NEW, OLD, S1, Place, at, running
from tests.raft.test_transport import Contexts, talk, until, until_open
from tests.sharing import free_ports


@pytest.mark.parametrize(
    ("expects", "claimants"),
    [(OLD, ["s2"]), (S1, []), ("", [])],
    ids=["lost folder", "an old copy", "removed, or an older version"],
)
async def test_only_the_greeting_of_another_cluster_is_read(
    contexts: Contexts, expects: str, claimants: list[str]
) -> None:
    (port,) = free_ports(1)
    alone = Place("s1", S1, at(port), contexts["s1"], {"s1": MemberRecord(at(port), votes=True)})
    said = (Hello(NEW, "127.0.0.1:1", expects=expects), Removed(9, 9))
    async with running(alone):
        await until_open(port)
        data = wire.GREETING + b"".join(wire.frame(encode(one)) for one in said)
        assert await talk(port, contexts["s2"][1], data) == b""
    assert (alone.transport.claims.claimants(0.0), alone.heard) == (claimants, [])


async def test_a_claim_ends_when_this_server_joins_that_cluster(contexts: Contexts) -> None:
    port1, port2 = free_ports(2)
    agreed = {"s1": MemberRecord(at(port1), votes=True), "s2": MemberRecord(at(port2), votes=True)}
    new = Place("s1", S1, at(port1), contexts["s1"], {"s1": agreed["s1"]})
    leader = Place("s2", NEW, at(port2), contexts["s2"], agreed)
    leader.transport.folder_of = lambda _name: OLD
    async with running(new, leader):
        await until(lambda: new.transport.claims.claimants(0.0) == ["s2"])
        new.transport.set_peers(agreed)
        await until(lambda: new.transport.greetings.identity("s2") == NEW)
    assert new.transport.claims.claimants(0.0) == []


async def test_the_claim_of_a_former_member_outlasts_a_change_of_the_members(
    contexts: Contexts,
) -> None:
    """Its connection stays open, so it does not greet again."""
    port1, port2 = free_ports(2)
    known = {"s1": MemberRecord(at(port1), votes=True), "s2": MemberRecord(at(port2), votes=True)}
    recovered = Place("s1", S1, at(port1), contexts["s1"], known)
    recovered.transport.has_left = lambda name: name == "s2"
    former = Place("s2", NEW, at(port2), contexts["s2"], known)
    former.transport.folder_of = lambda _name: OLD
    async with running(recovered, former):
        await until(lambda: recovered.transport.claims.claimants(0.0) == ["s2"])
        recovered.transport.set_peers(known)
        assert recovered.transport.claims.claimants(0.0) == ["s2"]


async def test_the_claim_of_a_former_member_ends_when_it_stops(contexts: Contexts) -> None:
    port1, port2 = free_ports(2)
    known = {"s1": MemberRecord(at(port1), votes=True), "s2": MemberRecord(at(port2), votes=True)}
    recovered = Place("s1", S1, at(port1), contexts["s1"], known)
    recovered.transport.has_left = lambda name: name == "s2"
    former = Place("s2", NEW, at(port2), contexts["s2"], known)
    former.transport.folder_of = lambda _name: OLD
    async with running(recovered):
        async with running(former):
            await until(lambda: recovered.transport.claims.claimants(0.0) == ["s2"])
        await until(lambda: recovered.transport.claims.claimants(0.0) == [])


def test_a_claim_ends_when_it_is_withdrawn_or_not_repeated() -> None:
    claims = Claims()
    for peer in ("s2", "s3", "s4"):
        claims.greeted(peer, Hello(NEW, "", expects=OLD), S1, 0.0)
    claims.greeted("s2", Hello(NEW, ""), S1, 1.0)
    claims.heard("s2", 1.0)
    claims.heard("s3", 1.0)
    assert [claims.claimants(now) for now in (1.0, CLAIM_LASTS_S)] == [["s3", "s4"], ["s3"]]
