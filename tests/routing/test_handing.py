"""Ports and hosts that a release gives to another service, or to another port of its containers."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.routes import Routes
from controlplane.routing.derive import route_of
from controlplane.state.tables import Service, State, Task
from orb.certificates import Account
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.routes import Listen, Route, Rule
from orb.spec import Port, Protocol, ServiceSpec
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress
from orb.work import BoundPort
from tests.factories import (
    a_node,
    a_replica_key,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    an_app_spec,
)

WEB, FRONT = a_service_key("web"), a_service_key("front")
HOST = Ingress(host="shop.example", tls=TLS_OFF)
OUTSIDE, INSIDE = Port(target=80, published=8080), Port(target=80)


def spec(name: str, *ports: Port, host: Ingress | None = None, replicas: int = 1) -> ServiceSpec:
    made = a_service_spec(name, replicas=replicas, task=a_task_spec(ports=ports))
    return replace(made, ingress=() if host is None else (host,))


def task(number: int, replica: str, *, revision: int = 1, port: int = 80) -> Task:
    made = a_task(number, node="n1", revision=revision)
    ports = (
        BoundPort(container=port, host=32_000 + number, address="10.0.0.1", direct="10.9.0.1"),
    )
    return replace(made, replica=a_replica_key(replica), ports=ports)


def state_after(before: ServiceSpec, services: list[Service], *tasks: Task) -> State:
    """A release under way that makes *services* of `web` as it was *before*."""
    state = a_state_with(a_node("n1"), *services, *tasks, specs={(WEB, 1): before.task})
    (made,) = state.releases[WEB.owner].values()
    now = an_app_spec(*(service.spec for service in services))
    state.releases[WEB.owner] = {
        1: replace(made, number=1, spec=an_app_spec(before), status=ReleaseStatus.DONE),
        2: replace(made, number=2, spec=now, status=ReleaseStatus.ROLLING),
    }
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], release=2)
    return state


def put_in_front(*tasks: Task) -> State:
    """`front` is new, and takes over port and host of `web`."""
    front = a_service("front", spec=spec("front", OUTSIDE, host=HOST, replicas=2), revision=2)
    web = a_service(spec=spec("web", INSIDE))
    return state_after(spec("web", OUTSIDE, host=HOST), [front, web], *tasks)


def the_route(state: State, key: ServiceKey) -> Route:
    route = route_of(state, key)
    assert route is not None
    return route


def owners(state: State) -> tuple[str, ...]:
    """Who answers at the port, and who for the host."""
    routes = [the_route(state, key) for key in (FRONT, WEB)]
    at_port = [r.service.service for r in routes if any(each.published for each in r.listens)]
    return (*at_port, *(route.service.service for route in routes if route.rules))


def test_a_service_answers_at_its_port_until_all_replicas_of_the_new_owner_serve() -> None:
    old, one, two = task(1, "web/1"), *(task(n, f"front/{n - 1}", revision=2) for n in (2, 3))
    assert owners(put_in_front(old)) == ("web", "web")
    assert owners(put_in_front(old, one)) == ("web", "web")
    assert owners(put_in_front(old, one, two)) == ("front", "front")
    assert owners(put_in_front(old, one, replace(two, ready=False))) == ("web", "web")
    assert owners(put_in_front(one)) == ("front", "front")  # else nobody would answer
    assert the_route(put_in_front(old), WEB).listens == (
        Listen(target=80),
        Listen(target=80, published=8080),
    )


def test_services_with_the_same_port_at_different_addresses_keep_it_during_a_release() -> None:
    """`front` is updated one by one; two sites may each have port 80 of an address."""
    ports = [replace(OUTSIDE, host_ip=address) for address in ("192.0.2.1", "192.0.2.2")]
    front, web = spec("front", ports[0], replicas=2), spec("web", ports[1])
    services = [a_service("front", spec=front, revision=2), a_service(spec=web)]
    tasks = (task(1, "web/1"), task(2, "front/1"), task(3, "front/2", revision=2))
    state = state_after(web, services, *tasks)
    state.specs[FRONT, 1] = front.task
    before = replace(state.releases[WEB.owner][1], spec=an_app_spec(front, web))
    state.releases[WEB.owner][1] = before
    assert owners(state) == ("front", "web")
    moved = replace(before.spec.services[1], task=a_task_spec(ports=(OUTSIDE,)))  # all addresses
    state.releases[WEB.owner][1] = replace(before, spec=an_app_spec(spec("front", INSIDE), moved))
    assert owners(state) == ("web",)


ONE, TWO, ALL = "192.0.2.1", "192.0.2.2", ""


def addresses_during(
    before: dict[str, str], now: dict[str, str | None], *tasks: Task
) -> dict[str, str]:
    """The address at which each service has the port, while a release changes it from *before* to
    *now*. None: the service stays without the port. Those of *now* have two replicas."""

    def at(name: str, address: str | None, replicas: int = 1) -> ServiceSpec:
        port = INSIDE if address is None else replace(OUTSIDE, host_ip=address)
        return spec(name, port, replicas=replicas)

    old = {name: at(name, address) for name, address in before.items()}
    gone = tuple(name for name in before if name not in now)
    services = [a_service(name, spec=at(name, now[name], 2), revision=2) for name in now]
    services += [a_service(name, spec=old[name]) for name in gone]
    state = state_after(old["web"], services, *tasks)
    state.specs.update({(a_service_key(name), 1): one.task for name, one in old.items()})
    releases = state.releases[WEB.owner]
    releases[1] = replace(releases[1], spec=an_app_spec(*old.values()))
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], outgoing=gone)
    return {
        service.key.service: listen.host_ip
        for service in services
        for listen in the_route(state, service.key).listens
        if listen.published
    }


@pytest.mark.parametrize(
    ("now", "answering"),
    [
        ({"front": ALL, "web": None}, {"front": ALL}),
        ({"front": None, "web": ALL}, {"web": ALL}),
        ({"front": ALL}, {"front": ALL, "web": TWO}),
        ({"front": None, "web": None, "new": ALL}, {"front": ONE, "web": TWO}),
    ],
)
def test_no_address_is_closed_while_one_service_gets_the_port_at_all_of_them(
    now: dict[str, str | None], answering: dict[str, str]
) -> None:
    tasks = (task(1, "web/1"), task(2, "front/1"))
    assert addresses_during({"front": ONE, "web": TWO}, now, *tasks) == answering


def test_a_service_that_does_not_answer_gets_no_address_of_another_one() -> None:
    change = ({"front": ONE, "web": TWO}, {"front": ALL, "web": None})
    assert addresses_during(*change, task(1, "web/1")) == {"web": TWO}


def test_a_removed_service_keeps_all_addresses_until_the_new_owner_of_each_serves() -> None:
    new = ("front/1", "front/2", "new/1", "new/2")
    tasks = [task(1, "web/1"), *(task(n, one, revision=2) for n, one in enumerate(new, 2))]
    change = ({"web": ALL}, {"front": ONE, "new": TWO})
    assert addresses_during(*change, *tasks[:-1]) == {"front": ONE, "web": ALL}
    assert addresses_during(*change, *tasks) == {"front": ONE, "new": TWO}


def test_the_old_owner_loses_the_port_when_the_release_is_done() -> None:
    """Nothing else of the old owner may change then."""
    state = put_in_front(task(1, "web/1"))
    routes = Routes(state)
    routes.catch_up()
    assert any(listen.published for listen in routes.of[WEB].listens)
    state.index += 1
    made = state.releases[WEB.owner][2]
    state.releases[WEB.owner][2] = replace(made, status=ReleaseStatus.DONE)
    routes.catch_up()
    assert (routes.of[WEB].listens, routes.of[WEB].rules) == ((Listen(target=80),), ())
    assert routes.of[FRONT].listens == (Listen(target=80, published=8080),)


def test_old_tasks_answer_at_the_number_that_a_release_gives_their_port() -> None:
    """`8080:80` becomes `8080:90`, which only new tasks know: the old ones serve until then, and
    a rollout in steps shares requests between both."""
    by_rule = Ingress(host="shop.example", port=81, tls=TLS_OFF)
    before = spec("web", OUTSIDE, host=by_rule)
    after = spec("web", Port(target=90, published=8080), host=replace(by_rule, port=91))
    web = a_service(spec=after, revision=2)
    old = task(1, "web/1")
    old = replace(old, ports=(*old.ports, replace(old.ports[0], container=81, host=32_081)))
    route = the_route(state_after(before, [web], old, task(2, "web/1", revision=2, port=90)), WEB)
    answers = [[(port.container, port.host) for port in one.ports] for one in route.targets]
    assert answers == [
        [(80, 32_001), (81, 32_081), (91, 32_081), (90, 32_001)],
        [(90, 32_002)],
    ]
    assert route.rules == (Rule(host="shop.example", target=91),)


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize(("tls", "challenge"), [(TLS_AUTO, "print"), (TLS_OFF, "")])
def test_the_former_owner_of_a_host_answers_the_challenges_of_the_new_one(
    tls: str, challenge: str, *, is_removed: bool
) -> None:
    """The certificate is ordered at once, while the new owner's rule is in no route."""
    before, host = spec("web", INSIDE, host=HOST), replace(HOST, tls=tls)
    front = a_service("front", spec=spec("front", INSIDE, host=host), revision=2)
    web = a_service(spec=before if is_removed else spec("web", INSIDE))
    state = state_after(before, [front, web], task(1, "web/1"))
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], outgoing=("web",) * is_removed)
    state.issuer = "https://acme.example/directory"
    state.account = Account(directory=state.issuer, url="https://u", digest="", thumbprint="print")
    assert [the_route(state, key).rules for key in (FRONT, WEB)] == [
        (),
        (Rule(host=HOST.host, target=80, challenge=challenge),),
    ]


CHOSEN = Port(target=81, published=0)


@pytest.mark.parametrize(
    ("new", "host", "former_ip", "expected"),
    [
        (CHOSEN, None, "", 32_001),
        (replace(CHOSEN, protocol=Protocol.UDP), None, "", None),
        (CHOSEN, HOST, "", None),
        (CHOSEN, None, "127.0.0.1", None),
    ],
    ids=["renumbered", "another protocol", "a new host", "private before"],
)
def test_an_old_replica_answers_at_a_chosen_number_with_its_port(new, host, former_ip, expected):
    web = a_service(spec=spec("web", new, host=host), revision=2)
    web = replace(web, chosen={f"81/{new.protocol.name.lower()}": 30_000})
    before = spec("web", Port(target=80, published=0, host_ip=former_ip))
    (target,) = the_route(state_after(before, [web], task(1, "web/1")), WEB).targets
    assert {port.container: port.host for port in target.ports}.get(81) == expected
