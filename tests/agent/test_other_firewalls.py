"""Firewalls of the operator that cut containers off."""

import asyncio
import json
import socket
from pathlib import Path
from unittest.mock import Mock

import pytest

from agent.runtime.base import Running
from agent.runtime.containers import other_firewalls
from agent.runtime.containers.other_firewalls import CHECK_SECONDS, NOT_MASQUERADED, OtherFirewalls
from agent.runtime.names import Resolver
from tests.agent.test_openings import a_running
from tests.virtual_time import run

CLOSED = (
    "containers find no services: the table `inet filter` of nftables drops their packets to this "
    'node; add `iifname { "orb-*", "br-*", "docker0" } ip daddr 10.210.0.0/16 accept` to its chain '
    "`input`"
)


def table(name: str, chain: str, policy: str = "drop", kind: str = "filter") -> str:
    """As `nft list chains` shows it."""
    head = f"type {kind} hook {chain.lower()} priority filter; policy {policy};"
    return f"table {name} {{\n\tchain other {{\n\t}}\n\tchain {chain} {{\n\t\t{head}\n\t}}\n}}\n"


def troubles(root: Path, chains: str, *, answers: tuple[bool, ...], saved: str = "") -> list[str]:
    """What is told after each of two checks. Each container has one of the *answers*."""
    said = iter(answers * 2)

    async def listed(*_: object) -> tuple[int, str]:
        return 0, chains

    async def reaches(_task: Running, _resolver: str) -> bool:
        return next(said)

    async def main() -> list[str]:
        others = OtherFirewalls(lambda: Resolver("10.210.0.1", network="10.210.0.0/16"), root)
        told = []
        for _ in range(2):
            await others.check(saved, [a_running()] * len(answers), needs_way_out=True)
            told.append(others.trouble)
            await asyncio.sleep(CHECK_SECONDS)
        return told

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(other_firewalls, "run_program", listed)
        patch.setattr(other_firewalls, "reaches", reaches)
        patch.setattr(other_firewalls, "command_of_engine", lambda _: ["dockerd"])
        return run(main())


@pytest.mark.parametrize(
    ("chains", "answers", "trouble"),
    [
        (table("ip filter", "INPUT") + table("inet filter", "input"), (False, False), CLOSED),
        (table("inet filter", "input"), (False, True), ""),
        (table("inet filter", "input"), (), ""),
        (table("inet filter", "input", "accept"), (False,), ""),
        (table("ip filter", "INPUT") + table("ip6 filter", "input"), (False,), ""),
    ],
)
def test_a_table_is_told_if_it_drops_packets_and_no_container_reaches_the_node(
    tmp_path: Path, chains: str, answers: tuple[bool, ...], trouble: str
) -> None:
    assert troubles(tmp_path, chains, answers=answers) == ["", trouble]


@pytest.mark.parametrize(
    ("iptables", "saved", "chains", "trouble"),
    [
        (False, "", "", NOT_MASQUERADED),
        (
            False,
            "-A ORB-1-BACK -d 10.216.0.2/32 -j MASQUERADE",
            table("ip nat", "POSTROUTING", "accept", "nat"),
            NOT_MASQUERADED,
        ),
        (False, "-A POSTROUTING -o eth0 -j MASQUERADE", "", ""),
        (False, "", table("ip nat", "postrouting", "accept", "nat"), ""),
        (True, "", "", ""),
    ],
)
def test_an_engine_without_rules_is_told_unless_others_masquerade(
    tmp_path: Path, saved: str, chains: str, trouble: str, *, iptables: bool
) -> None:
    (tmp_path / "etc/docker").mkdir(parents=True)
    (tmp_path / "etc/docker/daemon.json").write_text(json.dumps({"iptables": iptables}))

    assert troubles(tmp_path, chains, answers=(True,), saved=saved) == ["", trouble]


@pytest.mark.parametrize("listens", [True, False])
async def test_a_container_reaches_the_node_if_its_connection_is_accepted(
    monkeypatch: pytest.MonkeyPatch, *, listens: bool
) -> None:
    with socket.socket() as dns:
        dns.bind(("127.0.0.1", 0))
        if listens:
            dns.listen()
        monkeypatch.setattr(other_firewalls, "DNS_PORT", dns.getsockname()[1])
        monkeypatch.setattr(other_firewalls, "ANSWER_SECONDS", 60)
        monkeypatch.setattr(other_firewalls, "within", lambda _pid, _id, call: call())
        assert await other_firewalls.reaches(a_running(), "127.0.0.1") is listens


async def test_a_container_that_has_just_ended_is_no_sign_of_a_firewall(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(other_firewalls, "within", Mock(side_effect=FileNotFoundError))
    assert await other_firewalls.reaches(a_running(), "127.0.0.1") is True
