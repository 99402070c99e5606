"""How one task is asked for its health."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import pytest

from agent.probing import Prober
from agent.runtime.base import RuntimeFailure, without_room
from agent.runtime.fake import FakeRuntime
from orb.ids import Millis, TaskId
from orb.spec import Healthcheck
from tests.agent.builders import an_assignment
from tests.manifest.loading import loaded
from tests.virtual_time import LoopClock, run

CHECK = Healthcheck(
    test=("CMD", "ask"), interval_ms=Millis(1_000), retries=3, start_period_ms=Millis(60_000)
)


class SetClock(LoopClock):
    """Somebody sets it."""

    ahead_ms = 0

    def now(self) -> Millis:
        return Millis(super().now() + self.ahead_ms)


@pytest.mark.parametrize("hours", [-1, 0, 1])
def test_a_clock_that_is_set_changes_nothing_of_how_long_a_start_may_take(hours: int) -> None:
    async def main() -> None:
        clock = SetClock()
        runtime = FakeRuntime(clock)
        started = await runtime.start(an_assignment(1, "fake/unhealthy"))
        prober = Prober(runtime, clock, TaskId(1), ready=False)
        prober.begin(started.started_at)
        asking = asyncio.ensure_future(prober.until_dead(CHECK, lambda: None))
        clock.ahead_ms = hours * 3_600_000
        await asyncio.sleep(59)
        prober.begin(started.started_at)  # it is watched anew
        assert prober.health.failures == 0
        await asyncio.sleep(6)
        assert asking.done()

    run(main())


class Elsewhere(FakeRuntime):
    """Its tasks are well, and for a while they listen where nobody connects."""

    closed = 3

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        if test[0] != "TCP":
            return True, f"{task} answers within {timeout_ms} ms"
        self.closed -= 1
        return self.closed < 0, "it listens on port 8080"


def test_a_task_that_is_well_but_listens_elsewhere_says_so() -> None:
    async def main() -> None:
        clock = LoopClock()
        prober = Prober(Elsewhere(clock), clock, TaskId(1), ready=False)
        prober.port = 3000
        said: list[tuple[bool, str]] = []
        tell = partial(lambda: said.append((prober.health.ready, prober.remark)))
        asking = asyncio.ensure_future(prober.until_dead(CHECK, tell))
        await asyncio.sleep(5.5)
        asking.cancel()
        assert said == [(True, "it listens on port 8080")] * 3 + [(True, "")] * 3

    run(main())


def test_a_port_that_opens_after_the_first_probe_is_seen_before_the_next_one() -> None:
    async def main() -> None:
        clock = LoopClock()
        prober = Prober(Elsewhere(clock), clock, TaskId(1), ready=False)
        prober.port = 3000
        said: list[str] = []
        check = replace(CHECK, interval_ms=Millis(60_000))
        asking = asyncio.ensure_future(prober.until_dead(check, lambda: said.append(prober.remark)))
        await asyncio.sleep(30)
        asking.cancel()
        assert said == ["it listens on port 8080", ""]

    run(main())


class StartsTwice(FakeRuntime):
    """Its own client reaches it at once, and others only later."""

    opens_at = 0.0

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        is_open = self._clock.monotonic() >= self.opens_at
        return test[0] != "TCP" or is_open, f"{task}: {timeout_ms} ms"


@pytest.mark.parametrize(
    ("known_by", "opens_at", "ready_at"),
    [
        *[("port", 0, 0), ("port", 4, 5), ("port", 90, 30)],
        *[("", 0, 0), ("", 4, 5), ("", 90, 10)],
        *[("volume", 0, 0), ("volume", 15, 15), ("volume", 90, 30)],
    ],
)
def test_a_new_database_is_not_ready_before_docker_would_ask_unless_its_port_is_open(
    known_by: str,
    opens_at: int,
    ready_at: int,
) -> None:
    """It answers its own client while it creates its data, and then starts again."""

    async def main() -> None:
        clock = LoopClock()
        runtime = StartsTwice(clock)
        runtime.opens_at = clock.monotonic() + opens_at
        started = await runtime.start(an_assignment(1, "fake/well"))
        prober = Prober(runtime, clock, TaskId(1), ready=False)
        prober.port = 5432 if known_by == "port" else None
        prober.is_database = known_by == "volume"
        prober.begin(started.started_at, image_port=5432)
        check = replace(CHECK, interval_ms=Millis(30_000), start_interval_ms=Millis(1_000))
        asking = asyncio.ensure_future(prober.until_dead(check, lambda: None))
        seconds = 0
        while not prober.health.ready:
            await asyncio.sleep(1)
            seconds += 1
        assert ready_at <= seconds <= ready_at + 2
        asking.cancel()

    run(main())


class Loading(FakeRuntime):
    """Its tasks accept connections, but do not answer yet."""

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        await self._clock.sleep(timeout_ms / 1_000)
        return False, f"{task}: no answer to {test}"


@pytest.mark.parametrize(
    ("interval", "timeout", "start_period", "by_docker"),
    [(30, 30, 0, 180), (30, 10, 0, 120), (5, 30, 0, 105), (30, 30, 41, 250)],
)
def test_a_start_with_slow_probes_has_as_much_time_as_under_docker(
    interval: int, timeout: int, start_period: int, by_docker: int
) -> None:
    async def main() -> None:
        clock = LoopClock()
        prober = Prober(Loading(clock), clock, TaskId(1), ready=False)
        prober.begin(clock.now())
        check = replace(
            CHECK,
            interval_ms=Millis(interval * 1_000),
            timeout_ms=Millis(timeout * 1_000),
            start_period_ms=Millis(start_period * 1_000),
        )
        began = clock.monotonic()
        await prober.until_dead(check, lambda: None)
        assert by_docker <= clock.monotonic() - began <= by_docker + timeout + 5

    run(main())


class Full(FakeRuntime):
    """Its machine has no room for the start of a health test."""

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        del task, test, timeout_ms
        raise without_room(RuntimeFailure("no room", temporary=True))


@pytest.mark.parametrize(
    ("ready", "after"),
    [(True, (True, False, "its health is unknown: no room")), (False, (False, True, ""))],
)
def test_a_full_disk_of_the_node_only_ends_a_task_that_was_never_ready(
    *, ready: bool, after: tuple[bool, bool, str]
) -> None:
    async def main() -> tuple[bool, bool, str]:
        clock = LoopClock()
        prober = Prober(Full(clock), clock, TaskId(1), ready=ready)
        prober.begin(clock.now())
        asking = asyncio.ensure_future(prober.until_dead(CHECK, lambda: None))
        await asyncio.sleep(100)
        asking.cancel()
        return prober.health.ready, prober.is_given_up, prober.remark

    assert run(main()) == after


class Starting(FakeRuntime):
    """Its task listens and is well after three seconds. It notes when the command runs."""

    def __init__(self, clock: LoopClock) -> None:
        super().__init__(clock)
        self.began, self.asked = asyncio.get_running_loop().time(), []

    async def probe(self, _task, test, _timeout_ms):
        age = round(asyncio.get_running_loop().time() - self.began, 1)
        self.asked += [] if test[0] == "TCP" else [age]
        return age >= 3, "not yet"


@pytest.mark.parametrize(
    ("times", "ports", "first"),
    [
        ({}, {}, 0),
        ({}, {"port": 80}, 3.1),
        ({}, {"image_port": 80}, 3.1),
        ({"interval_ms": 1_000}, {"port": 80}, 1.5),
        ({"start_period_ms": 60_000, "start_interval_ms": 20_000}, {"port": 80}, 3.1),
        ({"start_period_ms": 60_000, "start_interval_ms": 20_000}, {}, 20),
        ({"start_interval_ms": 20_000}, {}, 0),
    ],
)
def test_a_command_that_may_disturb_a_start_does_not_run_early(times, ports, first) -> None:
    async def main() -> None:
        clock = LoopClock()
        runtime = Starting(clock)
        prober = Prober(runtime, clock, TaskId(1), ready=False)
        prober.port = ports.get("port")
        prober.begin(clock.now(), ports.get("image_port"))
        check = Healthcheck(test=("CMD", "ask"), **times)
        asking = asyncio.ensure_future(prober.until_dead(check, lambda: None))
        await asyncio.sleep(30)
        asking.cancel()
        assert (runtime.asked[0], prober.health.ready) == (first, True)

    run(main())


class Closed(Starting):
    """Its task never listens, but the command ends with 0."""

    async def probe(self, task, test, timeout_ms):
        await super().probe(task, test, timeout_ms)
        return test[0] != "TCP", "refused"


KILLING = {"test": ("CMD-SHELL", "ask || kill 1")}
SLOWED = {"interval_ms": 5_000, "start_period_ms": 60_000, "start_interval_ms": 30_000}


@pytest.mark.parametrize(
    ("kind", "check", "ports", "asked_and_ready"),
    [
        (Starting, KILLING, {"port": 80}, (3, 3)),
        (Starting, KILLING, {}, (31, 31)),
        (Starting, KILLING | {"interval_ms": 3_600_000}, {}, (241, 241)),
        (Closed, KILLING, {"port": 80}, (31, 61)),
        (Closed, KILLING, {"image_port": 80}, (31, 61)),
        (Closed, KILLING | {"interval_ms": 300_000}, {"port": 80}, (301, 541)),
        (Closed, {}, {"image_port": 80}, (11, 11)),
        (Closed, SLOWED, {"port": 80}, (31, 31)),
    ],
)
def test_a_closed_port_delays_a_check_until_docker_would_ask(kind, check, ports, asked_and_ready):
    async def main():
        clock = LoopClock()
        runtime, loop = kind(clock), asyncio.get_running_loop()
        prober, ready_at = Prober(runtime, clock, TaskId(1), ready=False), []
        prober.port = ports.get("port")
        prober.begin(clock.now(), ports.get("image_port"))

        def tell():
            ready_at.extend([loop.time() - runtime.began] * prober.health.ready)

        declared = Healthcheck(**{"test": ("CMD", "ask"), **check})
        asking = asyncio.ensure_future(prober.until_dead(declared, tell))
        await asyncio.sleep(600)
        asking.cancel()
        return int(runtime.asked[0]), int(ready_at[0])

    assert run(main()) == asked_and_ready


@pytest.mark.parametrize(
    ("line", "kills"),
    [
        ("ask || kill 1", True),
        ("ask || /bin/pkill -9 app", True),
        ("ask || sh -c 'kill -s 15 -1'", True),
        ("[ ! -f alive ] && killall app || exit 0", True),
        ("ask || exit 1; kill -HUP 1", False),
        ("kill -0 1 || pkill -0 app || kill -s 0 1 || kill -s SIGUSR1 1", False),
        ("killall -q -0 a && pkill -f --signal 0 a && kill -n 0 1", False),
        ("pkill -f -9 app-0", True),
        ("ask /skill /kill/ready --no-kill kill-switch", False),
    ],
)
def test_a_check_that_kills_gets_a_warning(tmp_path, line, kills):
    found = loaded(tmp_path, f'services: {{web: {{image: i, healthcheck: {{test: "{line}"}}}}}}')
    said = "this check kills, and Orb runs it as soon as the port is open: it can end every start"
    assert [one.message for one in found.warnings] == [said] * kills
