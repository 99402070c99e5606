"""From the state to the route of a service."""

from dataclasses import replace

import pytest

from agent.network.layout import Machine, layout_of, shown_in
from controlplane.routing.derive import route_of
from controlplane.state import indexes
from controlplane.state.records import Rollout
from controlplane.state.tables import Node, Service, State, Task
from orb.autoscale import Autoscale, Bounds
from orb.certificates import Account, Certificate
from orb.container import Endpoint, Networking, NetworkSpec
from orb.contents import SecretSpec, digest_of
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.lifecycle import Desired, NodeStatus, ReleaseStatus, TaskState
from orb.routes import Alias, Listen, Route, Rule, Target
from orb.spec import ContainerSpec, Port, Protocol, PublishMode, TaskSpec
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress, RolloutSpec
from orb.work import BoundPort
from tests.agent.network.builders import a_table
from tests.factories import (
    a_node,
    a_replica_key,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
)

WEB = a_service_key("web")


def bound(host: int, container: int = 80, address: str = "10.0.0.1") -> BoundPort:
    return BoundPort(container=container, host=host, address=address)


def serving(number: int, *ports: BoundPort, node: str = "n1", revision: int = 1) -> Task:
    task = a_task(number, f"web/{number}", node=node, revision=revision)
    return replace(task, ports=ports or (bound(32_000 + number),))


def web(*ports: Port, ingress: tuple[Ingress, ...] = (), place: int = 7) -> Service:
    spec = a_service_spec(task=a_task_spec(ports=ports or (Port(target=80),)))
    return replace(a_service(spec=replace(spec, ingress=ingress)), place=place)


def target(number: int, node: str = "n1", revision: int = 1, weight: int = 100) -> Target:
    return Target(
        task=TaskId(number),
        number=number,
        revision=revision,
        node=NodeName(node),
        ports=(bound(32_000 + number),),
        weight=weight,
    )


def the_route(state: State, key: ServiceKey = WEB) -> Route:
    route = route_of(state, key)
    assert route is not None
    return route


def test_a_route_says_who_serves_and_where() -> None:
    state = a_state_with(web(), serving(2), serving(1, node="n2"))
    assert the_route(state) == Route(
        service=WEB,
        place=7,
        networks=("default",),
        listens=(Listen(target=80),),
        targets=(target(1, "n2"), target(2)),
    )


def test_a_route_says_whether_its_service_may_have_no_task_until_somebody_asks() -> None:
    def is_on_demand(autoscale: Autoscale | None) -> bool:
        spec = replace(a_service_spec(), autoscale=autoscale)
        return the_route(a_state_with(a_service(spec=spec))).on_demand

    at_night = Bounds(cron="0 20 * * *", least=0)
    assert not is_on_demand(None)
    assert not is_on_demand(Autoscale(most=3))
    assert is_on_demand(Autoscale(least=0, most=3))
    assert is_on_demand(Autoscale(most=3, schedule=(at_night,)))


def test_the_networks_of_a_service_are_those_of_its_app_and_those_that_have_a_name() -> None:
    def networks(names: tuple[str, ...], *specs: NetworkSpec, mode: str = "") -> tuple[str, ...]:
        networking = Networking(mode=mode, networks=specs)
        container = ContainerSpec(image="app", networks=names, networking=networking)
        service = a_service(spec=a_service_spec(task=TaskSpec(container=container)))
        return the_route(a_state_with(service)).networks

    assert networks(()) == ("default",)
    assert networks((), NetworkSpec(name="default", internal=True)) == ("default",)
    assert networks((), NetworkSpec(name="default", outside_name="proxy")) == ("/proxy",)
    ours = NetworkSpec(name="lan", external=True)
    assert networks(("back", "lan"), ours) == ("back", "/lan")
    assert networks((), mode="bridge") == ()


def test_a_route_says_which_tasks_want_to_be_told_who_asks_and_which_speak_http_2() -> None:
    ports = (Port(target=80, proxy_protocol=True), Port(target=81, http2=True))
    (target,) = the_route(a_state_with(web(*ports), serving(1))).targets
    assert (target.proxy_protocol, target.http2) == ((80,), (81,))


