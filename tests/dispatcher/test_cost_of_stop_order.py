"""While an app stops, the leader looks at its waiting tasks after each change of the state."""

from dataclasses import replace

from controlplane.dispatcher.routes import Routes
from controlplane.state.apply import apply
from controlplane.state.commands import DeleteApp, Entry
from controlplane.state.tables import Service
from orb.spec import Dependency
from tests.dispatcher.test_stop_order import APP, DATA, WEB, following, held, stop_both
from tests.dispatcher.traffic_scene import proxied, serving
from tests.factories import NOW, a_service, a_service_spec, a_state_with
from tests.reconcilers.test_cost_of_renames import calls


def needing(name: str, *others: str) -> Service:
    needs = tuple(Dependency(service=one) for one in others)
    return a_service(name, spec=a_service_spec(name, replicas=1, depends_on=needs))


def cost(count: int) -> int:
    names = [f"s{n}" for n in range(count)]
    services = (replace(needing(name, *names[:n]), place=n + 2) for n, name in enumerate(names))
    tasks = (serving(n + 1, service=name) for n, name in enumerate(names))
    state = a_state_with(*services, proxied("n1"), *tasks)
    routes = Routes(state)
    routes.catch_up()
    apply(state, Entry(command=DeleteApp(app=WEB.owner), now=NOW, author="test"), state.index + 1)
    routes.catch_up()
    assert held(state, routes) == list(range(1, count))
    state.index += 1
    return calls(lambda: (routes.catch_up(), routes.order.expire(NOW, lambda _: False)))


def test_four_times_the_services_cost_about_four_times_as_much() -> None:
    assert cost(32) < 5 * cost(8)


def test_the_order_follows_a_change_of_the_dependencies() -> None:
    state, routes = following(web=("db",))
    stop_both(state)
    assert held(state, routes) == [DATA]
    routes.order.learn(needing("web"))
    routes.order.learn(needing("db", "web"))
    assert routes.order.release() == [state.tasks[DATA]]
    assert held(state, routes) == [APP]
