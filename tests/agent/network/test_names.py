import socket
import struct
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.dns_packet import (
    Answer,
    Code,
    Kind,
    Question,
    Service,
    read_question,
    refusal,
    write_answer,
)
from agent.network.dns_server import fallbacks, resolvers_in
from agent.network.names import Names
from agent.network.service_variables import variables
from agent.runtime.names import NoCallers
from orb.ids import ServiceKey
from orb.routes import Alias, Listen, Route
from tests.agent.network.builders import a_route, a_table, a_target

SHOP = ServiceKey("default", "shop", "worker")
OTHER = ServiceKey("default", "other", "web")
WEB = ServiceKey("default", "shop", "web")
TABLE = a_table(
    a_route("web", a_target(3, address="10.9.9.9"), names=["www", "API.local"]),
    a_route("db", place=3, listens=[Listen(target=5432), Listen(target=53, protocol="udp")]),
    a_route("worker", place=4, listens=[]),
)


def here(service: ServiceKey) -> dict[int, str]:
    return {1: "172.18.0.5", 2: "172.18.0.6"} if service.service in {"worker", "db"} else {}


NAMES = Names(TABLE, here)


def test_a_host_name_with_the_number_of_the_replica_leads_to_that_one() -> None:
    table = a_table(a_route("db", listens=[], names=["db-_orb-slot_", "x"]), a_route("worker"))
    names = Names(table, here)

    def found(name: str) -> tuple[str, ...] | None:
        answer = names.answer(question(name), SHOP)
        return None if answer is None else answer.addresses

    assert [found(name) for name in ("db-1", "db-2", "db-9", "db-x", "db-", "db-01")] == [
        ("172.18.0.5",), ("172.18.0.6",), (), None, None, None,
    ]  # fmt: skip


def test_a_service_or_an_app_may_be_called_like_the_domain() -> None:
    table = a_table(a_route("orb"), a_route("web", place=3, app="orb"), a_route("worker", place=4))
    names = Names(table, here)

    assert [names.answer(question(name), SHOP) for name in ("orb", "web.orb", "db.orb")] == [
        Answer(addresses=("10.210.0.2",)),
        Answer(addresses=("10.210.0.3",)),
        Answer(Code.NO_SUCH_NAME),
    ]


def test_an_alias_leads_to_its_service_only_on_the_network_that_has_it() -> None:
    both = ("back", "front")
    alias = Alias(name="api", networks=("front",))
    table = a_table(
        a_route("gateway", names=["api"], networks=both, aliases=[alias]),
        a_route("api", place=3, networks=["back"]),
        a_route("page", place=4, networks=["front"]),
        a_route("worker", place=5, networks=["back"]),
    )
    names = Names(table, here)

    def found(name: str, service: str) -> tuple[str, ...] | None:
        answer = names.answer(question(name), ServiceKey("default", "shop", service))
        return None if answer is None else answer.addresses

    assert found("api", "page") == ("10.210.0.2",)
    assert found("api", "worker") == ("10.210.0.3",)
    assert found("api.shop.default.orb", "worker") == ("10.210.0.3",)
    assert found("gateway", "worker") == ("10.210.0.2",)


@pytest.mark.parametrize(("network", "is_found"), [("default", False), ("/lan", True)])
def test_another_app_finds_a_plain_alias_only_if_it_is_on_the_shared_network(network, is_found):
    both, alias = ("/lan", "default"), Alias(name="db", networks=(network,))
    table = a_table(
        a_route("postgres", names=["db"], networks=both, aliases=[alias]),
        a_route("web", place=3, app="other", networks=both),
    )
    names, found = Names(table, here), Answer(addresses=("10.210.0.2",))
    assert names.answer(question("db"), OTHER) == (found if is_found else None)
    assert names.answer(question("db.shop"), OTHER) == found


def question(name: str, kind: int = Kind.A) -> Question:
    return Question(1, 0x0100, name, kind, b"")


