"""Plans whose caller has gone away, and plans during an upgrade."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import pytest

from controlplane.api.checks import as_understood
from controlplane.api.look import Look
from controlplane.api.plan import PLANS_AT_ONCE, Plans
from controlplane.state.commands import ApplyApp
from controlplane.state.tables import State
from orb.cluster import PlanView
from orb.errors import OrbError
from orb.spec import Healthcheck
from orb.v1 import control_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from tests.api.looks import a_look
from tests.factories import a_node, a_service_spec, a_state_with, an_app_spec

REQUEST = pb.PlanRequest(apply=pb.ApplyRequest(spec=to_message(an_app_spec(), types_pb2.AppSpec)))


class Cluster:
    """Counts the plans that have got their turn."""

    looks = 0

    async def look(self, *, stale: bool) -> Look:
        assert not stale
        self.looks += 1
        return a_look(a_state_with(a_node("n1")))


class Threads(ThreadPoolExecutor):
    """Holds each simulation until `go` is set."""

    def __init__(self) -> None:
        super().__init__()
        self.go = threading.Event()
        self.begun = asyncio.Semaphore(0)
        self.simulations: list[Future[Any]] = []

    def submit(self, work: Callable[..., Any], /, *given: Any, **named: Any) -> Future[Any]:
        if "_rehearse" not in repr(work):
            return super().submit(work, *given, **named)
        self.begun.release()
        self.simulations.append(super().submit(lambda: self.go.wait() and work(*given, **named)))
        return self.simulations[-1]


async def test_a_cancelled_plan_keeps_its_turn_until_its_simulation_has_ended() -> None:
    cluster, threads = Cluster(), Threads()
    asyncio.get_running_loop().set_default_executor(threads)
    plans = Plans(cluster)
    cancelled = [asyncio.ensure_future(plans.plan(REQUEST)) for _ in range(PLANS_AT_ONCE)]
    for _ in cancelled:
        await threads.begun.acquire()
    for one in cancelled:
        one.cancel()
    waiting = asyncio.ensure_future(plans.plan(REQUEST))
    for _ in range(20):
        await asyncio.sleep(0)
    begun = cluster.looks
    threads.go.set()
    await waiting
    await asyncio.wait(cancelled)
    assert (begun, cluster.looks) == (PLANS_AT_ONCE, PLANS_AT_ONCE + 1)


async def test_only_the_simulation_of_a_cancelled_plan_ends_early() -> None:
    threads, plans = Threads(), Plans(Cluster())
    asyncio.get_running_loop().set_default_executor(threads)
    whole = asyncio.ensure_future(plans.plan(REQUEST))
    await threads.begun.acquire()
    cancelled = asyncio.ensure_future(plans.plan(REQUEST))
    await threads.begun.acquire()

    cancelled.cancel()
    await asyncio.sleep(0)
    threads.go.set()
    await asyncio.wait([whole, cancelled])

    cut = "the simulation of this release stopped early: it takes too many steps"
    assert [one.result().notes for one in threads.simulations] == [(), (cut,)]


async def test_checks_need_no_turn_and_no_simulation() -> None:
    threads, plans = Threads(), Plans(Cluster())
    asyncio.get_running_loop().set_default_executor(threads)
    long = [asyncio.ensure_future(plans.plan(REQUEST)) for _ in range(PLANS_AT_ONCE)]
    for _ in long:
        await threads.begun.acquire()

    checks = asyncio.ensure_future(
        plans.plan(pb.PlanRequest(apply=REQUEST.apply, checks_only=True))
    )
    await asyncio.sleep(0)
    found = checks.done() and checks.result().plan
    threads.go.set()
    await asyncio.wait([*long, checks])

    expected = PlanView(environment="default", app="shop", release=0, changed=True)
    assert found == to_message(expected, types_pb2.PlanView)


async def test_checks_raise_the_refusal_of_the_whole_plan() -> None:
    plans, errors = Plans(Cluster()), []
    outdated = pb.ApplyRequest(spec=REQUEST.apply.spec, expected_release=7)
    for checks_only in (False, True):
        with pytest.raises(OrbError) as raised:
            await plans.plan(pb.PlanRequest(apply=outdated, checks_only=checks_only))
        errors.append((raised.type, raised.value.message))
    assert errors[0] == errors[1]


def test_manifests_of_the_first_release_are_understood_beside_its_servers() -> None:
    """`stop_signal: SIGTERM`, and a `healthcheck` without `test`."""
    plain = a_service_spec()
    task = replace(
        plain.task,
        container=replace(plain.task.container, sigterm_set=True),
        healthcheck_times=Healthcheck(test=()),
    )
    asked, stored = (
        ApplyApp(environment="default", spec=an_app_spec(one))
        for one in (replace(plain, task=task), plain)
    )
    assert as_understood(a_look(State(rules=1, words=frozenset())), asked) == stored
    assert as_understood(a_look(State()), asked) == asked
