"""Slow writes neither keep routes from healthy proxies, nor are those proxies blamed for them."""

import asyncio
import sys
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock, Mock

import pytest

from controlplane.dispatcher.service import _SessionStream, _write
from orb.errors import Unavailable
from orb.routes import Seen
from orb.v1 import agent_pb2 as pb
from tests.dispatcher.test_dispatcher import Scene
from tests.factories import a_node, a_state_with
from tests.virtual_time import run


class Proxies:
    """Connected proxies in a cluster of so many *nodes*; *write_s* has the speed of each."""

    def __init__(self, nodes, write_s):
        made = (a_node(f"n{at}") for at in range(nodes))
        made = (replace(one, facts=replace(one.facts, proxy="builtin")) for one in made)
        self.state = a_state_with(*made)
        self.write_s = {f"n{at}": seconds for at, seconds in enumerate(write_s)}
        self.mute, self.got, self.late, self.start = set(), {}, {}, None

    async def _write(self, traffic, node, message):
        if self.start is not None:
            await asyncio.sleep(self.write_s[node])
            self.got[node] = asyncio.get_running_loop().time() - self.start
        if message.HasField("routes") and (self.start is None or node not in self.mute):
            version = message.routes.version
            traffic.seen(node, Seen(version=version, settled=version))

    async def get_new_routes(self):
        """Note after how many seconds each has got them, or was found late."""
        dispatcher = Scene(self.state).dispatcher
        state, traffic = self.state, dispatcher.traffic
        work = [traffic.run()]
        for node in self.write_s:
            session = await dispatcher.enter(state.nodes[node].facts, [], "")
            context = Mock(write=partial(self._write, traffic, node))
            work.append(_SessionStream(dispatcher, session).speak(context))
        running = asyncio.gather(*work, return_exceptions=True)
        await asyncio.sleep(1)
        self.start = asyncio.get_running_loop().time()
        state.routes_forgotten_at = state.index = state.index + 1
        traffic.state_changed()
        for second in range(1, 30):
            await asyncio.sleep(1)
            traffic.sweep()
            late = (node for node, one in traffic.handover.proxies.items() if one.late)
            self.late = dict.fromkeys(late, second) | self.late
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


@pytest.mark.parametrize(("nodes", "gone"), [(60, 20), (300, 120)])
def test_a_zone_that_vanishes_does_not_delay_the_routes_of_the_others(nodes, gone):
    proxies = Proxies(nodes, [60] * gone + [0] * (nodes - gone))
    run(proxies.get_new_routes())
    assert len(proxies.got) == nodes - gone
    assert max(proxies.got.values()) < 1


def test_the_time_of_proxies_begins_when_the_leader_has_sent_the_routes():
    proxies = Proxies(5_000, [1.5] * 200)
    proxies.mute = {"n0"}
    run(proxies.get_new_routes())
    assert max(proxies.got.values()) == pytest.approx(15)
    assert proxies.late == {"n0": pytest.approx(25, abs=1)}


@pytest.mark.parametrize("is_serialized", [False, True])
def test_a_large_message_gets_time_for_its_transfer(is_serialized):
    large = pb.ServerMessage(contents=pb.Contents(contents=[bytes(500 * 1024)]))
    message = large.SerializeToString() if is_serialized else large
    run(_write(Mock(write=lambda _: asyncio.sleep(40)), message))
    with pytest.raises(Unavailable, match="the agent took no message for 41 s"):
        run(_write(Mock(write=lambda _: asyncio.sleep(42)), message))


@pytest.mark.parametrize(
    ("size", "after_s", "version", "receivers"),
    [(500_000, 29, 0, ["n1"]), (500_000, 200, 0, ["n1"]), (500_000, 1, 1, []), (9, 0, 0, ["n1"])],
)
def test_the_leader_learns_of_assignments_on_their_way(size, after_s, version, receivers):
    async def heartbeats():
        await asyncio.sleep(after_s)
        yield pb.AgentMessage(heartbeat=pb.Heartbeat(version=version))

    async def story():
        dispatcher = Scene(a_state_with(node := a_node("n1"))).dispatcher
        session = await dispatcher.enter(node.facts, [], "")
        session.command(pb.ServerMessage(contents=pb.Contents(contents=[bytes(size)])))
        stream = _SessionStream(dispatcher, session)
        await stream._send_news(AsyncMock())
        await stream.listen(heartbeats(), [])
        return dispatcher._leader.receivers

    assert run(story()) == receivers


def test_a_waiting_session_does_not_keep_its_last_message():
    written, unused = [], [object()]

    async def write(message):
        written.append(message)

    async def references():
        dispatcher = Scene(a_state_with(node := a_node("n1"))).dispatcher
        session = await dispatcher.enter(node.facts, [], "")
        speaking = _SessionStream(dispatcher, session).speak(Mock(write=write))
        ended, _ = await asyncio.wait([asyncio.ensure_future(speaking)], timeout=1)
        assert not ended
        return sys.getrefcount(written[-1]) - sys.getrefcount(unused[-1])

    assert run(references()) == 0  # messages allow no weak references