def addresses(name: str, asker: ServiceKey | None = None) -> tuple[str, ...] | Code | None:
    answer = NAMES.answer(question(name), asker)
    if answer is None:
        return None
    return answer.addresses if answer.code is Code.OK else answer.code


@pytest.mark.parametrize(
    ("name", "asker", "said"),
    [
        ("web.shop.default.orb", None, ("10.210.0.2",)),
        ("www.shop.default.orb", None, ("10.210.0.2",)),
        ("web", SHOP, ("10.210.0.2",)),
        ("api.local", SHOP, ("10.210.0.2",)),
        ("shop-web-1", SHOP, ("10.210.0.2",)),  # as Docker Compose names containers
        ("shop_web_2", SHOP, ("10.210.0.2",)),
        ("shop-web", SHOP, None),
        ("shop_web", SHOP, ("10.210.0.2",)),  # as Swarm names services
        ("shop_web", OTHER, None),
        ("shop_none", SHOP, None),
        ("shop_", SHOP, None),
        ("shop", SHOP, None),
        ("web.shop", OTHER, ("10.210.0.2",)),
        ("worker", SHOP, ("172.18.0.5", "172.18.0.6")),
        ("2.worker", SHOP, ("172.18.0.6",)),
        ("3.web.shop.default.orb", None, ("10.9.9.9",)),
        ("web", None, None),
        ("web", OTHER, None),
        ("web.shop", ServiceKey("prod", "shop", "web"), None),
        ("example.com", SHOP, None),
        ("nosuch.shop.default.orb", SHOP, Code.NO_SUCH_NAME),
        ("web.shop.prod.orb", None, Code.NO_SUCH_NAME),
        ("orb", None, Code.NO_SUCH_NAME),
        ("example.com.shop.default.orb", None, Code.NO_SUCH_NAME),
    ],
)
def test_a_name_is_found_where_its_asker_looks(
    name: str, asker: ServiceKey | None, said: object
) -> None:
    assert addresses(name, asker) == said


def test_a_service_has_no_address_of_the_sixth_version_but_exists() -> None:
    assert NAMES.answer(question("web", Kind.AAAA), SHOP) == Answer()


def test_where_a_port_answers_is_found_by_number_and_by_the_only_one() -> None:
    name = "db.shop.default.orb"

    assert NAMES.answer(question("_5432._tcp.db", Kind.SRV), SHOP) == Answer(
        services=(Service(5432, name),)
    )
    assert NAMES.answer(question(f"_dns._udp.{name}", Kind.SRV), None) == Answer(
        services=(Service(53, name),)
    )


def test_an_address_is_named() -> None:
    assert NAMES.answer(question("2.0.210.10.in-addr.arpa", Kind.PTR), None) == Answer(
        names=("web.shop.default.orb",)
    )
    assert NAMES.answer(question("4.3.2.1.in-addr.arpa", Kind.PTR), None) is None


@pytest.mark.parametrize(
    ("node", "said"), [("10.9.9.1", ("10.9.9.1",)), ("127.0.0.1", ("10.210.0.2",))]
)
def test_who_has_the_network_of_its_node_is_found_there(node: str, said: tuple[str, ...]) -> None:
    """Where all nodes are one machine, it answers at its own address too."""
    route = replace(a_route("exporter", a_target(1, address=node)), on_node=True)
    names = Names(a_table(route), lambda _: {})
    assert names.answer(question("exporter"), SHOP) == Answer(addresses=said)
    led = Names(a_table(route), lambda _: {}, is_led=True)
    assert led.answer(question("exporter"), SHOP) == Answer(addresses=("10.210.0.2",))


def test_a_node_with_an_address_of_the_sixth_version_spoils_no_answer() -> None:
    targets = (a_target(3, address="fd00::7"), a_target(4, address="10.9.9.9"))
    names = Names(a_table(replace(a_route("web", *targets), on_node=True)), here)

    for name, addresses in (("web", ("10.9.9.9",)), ("3.web", ())):
        answer = names.answer(question(name), SHOP)
        assert answer is not None
        assert write_answer(question(name), answer, "orb", 512)
        assert answer == Answer(addresses=addresses)


