"""A second release gives a port to yet another service before the first one is done."""

from dataclasses import replace

import pytest

from controlplane.routing.derive import route_of
from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.spec import Port, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_sidecars_in_steps import PORT

STARTING = {"api/2", "api/3", "site/3"}


def behave(task: Task) -> Report:
    is_ready = task.replica.name not in STARTING
    return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, ports=(PORT,))


def serving(name: str, published: int | None = 8080) -> ServiceSpec:
    task = a_task_spec(ports=(Port(target=80, published=published),))
    return a_service_spec(name, replicas=3, task=task)


def owners(toy: Toy) -> list[str]:
    routes = filter(None, (route_of(toy.state, key) for key in toy.state.services))
    return [one.service.service for one in routes if any(e.published == 8080 for e in one.listens)]


@pytest.mark.parametrize("stays", [(), (serving("web", None),)], ids=["removed", "stays"])
def test_the_good_service_keeps_its_port(stays: tuple[ServiceSpec, ...]) -> None:
    toy = Toy(behaviour=behave)
    for services in ((serving("web"),), (serving("api"), *stays), (serving("site"), *stays)):
        toy.apply_app(*services)
        toy.run(10)
        assert owners(toy) == ["web"]
    toy.behaviour = lambda task: replace(behave(task), ready=True)
    toy.run(1)
    assert owners(toy) == ["site"]


def test_the_other_one_answers_if_the_good_one_is_down() -> None:
    toy = Toy(behaviour=behave)
    for name in ("web", "api", "site"):
        toy.apply_app(serving(name))
        toy.run(10)
    toy.behaviour = lambda t: replace(behave(t), ready=t.replica.name == "api/1")
    toy.run(1)
    assert owners(toy) == ["api"]
