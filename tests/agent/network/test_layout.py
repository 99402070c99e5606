from collections.abc import Callable
from dataclasses import replace

from agent.network.layout import (
    Choice,
    Kind,
    Machine,
    Place,
    layout_of,
    server_name,
    shown_in,
    task_of,
)
from agent.network.problems import published_elsewhere, unmet
from agent.network.proxy.config import Setting, binds_of, config_text, lists_of, shape_of, spoken_in
from agent.network.proxy.lists import (
    certificate_list_in,
    certificates,
    challenges,
    choices,
    shown_by,
)
from agent.network.service_firewall import SHIFT
from orb.ids import ServiceKey, TaskId
from orb.routes import Listen, Rule
from tests.agent.network.builders import ANYWHERE, a_route, a_table, a_target

PLAIN = Machine(addresses=(ANYWHERE,))
WITH_NETWORK = Machine(addresses=(ANYWHERE,), network="10.210.0.0/16")
CERTIFICATE = "c" * 64


def test_the_file_for_a_service_that_may_have_no_task_is_as_it_was(
    golden: Callable[[str, str], None],
) -> None:
    listens = [Listen(target=80, published=8080), Listen(target=25, published=25)]
    table = a_table(a_route("web", listens=listens, on_demand=True))
    layout, setting = layout_of(table, PLAIN), Setting(connections_max=1_000, user="haproxy")

    golden("agent/haproxy-on-demand.cfg", config_text(layout, setting))
    (program,) = (one.text for one in lists_of(layout, setting) if one.name.startswith("hold-"))
    golden("agent/hold.lua", program)


def test_the_file_is_as_it_was(golden: Callable[[str, str], None]) -> None:
    database = replace(a_target(3, container=3306), proxy_protocol=(3306,))
    table = a_table(
        a_route(
            "web",
            a_target(1),
            a_target(2, address="10.0.0.2", weight=5),
            listens=[Listen(target=80, published=8080), Listen(target=80, protocol="udp")],
            rules=[
                Rule(
                    host="shop.example.com",
                    path="/",
                    target=80,
                    certificate=CERTIFICATE,
                    challenge="t" * 43,
                ),
                Rule(host="*.example.com", path="/api", target=80),
                Rule(path="/health", target=80),
            ],
        ),
        a_route("db", database, place=3, listens=[Listen(target=3306)]),
    )
    machine = Machine(
        addresses=("192.0.2.1",), network="10.210.0.0/16", certificates=frozenset({CERTIFICATE})
    )
    setting = Setting(
        connections_max=20_000, log="orb-x", user="haproxy", certificates="/run/orb/c"
    )

    golden("agent/haproxy.cfg", config_text(layout_of(table, machine), setting))


def test_a_service_answers_at_its_address_and_where_it_is_published() -> None:
    table = a_table(a_route(listens=[Listen(target=80, published=8080)], place=300))

    (frontend,) = layout_of(table, WITH_NETWORK).frontends

    assert frontend.binds == (Place("10.210.1.44", 80), Place(ANYWHERE, 8080))


def test_a_port_that_answers_nowhere_is_left_out_with_its_targets() -> None:
    layout = layout_of(a_table(a_route("web", a_target(1))), PLAIN)

    assert (layout.frontends, dict(layout.backends)) == ((), {})


def test_where_the_server_speaks_first_nobody_waits_for_the_client() -> None:
    listens = [Listen(target=3306), Listen(target=5432)]

    layout = layout_of(a_table(a_route(listens=listens)), WITH_NETWORK)

    assert [frontend.kind for frontend in layout.frontends] == [Kind.TCP, Kind.SNIFFED]


def test_of_two_that_want_a_port_the_second_is_told_of() -> None:
    listens = [Listen(target=80, published=8080)]
    table = a_table(a_route("web", listens=listens), a_route("api", listens=listens, place=3))

    layout = layout_of(table, PLAIN)

    assert [frontend.name for frontend in layout.frontends] == ["default.shop.api.80.in"]
    assert list(unmet(table, PLAIN, layout)) == [
        (ServiceKey("default", "shop", "web"), Place(ANYWHERE, 8080))
    ]


def test_a_port_published_everywhere_is_taken_on_each_address() -> None:
    everywhere, here = (Listen(target=80, published=80, host_ip=ip) for ip in ("", ANYWHERE))
    table = a_table(a_route("api", listens=[everywhere]), a_route(listens=[here], place=3))

    assert len(layout_of(table, PLAIN).frontends) == 1