def test_two_services_of_one_alias_are_both_answered() -> None:
    table = a_table(a_route("a", names=["any"]), a_route("b", names=["any"], place=3))
    answer = Names(table, here).answer(question("any"), SHOP)

    assert answer == Answer(addresses=("10.210.0.2", "10.210.0.3"))


APART = a_table(
    a_route("web", networks=["front"]),
    a_route("api", place=3, networks=["back", "front"]),
    a_route("db", place=4, networks=["back"], names=["pg"]),
    a_route("blog", place=5, networks=["/proxy", "back"], app="blog"),
    a_route("gate", place=6, networks=["/proxy"], app="edge"),
    a_route("old", place=7, networks=["default"]),
    a_route("else", place=8, networks=["default", "front"], app="blog"),
    a_route("free", place=9),
)


ALL_NAMES = "web api db pg old free blog gate else else.blog gate.edge blog.blog old.shop free.shop"


@pytest.mark.parametrize(
    ("asker", "found"),
    [
        ("web.shop", "web api free free.shop"),
        ("api.shop", "web api db pg free free.shop"),
        ("db.shop", "api db pg free free.shop"),
        ("old.shop", "old free else.blog old.shop free.shop"),
        ("gate.edge", "blog gate gate.edge blog.blog free.shop"),
        ("blog.blog", "blog gate gate.edge blog.blog free.shop"),
        ("else.blog", "else else.blog old.shop free.shop"),
        ("free.shop", "web api db pg old free else.blog gate.edge blog.blog old.shop free.shop"),
    ],
)
def test_a_container_finds_by_name_what_it_shares_a_network_with(asker: str, found: str) -> None:
    service, _, app = asker.partition(".")
    names = Names(APART, here)
    key = ServiceKey("default", app, service)

    assert [
        name for name in ALL_NAMES.split() if names.answer(question(name), key)
    ] == found.split()


def test_a_service_of_the_own_app_is_never_mixed_up_with_one_of_another_app() -> None:
    """Also while it has no container, or is on no network of the one that asks."""
    table = a_table(
        a_route("web", networks=["default", "/edge"]),
        a_route("db", place=3, networks=["default"], listens=[]),
        a_route("cache", place=4, networks=["back"]),
        a_route("db", place=5, networks=["/edge"], app="theirs"),
        a_route("cache", place=6, networks=["/edge"], app="theirs"),
        a_route("mail", place=7, networks=["/edge"], app="theirs"),
    )
    names, web = Names(table, lambda _: {}), ServiceKey("default", "shop", "web")

    asked = ("db", "cache", "mail", "db.theirs")
    assert [names.answer(question(name), web) for name in asked] == [
        Answer(),
        None,
        Answer(addresses=("10.210.0.7",)),
        Answer(addresses=("10.210.0.5",)),
    ]


def test_a_service_of_a_shared_network_may_be_called_as_replicas_are() -> None:
    """`db-1` is a replica of the own `db` only where its container is reached directly."""
    table = a_table(
        a_route("worker", networks=["/proxy", "default"]),
        a_route("db", place=3, networks=["default"]),
        a_route("db-1", app="other", place=4, networks=["/proxy"]),
    )
    asked = question("db-1")
    proxied, direct = Names(table, here), Names(table, here, members=lambda *_: {1: "10.234.0.5"})
    assert proxied.answer(asked, SHOP) == Answer(addresses=("10.210.0.4",))
    assert direct.answer(asked, SHOP) == Answer(addresses=("10.234.0.5",))


def test_no_way_of_asking_leads_to_another_network() -> None:
    names = Names(APART, here)
    web = ServiceKey("default", "shop", "web")

    for name in ("db", "pg", "db.shop", "1.db", "_80._tcp.db"):
        assert names.answer(question(name), web) is None
        whole = f"{name.removesuffix('.shop')}.shop.default.orb"
        assert names.answer(question(whole), web) == Answer(Code.NO_SUCH_NAME)
        assert names.answer(question(whole), None) != Answer(Code.NO_SUCH_NAME)