def test_a_route_says_whose_containers_have_the_network_of_their_node() -> None:
    container = ContainerSpec(image="app:v1", networking=Networking(mode="host"))
    service = a_service(spec=a_service_spec(task=TaskSpec(container=container)))
    assert the_route(a_state_with(service)).on_node
    assert not the_route(a_state_with(web())).on_node


def test_who_joins_the_network_of_such_a_container_has_that_of_the_node_too() -> None:
    modes = {"vpn": "host", "web": "service:vpn", "log": "service:web", "api": "service:db"}
    services = []
    for name, mode in modes.items():
        container = ContainerSpec(image="app:v1", networking=Networking(mode=mode))
        spec = a_service_spec(name, task=TaskSpec(container=container))
        services.append(a_service(name, spec=spec))
    state = a_state_with(*services)
    found = {name: the_route(state, a_service_key(name)).on_node for name in modes}
    assert found == {"vpn": True, "web": True, "log": True, "api": False}


def test_a_port_that_only_tasks_know_answers_on_while_the_next_one_starts() -> None:
    """So a name leads somewhere, and who connects waits, while a store is started again."""
    ended = replace(
        serving(1, bound(32_001, container=5432)),
        state=TaskState.FAILED,
        ready=False,
        served_since=Millis(5),
    )
    route = the_route(a_state_with(web(), ended, a_task(2, "web/1", state=TaskState.STARTING)))
    assert (route.listens, route.targets) == ((Listen(target=80), Listen(target=5432)), ())


def test_what_is_not_there_has_no_route() -> None:
    assert route_of(State(), WEB) is None


def test_who_is_not_ready_not_wanted_not_bound_or_not_reached_gets_nothing() -> None:
    silent: Node = a_node("n9", status=NodeStatus.SUSPECT)
    state = a_state_with(
        web(),
        silent,
        serving(1),
        replace(serving(2), ready=False, ready_since=None),
        replace(serving(3), desired=Desired.STOP),
        replace(serving(4), ports=()),
        serving(5, node="n9"),
        replace(serving(6), state=TaskState.LOST, ready=False, ready_since=None),
    )
    assert the_route(state).targets == (target(1),)


def test_tasks_get_requests_while_all_their_nodes_are_silent() -> None:
    """Agents that are restarted together get routes before the servers have heard all of them."""
    silent = [a_node(name, status=NodeStatus.SUSPECT) for name in ("n1", "n2")]
    state = a_state_with(web(), *silent, serving(1), serving(2, node="n2"))
    assert the_route(state).targets == (target(1), target(2, node="n2"))


def test_a_port_that_is_bound_everywhere_is_reached_at_its_node() -> None:
    state = a_state_with(web(), serving(1, bound(5, address="0.0.0.0")))  # noqa: S104 - as bound
    expected = (BoundPort(container=80, host=5, address="n1.example.org"),)
    assert the_route(state).targets[0].ports == expected


def test_ports_are_those_that_are_named_and_then_those_that_are_bound() -> None:
    service = web(
        Port(target=80, published=8080, host_ip="10.0.0.9"),
        Port(target=81, published=0),
        Port(target=53, protocol=Protocol.UDP),
        Port(target=82, published=9100, mode=PublishMode.HOST),
    )
    service = replace(service, chosen={"81/tcp": 30_005})
    state = a_state_with(service, serving(1, bound(1, 443), bound(2, 80), bound(3, 53)))
    assert the_route(state).listens == (
        Listen(target=80, published=8080, host_ip="10.0.0.9"),
        Listen(target=81, published=30_005),
        Listen(target=53, protocol="udp"),
        Listen(target=82),
        Listen(target=53),
        Listen(target=443),
    )


def test_names_are_all_that_people_gave_it_besides_its_own() -> None:
    spec = a_task_spec(ports=(Port(target=80),))
    endpoint = Endpoint(network="front", aliases=("WWW", "web", "shop"))
    container = replace(
        spec.container,
        container_name="My_Web",
        hostname="shop",
        networking=Networking(endpoints=(endpoint,)),
    )
    service = a_service(spec=a_service_spec(task=replace(spec, container=container)))
    assert the_route(a_state_with(service)).names == ("www", "shop", "my_web")


