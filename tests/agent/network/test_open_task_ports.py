"""The ports of tasks on a node with a public address."""

import asyncio

import pytest

from agent.network.layout import Machine
from agent.network.open_task_ports import WARNING, first_port
from agent.network.skipped_rules import READ_SECONDS, Filter, SkippedRules
from controlplane.dispatcher.checks import TROUBLE_CHARACTERS_MAX
from orb.concurrency import run_until_first_ends
from orb.errors import NotFound
from orb.routes import Listen
from tests.agent.network.builders import a_table
from tests.agent.network.test_skipped_rules import OF_ORB, ONLY_OFFICE, UFW, UFW_DOCKER, USER
from tests.agent.test_firewall_rules import Saved
from tests.virtual_time import LoopClock, run

PUBLIC, PRIVATE = "192.0.1.9", "10.0.0.9"
OF_MANUAL = (
    f"{USER} -m conntrack --ctorigdst {PUBLIC} --ctorigdstport 20000:65535 --ctdir ORIGINAL "
    "-j task-ports"
)
MARK = "INPUT -p tcp -m tcp --dport {} -m comment --comment orb-checked"


def saved(*rules: str, chain: str = USER) -> str:
    lines = ("*filter", ":INPUT ACCEPT [0:0]", f":{chain} - [0:0]", *(f"-A {r}" for r in rules))
    return "\n".join((*lines, "-A task-ports -j DROP", "COMMIT"))


def told(*texts: str, address: str = PUBLIC, first: int = 32_768) -> list[tuple[bool, list[str]]]:
    """For each state of the firewall in turn: whether the agent looks again, and its warnings."""
    firewall, found, machine = Saved(texts[0]), [], Machine(addresses=(PUBLIC, PRIVATE))

    async def own() -> str:
        if not address:
            raise NotFound("this machine's own address is not known", remedy="set `address`")
        return address

    cards = [("eth0", PUBLIC), ("eth1", PRIVATE)]
    rules = SkippedRules(firewall, lambda: cards, task_address=own, first_port=lambda: first)

    async def change() -> None:
        await asyncio.sleep(1)
        for firewall.text in texts:
            await asyncio.sleep(READ_SECONDS)
            has_changed, troubles = rules.have_changed, rules.troubles(a_table(), machine)
            found.append((has_changed, [one.message for one in troubles]))

    run(run_until_first_ends(rules.run(LoopClock()), change()))
    return found


@pytest.mark.parametrize(
    "rules",
    [
        (),
        OF_ORB,
        UFW,
        UFW_DOCKER,  # it opens port 80 of every container
        (f"{USER} -i eth0 -p tcp -m tcp --dport 20000:65535 -j DROP",),
        (f"{USER} -i eth0 -p tcp -m tcp --dport 5432 -j DROP",),
        (f"{USER} -s 203.0.113.7/32 -j DROP",),
        (f"{USER} -m hashlimit --hashlimit-above 50/sec -j DROP",),
        (f"{USER} -m limit --limit 50/sec -j RETURN", f"{USER} -j DROP"),
        (OF_MANUAL.removesuffix(" -j task-ports"),),
        (OF_MANUAL.replace("task-ports", "LOG"),),
        (OF_MANUAL.replace("task-ports", "chain-without-drop"),),
        (OF_MANUAL.replace(" -m ", " -s 198.51.100.7/32 -m "),),
        (OF_MANUAL.replace(" -m ", " -p udp -m "),),
        (OF_MANUAL.replace(" -m ", " -i eth1 -m "),),
        (f"{USER} -i eth0 -p tcp -m tcp --dport 6379 -j DROP",),
        (f"{USER} -m conntrack --ctorigdstport 32768:60999 -j DROP",),
        (f"{USER} -j RETURN", OF_MANUAL),
        (f"{USER} -i eth0 -j ACCEPT", OF_MANUAL),
        (OF_MANUAL, "task-ports -i eth0 -j RETURN"),
        (OF_MANUAL.replace(" -m ", f" -d {PUBLIC}/32 -m "),),
        (OF_MANUAL.replace(" -m ", " -o br-+ -m "),),
        (OF_MANUAL.replace(" -m ", " -p tcp -m tcp --dport 20000:65535 -m "),),
        (OF_MANUAL.replace(" --ctorigdstport", " ! --ctorigdstport"),),
        (OF_MANUAL.replace("ORIGINAL", "REPLY"),),
        (OF_MANUAL.replace("conntrack", "conntrack --ctproto 17"),),
        (f"{USER} -i eth0 -o br-+ -j DROP",),
        (MARK.format(5433),),
        (OF_MANUAL.replace(PUBLIC, "10.0.0.21"),),
        (OF_MANUAL.replace("--ctorigdst ", "! --ctorigdst "),),
    ],
)
def test_rules_that_leave_them_open(rules):
    assert told(saved(*rules)) == [(True, [WARNING])]