def test_the_port_of_a_service_is_its_first_one_and_not_the_lowest() -> None:
    key = ServiceKey("default", "shop", "db")
    listens = (Listen(target=53, protocol="udp"), Listen(target=5433), Listen(target=5432))
    table = replace(TABLE, routes={key: replace(TABLE.routes[key], listens=listens)})
    found = variables(table, "127.210.0.0/16", key.owner, lambda _: True)
    assert found["ORB_SERVICE_DB_PORT"] == "5433"


def test_tasks_without_dns_are_told_by_their_environment() -> None:
    assert variables(TABLE, "127.210.0.0/16", SHOP.owner, lambda _: True) == {
        "ORB_SERVICE_DB_HOST": "127.210.0.3",
        "ORB_SERVICE_DB_PORT": "5432",
        "ORB_SERVICE_DB_PORT_53": "53",
        "ORB_SERVICE_DB_PORT_5432": "5432",
        "ORB_SERVICE_WEB_HOST": "127.210.0.2",
        "ORB_SERVICE_WEB_PORT": "80",
        "ORB_SERVICE_WEB_PORT_80": "80",
    }
    assert variables(
        TABLE, "127.210.0.0/16", SHOP.owner, lambda place: place.port > 1023
    ).keys() == {
        "ORB_SERVICE_DB_HOST",
        "ORB_SERVICE_DB_PORT",
        "ORB_SERVICE_DB_PORT_5432",
    }


def packet(name: str, kind: int = Kind.A) -> bytes:
    labels = b"".join(bytes([len(part)]) + part.encode() for part in name.split("."))
    header = struct.pack("!6H", 77, 0x0100, 1, 0, 0, 0)
    return header + labels + b"\0" + struct.pack("!HH", kind, 1)


def test_a_question_is_read_and_answered() -> None:
    read = read_question(packet("Web.SHOP"))

    assert read is not None
    assert (read.number, read.name, read.kind) == (77, "web.shop", Kind.A)
    answer = write_answer(read, Answer(addresses=("10.0.0.1",)), "orb", 512)
    assert answer == struct.pack("!6H", 77, 0x8580, 1, 1, 0, 0) + packet("Web.SHOP")[12:] + (
        b"\xc0\x0c" + struct.pack("!HHIH", 1, 1, 5, 4) + socket.inet_aton("10.0.0.1")
    )


def test_that_there_is_no_such_name_says_how_long() -> None:
    read = read_question(packet("x.orb"))

    assert read is not None
    answer = write_answer(read, Answer(Code.NO_SUCH_NAME), "orb", 512)
    assert struct.unpack_from("!6H", answer) == (77, 0x8583, 1, 0, 1, 0)
    assert answer[-4:] == struct.pack("!I", 5)


def test_what_has_no_room_is_left_out_and_said_so() -> None:
    read = read_question(packet("x.orb"))
    many = Answer(addresses=tuple(f"10.0.0.{number}" for number in range(200)))

    assert read is not None
    answer = write_answer(read, many, "orb", 512)
    assert len(answer) <= 512
    assert struct.unpack_from("!6H", answer)[1] & 0x0200


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\0" * 12,
        packet("a")[:-1],
        packet("a")[:-3],
        struct.pack("!6H", 1, 0x8000, 1, 0, 0, 0) + packet("a")[12:],
        struct.pack("!6H", 1, 0, 2, 0, 0, 0) + packet("a")[12:],
        struct.pack("!6H", 1, 0, 1, 0, 0, 0) + b"\xc0\x0c\0\1\0\1",
        struct.pack("!6H", 1, 0, 1, 0, 0, 0) + b"\3a.b\0\0\1\0\1",
        struct.pack("!6H", 1, 0, 1, 0, 0, 0) + (b"\x3f" + b"a" * 63) * 5 + b"\0\0\1\0\1",
        packet("a") + b"x" * 5_000,
    ],
)
def test_what_is_no_question_is_not_read(data: bytes) -> None:
    assert read_question(data) is None


