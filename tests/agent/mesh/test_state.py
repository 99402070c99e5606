"""What people are told when the container network is not as it should be."""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.mesh.commands import MeshFailure
from agent.mesh.mesh import OUTDATED, Mesh
from agent.mesh.ownership import remember
from agent.mesh.plan import Way
from agent.mesh.requirements import have_trust, obstacle
from agent.mesh.state import MeshState, PeerState
from agent.runtime.firewall import Firewall
from agent.runtime.zones import LABEL_ZONE, Zones
from orb.clock import SystemClock
from orb.ids import ReplicaKey, TaskId
from tests.agent.mesh.builders import a_plan

ALL = frozenset({"nft", "ip", "bridge", "wg", "wireguard-go"})


class Programs:
    """A machine that has these programs, and no WireGuard in its kernel."""

    def __init__(self, programs: frozenset[str]) -> None:
        self._programs = programs

    def has(self, program: str) -> bool:
        return program in self._programs

    async def run(self, *words: str, text: str = "") -> str:
        raise MeshFailure(f"`{' '.join(words)}` failed: Unknown device type{text}")


@pytest.mark.parametrize(
    ("way", "lacks", "why"),
    [
        (Way.WIREGUARD, "", ""),
        (Way.WIREGUARD, "nft", "`nft` is missing: install the package nftables"),
        (Way.WIREGUARD, "wg", "`wg` is missing: install the package wireguard-tools"),
        (
            Way.WIREGUARD,
            "wireguard-go",
            "the kernel has no WireGuard: install the package wireguard-go",
        ),
        (Way.ROUTES, "wireguard-go", ""),
        (Way.ROUTES, "wg", ""),
    ],
)
async def test_a_machine_says_what_it_lacks(way: Way, lacks: str, why: str) -> None:
    assert await obstacle(way, Programs(ALL - {lacks}), is_root=True) == why


async def test_an_agent_without_rights_says_so() -> None:
    assert await obstacle(Way.ROUTES, Programs(ALL), is_root=False) == (
        "the agent is not root: run it as root to connect containers of all nodes directly"
    )


@pytest.mark.parametrize("is_running", [True, False])
async def test_firewalld_trusts_the_interface(is_running: bool) -> None:  # noqa: FBT001 - a parameter
    asked: list[str] = []

    class Bus(Programs):
        async def run(self, *words: str, text: str = "") -> str:
            asked.append(f"{words[-2].rpartition('.')[2]} {words[-1]}")
            return f"boolean {str(is_running).lower()}{text}"

    await have_trust("orbmesh-0123456", Bus(ALL))
    assert asked == [
        "NameHasOwner string:org.fedoraproject.FirewallD1",
        *["string:trusted string:orbmesh-0123456"][:is_running],
    ]


def a_peer(number: int, *, answers: bool | None, seconds: int | None = None) -> PeerState:
    return PeerState(
        name=f"n{number}",
        endpoint=f"192.0.2.{number}:51820",
        handshake_seconds=seconds,
        answers=answers,
    )


def test_peers_that_do_not_answer_are_named() -> None:
    well, new = a_peer(2, answers=True, seconds=10), a_peer(3, answers=None)
    closed, deaf = a_peer(4, answers=False), a_peer(5, answers=False, seconds=10)

    def trouble(way: Way, *peers: PeerState) -> str:
        return MeshState(way=way, peers=(well, new, *peers), mtu=1420).trouble

    forwarded = "so proxies forward to their containers"
    assert trouble(Way.WIREGUARD) == ""
    assert trouble(Way.WIREGUARD, closed, deaf) == (
        f"no answer from n4 (192.0.2.4:51820), n5 (192.0.2.5:51820), {forwarded}: "
        "open the UDP port between the nodes"
    )
    assert trouble(Way.WIREGUARD, deaf) == (
        f"no answer from n5 (192.0.2.5:51820), {forwarded}: keep the UDP port open, and let them "
        "answer pings of 1420 bytes"
    )
    assert trouble(Way.ROUTES, closed) == (
        f"no answer from n4 (192.0.2.4:51820), {forwarded}: "
        "plain routes need all nodes on one link, with one MTU"
    )
    assert trouble(Way.VXLAN, closed) == (
        f"no answer from n4 (192.0.2.4:51820), {forwarded}: "
        "open the UDP port between the nodes, and give them one MTU"
    )
    assert trouble(Way.WIREGUARD, closed, replace(deaf, is_blocked=True)) == (
        f"no answer from n5 (192.0.2.5:51820), {forwarded}: "
        "the engine or a firewall there drops packets to containers"
    )


@pytest.mark.parametrize(
    ("lacks", "has_rules", "trouble"),
    [("nft", True, OUTDATED), ("nft", False, ""), ("wg", True, "")],
)
def test_rules_that_cannot_be_changed_any_more_are_a_trouble(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lacks: str, *, has_rules: bool, trouble: str
) -> None:
    monkeypatch.setattr("agent.mesh.mesh.has_table", lambda _: has_rules)
    mesh = Mesh(tmp_path, "c", SystemClock(), Firewall(), Programs(ALL - {lacks}))
    assert mesh.trouble == trouble


async def test_the_rules_of_an_earlier_agent_are_found_without_nft(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.mesh.mesh.has_table", lambda _: True)
    plan = a_plan(1)
    remember(tmp_path, plan)
    mesh = Mesh(tmp_path, plan.cluster, SystemClock(), Firewall(), Programs(ALL - {"nft"}))
    assert await mesh.left_way(Zones().is_used) == plan.way


@pytest.mark.parametrize(
    ("labels", "network", "is_left"),
    [({LABEL_ZONE: "shop"}, "a0", True), ({LABEL_ZONE: "shop"}, "b0", False), ({}, "a0", False)],
)
async def test_a_deleted_table_is_restored_only_for_containers_that_need_it(
    tmp_path: Path, labels: dict[str, str], network: str, *, is_left: bool
) -> None:
    plan, zones = a_plan(1), Zones()
    remember(tmp_path, plan)
    mesh = Mesh(tmp_path, plan.cluster, SystemClock(), Firewall(), Programs(ALL))
    networks = {"Networks": {"shop": {"NetworkID": network, "IPAddress": "198.18.0.2"}}}
    replica = ReplicaKey("default", "shop", "web", 1)

    async def look() -> None:
        zones.take_network("a0", labels, ["198.18.0.0/27"])
        zones.take_containers([(replica, TaskId(1), {"NetworkSettings": networks})])

    zones.look = look
    assert await mesh.left_way(zones.is_used) == (plan.way if is_left else "")