@pytest.mark.parametrize(
    "rules",
    [
        (OF_MANUAL, *OF_ORB),
        (OF_MANUAL.replace(" -m ", " ! -s 10.0.0.0/24 -i eth0 -m ").replace("task-ports", "DROP"),),
        (OF_MANUAL.replace(PUBLIC, "192.0.1.0/24"),),
        (OF_MANUAL.replace(f"--ctorigdst {PUBLIC} ", ""),),
        (OF_MANUAL.replace("conntrack", "conntrack --ctproto 6"),),
        (OF_MANUAL.replace("task-ports", "own"), "own -p tcp -j REJECT --reject-with tcp-reset"),
        (f"{USER} -j own", OF_MANUAL.replace(USER, "own")),
        (f"{USER} -i eth0 -o orb-+ -j DROP",),
        (ONLY_OFFICE, *OF_ORB),
        UFW_DOCKER[:-1],
        (MARK.format("20000:65535"),),
        ("INPUT -m comment --comment orb-checked",),
    ],
)
def test_rules_that_end_the_warning_until_they_are_flushed(rules):
    found = told(saved(), saved(*rules), saved(*rules), saved())
    assert found == [(True, [WARNING]), (True, []), (False, []), (True, [WARNING])]


@pytest.mark.parametrize(("subnet", "is_open"), [("172.16.0.0/12", True), ("10.0.0.0/8", False)])
def test_a_rule_for_the_addresses_of_containers_must_cover_the_container_network(subnet, is_open):
    rules = Filter(saved(f"{USER} -d {subnet} -i eth0 -j DROP"), "10.216.0.0/13")
    assert rules.is_open("eth0", PUBLIC, Listen(target=80, published=40_000)) == is_open


@pytest.mark.parametrize("address", [PRIVATE, "2001:db8::9", ""])
def test_a_node_whose_tasks_answer_at_another_address_is_not_named(address):
    assert told(saved(), address=address) == [(False, [])]


def test_a_machine_without_an_engine_is_not_named():
    assert told(saved(chain="other")) == [(False, [])]


def test_ports_below_20000_need_other_rules():
    low = (
        "its address is public, and the sysctl `net.ipv4.ip_local_port_range` gives its containers "
        "ports from 10240 on: give its agent `close-task-ports = true`; if another firewall "
        "closes them, run `iptables -I INPUT -p tcp --dport 10240:65535 -m comment --comment "
        "orb-checked`"
    )
    rules = (OF_MANUAL, MARK.format("20000:65535"), MARK.format("10240:65535"), ONLY_OFFICE)
    found = told(*map(saved, rules), first=10_240)
    assert [messages for _, messages in found] == [[low], [low], [], []]
    assert len(low) <= TROUBLE_CHARACTERS_MAX


def test_the_first_port_is_that_of_the_kernel(tmp_path):
    (tmp_path / "range").write_text("1024\t65535\n")
    assert [first_port(tmp_path / name) for name in ("range", "missing")] == [1024, 20_000]


def test_the_servers_keep_the_whole_warning():
    assert len(WARNING) <= TROUBLE_CHARACTERS_MAX
