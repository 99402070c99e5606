"""Published ports and hosts that a release leads to a port which old tasks have too."""

from dataclasses import replace

import pytest

from agent.network.datagrams import ways_of
from agent.network.layout import Layout, Machine, layout_of
from agent.network.proxy import sticky_sessions
from controlplane.state.tables import Service, State
from orb.container import Networking
from orb.routes import Detour, Route
from orb.spec import Port, Protocol, ServiceSpec
from orb.traffic import TLS_OFF, Ingress
from tests.agent.network.builders import ANYWHERE, a_table
from tests.factories import a_service, a_service_spec, a_task_spec, an_app_spec
from tests.routing.test_handing import WEB, spec, state_after, task, the_route

MACHINE = Machine(addresses=(ANYWHERE,), network="10.210.0.0/16")
AT_80, AT_90 = Port(target=80, published=8080), Port(target=90, published=8080)
HOST_80, HOST_90 = (Ingress(host="shop.example", port=port, tls=TLS_OFF) for port in (80, 90))
OLD_80, OLD_90, NEW_90 = 32_001, 32_090, 32_002
"""The ports of the node that lead to these ports of the tasks."""
TO_80 = (Detour(revision=1, port=80),)


def released(
    before: ServiceSpec, after: ServiceSpec, *others: Service, protocol: str = "tcp"
) -> State:
    """An old task with the ports 80 and 90, as if its image named both, and a new one with 90."""
    old, new = task(1, "web/1"), task(2, "web/2", revision=2, port=90)
    old = replace(old, ports=(*old.ports, replace(old.ports[0], container=90, host=OLD_90)))
    tasks = (
        replace(one, ports=tuple(replace(port, protocol=protocol) for port in one.ports))
        for one in (old, new)
    )
    web = a_service(spec=replace(after, replicas=2), revision=2)
    return state_after(before, [web, *others], *tasks)


def route(state: State) -> Route:
    return replace(the_route(state, WEB), place=2)


def layout(state: State) -> Layout:
    return layout_of(a_table(route(state)), MACHINE)


def ways(state: State) -> dict[str, list[int]]:
    """The ports of the node to which the proxy sends the requests of each place and host."""
    made = layout(state)
    names = {str(place): one.http for one in made.frontends for place in one.binds}
    names |= {one.host + one.path: one.backend for each in made.entrances for one in each.choices}
    return {
        where: [server.place.port for server in made.backends[name].servers.values()]
        for where, name in names.items()
    }


BY_NAME = {"10.210.0.2:80": [OLD_80], "10.210.0.2:90": [OLD_90, NEW_90]}


@pytest.mark.parametrize("declared", [(), (Port(target=90),)])
def test_each_task_gets_published_traffic_at_its_own_port(declared: tuple[Port, ...]) -> None:
    before, after = spec("web", AT_80, *declared, host=HOST_80), spec("web", AT_90, host=HOST_90)
    assert ways(released(before, after)) == {
        **BY_NAME,
        f"{ANYWHERE}:8080": [OLD_80, NEW_90],
        "shop.example/": [OLD_80, NEW_90],
    }


def test_only_the_entry_point_that_has_changed_takes_the_detour() -> None:
    other = Port(target=90, published=9090)
    before, after = spec("web", AT_80, other, host=HOST_90), spec("web", AT_90, other, host=HOST_90)
    assert ways(released(before, after)) == {
        **BY_NAME,
        f"{ANYWHERE}:8080": [OLD_80, NEW_90],
        f"{ANYWHERE}:9090": [OLD_90, NEW_90],
        "shop.example/": [OLD_90, NEW_90],
    }


@pytest.mark.parametrize(("old", "new", "port"), [("/", "/api", OLD_80), ("/api", "/", OLD_90)])
def test_a_rule_that_gets_wider_does_not_publish_the_former_port(
    old: str, new: str, port: int
) -> None:
    before = spec("web", Port(target=80), host=replace(HOST_80, path=old))
    after = spec("web", Port(target=90), host=replace(HOST_90, path=new))
    assert ways(released(before, after)) == {**BY_NAME, f"shop.example{new}": [port, NEW_90]}


