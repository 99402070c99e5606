"""A service that sleeps keeps its ports and names until the one that takes them over is ready."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import ApplyApp, StopTasks, UndoRelease
from orb.autoscale import Autoscale
from orb.ids import AppKey
from orb.lifecycle import Availability, TaskState
from orb.spec import Port
from orb.traffic import Ingress
from orb.work import BoundPort, Report
from tests.factories import a_service_key, a_service_spec, a_task_spec, an_app_spec
from tests.reconcilers.settling import Toy, failed
from tests.routing.test_moved_names import service

BOUND = (BoundPort(container=80, host=32_000, address=""),)
TO_ZERO = Autoscale(least=0, most=2, requests=5)


def owner_of_all(name):
    spec = service(name, "backend")
    task = replace(spec.task, ports=(Port(target=80, published=8080),))
    return replace(spec, task=task, ingress=(Ingress(host="shop.test"),))


WEB, SITE = replace(owner_of_all("web"), autoscale=TO_ZERO), owner_of_all("site")
STAYING = replace(WEB, ingress=(), task=replace(service("web").task, ports=(Port(target=80),)))


class Shop:
    """web sleeps, and site does not become ready."""

    def __init__(self, *after):
        self.toy = toy = Toy()
        self.routes = Routes(toy.state)
        toy.apply_app(WEB)
        toy.run(60)
        toy.do(ChooseReplicas(service=a_service_key(), old=1, new=0))
        toy.run(5)
        toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING)
        toy.apply_app(*after)

    def owners(self):
        """The services with the port, the host name and the alias."""
        for _ in range(4):
            self.toy.run(1)
            self.routes.catch_up()
        routes = {key.service: one for key, one in self.routes.of.items()}
        return [
            *(name for name, one in routes.items() if any(at.published for at in one.listens)),
            *(name for name, one in routes.items() if one.rules),
            *(name for name, one in routes.items() if "backend" in one.names),
        ]

    def wake(self):
        now = self.toy.state.services[a_service_key()].spec.replicas
        self.toy.do(ChooseReplicas(service=a_service_key(), old=now, new=1))


@pytest.mark.parametrize("after", [[SITE], [SITE, STAYING]], ids=["a rename", "both stay"])
def test_it_keeps_them_while_it_sleeps_and_starts(after):
    shop = Shop(*after)
    assert shop.owners() == ["web"] * 3
    shop.wake()
    assert shop.owners() == ["web"] * 3


def test_a_ready_successor_gets_them():
    shop = Shop(SITE)
    shop.toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=True, ports=BOUND
    )
    assert shop.owners() == ["site"] * 3


@pytest.mark.parametrize("others", [[], [STAYING]], ids=["a rename", "both stay"])
def test_so_does_a_partly_ready_one_if_the_sleeper_finds_no_node(others):
    shop = Shop(replace(SITE, replicas=2), *others)
    toy = shop.toy
    toy.run(2)
    for name in toy.state.nodes:
        toy.set_availability(name, Availability.DRAINING)
    if others:  # the release has started it
        (task,) = (t for t in toy.state.tasks.values() if t.wanted and t.replica.service == "web")
        toy.do(StopTasks(tasks=(task.id,), reason="preempted"))
    shop.wake()
    assert shop.owners()[:2] == ["web", "web"]
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.replica.number == 1, ports=BOUND
    )
    assert shop.owners()[:2] == ["site", "site"]


def test_so_does_any_successor_if_it_fails_to_start():
    shop = Shop(SITE)
    toy, starts = shop.toy, shop.toy.behaviour
    toy.behaviour = lambda task: failed(task) if task.replica.service == "web" else starts(task)
    shop.wake()
    assert shop.owners() == ["site", "site", "web", "site"]  # both have the alias


def test_an_undo_gives_the_port_back_to_a_service_that_was_down():
    toy = Toy()
    routes, seen = Routes(toy.state), []
    web = a_service_spec(replicas=1, task=a_task_spec(ports=SITE.task.ports))
    toy.apply_app(web)
    toy.run(60)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING)
    toy.run(2)
    rename = ApplyApp(environment="default", spec=an_app_spec(replace(web, name="site")))
    for command in (rename, UndoRelease(app=AppKey("default", "shop"))):
        toy.do(command)
        routes.catch_up()
        seen.append([one.published for one in routes.of[a_service_key()].listens])
    assert seen == [[None], [8080]]