def test_a_refusal_repeats_the_question() -> None:
    asked = packet("a")
    strange = struct.pack("!6H", 77, 0x0100, 2, 0, 0, 0) + asked[12:]

    assert refusal(asked, Code.FAILED) == struct.pack("!6H", 77, 0x8182, 1, 0, 0, 0) + asked[12:]
    assert refusal(strange, Code.FAILED) == struct.pack("!6H", 77, 0x8182, 0, 0, 0, 0)


def test_the_resolvers_of_the_machine_are_asked_but_not_we_ourselves() -> None:
    text = "search x\nnameserver 10.210.0.1\nnameserver 9.9.9.9 # a\nnameserver\nnameserver ::1\n"

    assert resolvers_in(text, "10.210.0.1") == ("9.9.9.9", "::1")


@pytest.mark.parametrize(
    ("listed", "used"),
    [
        ("", ()),
        ("192.0.2.1 192.0.2.2 192.0.2.3", ("192.0.2.1", "192.0.2.2")),
        ("2001:db8::1 localhost 192.0.2.1", ("192.0.2.1",)),
        ("127.0.0.1", ()),
        ("127.0.0.53", ("192.0.2.9",)),
    ],
)
def test_containers_fall_back_on_resolvers_that_the_engine_asks_for_them(
    tmp_path: Path, listed: str, used: tuple[str, ...]
) -> None:
    for folder, addresses in (("etc", listed), ("run/systemd/resolve", "192.0.2.9")):
        (tmp_path / folder).mkdir(parents=True)
        lines = (f"nameserver {address}\n" for address in addresses.split())
        (tmp_path / folder / "resolv.conf").write_text("".join(lines))

    assert fallbacks("10.210.0.1", tmp_path) == used


def test_where_no_containers_are_nobody_has_to_be_looked_for() -> None:
    known = NoCallers().known

    assert "10.0.0.1" in known
    assert known["10.0.0.1"] is None


def test_a_service_keeps_its_address_also_before_one_of_its_ports_is_known() -> None:
    """nginx asks once: the address of a container would lead nowhere after a restart."""
    silent = a_route("worker", listens=[], networks=["default"])

    def found(route: Route) -> tuple[str, ...]:
        answer = Names(a_table(route), here, by_kernel=lambda: True).answer(
            question("worker"), SHOP
        )
        return () if answer is None else answer.addresses

    assert found(silent) == ("10.210.0.2",)
    assert found(replace(silent, on_demand=True)) == ("172.18.0.5", "172.18.0.6")
    assert found(replace(silent, networks=())) == ("172.18.0.5", "172.18.0.6")


@pytest.mark.parametrize(
    ("blue", "green", "places"),
    [
        ("ready", "ready", (2, 3)),
        ("off", "ready", (3,)),
        ("starting", "ready", (2, 3)),
        ("starting elsewhere", "ready", (2, 3)),
        ("asleep", "ready", (2, 3)),
        ("off", "off", (2, 3)),
    ],
)
def test_a_shared_alias_leads_only_to_services_with_containers(blue, green, places):
    states = {"blue": blue, "green": green}
    routes = (
        a_route(name, *[a_target(place)] * (state == "ready"), place=place, names=["app"])
        for place, (name, state) in enumerate(states.items(), 2)
    )
    table = a_table(*(replace(one, on_demand=states[one.service[2]] == "asleep") for one in routes))

    def containers(state):
        return lambda key, *_: {1: "172.18.0.5"} if states[key.service] == state else {}

    names = Names(table, containers("starting"), members=containers("starting elsewhere"))
    addresses = tuple(f"10.210.0.{place}" for place in places)
    assert names.answer(question("app"), SHOP) == Answer(addresses=addresses)


@pytest.mark.parametrize("name", ["shop-web-1", "shop_web_1"])
def test_the_name_of_a_container_works_with_the_search_domain(name):
    """With `ndots`, the engine passes on no name without a dot."""
    answer = NAMES.answer(question(f"{name}.shop.default.orb"), SHOP)
    assert answer == Answer(addresses=("10.210.0.2",))
