"""The work for an app whose services are all renamed grows with their number, not its square."""

import cProfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.dispatcher.routes import Routes
from controlplane.reconcilers import decide
from controlplane.state.tables import Task
from controlplane.state.view import View
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, Port, ServiceSpec
from orb.work import BoundPort, Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_task_spec, a_volume, some_resources
from tests.reconcilers.test_joiners import Real

NEEDS = some_resources(cpus=0.01, memory_mib=1)
BOUND = (BoundPort(container=80, host=80, address="10.0.0.1"),)
AFTER_DB = (Dependency(service="db", condition=Condition.HEALTHY),)


def app(prefix: str, count: int, db: str, *, has_volumes: bool) -> Iterator[ServiceSpec]:
    yield a_service_spec("db", replicas=1, image=db)
    for n in range(count):
        ports, mounts = (Port(target=80, published=10_000 + n),), (a_volume(f"v{n}"),)
        task = a_task_spec(needs=NEEDS, ports=ports, mounts=mounts if has_volumes else ())
        yield replace(a_service_spec(f"{prefix}{n}", replicas=1, task=task), depends_on=AFTER_DB)


def starts(task: Task) -> Report | None:
    ready = Report(task=task.id, state=TaskState.RUNNING, ready=True, ports=BOUND)
    return None if task.ready else ready


def calls(work: Callable[[], object]) -> int:
    profile = cProfile.Profile()
    profile.runcall(work)
    return sum(entry.callcount for entry in profile.getstats())


@cache
def costs(count: int, *, has_volumes: bool) -> dict[str, int]:
    """While the renamed services wait for a new database, when that is ready, and after they have
    got yet another name."""
    cluster = Real(nodes=2, behaviour=starts)
    cluster.apply_app(*app("old", count, "db:1", has_volumes=has_volumes))
    cluster.run(20, step_ms=10_000)
    cluster.apply_app(*app("new", count, "db:2", has_volumes=has_volumes))
    view = View(state=cluster.state, heard=cluster.heard, leading_since=cluster.leading_since)
    found = {
        "routes": calls(lambda: Routes(cluster.state).catch_up()),
        "status": calls(lambda: status(a_look(cluster.state), Filter())),
        "pass": calls(lambda: decide(view, cluster.now)),
        "start": calls(lambda: cluster.run(1, step_ms=1_000)),
        "routes to both": calls(lambda: Routes(cluster.state).catch_up()),
    }
    cluster.apply_app(*app("third", count, "db:2", has_volumes=has_volumes))
    return {**found, "routes again": calls(lambda: Routes(cluster.state).catch_up())}


@pytest.mark.parametrize(
    ("has_volumes", "work"),
    [
        *((False, work) for work in ("routes", "status", "pass", "routes to both", "routes again")),
        *((True, work) for work in ("status", "pass", "start")),
    ],
)
def test_four_times_the_services_cost_about_four_times_as_much(
    work: str, *, has_volumes: bool
) -> None:
    few, many = (costs(count, has_volumes=has_volumes)[work] for count in (10, 40))
    assert many < 5 * few
