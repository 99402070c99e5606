"""Changes the machine's firewall through `iptables`, which the Docker Engine uses too."""

import asyncio
import os
import re
import shutil
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final
from weakref import WeakValueDictionary

from agent.runtime.base import RuntimeFailure
from agent.runtime.programs import run_program

SECONDS: Final = 10.0
"""The time limit of a change: another program may hold the lock of the firewall."""
PATIENCE: Final = "--wait=5"
FORWARDING: Final = "DOCKER-USER"
"""The engine evaluates this chain before its own and never changes it."""
RAW: Final = ("-t", "raw")
"""Starts a rule for the table that packets pass first. Docker 28 and newer drop packets to
containers there."""
NOT_THERE: Final = 1
"""The exit code of `iptables -C` for a missing rule; others mean that the check failed."""
MOVES_MAX: Final = 2
"""Attempts to move a rule; then the failure is reported."""

Rule = tuple[str, str, tuple[str, ...]]
"""Table, chain, and the rule itself."""
Place = tuple[str, str, int]
"""An address of the machine (empty: all), a protocol, and a port."""
_REDIRECTION: Final = r"(?:-d (\S+)/32 )?.*-p (\w+) .*--dport (\d+) -j DNAT --to-destination (\S+)$"
_BEING_ADDED: Final = WeakValueDictionary[Rule, asyncio.Lock]()
"""Parts of the agent that check a rule at the same time would all miss it, and add it. A removal
would then leave a copy."""


class Firewall:
    """Changes firewall rules. Each change can be repeated safely."""

    @property
    def is_ours(self) -> bool:
        """Whether this agent may change the firewall."""
        return os.geteuid() == 0 and shutil.which("iptables") is not None

    async def put(self, text: str) -> None:
        """Replace the content of these chains; others stay. Raises RuntimeFailure."""
        code, said = await _run("iptables-restore", PATIENCE, "--noflush", text=text)
        if code:
            raise RuntimeFailure(f"the firewall rejected its rules: {said}", temporary=True)

    async def have(self, table: str, chain: str, *rule: str) -> None:
        """Ensure that the rule is in the chain, before all others. Raises RuntimeFailure."""
        start = ("iptables", PATIENCE, "-t", table)
        async with _BEING_ADDED.setdefault((table, chain, rule), asyncio.Lock()):
            code, said = await _run(*start, "-C", chain, *rule)
            if code == NOT_THERE:
                code, said = await _run(*start, "-I", chain, *rule)
        if code:
            raise RuntimeFailure(f"the firewall rejected a rule: {said}", temporary=True)

    async def has(self, rules: Iterable[Rule]) -> bool:
        """Whether all these rules exist. One command checks them together."""
        lines = (f"*{table}\n-C {chain} {' '.join(rule)}\nCOMMIT\n" for table, chain, rule in rules)
        code, _ = await _run("iptables-restore", PATIENCE, "--noflush", text="".join(lines))
        return code == 0

    async def have_forwarding(self, *rule: str) -> None:
        """Ensure that forwarded packets pass the rule before those of the engine. A jump without
        conditions concerns all packets, so it comes after the rules of people. Raises
        RuntimeFailure."""
        match rule:
            case ("-j", chain):
                await self._have_behind_people(chain)
                await self.drop_forwarding(*rule)  # older agents put it before them
            case ("-t", "raw", *rest):
                # A kernel may lack this table. Then the engine has no rules there either.
                with suppress(RuntimeFailure):
                    await self.have("raw", "PREROUTING", *rest)
            case _:
                await self._have_before_people(rule)

    async def _have_before_people(self, rule: tuple[str, ...]) -> None:
        """Ensure that the rule is in the chain that the engine reserves for others, and that this
        chain comes first. It is created again if it was deleted."""
        try:
            await self.have("filter", FORWARDING, *rule)
        except RuntimeFailure:
            await _run("iptables", PATIENCE, "-N", FORWARDING)
            await self.have("filter", FORWARDING, *rule)
        _, said = await _run("iptables", PATIENCE, "-S", "FORWARD")
        if not precedes_engine(said):
            await self._move_to_front(FORWARDING)

    async def _have_behind_people(self, chain: str) -> None:
        """Ensure that forwarded packets pass *chain* before the engine's rules, but after those of
        people, who limit there which clients reach containers. Raises RuntimeFailure."""
        _, said = await _run("iptables", PATIENCE, "-S", "FORWARD")
        if is_behind_people(said, chain):
            return
        await _run("iptables", PATIENCE, "-N", FORWARDING)  # it may be missing
        await self._move_to_front(chain, FORWARDING)

    async def _move_to_front(self, *chains: str) -> None:
        """Move the jumps to these chains before all other rules, the last one first. An engine that
        creates a network deletes its jump for a moment, so a failed change is repeated. Raises
        RuntimeFailure."""
        lines = "".join(f"-D FORWARD -j {each}\n-I FORWARD -j {each}\n" for each in chains)
        for left in reversed(range(MOVES_MAX)):
            for each in chains:
                await self.have("filter", "FORWARD", "-j", each)
            try:
                await self.put(f"*filter\n{lines}COMMIT\n")
            except RuntimeFailure:
                if not left:
                    raise
            else:
                return

    async def saved(self) -> str:
        """All rules, as `iptables-save` writes them. Raises RuntimeFailure."""
        code, said = await _run("iptables-save")
        if code:
            raise RuntimeFailure(f"the firewall does not show its rules: {said}", temporary=True)
        return said

    async def drop_forwarding(self, *rule: str) -> None:
        """Remove the rule."""
        chain = "PREROUTING" if rule[: len(RAW)] == RAW else FORWARDING
        await _run("iptables", PATIENCE, "-D", chain, *rule)

    async def forget(self, *chains: str) -> None:
        """Remove these chains and all jumps to them. Raises RuntimeFailure."""
        for table in ("nat", "filter"):
            _, said = await _run("iptables-save", "-t", table)
            ours = [chain for chain in chains if f"\n:{chain} " in said]
            jumps = [line for line in said.splitlines() if line.endswith(tuple(_jumps(ours)))]
            gone = [line.replace("-A", "-D", 1) for line in jumps]
            emptied = [f"-F {chain}" for chain in ours]
            dropped = [f"-X {chain}" for chain in ours]
            if ours:
                await self.put("\n".join([f"*{table}", *gone, *emptied, *dropped, "COMMIT", ""]))


