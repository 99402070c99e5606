"""Addresses, ports and host names: each belongs to one service."""

from dataclasses import replace

import pytest

from controlplane.routing.derive import route_of
from controlplane.state import invariants, service_addresses, snapshots
from controlplane.state.apply import apply
from controlplane.state.claims import CHOSEN_PORTS
from controlplane.state.commands import (
    Answer,
    Applied,
    ApplyApp,
    DeleteApp,
    Entry,
    Refused,
    ScaleService,
    Single,
)
from controlplane.state.own_commands import SetContainerNetwork, SetNetwork
from controlplane.state.service_addresses import FORMER_PLACES_MAX
from controlplane.state.tables import State
from orb.contents import SecretSpec, digest_of
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, Port, Protocol, PublishMode, ServiceSpec
from orb.traffic import TLS_OFF, Ingress
from tests.factories import NOW, a_service_spec, a_task_spec, an_app_spec

SHOP = AppKey("default", "shop")


def do(state: State, command: Single) -> Answer:
    answer = apply(state, Entry(command=command, now=NOW, author="ann"), state.index + 1)
    assert invariants.check(state) == []
    return answer


def declare(spec: AppSpec, environment: str = "default") -> ApplyApp:
    return ApplyApp(environment=environment, spec=spec)


def with_ports(name: str, *ports: Port, image: str = "app:v1") -> ServiceSpec:
    return a_service_spec(name, task=a_task_spec(image=image, ports=ports))


def published(port: int, **more: object) -> Port:
    return replace(Port(target=80, published=port), **more)  # type: ignore[arg-type]


def at_host(name: str, host: str, path: str = "/", tls: str = TLS_OFF) -> ServiceSpec:
    return replace(with_ports(name), ingress=(Ingress(host=host, path=path, tls=tls),))


def addresses(state: State) -> dict[str, str]:
    return {
        f"{key.app}.{key.service}": service_addresses.address_of(state, service)
        for key, service in state.services.items()
    }


# --- addresses ---------------------------------------------------------------------------------
def test_each_service_keeps_its_address_whatever_changes() -> None:
    state = State()
    do(state, declare(an_app_spec(a_service_spec("db"), a_service_spec("web"))))
    first = addresses(state)
    assert first == {"shop.db": "10.210.0.2", "shop.web": "10.210.0.3"}
    do(state, declare(an_app_spec(a_service_spec("db", image="v2"), a_service_spec("web"))))
    do(state, ScaleService(service=ServiceKey(*SHOP, "web"), replicas=9))
    assert addresses(state) == first


def test_the_address_of_a_service_that_is_gone_is_not_given_away_soon() -> None:
    state = State()
    do(state, declare(an_app_spec()))
    do(state, DeleteApp(app=SHOP))
    do(state, declare(an_app_spec(name="blog")))
    assert addresses(state) == {"blog.web": "10.210.0.3"}


@pytest.mark.parametrize(("rules", "address"), [(3, "10.210.0.2"), (2, "10.210.0.4")])
def test_a_service_that_returns_gets_its_address_again(rules, address) -> None:
    state = State(rules=rules)
    do(state, declare(an_app_spec()))
    do(state, DeleteApp(app=SHOP))
    do(state, declare(an_app_spec(name="blog")))
    state = snapshots.restored(snapshots.chunks(state))
    do(state, declare(an_app_spec()))
    assert addresses(state) == {"blog.web": "10.210.0.3", "shop.web": address}


@pytest.mark.parametrize("former", [2, 1_000], ids=["taken", "outside of the network"])
def test_a_service_that_returns_gets_a_new_address_if_need_be(former) -> None:
    state = State(former_places={ServiceKey(*SHOP, "web"): former})
    do(state, SetNetwork(network="10.9.0.0/24"))
    do(state, declare(an_app_spec(name="blog")))
    do(state, declare(an_app_spec()))
    assert addresses(state) == {"blog.web": "10.9.0.2", "shop.web": "10.9.0.3"}


def test_the_oldest_address_of_a_removed_service_is_forgotten_first() -> None:
    gone = [ServiceKey("default", "gone", f"s{number}") for number in range(FORMER_PLACES_MAX)]
    state = State(former_places=dict.fromkeys(gone, 9))
    do(state, declare(an_app_spec()))
    do(state, DeleteApp(app=SHOP))
    assert list(state.former_places) == [*gone[1:], ServiceKey(*SHOP, "web")]


def test_addresses_go_round_and_one_too_many_is_refused() -> None:
    state = State()
    do(state, SetNetwork(network="10.9.0.0/24"))
    do(state, declare(an_app_spec(name="first")))
    state.last_place = 253
    names = [f"s{number}" for number in range(100, 352)]
    do(state, declare(an_app_spec(*(a_service_spec(name) for name in names[:2]), name="more")))
    assert addresses(state) == {
        "first.web": "10.9.0.2",
        "more.s100": "10.9.0.254",
        "more.s101": "10.9.0.3",
    }
    full = an_app_spec(*(a_service_spec(name) for name in names), name="full")
    assert do(state, declare(full)) == Refused("no address is left for a service in 10.9.0.0/24")