def test_datagrams_take_the_detour_too() -> None:
    before, after = (spec("web", replace(one, protocol=Protocol.UDP)) for one in (AT_80, AT_90))
    found = ways_of(a_table(route(released(before, after, protocol="udp"))), MACHINE)
    ports = {str(place): [to.port for to, _ in way.targets] for place, way in found.items()}
    assert ports == {**BY_NAME, f"{ANYWHERE}:8080": [OLD_80, NEW_90]}


def test_an_old_task_is_asked_by_the_protocols_of_its_own_port() -> None:
    before = spec("web", AT_80, Port(target=90, http2=True, proxy_protocol=True))
    made = layout(released(before, spec("web", AT_90)))
    old = made.backends["default.shop.web.90-1:80"].servers["t1"]
    assert (old.place.port, old.http2, old.proxy_protocol) == (OLD_80, False, False)


def test_the_cookie_of_a_visitor_outlasts_the_detour() -> None:
    backend = layout(released(spec("web", AT_80), spec("web", AT_90))).backends
    with_detour, plain = backend["default.shop.web.90-1:80"], backend["default.shop.web.90"]
    assert list(sticky_sessions.rules(with_detour)) == list(sticky_sessions.rules(plain))


@pytest.mark.parametrize(("image", "detours"), [("app:same", ()), ("app:other", TO_80)])
def test_undoing_a_wrong_port_takes_effect_at_once(image: str, detours: tuple[Detour, ...]) -> None:
    """Not if the tasks run another program: their port may be right for that."""
    good = a_service_spec(task=a_task_spec(image="app:same", ports=(AT_90,)))
    state = released(a_service_spec(task=a_task_spec(image=image, ports=(AT_80,))), good)
    releases = state.releases[WEB.owner]
    releases[0] = replace(releases[1], number=0, spec=an_app_spec(good))
    assert route(state).listens[0].detours == detours


def proxy(image: str = "proxy:1", mode: str = "service:web", replicas: int = 1) -> ServiceSpec:
    made = a_task_spec(image=image)
    joining = replace(made.container, networking=Networking(mode=mode))
    return a_service_spec("proxy", task=replace(made, container=joining), replicas=replicas)


def detours_with(former: ServiceSpec, *now: ServiceSpec) -> tuple[Detour, ...]:
    """The detours if the release also changes the *former* sidecar."""
    before = spec("web", AT_80)
    state = released(before, spec("web", AT_90), *(a_service("proxy", spec=one) for one in now))
    releases = state.releases[WEB.owner]
    releases[1] = replace(releases[1], spec=an_app_spec(before, former))
    return route(state).listens[0].detours


@pytest.mark.parametrize(("image", "detours"), [("proxy:1", TO_80), ("proxy:2", ())])
def test_a_sidecar_that_changes_may_listen_at_the_new_port_of_old_tasks(
    image: str, detours: tuple[Detour, ...]
) -> None:
    assert detours_with(proxy(), proxy(image)) == detours


@pytest.mark.parametrize("now", [(), (proxy(mode=""),), (proxy(replicas=0),)])
def test_a_sidecar_that_leaves_may_close_the_former_port(now: tuple[ServiceSpec, ...]) -> None:
    assert detours_with(proxy(), *now) == ()


def test_a_sidecar_that_gets_replicas_may_listen_at_the_new_port() -> None:
    assert detours_with(proxy(replicas=0), proxy()) == ()


def test_a_task_that_lacks_the_new_port_needs_no_detour() -> None:
    web = a_service(spec=spec("web", AT_90), revision=2)
    state = state_after(spec("web", AT_80), [web], task(1, "web/1"))
    assert (route(state).listens[0].detours, ways(state)[f"{ANYWHERE}:8080"]) == ((), [OLD_80])
