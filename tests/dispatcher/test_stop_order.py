"""What others depend on stops after them, and is found until then."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.connection_draining import Handover
from controlplane.dispatcher.routes import Routes
from controlplane.dispatcher.stop_order import BROKEN_MS, SLACK_MS
from controlplane.state import indexes
from controlplane.state.apply import apply
from controlplane.state.commands import ApplyApp, DeleteApp, Entry
from controlplane.state.tables import RULES, State
from orb.container import Hook
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.routes import Seen
from orb.spec import AppSpec, ContainerSpec, Dependency
from tests.dispatcher.traffic_scene import fall_silent, move, proxied, serving
from tests.factories import NOW, a_service, a_service_key, a_service_spec, a_state_with

WEB, DB = a_service_key("web"), a_service_key("db")
APP, DATA = TaskId(1), TaskId(2)


def following(**needs: tuple[str, ...]) -> tuple[State, Routes]:
    """The services `web` and `db` with a task each, and what they depend on."""
    services = [
        replace(
            a_service(
                name,
                spec=a_service_spec(
                    name,
                    replicas=1,
                    depends_on=tuple(Dependency(service=one) for one in needs.get(name, ())),
                ),
            ),
            place=place,
        )
        for place, name in enumerate(("db", "web"), start=2)
    ]
    state = a_state_with(*services, proxied("n1"), serving(1), serving(2, service="db"))
    routes = Routes(state)
    assert routes.catch_up()
    return state, routes


def stop_both(state: State) -> None:
    for task in (DATA, APP):
        move(state, task, desired=Desired.STOP)


def targets(routes: Routes) -> dict[str, list[int]]:
    return {key.service: [one.task for one in route.targets] for key, route in routes.of.items()}


def held(state: State, routes: Routes) -> list[int]:
    tasks = [task for task in state.tasks.values() if task.desired is Desired.STOP]
    return [task.id for task in tasks if routes.order.holds(task)]


def test_a_database_serves_until_its_app_has_ended() -> None:
    state, routes = following(web=("db",))
    stop_both(state)
    assert held(state, routes) == [DATA]
    routes.catch_up()
    assert targets(routes) == {"db": [DATA], "web": []}
    move(state, APP, state=TaskState.STOPPED)
    routes.catch_up()
    assert targets(routes) == {"db": [], "web": []}
    assert [task.id for task in routes.freed] == [DATA]
    assert held(state, routes) == []


def test_a_database_that_returns_to_the_routes_leaves_them_again_before_it_stops() -> None:
    state, routes = following(web=("db",))
    handover = Handover(state, routes)
    handover.connected(NodeName("n1"), NOW)
    move(state, DATA, desired=Desired.STOP)
    routes.catch_up()
    assert (handover.holds(state.tasks[DATA]), handover.release(NOW)) == (True, [])
    move(state, APP, desired=Desired.STOP)
    routes.catch_up()
    handover.heard(NodeName("n1"), Seen(version=routes.version, settled=routes.version))
    assert (targets(routes)["db"], handover.release(NOW)) == ([DATA], [])
    move(state, APP, state=TaskState.STOPPED)
    routes.catch_up()
    assert (handover.holds(state.tasks[DATA]), handover.release(NOW)) == (True, [])
    handover.heard(NodeName("n1"), Seen(version=routes.version, settled=routes.version))
    assert handover.release(NOW) == [state.tasks[DATA]]


def test_services_of_a_deleted_app_are_found_until_its_last_task_has_ended() -> None:
    state, routes = following(web=("db",))
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW), state.index + 1)
    routes.catch_up()
    assert (targets(routes), held(state, routes)) == ({"db": [DATA], "web": []}, [DATA])
    move(state, APP, state=TaskState.STOPPED)
    routes.catch_up()
    assert (targets(routes), held(state, routes)) == ({"db": [], "web": []}, [])
    move(state, DATA, state=TaskState.STOPPED)
    routes.catch_up()
    assert routes.of == {}


def test_a_leader_that_takes_over_keeps_the_order_of_what_was_deleted() -> None:
    state, _ = following(web=("db",))
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW), state.index + 1)
    routes = Routes(state)
    routes.catch_up()
    assert held(state, routes) == [DATA]
    move(state, APP, state=TaskState.STOPPED)
    routes.catch_up()
    assert [task.id for task in routes.freed] == [DATA]
    assert held(state, routes) == []


def test_a_waiting_database_keeps_its_route_under_a_new_leader() -> None:
    state, before = following(web=("db",))
    stop_both(state)
    before.catch_up()
    routes = Routes(state)
    routes.catch_up()
    assert routes.of == before.of


def test_a_deleted_app_keeps_its_names_and_addresses_under_a_new_leader() -> None:
    state, before = following(web=("db",))
    state.rules = RULES
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW), state.index + 1)
    before.catch_up()
    routes = Routes(state)
    routes.catch_up()
    assert routes.of == before.of
    assert routes.of[DB].place
    for task in (APP, DATA):
        move(state, task, state=TaskState.STOPPED)
        routes.catch_up()
    assert routes.of == {}


def test_a_waiting_database_keeps_its_route_while_its_agent_restarts() -> None:
    state, routes = following(web=("db",))
    stop_both(state)
    for status in (NodeStatus.SUSPECT, NodeStatus.READY):
        fall_silent(state, "n1", status)
        routes.catch_up()
        assert (targets(routes)["db"], held(state, routes)) == ([DATA], [DATA])


def test_a_database_that_begins_to_wait_late_gets_its_route_back() -> None:
    state, routes = following(web=("db",))
    move(state, DATA, desired=Desired.STOP)
    routes.catch_up()
    assert targets(routes)["db"] == []
    move(state, APP, desired=Desired.STOP)
    routes.catch_up()
    assert (targets(routes)["db"], held(state, routes)) == ([DATA], [DATA])


def test_the_repair_of_a_broken_database_does_not_wait_for_its_dependents() -> None:
    state, routes = following(web=("db",))
    stop_both(state)
    move(state, DATA, successor=2)
    routes.catch_up()
    assert held(state, routes) == [DATA]
    move(state, DATA, ready=False, served_since=None)
    routes.catch_up()
    assert [task.id for task in routes.freed] == [DATA]
    assert (targets(routes)["db"], held(state, routes)) == ([], [])


def test_a_database_that_has_served_waits_until_it_has_failed_its_check_for_a_while() -> None:
    state, routes = following(web=("db",))
    stop_both(state)

    def expired(at_ms: int, *, ready: bool) -> list[int]:
        move(state, DATA, successor=2, served_since=NOW, ready=ready)
        routes.catch_up()
        assert (targets(routes)["db"], held(state, routes)) == ([DATA], [DATA])
        return [task.id for task in routes.order.expire(Millis(at_ms), lambda _: True)]

    assert expired(0, ready=False) == expired(1, ready=True) == []
    assert expired(BROKEN_MS, ready=False) == expired(2 * BROKEN_MS - 1, ready=False) == []
    assert expired(2 * BROKEN_MS, ready=False) == [DATA]


def test_a_database_that_fails_its_check_and_has_no_successor_still_waits() -> None:
    state, routes = following(web=("db",))
    stop_both(state)
    move(state, DATA, ready=False, served_since=NOW)
    routes.catch_up()
    assert (targets(routes)["db"], held(state, routes)) == ([DATA], [DATA])


def test_a_leader_that_takes_over_knows_who_was_removed_beside_a_service_that_stays() -> None:
    state, _ = following(web=("db",))
    web = state.services[WEB]
    indexes.put_task(state, replace(state.tasks[APP], desired=Desired.STOP, needs=("db",)))
    indexes.drop_service(state, web)
    move(state, DATA, desired=Desired.STOP)
    routes = Routes(state)
    routes.catch_up()
    assert held(state, routes) == [DATA]


def test_nobody_waits_for_a_dependent_that_hangs_longer_than_its_grace_period() -> None:
    state, routes = following(web=("db",))
    stop_both(state)
    routes.catch_up()

    def expired(after_ms: int) -> list[int]:
        now = Millis(NOW + after_ms)
        return [task.id for task in routes.order.expire(now, lambda _: False)]

    grace = state.spec_of(state.tasks[APP]).container.stop_grace_period_ms
    assert expired(0) == []
    assert expired(grace + SLACK_MS - 1) == []
    assert expired(grace + SLACK_MS) == [DATA]
    assert held(state, routes) == [DATA], "it leaves the routes first"
    state.index += 1
    routes.catch_up()
    assert (targets(routes), held(state, routes)) == ({"db": [], "web": []}, [])


def test_commands_before_the_stop_have_a_grace_period_of_their_own() -> None:
    plain = ContainerSpec(image="app:1", stop_grace_period_ms=Millis(3_000))
    hooked = replace(plain, pre_stop=(Hook(command=("sync",)),))
    assert (plain.stop_ms_max, hooked.stop_ms_max) == (3_000, 6_000)


def test_services_in_a_circle_and_those_that_nobody_stops_hold_nothing_up() -> None:
    state, routes = following(web=("db",), db=("web",))
    stop_both(state)
    assert held(state, routes) == []
    state, routes = following(web=("db",))
    move(state, DATA, desired=Desired.STOP)
    assert held(state, routes) == []


@pytest.mark.parametrize("is_new_leader", [False, True])
def test_a_waiting_database_keeps_its_route_if_it_is_applied_again_without_its_worker(
    *,
    is_new_leader: bool,
) -> None:
    state, routes = following(web=("db",))
    again = a_service_spec("db", task=replace(state.services[DB].spec.task, ports=()))
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW), state.index + 1)
    routes.catch_up()
    spec = AppSpec(name=DB.app, services=(again,))
    command = ApplyApp(environment=DB.environment, spec=spec)
    apply(state, Entry(command=command, now=NOW), state.index + 1)
    assert DB in state.services
    routes = Routes(state) if is_new_leader else routes
    routes.catch_up()
    assert (targets(routes)["db"], held(state, routes)) == ([DATA], [DATA])
    assert routes.of[DB].listens


def test_of_two_removed_services_with_one_address_the_later_one_keeps_it() -> None:
    state, _ = following(web=("db",))
    state.rules = RULES
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW), state.index + 1)
    move(state, APP, place=state.tasks[DATA].place)
    routes = Routes(state)
    routes.catch_up()
    assert {key.service: route.place for key, route in routes.of.items()} == {"db": 2, "web": 0}