def as_saved(*rule: str) -> str:
    """The line of `iptables-save` for a rule of `have_forwarding`."""
    is_raw = rule[: len(RAW)] == RAW
    return " ".join(
        ("-A", "PREROUTING", *rule[len(RAW) :]) if is_raw else ("-A", FORWARDING, *rule)
    )


def redirections(rules: str, chain: str) -> dict[Place, str]:
    """The address and port to which *chain* leads each place. The first rule counts."""
    found = re.findall(f"^-A {chain} {_REDIRECTION}", rules, re.MULTILINE)
    return {(address, protocol, int(port)): to for address, protocol, port, to in reversed(found)}


def precedes_engine(rules: str) -> bool:
    """Whether forwarded packets pass the reserved chain before those of the engine. An engine that
    restarts while containers run puts its own first, and they drop packets between networks."""
    lines = (line for line in rules.splitlines() if line.startswith("-A FORWARD "))
    jumps = (line for line in lines if " -j DOCKER" in line)
    return next(jumps, "") == f"-A FORWARD -j {FORWARDING}"


def is_behind_people(rules: str, chain: str) -> bool:
    """Whether forwarded packets pass the reserved chain, then *chain*, then those of the engine."""
    lines = (line for line in rules.splitlines() if line.startswith("-A FORWARD "))
    jumps = [line for line in lines if " -j DOCKER" in line or line.endswith(f" -j {chain}")]
    return jumps[:2] == [f"-A FORWARD -j {each}" for each in (FORWARDING, chain)]


def _jumps(chains: Iterable[str]) -> Iterator[str]:
    return (f" -j {chain}" for chain in chains)


async def _run(*words: str, text: str = "") -> tuple[int, str]:
    """The exit code of a command, and its output."""
    return await run_program(words, SECONDS, text)
