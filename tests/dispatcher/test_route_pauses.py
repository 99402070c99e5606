"""The leader keeps time for heartbeats between two versions of the routes."""

import asyncio

import pytest

from controlplane.dispatcher.traffic import Traffic
from tests.dispatcher.traffic_scene import a_scene


class SlowSessions:
    """Sessions, and the clock on which their sending takes time."""

    def __init__(self, count, takes):
        self.count, self.takes, self.seconds = count, takes, 0.0
        self.wake, self.pauses = asyncio.Event(), asyncio.Queue()

    def wake_those_without(self, _version):
        self.wake.set()
        return self.count

    async def send(self):
        await self.wake.wait()
        self.seconds += self.takes

    def monotonic(self):
        return self.seconds

    async def sleep(self, seconds):
        self.pauses.put_nowait(seconds)


@pytest.mark.parametrize(
    ("nodes", "takes", "pause"),
    [(1_000, 0.01, 0.3), (1_000, 0.4, 2.0), (10, 60.0, 0.03)],
    ids=["fast", "slow", "a stall in a small cluster"],
)
def test_the_pause_follows_the_time_that_sending_took(nodes, takes, pause):
    async def story():
        sessions = SlowSessions(nodes, takes)
        traffic = Traffic(a_scene(), sessions, sessions, lambda _: None)
        traffic.state_changed()
        async with asyncio.TaskGroup() as group:
            group.create_task(sessions.send())
            following = group.create_task(traffic._follow())
            found = await sessions.pauses.get()
            following.cancel()
        return found

    assert asyncio.run(story()) == pytest.approx(pause)


def test_the_pause_counts_the_sessions_of_all_turns():
    async def story():
        sessions = SlowSessions(1_000, 0.002)
        traffic = Traffic(a_scene(), sessions, sessions, lambda _: None)
        traffic.state_changed()

        async def send():
            await sessions.wake.wait()
            await traffic.turns.take()
            await sessions.send()

        async with asyncio.TaskGroup() as group:
            for _ in range(200):
                group.create_task(send())
            following = group.create_task(traffic._follow())
            found = await sessions.pauses.get()
            following.cancel()
        return found

    assert asyncio.run(story()) == pytest.approx(2.0)
