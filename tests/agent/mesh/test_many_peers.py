"""The container network of a machine with thousands of others."""

import asyncio
import os
import socket
from collections import Counter
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from agent.mesh import delivery, reach
from agent.mesh.commands import MeshFailure
from agent.mesh.connections import Boots, SilentMachines, Stale, end_connections, forget
from orb.concurrency import run_until_first_ends
from tests.agent.mesh.builders import SERVICES, SHOP, a_peer, a_plan, shop_task
from tests.virtual_time import LoopClock, run

HERE = IPv4Address("127.0.0.1")
PEERS = [HERE + number for number in range(1, 2_001)]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may ping")
def test_no_answer_is_lost() -> None:
    async def work() -> None:
        machines = reach.Reach(LoopClock(), lambda: None)
        machines.ask(HERE, PEERS[:300], 1420)
        await run_until_first_ends(machines.run(), asyncio.sleep(1))
        assert all(map(machines.answers, PEERS[:300]))

    run(work())


def test_silent_peers_are_asked_in_bursts_and_reported_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sent, reports = Counter[float](), list[bool | None]()

    class Cut(socket.socket):
        def sendto(self, *_: object) -> int:
            sent[asyncio.get_running_loop().time()] += 1
            return 0

    async def work() -> None:
        machines = reach.Reach(LoopClock(), lambda: reports.append(machines.answers(PEERS[-1])))
        machines.ask(HERE, PEERS, 1420)
        await run_until_first_ends(machines.run(), asyncio.sleep(60))

    monkeypatch.setattr(reach, "_socket", lambda _: Cut(type=socket.SOCK_DGRAM))
    run(work())
    assert reports == [False]
    assert max(sent.values()) == reach.BURST_MAX


def test_containers_are_checked_at_a_limited_rate(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[IPv4Address] = []

    async def receives(container: IPv4Address) -> bool:
        asked.append(container)
        return True

    async def work() -> None:
        checked = delivery.Delivery(LoopClock(), lambda: None)
        checked.ask({peer: (peer,) for peer in PEERS})
        await run_until_first_ends(checked.run(), asyncio.sleep(19))

    monkeypatch.setattr(delivery, "receives", receives)
    run(work())
    assert len(asked) == 2 * len(PEERS)


class Conntrack:
    """Lists these entries for each protocol, and notes what is deleted."""

    def __init__(self, **entries: list[str]) -> None:
        self._entries = entries
        self.deleted: list[tuple[str, IPv4Address]] = []

    def has(self, program: str) -> bool:
        return program == "conntrack"

    async def run(self, *words: str, text: str = "") -> str:  # noqa: ARG002 - it reads no input
        if words[1] == "-D":
            self.deleted.append((words[3], IPv4Address(words[-1])))
            return ""
        if words[3] not in self._entries:
            raise MeshFailure("the list is not available")
        return "\n".join(self._entries[words[3]])


def an_entry(state: str, to: IPv4Address, task: IPv4Address) -> str:
    kind = f"tcp 6 99 {state}" if state else "udp 17 29"
    return f"{kind} src={HERE} dst={to} sport=4000 dport=80 src={task} dst={HERE} sport=80"


def test_only_former_tasks_with_connections_cost_a_process() -> None:
    old = [Stale(SHOP, shop_task(number)) for number in range(200)]
    kernel = Conntrack(
        udp=[an_entry("", SHOP, shop_task(number)) for number in (7, 201)],
        tcp=[an_entry("SYN_SENT", SHOP, shop_task(8))],
    )
    run(forget(old, SERVICES, kernel))
    assert kernel.deleted == [("udp", shop_task(7)), ("tcp", shop_task(8))]
    without_lists = Conntrack()
    run(forget(old, SERVICES, without_lists))
    assert len(without_lists.deleted) == 2 * len(old)


def test_health_checks_of_lost_machines_need_no_deletion(tmp_path: Path) -> None:
    checks = [an_entry("SYN_SENT", task, task) for task in map(shop_task, range(200))]
    used = [an_entry("ESTABLISHED", task, task) for task in map(shop_task, (0, 7, 200))]
    kernel = Conntrack(tcp=[*checks, *used, an_entry("SYN_SENT", SHOP, shop_task(8))])
    lost = [IPv4Network(f"10.234.{number}.0/24") for number in range(199, 0, -1)]
    run(end_connections(lost, kernel, tmp_path))
    assert kernel.deleted == [("tcp", shop_task(7)), ("tcp", shop_task(8))]


def test_only_another_boot_of_a_machine_that_was_not_lost_counts_as_a_restart() -> None:
    boots, states = Boots(), ["", "a", "a", "", "b", "c", "lost", "d", "d"]
    peers = (
        a_peer(2, "", boot="c" if one == "lost" else one, is_lost=one == "lost") for one in states
    )
    found = [bool(boots.restarted(a_plan(1, [peer]))) for peer in peers]
    assert [one for one, has_restarted in zip(states, found, strict=True) if has_restarted] == ["c"]


def test_a_machine_that_drops_pings_keeps_its_calls_while_a_database_answers_there() -> None:
    silent, plans = (
        SilentMachines(),
        [a_plan(1, [a_peer(2, is_lost=True, kept=n)]) for n in (1, 0, 0)],
    )
    assert [bool(silent.new(plan, lambda _: False)) for plan in plans] == [False, True, False]
