"""The network stays whole while tasks change, agents end, and others change the machine."""

import itertools
import json
import os
import signal
import time
from collections import Counter
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from subprocess import Popen
from typing import Any

import pytest

from agent.mesh.mesh import LOOK_SECONDS
from agent.mesh.plan import PORT, Way
from agent.mesh.state import MeshState
from tests.agent.mesh.builders import (
    CLUSTER,
    NEWS,
    SHOP,
    a_peer,
    a_plan,
    a_service,
    news_task,
    shop_task,
)
from tests.agent.mesh.cluster import Cluster, a_cluster
from tests.agent.mesh.lab import (
    Agent,
    Machine,
    child_of,
    eventually,
    machines,
    needs_root,
    python,
)

pytestmark = pytest.mark.slow
REFUSED = "ECONNREFUSED"
ASKED = 2_000
"""Connections while tasks change. More follow until there were enough changes."""
CHANGES_MIN = 5
TABLE = ("ip", f"orb_{CLUSTER[:12]}")
CARD = f"orbmesh-{CLUSTER[:7]}"


@pytest.fixture(autouse=True)
def _root() -> None:
    needs_root()


def follow(cluster: Cluster, caller: str, by: str) -> Popen[str]:
    """Who answers a caller that keeps one socket to the service shop."""
    words = python("answering", "follow", by, str(SHOP), "80")
    return cluster.machines[int(caller[-1])].start(*words, container=caller)


