"""Containers of several machines reach each other, and only those that they may reach.

Each test has machines of its own (lab.py), with the mesh as the agent runs it.
"""

from ipaddress import IPv4Address
from pathlib import Path

import pytest

from agent.mesh.plan import Service, Way
from tests.agent.mesh.builders import (
    NEWS,
    SHOP,
    a_service,
    a_zone,
    news_task,
    shop_task,
)
from tests.agent.mesh.cluster import Cluster, a_cluster
from tests.agent.mesh.lab import machines, needs_root, python

pytestmark = pytest.mark.slow
REFUSED = "ECONNREFUSED"


@pytest.fixture(autouse=True)
def _root() -> None:
    needs_root()


@pytest.mark.parametrize("way", Way)
def test_containers_reach_those_of_their_own_app_only(way: Way, tmp_path: Path) -> None:
    """They see each other's address. The machine itself reaches all: its proxy runs there."""
    with a_cluster(2, tmp_path, way=way) as cluster:
        tcp, udp = (
            {
                caller: [
                    cluster.ask(caller, task, by=by)[0]
                    for task in (shop_task(1), shop_task(2), news_task(1), news_task(2))
                ]
                for caller in ("shop1", "news1", "news2", "1")
            }
            for by in ("tcp", "udp")
        )

    assert tcp == udp
    assert tcp == {
        "shop1": ["shop1 10.234.1.34", "shop2 10.234.1.34", REFUSED, REFUSED],
        "news1": [REFUSED, REFUSED, "news1 10.234.1.66", "news2 10.234.1.66"],
        "news2": [REFUSED, REFUSED, "news1 10.234.2.66", "news2 10.234.2.66"],
        "1": ["shop1 10.234.1.33", "shop2 10.234.1.1", "news1 10.234.1.65", "news2 10.234.1.1"],
    }


def test_a_service_address_leads_to_all_its_tasks_and_from_its_app_only(tmp_path: Path) -> None:
    """A container that reaches itself that way sees its gateway: nobody else could answer."""
    with a_cluster(2, tmp_path) as cluster:
        own = set(cluster.ask("shop1", SHOP, times=40))
        own_udp = set(cluster.ask("shop1", SHOP, times=40, by="udp"))
        machines_own = set(cluster.ask("1", SHOP, times=40))
        others = cluster.ask("shop1", NEWS) + cluster.ask("news2", SHOP)
        cluster.put(services=(a_service(SHOP, "shop"), a_service(NEWS, "news", news_task(2))))
        without_tasks = cluster.ask("shop1", SHOP) + cluster.ask("1", SHOP, by="udp")

    assert own == own_udp == {"shop1 10.234.1.33", "shop2 10.234.1.34"}
    assert machines_own == {"shop1 10.234.1.1", "shop2 10.234.1.1"}
    assert others == [REFUSED, REFUSED]
    assert without_tasks == [REFUSED, REFUSED]


def test_nothing_readable_travels_between_machines(tmp_path: Path) -> None:
    """The same check finds the answers where the operator chose plain routes."""
    found = {}
    for way in (Way.WIREGUARD, Way.ROUTES):
        (tmp_path / way).mkdir()
        with a_cluster(2, tmp_path / way, way=way) as cluster:
            capture = cluster.machines[1].start(*python("answering", "capture", "eth0"))
            assert capture.stdout is not None
            assert capture.stdin is not None
            assert capture.stdout.readline() == "ready\n"
            cluster.ask("shop1", shop_task(2), times=10)
            capture.stdin.close()
            packets, readable = map(int, capture.stdout.readline().split())
            found[way] = (packets > 20, readable > 0)

    assert found == {Way.WIREGUARD: (True, False), Way.ROUTES: (True, True)}


