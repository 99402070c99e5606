"""Maintains the cluster's firewall table, and makes the Docker Engine forward what it allows.

`nft -f` reads a complete table, or the changes from one to another. Both are one transaction.
"""

import asyncio
import re
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import IPv4Network
from typing import Final, Protocol

from agent.mesh.commands import Commands, MeshFailure
from agent.mesh.plan import NO_SERVICES, Plan
from agent.mesh.table import Holder, Table, table_name, table_of
from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import RAW
from orb.address_blocks import PART_PREFIX
from orb.logs import Logger

log = Logger("mesh")

EMPTY: Final = Holder("")
NFT_OLDEST: Final = (1, 0, 6)
"""The oldest `nft` that is known to accept the table."""


class Forwarding(Protocol):
    """Access to the engine's own firewall rules."""

    @property
    def is_ours(self) -> bool:
        """Whether this agent may change these rules."""
        ...

    async def have_forwarding(self, *rule: str) -> None:
        """Ensure that a rule precedes the engine's rules. Raises RuntimeFailure."""
        ...

    async def drop_forwarding(self, *rule: str) -> None:
        """Remove that rule."""
        ...


class Firewall:
    """The firewall rules of one cluster on this machine."""

    def __init__(self, commands: Commands, forwarding: Forwarding) -> None:
        self._commands = commands
        self._forwarding = forwarding
        self._in_force: Table | None = None
        self._outline = ""
        """The chains of the table, as `nft` listed them after the last change."""
        self._swept: set[IPv4Network] = set()
        """The ranges for which the rule of older agents was removed."""
        self._former: set[tuple[str, ...]] = set()
        """The engine's rules for earlier ranges that may still be there."""
        self.times_made = 0
        """How often the table was applied as a whole. It may have been missing before."""

    def note_former(self, ranges: Iterable[IPv4Network], services: IPv4Network) -> None:
        """Note the ranges of an earlier plan. Their rules go once those of the next one are there:
        they would accept packets that the table no longer filters."""
        parts = (part for network in ranges for part in _with_smaller(network))
        self._former.update(rule for part in parts for rule in _passing(part, services))

    async def put(self, plan: Plan, *, is_changed: bool = False, is_watched: bool = False) -> None:
        """Apply the table of the plan; only differences are sent. *is_changed*: another program has
        changed the table. A rule may then be missing, which the list of chains does not show.
        *is_watched*: the kernel would have told of changes by others, so nothing else is checked.
        Raises MeshFailure."""
        before, self._in_force = self._in_force, None
        if before and (
            is_changed or not (is_watched or await self._shown(before.name) == self._outline)
        ):
            log.warning("another program has changed the firewall's table: it is put back")
            before = None
        # This takes half a second for 10,000 services, so it runs outside the event loop.
        table = await asyncio.to_thread(table_of, plan, before.slots if before else None)
        if before is None or not await self._change_to(table, before):
            table = await asyncio.to_thread(table_of, plan)
            await self._replace(table)
            self.times_made += 1
        if before is None or before.chains.keys() != table.chains.keys():
            self._outline = await self._shown(table.name)
        self._in_force = table
        if not is_watched or before is None:
            await self._pass_on(plan)

    async def _replace(self, table: Table) -> None:
        """Apply the whole table. Raises MeshFailure, which names an old `nft` as the cause: that
        one only lists syntax errors."""
        try:
            await self._change(whole(table))
        except MeshFailure as failure:
            found = re.search(r" v(\d+)\.(\d+)\.(\d+)", await self._commands.run("nft", "-v"))
            if found is None or tuple(map(int, found.groups())) >= NFT_OLDEST:
                raise
            remedy = f"install nftables {'.'.join(map(str, NFT_OLDEST))} or newer"
            why = f"`nft` {'.'.join(found.groups())} rejects the rules: {remedy}"
            raise MeshFailure(why) from failure

    async def _change_to(self, table: Table, before: Table) -> bool:
        """Return whether the kernel accepted the changes."""
        if text := changes(before, table):
            try:
                await self._change(text)
            except MeshFailure as failure:
                log.warning("the firewall's table is replaced as a whole", why=str(failure))
                return False
        return True

    async def _pass_on(self, plan: Plan) -> None:
        """Make the engine forward packets between its networks, which it drops by default. The
        cluster's table has already filtered them."""
        if self._forwarding.is_ours:
            try:
                for network in plan.ranges:
                    for rule in _passing(network, plan.service_range):
                        await self._forwarding.have_forwarding(*rule)
                    if network not in self._swept:
                        for part in _with_smaller(network):
                            await self._forwarding.drop_forwarding(*_passing_all(part))
                        self._swept.add(network)
                wanted = (rule for one in plan.ranges for rule in _passing(one, plan.service_range))
                for rule in sorted(self._former.difference(wanted)):
                    await self._forwarding.drop_forwarding(*rule)
                self._former.clear()
            except RuntimeFailure as failure:
                raise MeshFailure(str(failure)) from failure

    async def _change(self, text: str) -> None:
        await self._commands.run("nft", "-f", "-", text=text)

    async def _shown(self, name: str) -> str:
        """The chains of the table, without their rules; empty if it does not exist. Other queries
        make `nft` read all elements of the table: one second for 10,000 services."""
        said = await self._commands.run("nft", "list", "chains", "ip")
        return said.partition(f"table ip {name} {{")[2].partition("\n}")[0]