def test_another_network_changes_all_addresses_and_no_place() -> None:
    state = State()
    do(state, declare(an_app_spec()))
    before = state.services[ServiceKey(*SHOP, "web")]
    assert do(state, SetNetwork(network="10.9.0.0/16")) == Applied(number=1)
    assert addresses(state) == {"shop.web": "10.9.0.2"}
    assert state.services[before.key] == before
    assert state.routed_at == {before.key: state.index}
    assert do(state, SetNetwork(network="10.9.0.0/16")) == Applied(changed=False)


def test_services_do_not_move_to_the_addresses_of_containers() -> None:
    state = State()
    do(state, SetContainerNetwork(network="10.64.0.0/12", block=24))
    why = "10.65.0.0/16 overlaps 10.64.0.0/12, where containers have their addresses"
    assert do(state, SetNetwork(network="10.65.0.0/16")) == Refused(why)
    assert do(state, SetNetwork(network="10.80.0.0/16")) == Applied(number=0)


def test_a_network_that_cannot_be_is_refused() -> None:
    state = State()
    why = "'10.9.0.1/16' is no network like 10.210.0.0/16"
    assert do(state, SetNetwork(network="10.9.0.1/16")) == Refused(why)
    why = "10.9.0.0/30 is too large or too small: /8 to /24 will do"
    assert do(state, SetNetwork(network="10.9.0.0/30")) == Refused(why)


def test_a_network_too_small_for_a_place_is_refused() -> None:
    state = State(last_place=999)
    do(state, declare(an_app_spec()))
    why = "10.9.0.0/24 is too small: a service has the place 1000"
    assert do(state, SetNetwork(network="10.9.0.0/24")) == Refused(why)


ANOTHER = 'publish another one, or `ports: ["80"]` and Orb chooses a free one'


# --- ports -------------------------------------------------------------------------------------
def test_two_services_cannot_publish_one_port() -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("web", published(8080)))))
    why = f"front: port 8080/tcp of the nodes is published by shop.web already: {ANOTHER}"
    blog = an_app_spec(with_ports("front", published(8080)), name="blog")
    assert do(state, declare(blog)) == Refused(why)
    assert do(state, declare(blog, "prod")) == Refused(
        "front: port 8080/tcp of the nodes is published by shop.web in default already: "
        '`ports: !override ["80"]` in compose.prod.yaml lets Orb choose a free one there'
    )
    twice = an_app_spec(with_ports("a", published(81)), with_ports("b", published(81)))
    assert do(state, declare(twice)) == Refused(
        f"b: port 81/tcp of the nodes is published by a already: {ANOTHER}"
    )


def test_what_cannot_collide_is_not_refused() -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("web", published(53, host_ip="10.0.0.1")))))
    for number, port in enumerate(
        [
            published(53, protocol=Protocol.UDP),
            published(53, host_ip="10.0.0.2"),
            published(9100, mode=PublishMode.HOST),
            published(9100, mode=PublishMode.HOST),
            Port(target=53),
        ]
    ):
        answer = do(state, declare(an_app_spec(with_ports("x", port), name=f"app{number}")))
        assert isinstance(answer, Applied)


def test_an_app_may_hand_a_port_from_one_service_to_another() -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("a", published(81)), with_ports("b"))))
    swapped = an_app_spec(with_ports("a"), with_ports("b", published(81)))
    assert isinstance(do(state, declare(swapped)), Applied)
    assert state.published == {(81, "tcp"): {ServiceKey(*SHOP, "b"): None}}


def test_a_port_without_a_number_gets_a_free_one_and_keeps_it() -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("x", published(30_000)), name="other")))
    spec = an_app_spec(with_ports("web", published(0)), with_ports("z", published(30_001)))
    answer = do(state, declare(spec))
    told = "port 80/tcp of web is published on port 30002 of every node, which was free"
    assert isinstance(answer, Applied)
    assert answer.details == ("web: added, 3 x app:v1", "z: added, 3 x app:v1", told)
    do(state, DeleteApp(app=AppKey("default", "other")))
    again = an_app_spec(with_ports("web", published(0), image="app:v2"))
    answer = do(state, declare(again))
    assert state.services[ServiceKey(*SHOP, "web")].chosen == {"80/tcp": 30_002}
    assert isinstance(answer, Applied)
    assert answer.details == ("web: image app:v1 -> app:v2", "z: removed")


@pytest.mark.parametrize(
    ("ports", "expected"),
    [
        ((published(0, target=81),), {"81/tcp": 30_001}),
        ((published(0, target=81, protocol=Protocol.UDP),), {"81/udp": 30_000}),
        ((published(0, target=81), published(0, target=82)), {"81/tcp": 30_000, "82/tcp": 30_002}),
        ((published(0, target=81), published(30_001, target=9)), {"81/tcp": 30_000}),
    ],
    ids=["renumbered", "another protocol", "two new ones", "asked for"],
)
def test_a_chosen_number_follows_the_port_that_replaces_its_own(ports, expected) -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("x", published(0)), name="other")))
    do(state, declare(an_app_spec(with_ports("web", published(0)))))
    do(state, DeleteApp(app=AppKey("default", "other")))
    do(state, declare(an_app_spec(with_ports("web", *ports))))
    assert state.services[ServiceKey(*SHOP, "web")].chosen == expected


