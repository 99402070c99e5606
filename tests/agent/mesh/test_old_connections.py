"""Connections to tasks that have left a service."""

import asyncio
from pathlib import Path

import pytest

from agent.mesh.commands import MeshFailure
from agent.mesh.mesh import Mesh
from agent.mesh.plan import Plan
from orb.clock import SystemClock
from tests.agent.mesh.builders import SHOP, a_plan, a_service, another_cluster, shop_task
from tests.agent.mesh.test_state import Programs


class Busy(Programs):
    """Programs of a machine whose firewall another program may hold."""

    def __init__(self) -> None:
        super().__init__(frozenset({"nft", "ip", "bridge", "wg", "wireguard-go"}))
        self.is_held = False
        self.listed = ""
        self.forgotten: list[str] = []

    async def run(self, *words: str, text: str = "") -> str:  # noqa: ARG002 - only the program counts
        if words[0] == "nft" and self.is_held:
            raise MeshFailure("another program holds the firewall")
        if words[0] in {"ip", "wg"}:
            raise MeshFailure("there is no such interface")
        if words[:2] == ("conntrack", "-D") and "udp" in words:
            self.forgotten.append(words[-1])
        return self.listed if words[:2] == ("conntrack", "-L") else ""


class NoEngine:
    """The rules of an engine that the agent may not change."""

    is_ours = False

    async def have_forwarding(self, *rule: str) -> None:
        raise AssertionError(rule)

    async def drop_forwarding(self, *rule: str) -> None:
        raise AssertionError(rule)


class OnlyRules(Mesh):
    """Changes no interface and no route of the machine that runs the test."""

    async def _set_up(self, plan: Plan) -> None:
        pass


def test_callers_leave_a_former_task_once_the_firewall_could_be_changed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    programs = Busy()

    def plan(version: int, task: int) -> Plan:
        return a_plan(1, version=version, services=(a_service(SHOP, "shop", shop_task(task)),))

    async def main() -> None:
        mesh = OnlyRules(tmp_path, another_cluster(), SystemClock(), NoEngine(), programs)
        await mesh.put(plan(1, 1))
        programs.is_held = True
        assert (await mesh.put(plan(2, 2))).failure
        assert programs.forgotten == []
        programs.is_held = False
        await mesh.put(plan(2, 2))
        assert programs.forgotten == [str(shop_task(1))]
        mesh._sole.release()

    asyncio.run(main())


def test_datagrams_that_were_first_sent_without_the_table_find_a_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    programs, service = Busy(), a_service(SHOP, "shop", shop_task(1))
    programs.listed = "".join(
        f"udp 17 29 src={shop_task(2)} dst={service.address} sport=4000 dport=53 [UNREPLIED] "
        f"src={answering} dst={shop_task(2)} sport=53 dport=4000 mark=0 use=1\n"
        for answering in (shop_task(1), service.address)
    )

    async def main() -> None:
        mesh = OnlyRules(tmp_path, another_cluster(), SystemClock(), NoEngine(), programs)
        for version in (1, 2):  # only the first one makes the table
            await mesh.put(a_plan(1, version=version, services=(service,)))
        mesh._sole.release()

    asyncio.run(main())
    assert programs.forgotten == [str(service.address)]