async def drop_rules(
    cluster: str,
    ranges: Iterable[IPv4Network],
    services: IPv4Network,
    forwarding: Forwarding,
    commands: Commands,
) -> None:
    """Remove all rules of the cluster. Raises MeshFailure."""
    if forwarding.is_ours:
        for network in ranges:
            for part in _with_smaller(network):
                for rule in (*_passing(part, services), _passing_all(part)):
                    await forwarding.drop_forwarding(*rule)
    name = table_name(cluster)
    await commands.run("nft", "-f", "-", text=f"table ip {name}\ndelete table ip {name}\n")


def _with_smaller(network: IPv4Network) -> Iterator[IPv4Network]:
    """A range, and the smaller ones that it may have been before."""
    for prefix in range(network.prefixlen, max(network.prefixlen, PART_PREFIX) + 1):
        yield IPv4Network((network.network_address, prefix))


def _passing_all(network: IPv4Network) -> tuple[str, ...]:
    """The rule of older agents. It also accepts packets to published ports."""
    return "-d", str(network), "-j", "ACCEPT"


def _passing(network: IPv4Network, services: IPv4Network) -> Iterator[tuple[str, ...]]:
    """The rules that accept packets between containers, also at the addresses of services. Those of
    others to published ports are left to the rules that follow: people limit there who connects."""
    to, accept = ("-d", str(network)), ("-j", "ACCEPT")
    yield (*to, "-s", str(network), *accept)
    yield (*to, "-m", "conntrack", "!", "--ctstate", "DNAT", *accept)
    if services != NO_SERVICES:
        yield (*to, "-m", "conntrack", "--ctorigdst", str(services), *accept)
    # The caller may be behind another bridge of the engine, such as an external network.
    for asked in (network,) if services == NO_SERVICES else (services, network):
        answer = ("-m", "conntrack", "--ctorigdst", str(asked), "--ctdir", "REPLY")
        yield ("-s", str(network), *answer, *accept)
    # After an upgrade to Docker 28, the engine protects the networks that an older one has created.
    yield (*RAW, *to, *accept)


def whole(table: Table) -> str:
    """Commands that replace the table of that name, or create it."""
    lines = [f"table ip {table.name}", f"delete table ip {table.name}", f"table ip {table.name} {{"]
    for name, holder in table.holders.items():
        lines += (f" {holder.kind} {name} {{", f"  {holder.declaration}")
        if holder.elements:
            lines.append(f"  elements = {{ {_elements(holder.elements)} }}")
        lines.append(" }")
    for name, rules in table.chains.items():
        lines += (f" chain {name} {{", *(f"  {rule}" for rule in rules), " }")
    return "\n".join([*lines, "}", ""])


def changes(old: Table, new: Table) -> str:
    """Commands that change the active table *old* into *new*; empty: they are equal."""
    return "".join(f"{line}\n" for line in _changes(old, new))


def _changes(old: Table, new: Table) -> Iterator[str]:
    """Objects are added before rules refer to them, and deleted afterwards."""
    gone = {name: one for name, one in old.holders.items() if name not in new.holders}
    for name, holder in new.holders.items():
        if name not in old.holders:
            yield f"add {holder.kind} ip {new.name} {name} {{ {holder.declaration}; }}"
    yield from _rule_changes(old, new)
    for name, holder in (*new.holders.items(), *((name, EMPTY) for name in gone)):
        yield from _element_changes(f"ip {new.name} {name}", old.holders.get(name, EMPTY), holder)
    unused = [name for name in old.chains if name not in new.chains]
    yield from (f"delete chain ip {new.name} {name}" for name in unused)
    yield from (f"delete {holder.kind} ip {new.name} {name}" for name, holder in gone.items())


def _rule_changes(old: Table, new: Table) -> Iterator[str]:
    changed = {name: rules for name, rules in new.chains.items() if old.chains.get(name) != rules}
    for name in changed:
        yield f"{'flush' if name in old.chains else 'add'} chain ip {new.name} {name}"
    for name, rules in changed.items():
        yield from (f"add rule ip {new.name} {name} {rule}" for rule in rules if not _is_head(rule))


def _element_changes(place: str, old: Holder, new: Holder) -> Iterator[str]:
    before = old.elements
    removed = {key: value for key, value in before.items() if new.elements.get(key) != value}
    added = {key: value for key, value in new.elements.items() if before.get(key) != value}
    if removed:
        yield f"delete element {place} {{ {_elements(removed)} }}"
    if added:
        yield f"add element {place} {{ {_elements(added)} }}"


def _elements(elements: Mapping[str, str]) -> str:
    return ", ".join(f"{key} : {value}" if value else key for key, value in elements.items())


def _is_head(rule: str) -> bool:
    """Whether the line declares the hook of a chain, which never changes."""
    return rule.startswith("type ")