def test_where_containers_have_the_network_of_their_node_its_ports_are_left_to_them() -> None:
    table = a_table(replace(a_route("exporter", a_target(1)), on_node=True))
    with_containers = replace(WITH_NETWORK, has_containers=True)

    assert layout_of(table, with_containers).frontends == ()
    assert list(unmet(table, with_containers, layout_of(table, with_containers))) == []
    assert len(layout_of(table, WITH_NETWORK).frontends) == 1, "processes are told another port"


def test_the_port_by_which_people_get_into_a_machine_is_left_to_it() -> None:
    git = a_route("git", a_target(1), listens=[Listen(target=22), Listen(target=3000)])
    (frontend,) = layout_of(a_table(git), WITH_NETWORK).frontends
    assert frontend.binds == (Place("10.210.0.2", 3000),)

    published = replace(git, listens=(Listen(target=22, published=2222),))
    (frontend,) = layout_of(a_table(published), WITH_NETWORK).frontends
    assert frontend.binds == (Place(ANYWHERE, 2222),)


def test_where_the_firewall_leads_there_ports_of_services_are_higher_up() -> None:
    listens = [Listen(target=22), Listen(target=50_051), Listen(target=80, published=80)]
    table = a_table(replace(a_route("git", a_target(1), listens=listens), on_node=True))
    machine = replace(WITH_NETWORK, shift=SHIFT, has_containers=True)

    assert [one.binds for one in layout_of(table, machine).frontends] == [
        (Place("10.210.0.2", 22 + SHIFT),),
        (Place("10.210.0.2", 80 + SHIFT), Place(ANYWHERE, 80)),
        (Place("10.210.0.2", 65_535),),
    ]


def test_a_high_port_moves_if_a_low_one_has_its_place() -> None:
    listens = [Listen(target=port) for port in (8080, 32_767, 8080 + SHIFT)]
    table = a_table(a_route("web", a_target(1), listens=listens))

    def ports(shift: int) -> list[int]:
        layout = layout_of(table, replace(WITH_NETWORK, shift=shift))
        return [place.port for one in layout.frontends for place in one.binds]

    assert ports(SHIFT) == [8080 + SHIFT, 65_535, 65_534]
    assert ports(0) == [8080, 32_767, 8080 + SHIFT]


def test_a_high_port_is_left_to_a_task_in_the_network_of_the_node() -> None:
    route = a_route("web", a_target(1), listens=[Listen(target=8123), Listen(target=40_001)])
    for on_node, high in ((True, 65_535), (False, 40_001)):
        table = a_table(replace(route, on_node=on_node))
        layout = layout_of(table, replace(WITH_NETWORK, shift=SHIFT))
        assert [at.port for one in layout.frontends for at in one.binds] == [8123 + SHIFT, high]


def test_a_port_that_is_published_at_one_address_answers_where_that_is() -> None:
    def binds(address: str, *own: str) -> tuple[list[Place], list[Place]]:
        table = a_table(a_route(listens=[Listen(target=80, published=80, host_ip=address)]))
        machine = Machine(addresses=own)
        elsewhere = [place for _, place in published_elsewhere(table, machine)]
        return [
            one for each in layout_of(table, machine).frontends for one in each.binds
        ], elsewhere

    near, local, other = (Place(one, 80) for one in (ANYWHERE, "127.0.0.1", "127.0.0.9"))
    assert binds(ANYWHERE, "127.0.0.1", ANYWHERE) == ([near], [])
    assert binds(ANYWHERE, "127.0.0.1", "192.0.2.8") == ([], [near])
    assert binds("127.0.0.9", "127.0.0.1", ANYWHERE) == ([other], [])
    assert binds("127.0.0.1", "127.0.0.2") == ([], [local]), "another node of this machine has it"


def test_what_is_published_leaves_the_same_port_to_the_addresses_of_services() -> None:
    listens = [Listen(target=80, published=80)]
    table = a_table(a_route(listens=listens), a_route("api", listens=[Listen(target=80)], place=3))

    assert [one.binds for one in layout_of(table, WITH_NETWORK).frontends] == [
        (Place("10.210.0.3", 80),),
        (Place("10.210.0.2", 80), Place(ANYWHERE, 80)),
    ]