def test_a_container_on_several_networks_reaches_all_of_them(tmp_path: Path) -> None:
    """Its packets to other machines leave by one of them only, with the address that it has
    there."""
    both = (IPv4Address("10.234.1.40"), IPv4Address("10.234.1.72"))
    with a_cluster(2, tmp_path, joined=(both,)) as cluster:
        pair = (("br-shop", f"{both[0]}/27"), ("br-news", f"{both[1]}/27"))
        cluster.machines[1].add_container("both1", *pair)
        tasks = (shop_task(1), shop_task(2), news_task(1), news_task(2))
        reached = [cluster.ask("both1", task)[0].split()[0] for task in tasks]
        services = [set(cluster.ask("both1", one, times=20)) for one in (SHOP, NEWS)]
        reaching = [
            cluster.ask(caller, address)[0].split()[0]
            for caller in ("shop1", "shop2", "news1", "news2")
            for address in both
        ]

    assert reached == ["shop1", "shop2", "news1", "news2"]
    assert [{each.split()[0] for each in one} for one in services] == [
        {"shop1", "shop2"},
        {"news1", "news2"},
    ]
    assert reaching == ["both1"] * 8


def test_a_udp_server_on_several_networks_answers_on_each_of_them(tmp_path: Path) -> None:
    """All replicas get their share, and a caller with one socket follows to the next one."""
    both = (IPv4Address("10.234.1.40"), IPv4Address("10.234.1.72"))

    def led_to(*tasks: IPv4Address, zones: tuple[str, ...] = ("shop", "news")) -> dict[str, object]:
        return {"joined": (both,), "services": (a_service(SHOP, "shop", *tasks, zones=zones),)}

    with a_cluster(2, tmp_path, **led_to(both[0])) as cluster:
        machine = cluster.machines[1]
        machine.add_container("both1", ("br-shop", f"{both[0]}/27"), ("br-news", f"{both[1]}/27"))
        callers = ("shop1", "news1", "news2", "both1", "1")
        tcp, udp = ([cluster.ask(one, SHOP, by=by)[0] for one in callers] for by in ("tcp", "udp"))
        seen = ("1.34", "1.66", "2.66", "1.33", "1.1")
        assert tcp == udp == [f"both1 10.234.{at}" for at in seen]

        words = python("answering", "follow", "udp", str(SHOP), "80")
        answers = machine.start(*words, container="news1").stdout
        assert answers is not None
        assert answers.readline() == "both1 10.234.1.66\n"
        cluster.put(**led_to(shop_task(2)))
        assert answers.readline() == "shop2 10.234.1.66\n"

        cluster.put(**led_to(both[0], shop_task(2)))
        shared = set(cluster.ask("news1", SHOP, by="udp", times=40))
        assert shared == {"both1 10.234.1.66", "shop2 10.234.1.66"}
        cluster.put(**led_to(both[0], zones=("shop",)))
        assert cluster.ask("news1", SHOP, by="udp") == [REFUSED]


def test_a_new_container_is_not_refused_before_its_networks_are_known(tmp_path: Path) -> None:
    """Its kernel repeats the packet, which passes if it is on that network too."""
    with a_cluster(1, tmp_path, listed=frozenset([shop_task(1)])) as cluster:
        pair = (("br-shop", "10.234.1.40/27"), ("br-news", "10.234.1.72/27"))
        cluster.machines[1].add_container("new1", *pair)
        found = {
            caller: [cluster.ask(caller, at)[0].split()[0] for at in (SHOP, NEWS)]
            for caller in ("new1", "shop1")
        }

    assert found == {"new1": ["shop1", "TIMEOUT"], "shop1": ["shop1", "ECONNREFUSED"]}


