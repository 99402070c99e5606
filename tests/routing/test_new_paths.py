"""Requests for a path that a release adds to a host, or changes together with its port."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.routing.new_paths import NewPaths
from controlplane.state.tables import Service, State, Task
from orb.autoscale import Autoscale
from orb.ids import AppKey, NodeName, ServiceKey
from orb.lifecycle import NodeStatus, ReleaseStatus, TaskState
from orb.spec import Port, ServiceSpec
from orb.traffic import TLS_AUTO, Ingress
from tests.factories import a_service, a_service_key, an_app_spec
from tests.routing.test_handing import HOST, INSIDE, WEB, spec, state_after, task, the_route

API = a_service_key("api")
ROOT = replace(HOST, port=80)
BELOW = replace(ROOT, path="/api/")
BEFORE = spec("web", INSIDE, host=ROOT)


def hosting(services: list[Service], *tasks: Task) -> State:
    return state_after(BEFORE, services, task(1, "web/1"), *tasks)


def with_api(*tasks: Task, rule: Ingress = BELOW) -> State:
    api = a_service("api", spec=spec("api", INSIDE, host=rule, replicas=2), revision=2)
    return hosting([api, a_service(spec=BEFORE)], *tasks)


def paths(state: State, key: ServiceKey) -> list[str]:
    return [rule.path for rule in the_route(state, key).rules]


def test_a_new_service_gets_its_path_with_its_first_ready_task() -> None:
    assert (paths(with_api(), WEB), paths(with_api(), API)) == (["/"], [])
    assert paths(with_api(task(2, "api/1", revision=2)), API) == ["/api/"]


def test_it_also_waits_while_the_shorter_path_moves() -> None:
    api = a_service("api", spec=spec("api", INSIDE, host=BELOW), revision=2)
    front = a_service("front", spec=spec("front", INSIDE, host=ROOT), revision=2)
    state = hosting([api, front, a_service(spec=spec("web", INSIDE))])
    assert [paths(state, key) for key in (WEB, front.key, API)] == [["/"], [], []]


def test_a_service_of_a_new_app_waits_too() -> None:
    state, app = with_api(), AppKey(WEB.environment, "blog")
    key = ServiceKey(*app, "api")
    state.services[key] = replace(state.services.pop(API), key=key)
    state.apps[app] = replace(state.apps[WEB.owner], key=app)
    state.releases[app] = {2: state.releases[WEB.owner].pop(2)}
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], release=1)
    state.services_of_app[app] = {"api": state.services_of_app[WEB.owner].pop("api")}
    state.hosted[HOST.host] = {WEB: (ROOT,), key: (BELOW,)}
    assert paths(state, key) == []


def test_nodes_get_the_path_when_the_release_is_done_without_a_task() -> None:
    state = with_api()
    routes = Routes(state)
    routes.catch_up()
    assert routes.of[API].rules == ()
    state.index += 1
    releases = state.releases[WEB.owner]
    releases[2] = replace(releases[2], status=ReleaseStatus.DONE)
    routes.catch_up()
    assert [rule.path for rule in routes.of[API].rules] == ["/api/"]


@pytest.mark.parametrize("rule", [replace(BELOW, host="api.example"), replace(BELOW, tls=TLS_AUTO)])
def test_a_rule_with_a_new_host_or_certificate_does_not_wait(rule: Ingress) -> None:
    assert paths(with_api(rule=rule), API) == ["/api/"]


def test_a_service_that_is_down_keeps_a_path_that_it_has_had() -> None:
    state = with_api()
    releases = state.releases[WEB.owner]
    releases[1] = replace(releases[1], spec=releases[2].spec)
    assert paths(state, API) == ["/api/"]


def test_a_path_does_not_go_to_a_shorter_one_that_is_new_too() -> None:
    state = with_api()
    releases = state.releases[WEB.owner]
    releases[1] = replace(releases[1], spec=an_app_spec(spec("web", INSIDE)))
    assert paths(state, API) == ["/api/"]


@pytest.mark.parametrize(("port", "found"), [(80, ["/", "/api/"]), (90, ["/"])])
def test_a_new_path_of_the_same_service_waits_for_its_port(port: int, found: list[str]) -> None:
    after = replace(BEFORE, ingress=(ROOT, replace(BELOW, port=port)))
    assert paths(hosting([a_service(spec=after, revision=2)]), WEB) == found


@pytest.mark.parametrize(
    ("before", "after", "ports"),
    [
        (ROOT, BELOW, [80, 90]),
        (BELOW, ROOT, [80]),
        (BELOW, replace(ROOT, host="*.example"), [80]),
        (replace(ROOT, host="*.example"), ROOT, [80, 90]),
        (BELOW, replace(ROOT, path="/apis"), [80]),
        (ROOT, replace(ROOT, host="other.example"), [80]),
    ],
)
def test_old_tasks_answer_at_a_new_port_only_with_pages_that_were_public(
    before: Ingress, after: Ingress, ports: list[int]
) -> None:
    web = a_service(spec=spec("web", Port(target=90), host=replace(after, port=90)), revision=2)
    state = state_after(spec("web", host=before), [web], task(1, "web/1"))
    (old,) = the_route(state, WEB).targets
    assert [port.container for port in old.ports] == ports


@pytest.mark.parametrize("now", [TaskState.RUNNING, TaskState.FAILED])
def test_a_service_keeps_a_new_path_when_its_task_fails(now: TaskState) -> None:
    api = task(2, "api/1", revision=2)
    api = replace(api, state=now, ready=False, served_since=api.since)
    assert paths(with_api(api), API) == ["/api/"]


def test_a_service_keeps_a_new_path_while_its_agent_restarts() -> None:
    state, name = with_api(task(2, "api/1", revision=2)), NodeName("n1")
    state.nodes[name] = replace(state.nodes[name], status=NodeStatus.SUSPECT)
    assert paths(state, API) == ["/api/"]


def test_a_service_that_starts_on_demand_gets_the_requests_that_start_it() -> None:
    api = replace(spec("api", INSIDE, host=BELOW), autoscale=Autoscale(least=0, most=2))
    state = hosting([a_service("api", spec=api, revision=2), a_service(spec=BEFORE)])
    assert paths(state, API) == ["/api/"]


def test_the_rules_of_a_service_are_read_once_for_all_its_hosts() -> None:
    rules = tuple(replace(BELOW, host=f"{number}.example") for number in range(3))
    api = a_service("api", spec=replace(spec("api", INSIDE), ingress=rules), revision=2)
    asked: list[ServiceKey] = []

    def left_by(service: Service) -> tuple[str, ...]:
        asked.append(service.key)
        return ()

    assert list(NewPaths(hosting([api]), left_by, lambda _: ()).taken_over_by(api)) == []
    assert asked == [API]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"/metrics": 80}, {"/metrics/v2": 90, "/": 90}),
        ({"/": 80, "/api": 81}, {"/api": 81, "/api/v2": 90}),
    ],
)
def test_a_former_port_gets_no_requests_that_it_has_not_had(
    before: dict[str, int], after: dict[str, int]
) -> None:
    def with_rules(made: ServiceSpec, ports: dict[str, int]) -> ServiceSpec:
        rules = (replace(HOST, path=path, port=port) for path, port in ports.items())
        return replace(made, ingress=tuple(rules))

    web = a_service(spec=with_rules(spec("web", Port(target=90)), after), revision=2)
    state = state_after(with_rules(spec("web"), before), [web], task(1, "web/1"))
    (old,) = the_route(state, WEB).targets
    assert [port.container for port in old.ports] == [80]


def test_a_ready_task_gets_its_path_before_its_port_is_known() -> None:
    """Agents look for a high port, or one of the node's network, only if the route names it."""
    assert paths(with_api(replace(task(2, "api/1", revision=2), ports=())), API) == ["/api/"]