def test_an_alias_of_one_network_is_no_name_on_the_others() -> None:
    spec = a_task_spec(ports=(Port(target=80),))
    endpoints = (
        Endpoint(network="back", aliases=("everywhere",)),
        Endpoint(network="front", aliases=("API.", "everywhere", "my_web", "web")),
    )
    container = replace(
        spec.container,
        container_name="my_web",
        networks=("back", "front"),
        networking=Networking(endpoints=endpoints),
    )
    service = a_service(spec=a_service_spec(task=replace(spec, container=container)))
    route = the_route(a_state_with(service))
    assert set(route.names) == {"everywhere", "api", "my_web"}
    assert route.aliases == (Alias(name="api", networks=("front",)),)


def test_rules_name_their_port_and_their_certificate() -> None:
    ingress = (
        Ingress(host="a.example", tls=TLS_OFF),
        Ingress(host="b.example", path="/api", port=9000, tls=TLS_AUTO),
        Ingress(host="c.example", tls="cert"),
    )
    service = web(Port(target=53, protocol=Protocol.UDP), Port(target=80), ingress=ingress)
    state = a_state_with(service)
    app = state.apps[WEB.owner]
    release = state.releases[app.key][app.release]
    secret = SecretSpec(name="cert", digest=digest_of(b"pem"))
    state.releases[app.key][app.release] = replace(
        release, spec=replace(release.spec, secrets=(secret,))
    )
    auto = Rule(host="b.example", path="/api", target=9000)
    others = (
        Rule(host="a.example", target=80),
        Rule(host="c.example", target=80, certificate=digest_of(b"pem")),
    )
    waits = replace(auto, awaits_certificate=True)
    assert the_route(state).rules == (others[0], waits, others[1]), "there is none yet"
    state.certificates["b.example"] = Certificate(host="b.example", digest="d")
    assert the_route(state).rules == (others[0], replace(auto, certificate="d"), others[1])
    state.issuer = "https://ca.example/directory"
    state.account = Account(directory=state.issuer, url="u", digest="k", thumbprint="t")
    had = replace(auto, certificate="d", challenge="t")
    assert the_route(state).rules == (others[0], had, others[1])


def test_a_rollout_in_steps_shares_requests_by_revision() -> None:
    service = web()
    service = replace(
        service,
        spec=replace(service.spec, rollout=RolloutSpec(steps=(20, 100))),
        revision=2,
        opened=2,
        rollout=Rollout(step=0, reached_at=service.created_at),
    )
    old = [serving(number) for number in (1, 2)]
    state = a_state_with(service, *old, serving(3, revision=2), specs={(WEB, 1): service.spec.task})
    assert [each.weight for each in the_route(state).targets] == [256, 256, 128]


def test_what_moves_a_route_is_remembered_and_nothing_else() -> None:
    state = a_state_with(web(), serving(1))
    state.index = 200
    task = state.tasks[TaskId(1)]
    indexes.put_task(state, replace(task, message="all is well"))
    indexes.put_node(state, replace(state.nodes[NodeName("n1")], labels={"a": "b"}))
    assert state.routed_at == {WEB: 100}
    indexes.put_task(state, replace(task, ready=False, ready_since=None))
    assert state.routed_at == {WEB: 200}


def test_a_silent_node_moves_the_routes_of_its_tasks() -> None:
    state = a_state_with(web(), a_service("db"), serving(1), a_task(2, "db/1", node="n1"))
    state.index = 200
    indexes.put_node(state, replace(state.nodes[NodeName("n1")], status=NodeStatus.SUSPECT))
    assert state.routed_at == {WEB: 200, a_service_key("db"): 100}


def test_a_service_that_goes_is_remembered_until_too_many_are_gone() -> None:
    state = a_state_with(web(place=0))
    indexes.drop_service(state, state.services[WEB])
    assert (state.routed_at, state.routes_forgotten_at) == ({WEB: 100}, 100)
    state.index = 300
    for number in range(indexes.ROUTES_GONE_MAX):
        state.routed_at[a_service_key(f"s{number}")] = 101
    service = a_service("last")
    indexes.put_service(state, service)
    indexes.drop_service(state, service)
    assert (state.routed_at, state.routes_forgotten_at) == ({}, 300)


