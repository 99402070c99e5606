"""Lists are made on the leader's event loop. Their cost grows with their length, not its square,
also when much is broken: that is when people ask."""

from collections.abc import Callable, Iterable
from functools import cache

import pytest

from controlplane.api.look import Filter, Look
from controlplane.api.nodes import nodes
from controlplane.api.replicas import replicas
from controlplane.api.rollouts import rollouts
from controlplane.api.services import services
from controlplane.api.status import status
from controlplane.state.tables import State
from orb.lifecycle import Availability
from orb.spec import ServiceSpec
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_cost_of_renames import calls
from tests.reconcilers.test_joiners import Real

NEEDS = some_resources(cpus=0.01, memory_mib=1)


def databases(count: int, image: str = "db:1") -> Iterable[ServiceSpec]:
    for n in range(count):
        mounts = (a_volume(f"v{n}"),)
        yield a_service_spec(f"db{n}", replicas=1, image=image, needs=NEEDS, mounts=mounts)


def crash(cluster: Real) -> None:
    cluster.behaviour = failed


def bad_release(cluster: Real) -> None:
    last = max(cluster.state.tasks)
    cluster.behaviour = lambda task: failed(task) if task.id > last else None
    cluster.apply_app(*databases(cluster.nodes, "db:2"))


def drain(cluster: Real) -> None:
    for name in list(cluster.state.nodes):
        cluster.set_availability(name, Availability.DRAINING)


def outage(cluster: Real) -> None:
    cluster.silent += list(cluster.state.nodes)[::4]
    cluster.run(20, step_ms=10_000)


@cache
def after(event: Callable[[Real], None], count: int) -> State:
    """A cluster with *count* nodes and as many databases."""
    cluster = Real(nodes=count)
    cluster.apply_app(*databases(count))
    cluster.run(40, step_ms=10_000)
    event(cluster)
    cluster.run(4, step_ms=2_000)
    return cluster.state


def whole_status(look: Look, wanted: Filter) -> Iterable[object]:
    return [status(look, wanted)]


@pytest.mark.parametrize("query", [whole_status, services, replicas, rollouts, nodes])
@pytest.mark.parametrize("event", [crash, bad_release, drain, outage])
def test_four_times_the_cluster_costs_about_four_times_as_much(event, query) -> None:
    def cost(count: int) -> int:
        look = a_look(after(event, count))
        return calls(lambda: list(query(look, Filter())))

    assert cost(32) < 5 * cost(8)


def test_a_list_sees_what_changes_while_it_is_sent() -> None:
    cluster = Real(nodes=1)
    look = a_look(cluster.state)
    assert not look.survey.drains
    drain(cluster)
    assert look.survey.drains