def heard(process: Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


@pytest.mark.long
def test_what_others_remove_comes_back(tmp_path: Path) -> None:
    """A firewall that is emptied, a process that is killed, a card or a route that is removed."""
    with a_cluster(2, tmp_path) as cluster:
        machine = cluster.machines[1]
        removals = {
            "all rules": ("nft", "flush", "ruleset"),
            "our rules": ("nft", "flush", "table", *TABLE),
            "networks": ("nft", "flush", "set", *TABLE, "known"),
            "the engine's chain": ("iptables", "-F", "DOCKER-USER"),
            "card": ("ip", "link", "del", CARD),
            "peers": ("wg", "set", CARD, "peer", cluster.peers[1].key, "remove"),
            "port down": ("ip", "link", "set", CARD, "down"),
        }
        back = {}
        for what, words in removals.items():
            machine.run("iptables", "-P", "FORWARD", "DROP")  # as the engine has it
            machine.run(*words)
            eventually(lambda: is_whole(cluster), what)
            back[what] = cluster.ask("shop1", news_task(2))

    assert back == {what: [REFUSED] for what in removals}


def test_forwarding_that_is_turned_off_comes_back_before_the_regular_check(tmp_path: Path) -> None:
    """`sysctl --system` does that on hardened machines."""
    with a_cluster(1, tmp_path) as cluster:
        machine, setting = cluster.machines[1], "/proc/sys/net/ipv4/ip_forward"
        began = time.monotonic()
        for _ in range(3):  # one regular check may come by chance
            machine.run("sh", "-c", f"echo 0 > {setting}")
            eventually(lambda: machine.run("cat", setting).strip() == "1")
        assert time.monotonic() - began < LOOK_SECONDS


def test_an_engine_that_restarts_with_its_containers_does_not_separate_them(tmp_path: Path) -> None:
    """It then puts the chain that separates its networks before the one with our rule."""
    with a_cluster(2, tmp_path) as cluster:
        eventually(lambda: is_whole(cluster))
        machine, chain = cluster.machines[1], "DOCKER-ISOLATION-STAGE-1"
        machine.run("iptables", "-N", chain)
        machine.run("iptables", "-A", chain, "-j", "DROP")
        machine.run("iptables", "-I", "FORWARD", "-j", chain)
        eventually(lambda: is_whole(cluster))


def test_a_table_that_is_changed_during_a_change_of_ours_comes_back(tmp_path: Path) -> None:
    with a_cluster(1, tmp_path) as cluster:
        machine = cluster.machines[1]
        interfering = machine.start(*python("interfering", TABLE[1]))
        assert heard(interfering) == "ready"
        cluster.put(services=(a_service(SHOP, "shop", shop_task(1)),))
        assert interfering.wait() == 0
        eventually(lambda: cluster.ask("shop1", SHOP) == ["shop1 10.234.1.33"])  # its gateway


@pytest.mark.parametrize("way", Way)
def test_a_machine_notices_which_others_it_reaches(tmp_path: Path, way: Way) -> None:
    """A firewall between the machines may close the tunnel at any time, or pass small packets only.
    Containers of the others are then reached through proxies."""
    with a_cluster(2, tmp_path, way=way) as cluster:
        closed = ("INPUT", "-i", "eth0", "-m", "length", "--length", "1200:", "-j", "DROP")

        def until(wanted: str) -> None:
            def look() -> bool:
                (peer,) = cluster.agents[1].call("state").peers
                return str(peer.answers) == wanted

            eventually(look, f"answers is not {wanted}")

        until("True")
        cluster.machines[2].run("iptables", "-I", *closed)
        until("False")
        trouble = cluster.agents[1].call("state").trouble
        cluster.machines[2].run("iptables", "-D", *closed)
        until("True")
        assert cluster.agents[1].call("state").trouble == ""

    assert trouble.startswith("no answer from n2 (192.0.2.2")


def test_a_machine_notices_that_another_one_drops_packets_to_containers(tmp_path: Path) -> None:
    checked = {a_peer(2).address: (shop_task(2),)}
    with a_cluster(2, tmp_path, way=Way.ROUTES, containers=checked) as cluster:

        def until(*wanted: object) -> None:
            def look() -> bool:
                (peer,) = cluster.agents[1].call("state").peers
                return (peer.answers, peer.is_blocked) == wanted

            eventually(look, f"answers and is_blocked are not {wanted}")

        until(True, False)  # noqa: FBT003 - the two values
        cluster.machines[2].run("iptables", "-I", "FORWARD", "-p", "tcp", "-j", "DROP")
        until(False, True)  # noqa: FBT003
        cluster.machines[2].run("iptables", "-F", "FORWARD")
        until(True, False)  # noqa: FBT003


def is_whole(cluster: Cluster) -> bool:
    """Whether a container reaches its own app on another machine, and no other app."""
    own, others = cluster.ask("shop1", shop_task(2)), cluster.ask("shop1", news_task(1))
    return (own, others) == (["shop2 10.234.1.34"], [REFUSED])


def test_an_agent_ends_and_the_next_takes_over_without_a_cut(tmp_path: Path) -> None:
    with a_cluster(2, tmp_path) as cluster:
        cluster.put(services=(a_service(SHOP, "shop", shop_task(2)),))
        caller = follow(cluster, "shop1", "tcp")
        before = heard(caller)
        cluster.agents[1].kill()
        alone = cluster.ask("shop1", SHOP)
        cluster.agents[1] = Agent(cluster.machines[1])
        key = cluster.agents[1].call("key")
        cluster.put(services=(a_service(SHOP, "shop", shop_task(2)),))
        after = cluster.ask("shop1", SHOP)
        has_ended = caller.poll()

    assert [before, *alone, *after] == ["shop2 10.234.1.34"] * 3
    assert (key, has_ended) == (cluster.peers[0].key, None)


def test_callers_of_a_task_that_leaves(tmp_path: Path) -> None:
    """A TCP connection stays until the task ends. UDP moves at once, also from one socket."""
    with a_cluster(2, tmp_path) as cluster:
        cluster.put(services=(a_service(SHOP, "shop", shop_task(1)),))
        tcp, udp = follow(cluster, "shop2", "tcp"), follow(cluster, "shop2", "udp")
        first = [heard(tcp), heard(udp)]
        cluster.put(services=(a_service(SHOP, "shop", shop_task(2)),))
        second = heard(udp)
        new = cluster.ask("shop2", SHOP)
        has_ended = tcp.poll()

    assert first == ["shop1 10.234.2.34"] * 2
    assert [second, *new] == ["shop2 10.234.2.33"] * 2
    assert has_ended is None


def test_callers_wait_while_the_only_task_is_replaced(tmp_path: Path) -> None:
    with a_cluster(1, tmp_path) as cluster:
        cluster.put(services=(a_service(SHOP, "shop", is_held=True),))
        caller = follow(cluster, "shop1", "tcp")
        cluster.put(services=(a_service(SHOP, "shop", shop_task(1)),))
        answer = heard(caller)

    assert answer == "shop1 10.234.1.33"


def test_callers_reach_another_task_when_the_first_one_is_gone(tmp_path: Path) -> None:
    """The firewall learns a moment later that a container, or its whole network, has ended. Until
    then the machines report errors, which would end the calls."""
    gone = [IPv4Address(f"10.234.{each}") for each in ("1.40", "1.140", "2.40", "2.140")]
    answers = {}
    with a_cluster(2, tmp_path, way=Way.ROUTES) as cluster:
        for machine in cluster.machines.values():
            machine.run("sysctl", "-w", "net.ipv4.neigh.br-shop.retrans_time_ms=50")
        for task in gone:
            before = errors_sent(cluster)
            cluster.put(way=Way.ROUTES, services=(a_service(SHOP, "shop", task),))
            caller = follow(cluster, "shop1", "tcp")
            eventually(lambda before=before: errors_sent(cluster) > before)
            cluster.put(way=Way.ROUTES, services=(a_service(SHOP, "shop", shop_task(2)),))
            answers[task] = heard(caller)

    assert answers == dict.fromkeys(gone, "shop2 10.234.1.34")


def errors_sent(cluster: Cluster) -> int:
    """How often the machines have reported an unreachable destination."""
    counted = ("nstat", "-asz", "--json", "IcmpOutDestUnreachs")
    found = [json.loads(machine.run(*counted)) for machine in cluster.machines.values()]
    return sum(each["kernel"]["IcmpOutDestUnreachs"] for each in found)


def test_connections_to_a_lost_machine_end(tmp_path: Path) -> None:
    with a_cluster(2, tmp_path) as cluster:
        cluster.put(services=(a_service(SHOP, "shop", shop_task(2)),))
        caller = follow(cluster, "shop1", "tcp")
        before = heard(caller)
        cluster.machines[2].run("ip", "link", "set", "eth0", "down")
        cluster.peers[1] = a_peer(2, cluster.peers[1].key, is_lost=True)
        cluster.agents[1].put(cluster.plan(1, services=(a_service(SHOP, "shop", shop_task(1)),)))
        after = heard(caller)

    assert (before, after) == ("shop2 10.234.1.34", "ECONNABORTED")


@pytest.mark.parametrize("is_absent_between", [False, True])
def test_connections_to_a_machine_that_has_started_again_end(tmp_path, is_absent_between):
    with a_cluster(2, tmp_path) as cluster:
        services, key = (a_service(SHOP, "shop", shop_task(2)),), cluster.peers[1].key
        cluster.peers[1] = a_peer(2, key, boot="first")
        cluster.put(services=services)
        caller = follow(cluster, "shop1", "tcp")
        before = heard(caller)
        cluster.machines[2].run("ip", "link", "set", "eth0", "down")
        if is_absent_between:
            cluster.agents[1].put(a_plan(1, [], version=8))
        cluster.agents[1].put(a_plan(1, [a_peer(2, key, boot="second")], version=9))
        after = heard(caller)

    assert (before, after) == ("shop2 10.234.1.34", "ECONNABORTED")


def test_connections_from_a_lost_machine_end_once_it_does_not_answer(tmp_path):
    """Else a database would keep the locks of a transaction for hours. A standby on a machine that
    has only lost its agent must go on."""

    def held():
        sockets = ("ss", "-Htn", "state", "established")
        return len(cluster.machines[2].run("ip", "netns", "exec", "shop2", *sockets).splitlines())

    with a_cluster(2, tmp_path) as cluster:
        cluster.put(services=(a_service(SHOP, "shop", shop_task(2)),))
        for caller in ("shop1", "shop2"):
            heard(follow(cluster, caller, "tcp"))
        cluster.peers[0] = a_peer(1, cluster.peers[0].key, is_lost=True)
        plan = cluster.plan(2, services=(a_service(SHOP, "shop", shop_task(2)),))
        cluster.agents[2].put(plan)
        without_agent = held()
        cluster.machines[1].run("ip", "link", "set", "eth0", "down")
        eventually(lambda: cluster.agents[2].put(plan) and held() < without_agent)
        without_machine = held()

    assert (without_agent, without_machine) == (3, 2)  # both ends of its own call stay


@pytest.mark.parametrize("way", Way)
@pytest.mark.parametrize(
    "silent",
    [
        {"is_lost": True, "kept": 1},
        {"unknown_blocks": (IPv4Network("10.234.1.32/27"),)},
        {"unknown_blocks": tuple(IPv4Network(f"10.234.1.{at}/27") for at in (128, 64, 32))},
    ],
)
def test_a_silent_node_answers_a_block_that_it_does_not_know(way, silent, tmp_path: Path) -> None:
    with a_cluster(2, tmp_path, way=way) as cluster:
        first, second = (peer.key for peer in cluster.peers)
        as_it_was = a_peer(1, first, blocks=(IPv4Network("10.234.1.0/27"),))
        cluster.agents[2].put(a_plan(2, [as_it_was], way=way, version=9))
        cluster.peers[1] = a_peer(2, second, **silent)
        services = (a_service(SHOP, "shop", shop_task(2)),)
        cluster.agents[1].put(cluster.plan(1, way=way, services=services))
        answers = [cluster.ask("shop1", at) for at in (SHOP, shop_task(2), news_task(2))]

    assert answers == [["shop2 10.234.1.1"], ["shop2 10.234.1.1"], ["ECONNREFUSED"]]


@pytest.mark.parametrize("way", Way)
def test_leaving_leaves_nothing_behind(way: Way, tmp_path: Path) -> None:
    with machines(1, tmp_path) as [machine]:
        before = traces(machine)
        agent = Agent(machine)
        peer = a_peer(2, agent.call("key"))
        cluster_plan = {"way": way, "services": (a_service(NEWS, "news", news_task(1)),)}
        agent.put(a_plan(1, [peer], **cluster_plan))
        during = traces(machine)
        agent.kill()
        machine.run(*python("node", str(machine.folder), "leave"))
        eventually(lambda: traces(machine) == before, f"{before} {during} {traces(machine)}")
        files = list(machine.folder.glob("**/*"))

    assert during != before
    assert files == []


def traces(machine: Machine) -> dict[str, Any]:
    """What a machine has of its network, without the chains that the engine would have."""
    commands = {
        "cards": "ip -o link | cut -d: -f2",
        "addresses": "ip -o -4 addr | awk '{print $2, $4}'",
        "routes": "ip -4 route show table all",
        "tables": "nft list tables | grep orb_ || true",
        "rules": "(iptables -S DOCKER-USER; iptables -t raw -S) 2>&1 | grep 'j ACCEPT' || true",
        "processes": "ps -eo stat,comm | grep '^[^Z].*wireguard' || true",
    }
    return {what: machine.run("sh", "-c", command) for what, command in commands.items()}


def test_no_connection_fails_while_tasks_change(tmp_path: Path) -> None:
    """Neither when elements of the firewall's table change, nor when all of it is replaced."""
    both = (shop_task(1), shop_task(2))
    choices = itertools.cycle([both, both[:1], both[1:]])
    with a_cluster(2, tmp_path) as cluster:
        words = python("answering", "ask", "tcp", str(SHOP), "80", str(ASKED), "1")
        changes, asked, answers = 0, 0, Counter[str]()
        while changes <= CHANGES_MIN:
            asking = cluster.machines[1].start(*words, container="shop1")
            while asking.poll() is None:
                cluster.agents[1].put(
                    cluster.plan(1, services=(a_service(SHOP, "shop", *next(choices)),))
                )
                changes += 1
                if changes % 10 == 0:  # all is put again
                    cluster.machines[1].run("nft", "flush", "set", *TABLE, "hold")
            assert asking.stdout is not None
            asked += ASKED
            answers.update(line.split()[0] for line in asking.stdout)

    assert answers.total() == asked
    assert answers.keys() == {"shop1", "shop2"}


def test_nodes_on_one_machine_share_its_network(tmp_path: Path) -> None:
    """One agent has it; when it ends, the other one takes over."""
    with a_cluster(1, tmp_path) as cluster:
        machine = cluster.machines[1]
        second = Agent(machine)
        waiting = second.put(cluster.plan(1, services=()))
        cluster.agents[1].kill()
        eventually(lambda: second.call("state").version)
        reached = cluster.ask("shop1", shop_task(1))

    assert waiting == MeshState(is_by_other=True)
    assert reached == ["shop1 10.234.1.34"]


def test_plain_routes_need_one_link_and_say_so(tmp_path: Path) -> None:
    """The peers that are on it are reached all the same."""
    with a_cluster(2, tmp_path, way=Way.ROUTES) as cluster:
        far = a_peer(3, endpoint=IPv4Address("198.51.100.3"))
        cluster.peers.insert(0, far)
        state = cluster.agents[1].put(cluster.plan(1, way=Way.ROUTES))
        reached = cluster.ask("shop1", shop_task(2))

    assert state.trouble.endswith("all nodes on one link: choose vxlan or wireguard")
    assert reached == ["shop2 10.234.1.34"]


@pytest.mark.parametrize("way", [Way.WIREGUARD, Way.VXLAN])
def test_another_program_gets_its_port_back_when_it_restarts(tmp_path: Path, way: Way) -> None:
    """Many machines have a VPN at the usual port of WireGuard."""
    with machines(1, tmp_path) as [machine]:
        machine.serve("vpn", port=PORT)
        vpn = machine.agents[-1]
        cluster = Cluster([machine])
        peer = a_peer(2, "A" * 43 + "=")
        cluster.peers.append(peer)
        (before,) = cluster.put(way=way)
        os.kill(child_of(vpn), signal.SIGKILL)
        vpn.wait()
        (after,) = cluster.put(way=way, mtu=1400)
        machine.serve("vpn", port=PORT)

    assert f"uses UDP port {PORT}" in before.failure
    assert after.failure == before.failure


def test_the_rule_of_an_older_agent_that_accepted_all_packets_is_removed(tmp_path: Path) -> None:
    """It would keep published ports open that people have closed, also after the node has left."""
    with machines(1, tmp_path) as [machine]:
        cluster = Cluster([machine])
        (network,) = cluster.plan(1).ranges
        older = f"-A DOCKER-USER -d {network} -j ACCEPT"
        machine.run("iptables", "-N", "DOCKER-USER")
        machine.run("iptables", *older.split())
        cluster.put()
        rules = machine.run("iptables", "-S", "DOCKER-USER").splitlines()

    assert older not in rules


def test_the_rules_of_former_ranges_are_removed(tmp_path: Path) -> None:
    """They would accept what the table no longer filters, also after the node has left."""
    with machines(1, tmp_path) as [machine]:
        cluster = Cluster([machine])
        cluster.put()
        first = traces(machine)["rules"].splitlines()
        ranges = (IPv4Network("10.234.0.0/20"), IPv4Network("10.8.0.0/26"))
        cluster.put(ranges=ranges)
        cluster.put()
        last = traces(machine)["rules"].splitlines()

    assert (len(first), sorted(last)) == (6, sorted(first))