def test_a_container_with_an_external_network_reaches_what_is_on_its_networks(
    tmp_path: Path,
) -> None:
    """Whichever has its default route. The service news is on the external network only."""
    ours, theirs = IPv4Address("10.234.1.40"), IPv4Address("172.18.0.2")
    mixed = dict.fromkeys((ours, theirs), ("/edge", "shop"))
    services = (a_service(NEWS, "/edge", news_task(2)),)
    with a_cluster(2, tmp_path, mixed=mixed, services=services) as cluster:
        machine = cluster.machines[1]
        machine.add_network("br-edge", "172.18.0.1/24")
        machine.add_container("inner1", ("br-shop", f"{ours}/27"), ("br-edge", "172.18.0.3/24"))
        machine.add_container("outer1", ("br-edge", f"{theirs}/24"), ("br-shop", "10.234.1.41/27"))
        found = {
            caller: [cluster.ask(caller, at)[0] for at in (shop_task(2), news_task(2), NEWS)]
            for caller in ("inner1", "outer1", "shop1")
        }

    assert found == {
        "inner1": ["shop2 10.234.1.40", "ECONNREFUSED", "news2 10.234.1.40"],
        "outer1": ["shop2 10.234.1.1", "TIMEOUT", "news2 10.234.1.1"],
        "shop1": ["shop2 10.234.1.34", "ECONNREFUSED", "ECONNREFUSED"],
    }


def test_a_container_outside_of_the_ranges_reaches_only_services_on_its_networks(
    tmp_path: Path,
) -> None:
    """Through the kernel or a proxy. A task with a `network_mode` and the machine reach all, and a
    container that is no task only the resolver."""
    task, free = IPv4Address("172.18.0.2"), IPv4Address("172.18.0.3")
    resolver, open_proxy, closed_proxy = SHOP - 1, NEWS + 1, NEWS + 2
    services = (
        a_service(SHOP, "/edge", shop_task(1)),
        a_service(NEWS, "news", news_task(1)),
        Service(address=open_proxy, zones=("/edge",)),
        Service(address=closed_proxy, zones=("news",), by_kernel=True, proxied=(80,)),
    )
    known = {"mixed": {task: ("/edge",)}, "free": frozenset([free]), "services": services}
    with a_cluster(1, tmp_path, **known) as cluster:
        machine = cluster.machines[1]
        machine.serve("machine")
        machine.add_network("br-edge", "172.18.0.1/24")
        for name, at in (("task1", task), ("free1", free), ("stranger1", free + 1)):
            machine.add_container(name, ("br-edge", f"{at}/24"))
        asked = (SHOP, NEWS, open_proxy, closed_proxy, resolver)
        found = {
            caller: [cluster.ask(caller, at)[0].split()[0] for at in asked]
            for caller in ("task1", "free1", "stranger1", "1")
        }

    assert found == {
        "task1": ["shop1", "TIMEOUT", "machine", "TIMEOUT", "machine"],
        "free1": ["shop1", "news1", "machine", "machine", "machine"],
        "stranger1": [*["TIMEOUT"] * 4, "machine"],
        "1": ["shop1", "news1", "machine", "machine", "machine"],
    }


def test_other_machines_reach_no_address_of_a_service(tmp_path: Path) -> None:
    """Not even if they send everything to a node, by a bridge of that machine or another card."""
    services = (a_service(SHOP, "shop", shop_task(1)), Service(address=NEWS, zones=("news",)))
    with machines(2, tmp_path) as (node, outside):
        cluster = Cluster([node])
        cluster.begin(free=frozenset(), services=services)
        node.serve("machine")
        outside.run("ip", "route", "add", "10.234.0.0/15", "via", "192.0.2.1")
        found = {"eth0": [outside.ask(str(at))[0] for at in (SHOP, NEWS)]}
        for number, bridge in enumerate(("br-lan", "br0", "docker_gwbridge")):
            node.add_network(bridge, f"192.168.{number}.1/24")
            node.add_container(f"host{number}", (bridge, f"192.168.{number}.2/24"))
            answers = (node.ask(str(at), container=f"host{number}") for at in (SHOP, NEWS))
            found[bridge] = [answer.split()[0] for (answer,) in answers]

    assert found == {
        "eth0": [REFUSED, "TIMEOUT"],
        "br-lan": ["TIMEOUT", "TIMEOUT"],
        "br0": ["TIMEOUT", "TIMEOUT"],
        "docker_gwbridge": ["shop1", "machine"],
    }


