"""Agents leave an overloaded leader time to work."""

import asyncio
from collections import Counter
from dataclasses import replace
from itertools import pairwise
from random import Random

import pytest

from agent.cluster import accept
from agent.heartbeats import Heartbeats
from agent.link import LinkBroken
from agent.patience import Patience
from agent.session import Session
from orb.v1 import agent_pb2 as pb
from tests.agent.test_session import Bench, whole, with_bench
from tests.virtual_time import run

LEADER, FOLLOWERS = "a:1", ("b:1", "c:1")


@pytest.mark.parametrize("followers", [(), FOLLOWERS], ids=["one server", "three servers"])
def test_all_get_a_session_although_the_queue_is_far_longer_than_the_first_timeout(followers):
    """The leader takes one call in two seconds, in order, and an abandoned one costs a quarter."""

    async def main():
        calls, sessions = asyncio.Queue(), []
        for number in range(50):
            bench = Bench(LEADER, *followers)
            bench.servers.answers = dict.fromkeys(followers, LinkBroken("not I", leader=LEADER))

            def dial(address, servers=bench.servers):
                link = servers.dial(address)
                if address == LEADER:
                    calls.put_nowait(link)
                return link

            parts = replace(bench.session._parts, dial=dial, chance=Random(number))
            sessions.append(Session(parts))

        async def lead():
            while True:
                link = await calls.get()
                await asyncio.sleep(0.5 if link.closed else 2)
                link.say(whole())

        running = [asyncio.ensure_future(one) for one in (lead(), *(s.run() for s in sessions))]
        await asyncio.sleep(400)
        found = Counter(session.server for session in sessions)
        for one in running:
            one.cancel()
        await asyncio.gather(*running, return_exceptions=True)
        return found

    assert run(main()) == {LEADER: 50}


def test_only_the_server_that_others_name_gets_more_time():
    patience, limits = Patience(), []
    for leader in (LEADER, LEADER, LEADER, "b:1", LEADER):
        patience.failed(leader)
        limits.append((patience.seconds_for(leader), patience.seconds_for("c:1")))
        patience.timed_out(leader)
    assert limits == [(5, 5), (20, 5), (80, 5), (5, 5), (160, 5)]
    patience.failed()
    assert patience.seconds_for(LEADER) == 5, "nobody has named it since its last timeout"
    patience.failed(LEADER)
    patience.succeeded()
    assert patience.seconds_for(LEADER) == 5


@pytest.mark.parametrize(
    ("asked_ms", "beats"), [(0, 40), (1_000, 40), (4_000, 10), (8_000, 5), (2**31 - 1, 5), (-5, 40)]
)
def test_the_leader_decides_how_many_heartbeats_it_gets(asked_ms, beats):
    async def story(bench):
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(heartbeat_ms=asked_ms)))
        bench.link.say(whole())
        await asyncio.sleep(10.5)
        bench.link.call.sent.clear()
        await asyncio.sleep(40)
        assert bench.link.kinds() == ["heartbeat"] * beats
        bench.link.say(LinkBroken("gone"))
        await asyncio.sleep(1)
        bench.link.say(whole())  # an older server
        await asyncio.sleep(9.5)
        assert bench.link.kinds() == ["hello", *["heartbeat"] * 10]

    with_bench(story)


@pytest.mark.parametrize("seed", range(20))
def test_no_gap_is_longer_than_the_longest_time_that_was_asked_for_during_it(seed):
    chance = Random(seed)
    heartbeats, every, asked, beats = Heartbeats(chance), 1, [], []
    for second in range(500):
        if chance.random() < 0.2:
            every = chance.choice([1, 2, 4, 8])
            heartbeats.ask(every * 1_000)
        asked.append(every)
        beats += [second] * heartbeats.is_due()
    assert [(a, b) for a, b in pairwise(beats) if b - a > max(asked[a : b + 1])] == []


def test_agents_that_are_told_together_spread_over_all_seconds():
    agents = [Heartbeats(Random(number)) for number in range(800)]
    for every in (2_000, 4_000, 8_000):
        for agent in agents:
            agent.ask(every)
    counts = [sum(agent.is_due() for agent in agents) for _ in range(8)]
    assert (sum(counts), max(counts) < 130) == (800, True)


@pytest.mark.parametrize("outage_s", range(60, 300, 20))
def test_a_former_leader_that_hangs_does_not_keep_agents_from_a_new_one(outage_s):
    """The second server is off for a while, so the third knows no leader."""

    async def story(bench):
        answers = bench.servers.answers
        answers |= dict.fromkeys(FOLLOWERS, LinkBroken("not I", leader=LEADER))
        await asyncio.sleep(25)
        answers |= {"b:1": LinkBroken("off", refused=True), "c:1": LinkBroken("no leader")}
        await asyncio.sleep(outage_s)
        answers |= {"b:1": whole(), "c:1": LinkBroken("not I", leader="b:1")}
        await asyncio.sleep(15)
        assert bench.session.server == "b:1"

    with_bench(story, LEADER, *FOLLOWERS)