@pytest.mark.parametrize(("name", "how"), [("web", "as the former one"), ("z", "which was free")])
def test_a_number_is_called_the_former_one_only_for_its_own_service(name: str, how: str) -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("web", published(0)))))
    others = [with_ports("web")] * (name != "web")
    answer = do(state, declare(an_app_spec(*others, with_ports(name, published(0, target=81)))))
    assert isinstance(answer, Applied)
    line = f"port 81/tcp of {name} is published on port 30000 of every node, {how}"
    assert line in answer.details


def test_a_port_that_was_chosen_is_taken() -> None:
    state = State()
    do(state, declare(an_app_spec(with_ports("web", published(0)))))
    why = f"x: port 30000/tcp of the nodes is published by {{}} already: {ANOTHER}"
    other = an_app_spec(with_ports("x", published(30_000)), name="other")
    assert do(state, declare(other)) == Refused(why.format("shop.web"))
    same = an_app_spec(with_ports("web", published(0)), with_ports("x", published(30_000)))
    assert do(state, declare(same)) == Refused(why.format("web"))


def test_only_ports_that_are_new_need_a_free_number() -> None:
    state = State()
    free = len(CHOSEN_PORTS)
    ports = [published(0, target=target) for target in range(1, free)]
    for number, some in enumerate((ports[::2], ports[1::2])):
        spec = an_app_spec(with_ports("web", *some), name=f"app{number}")
        assert isinstance(do(state, declare(spec)), Applied)
    spec = an_app_spec(with_ports("web", *ports[::2], image="app:v2"), name="app0")
    assert isinstance(do(state, declare(spec)), Applied), "one port is free, and none is new"
    last = CHOSEN_PORTS[-1]
    more = an_app_spec(with_ports("a", published(last)), with_ports("b", published(0)), name="more")
    answer = do(state, declare(more))
    assert answer == Refused("1 ports are to be chosen, and too few of 30000 to 32767 are free")


# --- host names --------------------------------------------------------------------------------
def test_a_host_and_path_belong_to_one_service() -> None:
    state = State()
    do(state, declare(an_app_spec(at_host("web", "a.example"))))
    blog = an_app_spec(at_host("front", "a.example"), name="blog")
    other = "`x-orb.ingress` needs another host or path"
    why = f"front: requests for a.example/ go to shop.web already: {other}"
    assert do(state, declare(blog)) == Refused(why)
    below = an_app_spec(at_host("front", "a.example", "/blog"), name="blog")
    assert isinstance(do(state, declare(below)), Applied)
    same = an_app_spec(at_host("x", "a.example", "/blog/"), name="x")
    why = f"x: requests for a.example/blog go to blog.front already: {other}"
    assert do(state, declare(same)) == Refused(why)


def test_a_host_shows_the_newest_certificate_though_nothing_else_changes() -> None:
    state, web = State(), ServiceKey(*SHOP, "web")
    ingress = Ingress(host="a.example", port=80, tls="site")
    service = replace(with_ports("web"), ingress=(ingress,))
    for content in (b"the first", b"the next"):
        digest = digest_of(content)
        site = SecretSpec(name="site", digest=digest)
        spec = replace(an_app_spec(service), secrets=(site,))
        assert isinstance(do(state, replace(declare(spec), contents=(content,))), Applied)
        route = route_of(state, web)
        assert route is not None
        assert [rule.certificate for rule in route.rules] == [digest]
        assert state.routed_at[web] == state.index, "nodes are told of it"


def test_host_names_need_the_ports_of_the_web() -> None:
    state = State()
    do(state, declare(an_app_spec(at_host("web", "a.example"))))
    blog = an_app_spec(with_ports("front", published(80)), name="blog")
    told = "front: port 80/tcp of the nodes is for the host names of shop.web"
    out = "let it have a host name too (`x-orb.ingress`)"
    assert do(state, declare(blog)) == Refused(f"{told}: publish another one, or {out}")
    safe = an_app_spec(with_ports("front", published(443)), name="safe")
    assert isinstance(do(state, declare(safe)), Applied)
    tls = an_app_spec(at_host("api", "b.example", tls="auto"), name="tls")
    told = "api: its host names need port 443/tcp of the nodes, which safe.front has"
    assert do(state, declare(tls)) == Refused(f"{told}: publish that at another one, or {out}")


def test_a_service_with_a_host_name_is_not_told_to_get_one() -> None:
    both = replace(with_ports("web", published(80)), ingress=at_host("web", "a.example").ingress)
    assert do(State(), declare(an_app_spec(both))) == Refused(
        "web: its host names need port 80/tcp of the nodes, which web has: "
        "remove it from `ports`, and name the target with `port` in the ingress"
    )


def test_a_certificate_must_be_a_secret_of_the_app() -> None:
    spec = an_app_spec(at_host("web", "a.example", tls="cert"))
    why = "a service of shop sees a config or secret that the app does not have"
    assert do(State(), declare(spec)) == Refused(why)
