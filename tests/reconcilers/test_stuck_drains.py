"""A service with a sidecar serves on its draining node until another one really has room."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.lifecycle import Availability
from orb.spec import ServiceSpec, UpdateConfig, UpdateOrder
from tests.factories import a_service_spec, a_volume, joining, some_facts, some_resources
from tests.reconcilers.test_joiners import Real, breaks, newest

SIDE = joining(replicas=1, needs=some_resources(cpus=10))


def db(image: str = "db:1") -> ServiceSpec:
    needs = some_resources(cpus=40)
    return a_service_spec("db", replicas=1, image=image, needs=needs, mounts=(a_volume(),))


def update(toy: Real, web: ServiceSpec) -> None:
    toy.apply_app(db("db:2"), web, SIDE)


def crash(toy: Real, _: ServiceSpec) -> None:
    toy.behaviour = breaks(newest(toy, "db/1").id)


@pytest.mark.parametrize("event", [update, crash])
@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
def test_it_does_not_stop_for_the_room_of_a_replica_between_two_tasks(
    order: UpdateOrder, event: Callable[[Real, ServiceSpec], None]
) -> None:
    web = a_service_spec(replicas=1, needs=some_resources(cpus=20))
    web = replace(web, update=UpdateConfig(order=order))
    toy = Real(nodes=1)
    toy.apply_app(db())
    toy.run(10, step_ms=2_000)
    toy.do(RegisterNode(facts=some_facts("n2", cpus=35, memory_gib=64)))
    toy.apply_app(db(), web, SIDE)
    toy.run(20, step_ms=2_000)
    toy.set_availability("n2", Availability.DRAINING)
    toy.run(30, step_ms=2_000)
    event(toy, web)
    toy.run(60, step_ms=2_000)

    def serving() -> list[str]:
        tasks = (task for task in toy.state.tasks.values() if task.ready and task.wanted)
        return sorted(f"{task.replica.service}@{task.node}" for task in tasks)

    assert serving() == ["db@n1", "side@n2", "web@n2"]
    toy.do(RegisterNode(facts=some_facts("n3", cpus=35, memory_gib=64)))
    toy.run(60, step_ms=2_000)
    assert serving() == ["db@n1", "side@n3", "web@n3"]
