"""The dispatcher of an overloaded leader sends less, and waits longer for agents."""

import asyncio
from itertools import pairwise
from unittest.mock import AsyncMock, Mock

import pytest

from controlplane.dispatcher import mesh_sender, traffic
from controlplane.dispatcher.service import _SessionStream
from controlplane.dispatcher.spare_time import until_spare_time
from controlplane.dispatcher.turns import Turns
from controlplane.dispatcher.welcome import Welcome
from orb.errors import Denied, Unavailable
from tests.dispatcher.test_dispatcher import Scene
from tests.dispatcher.test_mesh_sender import Fleet
from tests.dispatcher.test_route_pauses import SlowSessions, a_scene
from tests.dispatcher.test_twins import CLONE, FIRST, connect
from tests.dispatcher.test_unknown_tasks import CONNECTS, started
from tests.factories import a_node, a_state_with, some_facts
from tests.reconcilers.test_kept_databases import a_database, without_agent
from tests.virtual_time import run


class BusyClock:
    """Timers are 0.1 s late until the given time."""

    def __init__(self, until):
        self.seconds, self.until = 0.0, until

    def monotonic(self):
        return self.seconds

    async def sleep(self, seconds):
        self.seconds += 0.1 if self.seconds < self.until else seconds


@pytest.mark.parametrize(
    ("nodes", "busy_s", "waited_s"), [(100, 9, 0), (101, 0, 0.01), (101, 0.45, 0.51), (101, 9, 1)]
)
def test_a_large_cluster_waits_for_spare_time_but_not_for_ever(nodes, busy_s, waited_s):
    clock = BusyClock(busy_s)
    run(until_spare_time(clock, nodes, 0.95))
    assert clock.seconds == pytest.approx(waited_s)


def test_routes_and_container_network_wait_for_spare_time(monkeypatch):
    wait = AsyncMock(side_effect=asyncio.CancelledError)
    for module in (traffic, mesh_sender):
        monkeypatch.setattr(module, "until_spare_time", wait)
    clock, fleet = Mock(monotonic=lambda: 0.0, sleep=AsyncMock()), Fleet(3)
    routes = traffic.Traffic(a_scene(), clock, SlowSessions(1_000, 0), lambda _: None)
    routes.state_changed()
    sender = mesh_sender.MeshSender(fleet.mesh, fleet.state, fleet.sessions, clock)
    for loop in (routes._follow, lambda: sender.run(routes.turns)):
        with pytest.raises(asyncio.CancelledError):
            run(loop())
    assert [call.args[1:] for call in wait.await_args_list] == [(1_000, pytest.approx(2.7)), (3, 1)]


def test_agents_do_not_queue_at_the_lock_once_the_term_has_begun():
    async def story():
        scene = Scene()
        await scene.dispatcher.enter(some_facts("n1"), [])
        async with scene.dispatcher._beginning, asyncio.timeout(1):
            return (await scene.dispatcher.enter(some_facts("n2"), [])).node

    assert run(story()) == "n2"


def test_agents_learn_the_pace_and_their_sessions_last_longer():
    async def story(dispatcher):
        def asked(session):
            messages = session.messages(dispatcher.state, dispatcher.encoder)
            return [one.welcome.heartbeat_ms for one in messages if one.HasField("welcome")]

        first = await dispatcher.enter(some_facts("n1"), [], "")
        assert asked(first) == [1_000]
        first.wake.clear()
        dispatcher.pace.begin(1_000)
        assert asked(await dispatcher.enter(some_facts("n2"), [], "")) == [4_000]
        await asyncio.sleep(39.5)
        assert (first.wake.is_set(), asked(first), first.ended) == (True, [4_000], None)
        assert dispatcher.traffic.handover._acknowledge_ms == 40_000
        await asyncio.sleep(2)
        assert first.ended.message == "nothing heard for 40 s"

    async def main():
        scene = Scene()
        await scene.play(story(scene.dispatcher))

    run(main())


def test_a_clone_does_not_take_the_name_between_two_slow_heartbeats():
    async def story():
        scene = Scene()
        scene.dispatcher.pace.begin(5_000)
        await connect(scene, FIRST)
        await asyncio.sleep(8)
        with pytest.raises(Denied, match="another machine is n1"):
            await connect(scene, CLONE)

    run(story())


def test_few_sessions_send_in_each_turn_and_a_cancelled_one_takes_no_place():
    async def story():
        turns, sent, counts = Turns(), [], []

        async def send(number):
            await turns.take()
            sent.append(number)

        senders = [asyncio.ensure_future(send(number)) for number in range(100)]
        for _ in range(12):
            await asyncio.sleep(0)
            senders[50].cancel()
            counts.append(len(sent))
        await turns.take()
        return sent, sorted(set(counts))

    assert run(story()) == ([*range(50), *range(51, 100)], [*range(10, 100, 10), 99])