def test_the_way_out_has_the_machines_address_except_from_internal_networks(tmp_path: Path) -> None:
    """The third machine is on the link, but not in the cluster."""
    with machines(3, tmp_path) as found:
        cluster = Cluster(found[:2])
        cluster.begin(
            zones=(a_zone("shop", (1, 2), 32), a_zone("news", (1, 2), 64, is_internal=True))
        )
        outside = found[2]
        outside.serve("outside")
        outside.run("ip", "route", "add", "10.234.0.0/15", "via", "192.0.2.1")
        out = [cluster.ask(caller, "192.0.2.3")[0] for caller in ("shop1", "news1")]
        stranger = [outside.ask(str(at))[0] for at in (shop_task(1), SHOP)]
        published = ("-t", "nat", "-A", "PREROUTING", "-p", "tcp", "--dport", "8080")
        to = ("-j", "DNAT", "--to-destination", f"{shop_task(1)}:80")
        found[0].run("iptables", *published, *to)
        by_port = [
            outside.ask("192.0.2.1", port=8080),
            cluster.ask("news1", "192.0.2.1", port=8080),
        ]
        # People limit who reaches published ports, and at a boot their rules come first.
        found[0].run("iptables", "-A", "DOCKER-USER", "-i", "eth0", "-j", "DROP")
        limited = [outside.ask("192.0.2.1", port=8080), cluster.ask("shop2", shop_task(1))]

    assert out == ["outside 192.0.2.1", REFUSED]
    assert stranger == ["TIMEOUT", REFUSED]
    assert by_port == [["shop1 192.0.2.3"], ["shop1 10.234.1.66"]]
    assert limited == [["TIMEOUT"], ["shop1 10.234.2.34"]]


def test_containers_are_reached_although_an_upgraded_engine_protects_them(tmp_path: Path) -> None:
    """Docker 28 adds this rule for each container on a network that an older engine has created."""
    with a_cluster(2, tmp_path) as cluster:
        protection = ("-d", str(shop_task(1)), "!", "-i", "orb-shop", "-j", "DROP")
        cluster.machines[1].run("iptables", "-t", "raw", "-A", "PREROUTING", *protection)
        found = [cluster.ask("shop2", shop_task(1)), cluster.ask("shop1", shop_task(2))]

    assert found == [["shop1 10.234.2.34"], ["shop2 10.234.1.34"]]


def test_large_packets_pass_where_errors_about_their_size_do_not(tmp_path: Path) -> None:
    """The containers' cards take packets of 1,500 bytes, which the tunnel does not."""
    with a_cluster(2, tmp_path) as cluster:
        for machine in cluster.machines.values():
            machine.run("iptables", "-A", "OUTPUT", "-p", "icmp", "-j", "DROP")
        mtu = cluster.agents[1].call("state").mtu
        answer = cluster.ask("shop1", shop_task(2), size=50_000)

    assert (mtu, answer) == (1420, ["shop2 10.234.1.34"])


def test_machines_may_check_where_packets_come_from(tmp_path: Path) -> None:
    """Some distributions turn on strict filtering of reverse paths."""
    both = (IPv4Address("10.234.1.40"), IPv4Address("10.234.1.72"))
    with machines(2, tmp_path) as found:
        for machine in found:
            machine.run("sysctl", "-w", "net.ipv4.conf.all.rp_filter=1")
        cluster = Cluster(found)
        cluster.begin(joined=(both,))
        pair = (("br-shop", f"{both[0]}/27"), ("br-news", f"{both[1]}/27"))
        found[0].add_container("both1", *pair)
        answers = [
            cluster.ask(caller, address)[0].split()[0]
            for caller, address in (
                ("shop1", shop_task(2)),
                ("shop1", SHOP),
                ("1", SHOP),
                ("both1", shop_task(1)),
                ("both1", shop_task(2)),
                ("both1", news_task(1)),
                ("both1", news_task(2)),
                ("news1", both[1]),
                ("news2", both[0]),
                ("news2", both[1]),
            )
        ]

    assert [each[:4] for each in answers] == [*["shop"] * 5, *["news"] * 2, *["both"] * 3]


