"""Routes follow the state, and each node is told what it does not know yet."""

from dataclasses import replace

import pytest

from controlplane.dispatcher import route_messages as module
from controlplane.dispatcher.routes import Routes
from controlplane.routing.derive import route_of
from controlplane.state import indexes
from controlplane.state.tables import State
from orb.ids import ServiceKey, TaskId
from orb.lifecycle import Desired
from orb.route_encoding import encoded
from orb.routes import Detour, Listen, Route, Rule
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message, to_record
from tests.dispatcher.traffic_scene import a_scene, move, serving
from tests.factories import a_service, a_service_key

WEB, DB = a_service_key("web"), a_service_key("db")

Brief = tuple[int, bool, bool, dict[str, list[int]], list[str]]


def brief(message: pb.ServerMessage) -> Brief:
    """Version, full, more; the tasks of each service; the services that are gone."""
    said = message.routes
    assert said.network == "10.210.0.0/16"
    tasks = {one.service.service: [each.task for each in one.targets] for one in said.set}
    return said.version, said.full, said.more, tasks, [one.service for one in said.remove]


def told(routes: Routes, since: int | None) -> list[Brief]:
    return [brief(message) for message in routes.messages(since)]


def following(state: State) -> Routes:
    routes = Routes(state)
    assert routes.catch_up()
    return routes


def test_the_first_look_is_whole_and_then_there_are_differences() -> None:
    state = a_scene()
    routes = following(state)
    assert told(routes, None) == [(100, True, False, {"web": [1, 2], "db": []}, [])]
    assert told(routes, 100) == []
    move(state, 1, desired=Desired.STOP)
    assert routes.catch_up()
    assert told(routes, 100) == [(101, False, False, {"web": [2]}, [])]
    assert told(routes, None) == [(101, True, False, {"web": [2], "db": []}, [])]


def test_a_route_that_cannot_be_derived_stays_as_it_was_and_others_change() -> None:
    state = a_scene(serving(1), serving(2, "n2"), serving(3, service="db"))
    routes = following(state)
    spec = state.specs.pop((DB, 1))
    move(state, 1, ready=False)
    move(state, 3, message="touched")
    indexes.touch_route(state, DB)
    assert routes.catch_up()
    assert told(routes, 100) == [(102, False, False, {"web": [2]}, [])]
    state.specs[DB, 1] = spec
    move(state, 3, ready=False)
    assert routes.catch_up()
    assert told(routes, 102) == [(103, False, False, {"db": []}, [])]


def test_what_changes_no_route_makes_no_version() -> None:
    state = a_scene()
    routes = following(state)
    move(state, 1, message="all is well")
    assert not routes.catch_up()
    assert (routes.version, told(routes, 100)) == (100, [])


def test_several_changes_are_told_together() -> None:
    state = a_scene()
    routes = following(state)
    move(state, 1, desired=Desired.STOP)
    routes.catch_up()
    state.index += 1
    indexes.drop_service(state, state.services[DB])
    routes.catch_up()
    assert told(routes, 100) == [(102, False, False, {"web": [2]}, ["db"])]
    assert told(routes, 101) == [(102, False, False, {}, ["db"])]
    assert told(routes, None) == [(102, True, False, {"web": [2]}, [])]


def test_since_when_a_task_gets_nothing_is_remembered_until_it_has_ended() -> None:
    state = a_scene()
    routes = following(state)
    assert routes.left == {}
    move(state, 1, desired=Desired.STOP)
    routes.catch_up()
    move(state, 2, ready=False, ready_since=None)
    routes.catch_up()
    assert routes.left == {1: 101, 2: 102}
    move(state, 2, ready=True, ready_since=state.tasks[TaskId(2)].since)
    routes.catch_up()
    assert routes.left == {1: 101}
    state.index += 1
    indexes.drop_task(state, state.tasks[TaskId(1)])
    routes.forget_tasks()
    assert routes.left == {}


def test_another_network_is_told_to_everybody_in_whole() -> None:
    state = a_scene()
    routes = following(state)
    state.index, state.network = 101, "10.9.0.0/16"
    assert routes.catch_up()
    [message] = routes.messages(100)
    said = message.routes
    assert (said.version, said.full, said.network, len(said.set)) == (101, True, "10.9.0.0/16", 2)


def test_who_has_missed_what_is_gone_gets_the_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "GONE_MAX", 1)
    state = a_scene()
    routes = following(state)
    for name in ("a", "b", "c"):
        state.index += 1
        indexes.put_service(state, a_service(name))
        routes.catch_up()
        state.index += 1
        indexes.drop_service(state, state.services[a_service_key(name)])
        routes.catch_up()
    assert routes.messages(101)[0].routes.full
    assert told(routes, routes.version) == []


def test_a_state_that_came_from_a_snapshot_is_looked_at_in_whole() -> None:
    state = a_scene()
    routes = following(state)
    state.index = 500
    indexes.drop_service(state, state.services[DB])
    indexes.rebuild(state)
    assert routes.catch_up()
    assert told(routes, 100) == [(500, True, False, {"web": [1, 2]}, [])]


def test_a_set_too_large_for_one_message_comes_in_several(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "ROUTES_PER_MESSAGE_MAX", 1)
    routes = following(a_scene())
    assert told(routes, None) == [
        (100, True, True, {"web": [1, 2]}, []),
        (100, True, False, {"db": []}, []),
    ]


def test_an_empty_cluster_has_an_empty_whole() -> None:
    state = State(index=3)
    assert told(following(state), None) == [(3, True, False, {}, [])]


def test_a_message_says_all_of_a_route() -> None:
    derived = route_of(a_scene(), WEB)
    assert derived is not None
    detours = (Detour(revision=1, port=79),)
    route = replace(
        derived,
        names=("www",),
        listens=(
            Listen(target=80, published=8080, host_ip="10.0.0.1", detours=detours),
            Listen(target=81),
        ),
        rules=(
            Rule(host="a.example", path="/x", target=80, certificate="c", challenge="t"),
            Rule(host="b.example", target=80, awaits_certificate=True, detours=detours),
        ),
    )
    assert encoded(route) == to_message(route, types_pb2.Route)
    assert to_record(encoded(route), Route) == route


def test_certificates_are_those_of_all_rules() -> None:
    state = a_scene(serving(1))
    routes = following(state)
    assert routes.certificates == frozenset()
    key: ServiceKey = WEB
    routes._certificates[key] = frozenset({"abc"})
    assert routes.certificates == frozenset({"abc"})