def test_a_rule_whose_certificate_is_not_here_yet_answers_without_tls() -> None:
    rules = [Rule(host="a.org", target=80, certificate=CERTIFICATE), Rule(host="b.org", target=80)]
    table = a_table(a_route(rules=rules))

    def hosts(machine: Machine) -> list[tuple[str, list[str]]]:
        entrances = layout_of(table, machine).entrances
        return [(one.name, [told(choice) for choice in one.choices]) for one in entrances]

    def told(choice: Choice) -> str:
        return choice.host + " with TLS" * choice.with_tls

    without = [("entrance.http", ["a.org", "b.org"])]
    secured = [
        ("entrance.http", ["a.org with TLS", "b.org"]),
        ("entrance.https", ["a.org with TLS"]),
    ]
    assert hosts(PLAIN) == without
    assert hosts(replace(PLAIN, certificates=frozenset({CERTIFICATE}))) == secured
    goes_on = replace(PLAIN, shown={"a.org": "d" * 64})
    assert hosts(goes_on) == secured
    assert shown_in(layout_of(table, goes_on)) == {"a.org": "d" * 64}
    assert list(unmet(table, PLAIN, layout_of(table, PLAIN))) == []


def test_a_host_with_tls_needs_both_ports_of_the_web() -> None:
    """People type names without `https://`, and a directory asks for its challenge without TLS."""
    table = a_table(a_route(rules=[Rule(host="a.org", target=80, certificate=CERTIFICATE)]))
    taken = frozenset({Place(ANYWHERE, 80)})
    machine = replace(PLAIN, certificates=frozenset({CERTIFICATE}), taken=taken)
    missing = [place for _, place in unmet(table, machine, layout_of(table, machine))]
    assert missing == [Place(ANYWHERE, 80)]


def test_nobody_is_sent_to_https_where_another_program_has_its_port() -> None:
    table = a_table(a_route(rules=[Rule(host="a.org", target=80, certificate=CERTIFICATE)]))
    taken = frozenset({Place(ANYWHERE, 443)})
    machine = replace(PLAIN, certificates=frozenset({CERTIFICATE}), taken=taken)
    (entrance,) = layout_of(table, machine).entrances
    assert (entrance.name, entrance.binds) == ("entrance.http", (Place(ANYWHERE, 80),))
    assert [choice.with_tls for choice in entrance.choices] == [False]


def test_who_names_no_host_is_shown_the_certificate_of_the_machines_address() -> None:
    hosts = ("*.a.org", "1.a.org", "192.0.2.1", "192.0.2.10", "a.org")
    rules = [Rule(host=host, target=80, certificate=CERTIFICATE) for host in hosts]
    for address in ("192.0.2.1", "192.0.2.10"):
        machine = replace(PLAIN, addresses=(address,), certificates=frozenset({CERTIFICATE}))
        shown = list(shown_in(layout_of(a_table(a_route(rules=rules)), machine)))
        assert (shown[0], shown[-1]) == (address, "*.a.org")


def test_certificates_are_in_a_list_of_their_own_which_the_file_names() -> None:
    rules = [
        Rule(host="*.a.org", target=80, certificate="b" * 64),
        Rule(host="a.org", target=80, certificate=CERTIFICATE),
        Rule(host="a.org", path="/api", target=80, certificate=CERTIFICATE),
    ]
    machine = replace(PLAIN, certificates=frozenset({CERTIFICATE, "b" * 64}))
    layout = layout_of(a_table(a_route(rules=rules)), machine)
    setting = Setting(connections_max=1_000, certificates="/run/orb/c1")

    name, listed = certificates(layout, "/run/orb/c1")

    assert listed == f"/run/orb/c1/{CERTIFICATE}.pem a.org\n/run/orb/c1/{'b' * 64}.pem *.a.org\n"
    assert certificate_list_in(config_text(layout, setting)) == name
    assert shown_by(listed) == shown_in(layout)
    assert certificate_list_in(config_text(layout_of(a_table(), PLAIN), setting)) == ""


def test_a_list_with_exclusions_has_a_name_that_released_agents_do_not_read() -> None:
    """After a downgrade they would fail at its third word, at each start."""
    hosts = {"*.a.org": "b" * 64, "x.a.org": CERTIFICATE}
    rules = [Rule(host=host, target=80, certificate=one) for host, one in hosts.items()]
    here, with_rsa = frozenset(hosts.values()), frozenset({CERTIFICATE})
    machine = replace(PLAIN, certificates=here, not_elliptic=with_rsa)
    layout = layout_of(a_table(a_route(rules=rules)), machine)

    name, listed = certificates(layout, "")

    assert name.rpartition("-")[0] == "certificates-except"
    assert certificate_list_in(config_text(layout, Setting(connections_max=1_000))) == name
    assert shown_by(listed) == hosts


