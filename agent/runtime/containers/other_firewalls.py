"""Finds firewalls of the operator that cut containers off, and that the agent cannot open.

A packet must pass every table of nftables, so a rule in one cannot undo what another one drops.
"""

import asyncio
import contextlib
import re
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.engine_settings import command_of_engine, config_of, values_of
from agent.runtime.containers.network_namespaces import within
from agent.runtime.firewall import SECONDS
from agent.runtime.names import Resolving
from agent.runtime.programs import run_program

CHECK_SECONDS: Final = 30.0
"""Between two checks."""
ANSWER_SECONDS: Final = 1.0
ASKED_MAX: Final = 3
"""Containers that try to reach the node: one of them may have a firewall of its own."""
DNS_PORT: Final = 53
NOT_MASQUERADED: Final = (
    'containers reach no other machine: the Docker Engine has `"iptables": false`, and no rule '
    "masquerades their subnets; remove that setting from daemon.json, or add such a rule"
)
_CARDS: Final = '{ "orb-*", "br-*", "docker0" }'
_TABLE: Final = re.compile(r"^table ((?:ip|inet) \S+) \{(.*?)^\}", re.MULTILINE | re.DOTALL)
_CHAIN: Final = re.compile(r"chain (\S+) \{\s+type (\w+) hook (\w+) [^\n]*policy (\w+);")


class Chain(NamedTuple):
    """A chain of nftables at which packets enter a table."""

    table: str
    name: str
    kind: str
    hook: str
    policy: str


class OtherFirewalls:
    """Checks those of one machine."""

    def __init__(self, resolving: Resolving, root: Path = Path("/")) -> None:
        self._resolving, self._root = resolving, root
        self._checked_at = -CHECK_SECONDS
        self._found = ""
        self.trouble = ""
        """What two checks in a row have found, and the remedy; empty if there is nothing."""

    async def check(self, saved: str, tasks: Sequence[Running], *, needs_way_out: bool) -> None:
        """Check, unless that was done recently. *saved*: the rules of `iptables`. *tasks* run on
        bridges of this machine. *needs_way_out*: the engine is to masquerade one of these."""
        now = asyncio.get_running_loop().time()
        if now - self._checked_at < CHECK_SECONDS:
            return
        self._checked_at = now
        chains = list(chains_in(await _listed())) if tasks else []
        found = await self._closed(chains, tasks)
        if tasks and needs_way_out and not masquerades(saved, chains) and self._engine_is_off():
            found = found or NOT_MASQUERADED
        self.trouble, self._found = found if found == self._found else "", found

    async def _closed(self, chains: Sequence[Chain], tasks: Sequence[Running]) -> str:
        """The problem if a table drops the packets of containers to their node."""
        closed = next((one for one in chains if (one.hook, one.policy) == ("input", "drop")), None)
        if closed is None or (resolver := self._resolving()) is None:
            return ""
        asked = (reaches(task, resolver.address) for task in tasks[:ASKED_MAX])
        if any(await asyncio.gather(*asked)):
            return ""
        return (
            f"containers find no services: the table `{closed.table}` of nftables drops their "
            f"packets to this node; add `iifname {_CARDS} ip daddr {resolver.network} accept` "
            f"to its chain `{closed.name}`"
        )

    def _engine_is_off(self) -> bool:
        """Whether the engine was told to leave the firewall alone."""
        words = command_of_engine(self._root / "proc")
        is_set = bool(words) and config_of(words, self._root).get("iptables") is False
        return is_set or "false" in values_of(words, "--iptables")


def chains_in(listed: str) -> Iterator[Chain]:
    """The chains for IPv4 in the output of `nft list chains`, except those of `iptables`."""
    for table, body in _TABLE.findall(listed):
        for chain in (Chain(table, *words) for words in _CHAIN.findall(body)):
            if not (table in {"ip filter", "ip nat"} and chain.name == chain.hook.upper()):
                yield chain


def masquerades(saved: str, chains: Sequence[Chain]) -> bool:
    """Whether a rule may give packets to the outside the address of this machine."""
    others = (line for line in saved.splitlines() if not line.startswith("-A ORB-"))
    has_rule = any(" -j MASQUERADE" in line or " -j SNAT" in line for line in others)
    return has_rule or any((one.kind, one.hook) == ("nat", "postrouting") for one in chains)


async def reaches(task: Running, resolver: str) -> bool:
    """Whether a container can connect to the DNS of its node; also true if that is unknown."""
    try:
        link = within(task.pid, task.container_id, socket.socket)
    except OSError:
        return True
    with link, contextlib.suppress(OSError):
        link.setblocking(False)  # noqa: FBT003 - as the standard library has it
        async with asyncio.timeout(ANSWER_SECONDS):
            await asyncio.get_running_loop().sock_connect(link, (resolver, DNS_PORT))
        return True
    return False


async def _listed() -> str:
    """The chains of nftables, without rules and sets; empty if `nft` cannot be run."""
    with contextlib.suppress(RuntimeFailure):
        return (await run_program(("nft", "list", "chains"), SECONDS))[1]
    return ""