def test_the_leader_gets_more_time_only_while_it_is_still_named():
    patience, limits = Patience(), []
    for named in ((LEADER,), (LEADER, ""), ("",), (LEADER,)):
        for leader in named:
            patience.failed(leader)
        limits.append(patience.seconds_for(LEADER))
        patience.timed_out(LEADER)
    assert limits == [5, 20, 5, 160]


@pytest.mark.parametrize("cluster", ["own", "other"])
def test_the_first_timeout_is_short_again_after_any_answer(cluster):
    async def story(bench):
        patience = bench.session._patience
        accept(bench.cluster, "own", [])
        await asyncio.sleep(8)
        limits = [patience.seconds_for(LEADER)]
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(cluster=cluster)))
        await asyncio.sleep(0.01)
        assert [*limits, patience.seconds_for(LEADER)] == [10, 5]

    with_bench(story)


@pytest.mark.parametrize(("asked", "limit_s"), [(0, 5), (-1, 5), (4, 20), (2**31 - 1, 160)])
@pytest.mark.parametrize("others", [(), FOLLOWERS], ids=["one server", "three servers"])
def test_the_next_leader_gets_the_time_that_the_last_one_has_asked_for(asked, limit_s, others):
    async def story(bench):
        welcome = pb.Welcome(patience=asked, servers=[LEADER, *others])
        bench.link.say(pb.ServerMessage(welcome=welcome))
        bench.link.say(LinkBroken("gone", leader=others[0] if others else ""))
        await asyncio.sleep(1)
        attempt = bench.link
        await asyncio.sleep(limit_s - 2)
        assert not attempt.closed
        await asyncio.sleep(2)
        assert attempt.closed

    with_bench(story, LEADER)


@pytest.mark.parametrize("has_led", [False, True])
def test_a_follower_that_hangs_gets_no_more_time_in_a_large_cluster(has_led):
    """A calm leader takes the node for down after 15 s, whatever the size of its cluster."""
    patience = Patience()
    patience.failed("b:1" if has_led else LEADER)
    patience.succeeded()
    patience.factor = 8
    patience.failed()
    assert patience.seconds_for("b:1") == 5


def test_a_removed_server_does_not_get_the_time_of_the_only_one():
    """The agent's configuration still names it, and its machine is off."""

    async def story(bench):
        welcome = pb.Welcome(patience=4, servers=[LEADER])
        bench.servers.answers[LEADER] = pb.ServerMessage(welcome=welcome)
        await asyncio.sleep(30)
        assert bench.session.server == LEADER
        bench.link.say(LinkBroken("reset"))
        await asyncio.sleep(10)
        assert bench.session.server == LEADER

    with_bench(story, LEADER, "removed:1")


@pytest.mark.parametrize("others", [(), FOLLOWERS], ids=["one server", "three servers"])
def test_a_handshake_that_hangs_is_given_up_before_the_node_is_down(others):
    async def story(bench):
        welcome = pb.Welcome(patience=4, servers=[LEADER, *others])
        bench.servers.answers = dict.fromkeys(others, LinkBroken("not I", leader=LEADER))
        bench.link.say(pb.ServerMessage(welcome=welcome))
        bench.link.say(LinkBroken("reset"))
        await asyncio.sleep(2)
        assert (bench.link.address, bench.link.closed) == (LEADER, False)
        bench.link.connected = False
        bench.servers.answers[LEADER] = whole()
        await asyncio.sleep(10)
        assert bench.session.server == LEADER

    with_bench(story, LEADER)


def test_a_slow_handshake_gets_more_time_at_the_next_attempt():
    async def main():
        patience, limits, now = Patience(), [], asyncio.get_running_loop().time
        patience.factor = 4
        for _ in range(2):
            patience.failed(LEADER)
            begun = now()
            with pytest.raises(TimeoutError):
                async with patience.limit(LEADER, lambda: False):
                    await asyncio.Event().wait()
            limits.append(round(now() - begun))
            patience.timed_out(LEADER)
        return limits

    assert run(main()) == [5, 20]


def test_the_only_server_gets_its_time_also_at_the_address_that_it_names():
    async def story(bench):
        bench.link.say(pb.ServerMessage(welcome=pb.Welcome(patience=4, servers=[LEADER])))
        bench.link.say(LinkBroken("it restarts"))
        await asyncio.sleep(19)
        assert bench.servers.dialled == ["alias:1", LEADER]

    with_bench(story, "alias:1")