def test_challenges_are_answered_before_people_are_sent_to_the_entrance_with_tls() -> None:
    rules = [Rule(host="a.org", target=80, certificate=CERTIFICATE, challenge="t" * 43)]
    machine = replace(PLAIN, certificates=frozenset({CERTIFICATE}))
    layout = layout_of(a_table(a_route(rules=rules)), machine)
    text = config_text(layout, Setting(connections_max=1_000))
    entrance = layout.entrances[0]
    answer, redirect = text.index("http-request return"), text.index("use_backend %[var(txn.to)]")
    assert answer < redirect
    assert challenges(entrance).text == f"a.org {'t' * 43}\n"
    assert choices(entrance).text == "a.org/ to-https\n"
    assert choices(entrance, had_tls=True).text == "a.org/ default.shop.web.80\n"


def test_a_host_shows_one_certificate_and_it_is_that_of_the_site_itself() -> None:
    api = Rule(host="a.org", path="/api", target=80, certificate="a" * 64)
    site = Rule(host="a.org", target=80, certificate=CERTIFICATE)
    table = a_table(a_route("api", rules=[api], app="all"), a_route("web", rules=[site], place=3))
    machine = replace(PLAIN, certificates=frozenset({CERTIFICATE, "a" * 64}))
    assert shown_in(layout_of(table, machine)) == {"a.org": CERTIFICATE}


def test_the_longest_path_of_a_host_comes_first_and_any_host_last() -> None:
    rules = [
        Rule(target=80),
        Rule(host="*.a.org", target=80),
        Rule(host="x.a.org", path="/", target=80),
        Rule(host="x.a.org", path="/api", target=80),
    ]

    (entrance,) = layout_of(a_table(a_route(rules=rules)), PLAIN).entrances

    assert [choice.host + choice.path for choice in entrance.choices] == [
        "x.a.org/api",
        "x.a.org/",
        "*.a.org/",
        "/",
    ]


def test_targets_alone_do_not_change_the_shape() -> None:
    setting = Setting(connections_max=100)
    one, two = (
        config_text(layout_of(a_table(a_route("web", *targets)), WITH_NETWORK), setting)
        for targets in ([a_target(1)], [a_target(n) for n in range(1, 900)])
    )
    other = config_text(layout_of(a_table(a_route("api", a_target(1))), WITH_NETWORK), setting)

    assert shape_of(one) == shape_of(two) != shape_of(other)


def test_where_a_file_listens_is_read_from_it() -> None:
    listens = [Listen(target=80, published=8080, host_ip="::1")]
    machine = replace(WITH_NETWORK, addresses=(ANYWHERE, "::1"))
    text = config_text(
        layout_of(a_table(a_route(listens=listens)), machine), Setting(connections_max=1)
    )

    assert binds_of(text) == {Place("10.210.0.2", 80), Place("::1", 8080)}


def test_with_many_targets_each_is_asked_less_often() -> None:
    few, many = (
        layout_of(a_table(a_route("web", *map(a_target, range(1, count)))), WITH_NETWORK)
        for count in (10, 2_001)
    )

    assert (few.check_every_ms, many.check_every_ms) == (2_000, 20_000)


def test_a_server_is_named_after_its_task() -> None:
    assert task_of(server_name(TaskId(7))) == TaskId(7)


def test_targets_with_shares_get_connections_of_bytes_in_turn() -> None:
    """By the fewest connections, a new version would get as many as the old one."""
    for weight, has_shares in ((100, False), (5, True)):
        table = a_table(a_route("web", a_target(1), a_target(2, weight=weight)))
        (_, tcp) = layout_of(table, WITH_NETWORK).backends.values()
        assert tcp.has_shares is has_shares


def test_a_port_that_has_answered_by_http_waits_for_late_requests() -> None:
    table = a_table(a_route("web", a_target(1, container=1234), listens=[Listen(target=1234)]))
    setting = Setting(connections_max=1)
    for spoken, kind in ((frozenset[str](), Kind.SNIFFED), ({"default.shop.web.1234"}, Kind.HTTP)):
        layout = layout_of(table, replace(WITH_NETWORK, spoken=frozenset(spoken)))
        assert [one.kind for one in layout.frontends] == [kind]
        assert spoken_in(config_text(layout, setting)) == spoken


def test_connections_that_a_task_has_closed_end_soon_at_a_port_of_an_unknown_protocol() -> None:
    """They look like half-closed ones, and would use up the connections of the whole node."""
    table = a_table(a_route("site", listens=[Listen(target=8443, published=8443)]))
    lines = config_text(layout_of(table, PLAIN), Setting(connections_max=1_000)).splitlines()
    assert [one for one in lines if "client-fin" in one] == ["    timeout client-fin 30s"]