def renamed(*tasks: Task, replicas: int = 2) -> State:
    """A release that removes `web`, whose port and host `front` is to have."""
    port, host = Port(target=80, published=8080), Ingress(host="shop.example", tls=TLS_OFF)
    old = web(port, ingress=(host,))
    spec = replace(old.spec, name="front", replicas=replicas)
    new = replace(old, key=a_service_key("front"), spec=spec, place=8)
    state = a_state_with(a_node("n1"), old, new, *tasks)
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], outgoing=("web",))
    return state


def answering(state: State) -> tuple[str, ...]:
    """Who answers at the port, and who for the host."""
    routes = [the_route(state, a_service_key(name)) for name in ("front", "web")]
    at_port = [r.service.service for r in routes if any(each.published for each in r.listens)]
    return (*at_port, *(route.service.service for route in routes if route.rules))


def test_a_service_that_a_release_removes_answers_until_all_of_its_successor_serves() -> None:
    old = serving(1)
    one, two = (replace(serving(n), replica=a_replica_key(f"front/{n - 1}")) for n in (2, 3))
    assert answering(renamed(old)) == ("web", "web")
    assert answering(renamed(old, one)) == ("web", "web")
    assert answering(renamed(old, one, two)) == ("front", "front")
    assert answering(renamed(old, one, replace(two, ready=False))) == ("web", "web")
    assert answering(renamed(replace(old, ready=False), one)) == ("front", "front")
    assert answering(renamed()) == ("front", "front")
    assert answering(renamed(old, replicas=0)) == ("web", "web")


def test_a_service_on_its_way_out_shows_the_certificate_that_it_had() -> None:
    old = web(ingress=(Ingress(host="a.example", tls="cert"),))
    state = a_state_with(a_node("n1"), old, serving(1))
    (first,) = state.releases[WEB.owner].values()
    secret = SecretSpec(name="cert", digest=digest_of(b"pem"))
    good = replace(first, spec=replace(first.spec, secrets=(secret,)), status=ReleaseStatus.DONE)
    empty = replace(first, number=2, spec=replace(first.spec, services=()))
    state.releases[WEB.owner] = {1: good, 2: empty}
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], release=2, outgoing=("web",))
    (rule,) = the_route(state).rules
    assert rule.certificate == digest_of(b"pem")

    scaled = replace(old.spec, autoscale=Autoscale(most=9, requests=50.0))
    state.releases[WEB.owner][1] = replace(good, spec=replace(good.spec, services=(scaled,)))
    state.services[WEB] = replace(old, spec=replace(scaled, replicas=7))
    (rule,) = the_route(state).rules
    assert rule.certificate == digest_of(b"pem")


def test_a_named_certificate_is_that_of_all_services_at_its_host() -> None:
    site = web(ingress=(Ingress(host="a.example", tls="cert"),))
    path = Ingress(host="a.example", path="/api", tls=TLS_AUTO)
    spec = replace(
        a_service_spec("api", task=a_task_spec(ports=(Port(target=80),))), ingress=(path,)
    )
    api = replace(a_service("api", app="other", spec=spec), place=8)
    state = a_state_with(a_node("n1"), site, api)
    state.certificates["a.example"] = Certificate(host="a.example", digest="d")
    (first,) = state.releases[WEB.owner].values()
    secret = SecretSpec(name="cert", digest=digest_of(b"pem"))
    named = replace(first, spec=replace(first.spec, secrets=(secret,)))
    state.releases[WEB.owner] = {1: named}
    (rule,) = the_route(state, api.key).rules
    assert rule.certificate == digest_of(b"pem")


@pytest.mark.parametrize(("tls", "redirects"), [(TLS_AUTO, [True, True]), (TLS_OFF, [False])])
def test_a_host_keeps_the_certificate_of_a_secret_until_it_has_a_requested_one(
    tls: str, redirects: list[bool]
) -> None:
    route = the_route(a_state_with(web(ingress=(Ingress(host="a.example", tls=tls),))))
    shown = {"a.example": digest_of(b"pem")}
    layout = layout_of(a_table(route), Machine(addresses=("192.0.2.9",), shown=shown))
    assert shown_in(layout) == (shown if tls == TLS_AUTO else {})
    assert [choice.with_tls for one in layout.entrances for choice in one.choices] == redirects