def test_a_clone_is_listed_although_it_calls_more_often_than_the_first_machine_is_heard():
    async def story():
        scene, listed = Scene(), []
        scene.dispatcher.pace.begin(5_000)
        first = await connect(scene, FIRST)
        for second in range(1, 25):
            await asyncio.sleep(1)
            if second % 8 == 0:
                scene.dispatcher.heard(first, None)
            if second % 4 == 1:
                with pytest.raises(Denied):
                    await connect(scene, CLONE)
            listed.append(bool(scene.dispatcher.names.twins))
        return listed

    assert run(story()) == [False] * 7 + [True] * 17


def test_a_database_counts_as_running_while_the_answers_of_witnesses_wait_to_be_read():
    """The brake, which also keeps it, comes only after 24 s."""
    cluster = without_agent(a_database())
    tasks = set(cluster.state.tasks_on_node["n1"])

    async def story():
        dispatcher, found = Scene(cluster.state).dispatcher, []
        dispatcher.pace.begin(5_000)
        await dispatcher.enter(some_facts("n2"), [], "")
        dispatcher.witnesses.ask()
        dispatcher.witnesses.heard("n2", tasks)
        for seconds in (119, 2):
            await asyncio.sleep(seconds)
            found.append(dispatcher.witnesses.reached())
        return found

    assert run(story()) == [tasks, set()]


def test_after_a_recovery_data_waits_longer_for_agents_that_queue(tmp_path):
    async def story():
        async with started(tmp_path) as dispatcher:
            dispatcher.pace.begin(1_000)
            for node in ("n1", "n2"):
                await dispatcher.enter(some_facts(node), [], "")
            found = []
            for seconds in (59, 2):
                await asyncio.sleep(seconds)
                found.append(dispatcher.unknown.why_data_waits())
            return found

    assert run(story()) == [CONNECTS, ""]


@pytest.mark.parametrize(("nodes", "waited_s"), [(3, 10), (1_000, 40)])
def test_a_slow_leader_waits_longer_until_a_message_is_taken(nodes, waited_s):
    async def story():
        dispatcher = Scene().dispatcher
        dispatcher.pace.begin(nodes)
        stream = _SessionStream(dispatcher, await dispatcher.enter(some_facts("n1"), [], ""))
        await stream.speak(Mock(write=lambda _: asyncio.Event().wait()))

    with pytest.raises(Unavailable, match=f"the agent took no message for {waited_s} s"):
        run(story())


def test_sessions_that_are_woken_together_take_turns():
    async def story():
        dispatcher, written, counts = Scene().dispatcher, [], set()
        context = Mock(write=AsyncMock(side_effect=written.append))
        sessions = [await dispatcher.enter(some_facts(f"n{at}"), [], "") for at in range(100)]
        speakers = [
            asyncio.ensure_future(_SessionStream(dispatcher, one).speak(context))
            for one in sessions
        ]
        await asyncio.sleep(1)
        written.clear()
        dispatcher.sessions.ask_for_heartbeats(2_000)
        for _ in range(30):
            await asyncio.sleep(0)
            counts.add(len(written))
        for one in speakers:
            one.cancel()
        return counts

    counts = sorted({0, *run(story())})
    assert (counts[-1], max(after - before for before, after in pairwise(counts))) == (100, 10)


def test_sessions_whose_writes_end_together_take_turns_with_their_next_message():
    async def story():
        dispatcher, written, counts, done = Scene().dispatcher, [], set(), asyncio.Event()

        async def write(message):
            written.append(message)
            await done.wait()

        sessions = [await dispatcher.enter(some_facts(f"n{at}"), [], "") for at in range(100)]
        speakers = [
            asyncio.ensure_future(_SessionStream(dispatcher, one).speak(Mock(write=write)))
            for one in sessions
        ]
        await asyncio.sleep(1)
        written.clear()
        done.set()
        for _ in range(20):
            await asyncio.sleep(0)
            counts.add(len(written))
        for one in speakers:
            one.cancel()
        return sorted(counts)

    counts = run(story())
    assert counts[-1] == 100
    assert max(after - before for before, after in pairwise([0, *counts])) <= 10


def test_agents_are_asked_for_more_patience_as_the_cluster_grows():
    welcome, told = Welcome(is_expected=True), {}
    for size in (3, 250, 251, 500, 501, 1_001, 4):
        state = a_state_with(*(a_node(f"n{at}") for at in range(size)))
        if welcome.is_due(state):
            told[size] = welcome.message(state).welcome.patience
    assert told == {3: 1, 251: 2, 501: 4, 1_001: 8, 4: 1}