def test_the_firewall_does_not_see_packets_on_bridges_of_others(tmp_path: Path) -> None:
    """Hosts of virtual machines turn this off for all bridges: Docker's rules would drop them."""
    with machines(1, tmp_path) as found:
        machine = found[0]
        machine.run("sysctl", "-w", "net.bridge.bridge-nf-call-iptables=0")
        machine.run("iptables", "-P", "FORWARD", "DROP")
        machine.add_network("br-vms", "192.168.9.1/24")
        machine.add_container("vm1", ("br-vms", "192.168.9.2/24"))
        machine.add_container("vm2", ("br-vms", "192.168.9.3/24"))
        cluster = Cluster(found)
        cluster.begin()
        machine.add_container("guest1", ("br-shop", "10.234.1.40/27"))
        cluster.put()
        service = set(cluster.ask("guest1", SHOP, times=10))
        others = cluster.ask("vm1", "192.168.9.3")

    assert others == ["vm2 192.168.9.2"]
    assert service == {"shop1 10.234.1.40"}


def test_a_service_may_be_open_to_other_apps(tmp_path: Path) -> None:
    """Its address then leads to its tasks, which stay closed at their own ones."""
    services = (a_service(SHOP, "shop", *map(shop_task, (1, 2)), zones=("shop", "news")),)
    with a_cluster(2, tmp_path, services=services) as cluster:
        by_service = set(cluster.ask("news1", SHOP, times=20))
        by_task = cluster.ask("news1", shop_task(1)) + cluster.ask("news1", shop_task(2))

    assert by_service == {"shop1 10.234.1.66", "shop2 10.234.1.66"}
    assert by_task == [REFUSED, REFUSED]


def test_some_ports_of_a_service_lead_to_the_proxy(tmp_path: Path) -> None:
    """Also while the kernel has no task for the other ports. The firewall leads to the port where
    the proxy has them, as on a node."""
    ports = (81, 33_000)
    services = (a_service(SHOP, "shop", shop_task(2), proxied=ports),)
    with a_cluster(2, tmp_path, services=services) as cluster:
        machine = cluster.machines[1]
        machine.run("ip", "route", "replace", "local", "10.235.0.0/16", "dev", "lo")
        for chain in ("PREROUTING", "OUTPUT"):
            asked = ("-d", "10.235.0.0/16", "-p", "tcp", "--dport", str(ports[0]))
            led = ("-j", "DNAT", "--to-destination", f":{ports[1]}")
            machine.run("iptables", "-t", "nat", "-A", chain, *asked, *led)
        machine.serve("proxy", port=ports[1])

        def answers() -> list[str]:
            return [
                cluster.ask(caller, SHOP, port=port)[0].split()[0]
                for caller in ("shop1", "1", "news1")
                for port in (80, 81)
            ]

        usual = answers()
        cluster.put(services=(a_service(SHOP, "shop", proxied=ports),))
        without_tasks = answers()
        cluster.put(services=(a_service(SHOP, "shop", proxied=ports, is_held=True),))
        held = cluster.ask("shop1", SHOP, port=81) + cluster.ask("shop1", SHOP)

    assert usual == ["shop2", "proxy", "shop2", "proxy", REFUSED, REFUSED]
    assert without_tasks == [REFUSED, "proxy", REFUSED, "proxy", REFUSED, REFUSED]
    assert held == ["proxy 10.234.1.34", "TIMEOUT"]
