"""Sessions send only as fast as their writes end, and tasks go before the news for all nodes."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import Mock

import pytest

from controlplane.dispatcher.service import _SessionStream
from controlplane.dispatcher.turns import Turns
from orb.v1 import agent_pb2 as pb
from tests.dispatcher.test_dispatcher import Scene
from tests.factories import a_node, some_facts
from tests.virtual_time import run


@asynccontextmanager
async def connected(count, write_s):
    """Idle sessions in a large cluster, and the second at which each next begins to write."""
    dispatcher, began, now = Scene().dispatcher, {}, asyncio.get_running_loop().time
    dispatcher.state.nodes.update(dict.fromkeys((f"m{at}" for at in range(5_000)), a_node()))
    start = now() + 1

    async def write(node, _):
        if now() >= start:
            began.setdefault(node, round(now() - start))
            await asyncio.sleep(write_s)

    speakers = []
    for at in range(count):
        session = await dispatcher.enter(some_facts(f"n{at}"), [], "")
        context = Mock(write=partial(write, session.node))
        speakers.append(asyncio.ensure_future(_SessionStream(dispatcher, session).speak(context)))
    dispatcher.sessions.wake_those_behind(dispatcher.state)
    await asyncio.sleep(1.01)
    yield dispatcher, began
    for one in speakers:
        one.cancel()


@pytest.mark.parametrize(("write_s", "seconds"), [(1, [0, 1, 2]), (9, [0, 2, 4])])
def test_senders_wait_for_unfinished_writes_but_not_for_slow_agents(write_s, seconds):
    async def story():
        async with connected(60, write_s) as (dispatcher, began):
            dispatcher.sessions.ask_for_heartbeats(2_000)
            await asyncio.sleep(8)
        return Counter(began.values())

    assert run(story()) == dict.fromkeys(seconds, 20)


@pytest.mark.parametrize("is_waiting", [False, True])
@pytest.mark.parametrize("news", ["tasks", "command", "stop"])
def test_news_for_one_node_overtakes_that_for_all(news, is_waiting):
    async def story():
        async with connected(100, 1) as (dispatcher, began):
            sessions, state = dispatcher.sessions, dispatcher.state
            sessions.ask_for_heartbeats(2_000)
            if is_waiting:
                await asyncio.sleep(0.1)
            if news == "tasks":
                state.assigned_at["n99"] = state.index = state.index + 1
                sessions.wake_those_behind(state)
            elif news == "stop":
                sessions.look_again("n99")
            else:
                sessions.tell("n99", pb.ServerMessage(start_logs=pb.StartLogs()))
            await asyncio.sleep(8)
        return began["n99"], began["n98"]

    assert run(story()) == (int(is_waiting), 4)


def test_urgent_senders_do_not_keep_the_others_waiting_for_ever():
    async def story():
        turns, order = Turns(), []

        async def send(letter):
            await turns.take(is_urgent=letter == "u")
            order.append(letter)

        await asyncio.gather(*map(send, "u" * 30 + "oo"))
        return "".join(order)

    assert run(story()) == "u" * 19 + "o" + "u" * 9 + "ouu"


@pytest.mark.parametrize("change", ["servers", "recoveries"])
def test_all_sessions_hear_of_a_change_of_the_cluster(change):
    async def story():
        async with connected(3, 0) as (dispatcher, began):
            owner = dispatcher.sessions if change == "servers" else dispatcher.state
            setattr(owner, change, ("new",))
            dispatcher.sessions.wake_those_behind(dispatcher.state)
            await asyncio.sleep(1)
        return began

    assert run(story()) == {"n0": 0, "n1": 0, "n2": 0}
