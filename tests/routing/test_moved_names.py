"""An alias that a release moves leads to a service that answers."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.state.commands import ApplyApp, UndoRelease
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, Port, Protocol
from orb.traffic import Ingress
from orb.work import Report
from tests.factories import a_service_spec, a_volume, an_app_spec
from tests.reconcilers.settling import Toy, runs_well


def service(name, alias="", **more):
    spec = a_service_spec(name, replicas=1, **more)
    container = replace(spec.task.container, container_name=alias)
    return replace(spec, task=replace(spec.task, container=container))


def names_during(before, after):
    """The services with the name `backend` while green starts, and once it is ready."""
    toy, seen = Toy(), []
    routes = Routes(toy.state)
    toy.apply_app(*before)
    toy.run(60)
    toy.apply_app(*after)
    for is_ready in (False, True):
        toy.behaviour = lambda task, ready=is_ready: (
            Report(task=task.id, state=TaskState.RUNNING, ready=ready)
            if task.replica.service == "green" and task.revision == 2
            else runs_well(task)
        )
        for _ in range(4):
            toy.run(1)
            routes.catch_up()
        seen.append([key.service for key, one in routes.of.items() if "backend" in one.names])
    return seen


BLUE, GREEN = service("blue", "backend"), service("green", "Backend")


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ([BLUE], [service("blue"), GREEN], [["blue"], ["green"]]),
        ([BLUE], [GREEN], [["blue"], ["green"]]),
        ([BLUE, service("green")], [service("blue"), GREEN], [["blue"], ["green"]]),
        ([service("backend")], [GREEN], [[], ["green"]]),
        ([BLUE], [service("blue"), GREEN, service("nginx")], [["green"], ["green"]]),
        ([service("blue")], [service("blue"), GREEN], [["green"], ["green"]]),
        (
            [BLUE],
            [service("blue"), service("green", "backend", mounts=(a_volume(),))],
            [["green"], ["green"]],
        ),
    ],
    ids=[
        "both stay",
        "a rename",
        "an old version of the new one",
        "the name of a service",
        "a new caller",
        "a new name",
        "a database",
    ],
)
def test_it_moves_when_its_new_service_is_ready(before, after, expected):
    assert names_during(before, after) == expected


def warnings(before, after):
    toy = Toy()
    toy.apply_app(*before)
    answer = toy.do(ApplyApp(environment="default", spec=an_app_spec(*after)))
    return [line for line in answer.details if line.startswith("warning")]


def with_port(spec, protocol):
    port = Port(target=9000, published=9000, protocol=protocol)
    return replace(spec, task=replace(spec.task, ports=(port,)))


WAITS = replace(service("a"), depends_on=(Dependency(service="b", condition=Condition.HEALTHY),))
GAP = (
    "warning: port 9000 may be closed from the update of a until b is ready. To avoid that, let a "
    "depend on b with `condition: service_healthy`"
)


@pytest.mark.parametrize(
    ("protocol", "then", "expected"),
    [
        (Protocol.UDP, service("a"), [GAP]),
        (Protocol.UDP, WAITS, []),
        (Protocol.TCP, service("a"), []),
        (Protocol.TCP, service("a", image="app:v2"), [GAP]),
    ],
)
def test_a_port_that_its_former_service_may_close_gets_a_warning(protocol, then, expected):
    after = [then, with_port(service("b"), protocol)]
    assert warnings([with_port(service("a"), protocol)], after) == expected


def test_so_does_a_strip_that_changes_with_the_version():
    rule = Ingress(host="shop.example", path="/api/", port=80)
    old = replace(service("a"), ingress=(rule,))
    new = replace(service("a", image="app:v2"), ingress=(replace(rule, strip=True),))
    (warning,) = warnings([old], [new])
    assert warning == (
        f"warning: the changed `strip` of {rule.where} applies at once, also to old replicas of a. "
        "First release a version that answers both paths"
    )


def test_a_proxy_in_front_gets_a_remedy_without_a_cycle():
    edge = replace(with_port(service("b"), Protocol.UDP), depends_on=(Dependency(service="a"),))
    (warning,) = warnings([with_port(service("a"), Protocol.UDP)], [service("a"), edge])
    assert warning.endswith("in `expose`, and let it listen there until the next release")


def test_an_undo_says_that_the_name_moves_back():
    toy = Toy()
    for version in (BLUE, GREEN):
        toy.apply_app(version)
        toy.run(60)
    details = toy.do(UndoRelease(app=AppKey("default", "shop"))).details
    assert details[-1].startswith("warning: the name backend moves from green to blue.")


def test_callers_of_a_name_that_moves_are_to_be_restarted():
    (warning,) = warnings([BLUE], [GREEN])
    assert warning == (
        "warning: the name backend moves from blue to green. Programs that look it up only at "
        "their start, such as nginx, keep the former address: restart them after the release"
    )
