"""Closes the ports at which containers answer other nodes to all other machines.

The table lists single ports, because ports in host mode and those of other containers may be in the
same range. It sees packets before they are redirected, so it also covers `docker-proxy`. It stays
when the agent ends.
"""

import asyncio
import contextlib
import re
import shutil
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_address, ip_network
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from agent.runtime.base import RuntimeFailure
from agent.runtime.programs import run_program
from orb.address_blocks import is_ip
from orb.checksums import checksum_of
from orb.clock import Clock
from orb.concurrency import run_until_set
from orb.errors import InvalidInput
from orb.logs import Logger
from orb.spec import Port, PublishMode
from orb.v1 import agent_pb2 as pb
from orb.work import BoundPort

FILE: Final = "task-ports.json"
"""In the folder of the agent. The next one may not reach the servers, or inspect all containers."""
LABEL_HOST_PORTS: Final = "orb.host-ports"
"""The ports of a container with `mode: host`. Its bindings do not tell: the agent may have named
the number of another port, and left that of such a port to the engine."""
CHECK_SECONDS: Final = 5.0
"""How often the table is looked for: a reload of nftables deletes it."""
NFT_SECONDS: Final = 10.0
PAUSE_SECONDS_MAX: Final = 3_600.0
"""Without the option, the pause between attempts to remove tables doubles up to this. They go on:
a machine without `nft` cannot be told from one where it fails for a while."""
OLD_SERVERS: Final = "`close-task-ports` does not learn the addresses of nodes: upgrade the servers"
NO_CONTAINERS: Final = (
    "`close-task-ports` closes only ports of containers on this machine: use a firewall for others"
)

Nft = Callable[[str], Awaitable[str]]
"""Runs commands of `nft` as one transaction and returns their output. Raises RuntimeFailure."""

_TABLE: Final = re.compile(
    r"^table inet (orb_task_ports_\w+) \{$(.*?)^\}", re.MULTILINE | re.DOTALL
)

log = Logger("firewall")


class Closed(NamedTuple):
    """A port of this machine."""

    address: str
    protocol: str
    port: int


class _HostPort(NamedTuple):
    """A port with `mode: host`. An empty address and the number 0 stand for any."""

    address: str
    protocol: str
    published: int
    target: int

    def is_at(self, port: BoundPort) -> bool:
        """Whether *port* is a place of this one."""
        asked = ip_address(self.address if is_ip(self.address) else "::")
        return (
            (self.protocol, self.target) == (port.protocol, port.container)
            and self.published in {0, port.host}
            and (asked.is_unspecified or asked == ip_address(port.address))
        )


class _Known(msgspec.Struct):
    owner: str = ""
    nodes: frozenset[str] | None = None
    """None: no server has named them yet. Until then nothing is closed."""
    ports: dict[str, frozenset[Closed]] = {}
    """By container."""


async def run_nft(commands: str) -> str:
    """The `Nft` of this machine."""
    program = shutil.which("nft") or "/usr/sbin/nft"
    code, said = await run_program((program, "-f", "-"), NFT_SECONDS, commands)
    if code:
        raise RuntimeFailure(f"`nft` fails: {said.splitlines()[0] if said else code}")
    return said


class TaskPorts:
    """The table of the node *owner*, whose folder is *data*. Without *clients*, who pass beside the
    nodes, it is off, and the table of an earlier agent is removed."""

    def __init__(
        self,
        owner: str = "",
        data: Path | None = None,
        clients: Sequence[str] | None = None,
        nft: Nft = run_nft,
    ) -> None:
        self._table = _name_of(owner)
        self._file, self._clients, self._nft = data and data / FILE, clients or (), nft
        self.is_on = clients is not None
        self.has_containers = False
        """Whether tasks run as containers of this machine."""
        saved = self._saved()
        self._known = saved if self.is_on and saved.owner == owner else _Known(owner)
        self._signature = _signature_of(data)
        self._changed, self._lock = asyncio.Event(), asyncio.Lock()
        self._is_due, self._is_told, self._is_saved = True, False, True
        self._mark = self._failure = self._of_servers = self._of_former = ""

    @property
    def trouble(self) -> str:
        """Why the option does not work; empty if it does."""
        is_useless = self.is_on and not self.has_containers
        of_own = NO_CONTAINERS if is_useless else self._failure or self._of_servers
        return self._of_former or of_own

    @property
    def containers(self) -> frozenset[str]:
        """Those with closed ports."""
        return frozenset(self._known.ports)

    def begin(self) -> int | None:
        """Start a session. Returns the checksum of the known nodes; None: it needs none."""
        self._is_told = False
        return checksum_of(self._known.nodes or ()) if self.is_on else None

    def take(self, message: pb.NodeAddresses) -> None:
        """Accept addresses of nodes. Raises InvalidInput."""
        if wrong := next((one for one in message.add if not is_ip(one)), None):
            raise InvalidInput(f"the server names {wrong!r} as the IP address of a node")
        before = frozenset() if message.full else self._known.nodes or frozenset()
        nodes = before.difference(message.remove).union(message.add)
        self._is_told, self._of_servers = True, ""
        if nodes != self._known.nodes:
            self._known.nodes = nodes
            self._change()

    def note_assignments(self) -> None:
        """Servers that know the option send the addresses before the assignments."""
        self._of_servers = OLD_SERVERS if self.is_on and not self._is_told else ""

    def note(self, inspected: Mapping[str, Any], ports: Iterable[BoundPort]) -> None:
        """Note the *ports* of a container; they are closed soon, or by `close`."""
        if not self.is_on:
            return
        found, identity = frozenset(chosen_ports(inspected, ports)), inspected["Id"]
        if not found:
            self.forget([identity])
        elif found != self._known.ports.get(identity):
            self._known.ports[identity] = found
            self._change()

    def forget(self, containers: Iterable[str]) -> None:
        """Release the ports of containers that have ended."""
        for identity in containers:
            if self._known.ports.pop(identity, None):
                self._change()

    def _change(self) -> None:
        self._is_due = True
        self._changed.set()

    async def run(self, clock: Clock) -> None:
        """Keep the table current until cancelled."""
        if not self.is_on:
            pause = CHECK_SECONDS
            while not await self.remove():
                await clock.sleep(pause)
                pause = min(2 * pause, PAUSE_SECONDS_MAX)
            return
        is_alone = False
        while True:
            self._changed.clear()
            await self.close()
            is_alone = is_alone or await self._delete_tables(but=self._table)
            if await run_until_set(self._changed, clock.sleep(CHECK_SECONDS)):
                await self._check()

    async def _check(self) -> None:
        async with self._lock:
            if not self._is_saved:
                self._save()
            try:
                said = await self._nft(f"list chain inet {self._table} ports")
            except RuntimeFailure:
                said = ""
            self._is_due |= not self._mark or self._mark not in said

    async def close(self) -> None:
        """Apply all changes so far. A failure becomes the `trouble`, and is tried again by `run`:
        the tasks must not depend on it."""
        async with self._lock:
            nodes = self._known.nodes
            if not (self._is_due and self.is_on and self.has_containers) or nodes is None:
                return
            self._is_due, self._mark = False, ""
            self._save()
            ports = frozenset[Closed]().union(*self._known.ports.values())
            try:
                clients = (*nodes, *self._clients)
                names = (self._table, self._signature)
                text, mark = await asyncio.to_thread(table_of, *names, clients, ports)
                await self._nft(text)
            except RuntimeFailure as failure:
                self._fail(failure)
            else:
                self._mark, self._failure = mark, ""

    def _fail(self, failure: RuntimeFailure) -> None:
        why = (
            "`close-task-ports` needs root and `nft`, and ports of tasks may be open to all, or "
            f"closed to new nodes: {failure}"
        )
        if why != self._failure:
            log.warning(why)
        self._failure = why

    async def remove(self) -> bool:
        """Open the ports again. Returns whether no table is left for certain."""
        if self._file is None:
            return True
        with contextlib.suppress(OSError):
            self._file.unlink()
        return await self._delete_tables()

    async def _delete_tables(self, but: str = "") -> bool:
        """Delete the tables of this node and of its folder, such as the one from before a change
        of the CA. Returns whether they are gone."""
        try:
            listed = await self._nft("list chains inet")
        except RuntimeFailure:  # most machines have no table, and some no `nft`
            return False
        trouble = ""
        for table, chains in _TABLE.findall(listed):
            if table != but and (table == self._table or self._signature in chains.split()):
                try:
                    await self._nft(f"delete table inet {table}")
                except RuntimeFailure as failure:
                    trouble = (
                        "a former table of `close-task-ports` may shut out new nodes: run "
                        f"`nft delete table inet {table}`; {failure}"
                    )
        if trouble and trouble != self._of_former:
            log.warning(trouble)
        self._of_former = trouble
        return not trouble

    def _saved(self) -> _Known:
        with contextlib.suppress(OSError, msgspec.DecodeError, UnicodeError):
            known = msgspec.json.decode(self._file.read_bytes() if self._file else b"", type=_Known)
            if all(map(is_ip, known.nodes or ())):
                return known
        return _Known()

    def _save(self) -> None:
        if self._file is None:
            return
        partial = self._file.with_suffix(".partial")
        try:
            partial.write_bytes(msgspec.json.encode(self._known))
            partial.replace(self._file)
            self._is_saved = True
        except OSError:  # an outdated list would shut out new nodes
            self._is_saved = False
            with contextlib.suppress(OSError):
                self._file.unlink()


def _name_of(owner: str) -> str:
    return f"orb_task_ports_{checksum_of([owner]):016x}"


def _signature_of(data: Path | None) -> str:
    """The name of an empty chain that marks the tables of agents with this folder. It outlasts a
    change of the CA and needs no file. Agents in containers may have equal paths, and the inode of
    a deleted folder is used again, so it has both."""
    place = [str(data and data.resolve())]
    with contextlib.suppress(OSError):
        if data is not None:
            place.append(f"{data.stat().st_dev}:{data.stat().st_ino}")
    return f"folder_{checksum_of(place):016x}"


def host_ports_label(ports: Iterable[Port]) -> str:
    """The value of LABEL_HOST_PORTS for a task with these ports."""
    found = [
        _HostPort(port.host_ip, port.protocol.name.lower(), port.published, port.target)
        for port in ports
        if port.mode is PublishMode.HOST and port.published is not None
    ]
    return msgspec.json.encode(found).decode()


def chosen_ports(inspected: Mapping[str, Any], ports: Iterable[BoundPort]) -> Iterator[Closed]:
    """Those *ports* of a container that the manifest does not publish."""
    mode = inspected["HostConfig"]["NetworkMode"]
    if not inspected["State"]["Running"] or mode == "host" or mode.startswith("container:"):
        return
    by_target: dict[int, list[_HostPort]] = {}  # a range may have thousands
    for one in _host_ports(inspected):
        by_target.setdefault(one.target, []).append(one)
    for port in ports:
        alike = by_target.get(port.container, ())
        if is_ip(port.address) and not any(one.is_at(port) for one in alike):
            yield Closed(port.address, port.protocol, port.host)


def _host_ports(inspected: Mapping[str, Any]) -> Sequence[_HostPort]:
    """By the label. Containers of older agents have only the numbers in their bindings."""
    label = (inspected["Config"].get("Labels") or {}).get(LABEL_HOST_PORTS, "")
    with contextlib.suppress(msgspec.DecodeError):
        return msgspec.json.decode(label, type=list[_HostPort])
    return [
        _HostPort(one["HostIp"], protocol, int(one["HostPort"]), int(target))
        for key, places in (inspected["HostConfig"].get("PortBindings") or {}).items()
        for target, _, protocol in (key.partition("/"),)
        for one in places or ()
        if one["HostPort"].isdecimal()
    ]


def table_of(
    name: str, signature: str, clients: Iterable[str], ports: Iterable[Closed]
) -> tuple[str, str]:
    """The commands that replace the table, and a word that only this version of it has."""
    places = [f"{one.address} . {one.protocol} . {one.port}" for one in sorted(ports)]
    place = "_addr . inet_proto . inet_service"
    sets = [
        *_client_sets(frozenset(clients)),
        _set("ports4", f"ipv4{place}", (one for one in places if ":" not in one)),
        _set("ports6", f"ipv6{place}", (one for one in places if ":" in one)),
    ]
    mark = f"{checksum_of(sets):016x}"
    # Between connection tracking (-200) and NAT (-100). An answer to a connection of a container
    # may arrive at the same port.
    text = f"""table inet {name}
delete table inet {name}
table inet {name} {{
{"".join(sets)}  chain {signature} {{
  }}
  chain clients {{
    ct direction reply accept
    fib daddr type != local accept
    iifname "lo" accept
    iifname "orb-*" accept
    ip saddr @clients4 accept
    ip6 saddr @clients6 accept
    counter drop
  }}
  chain ports {{
    type filter hook prerouting priority -160
    ip daddr . meta l4proto . th dport @ports4 jump clients comment "{mark}"
    ip6 daddr . meta l4proto . th dport @ports6 jump clients
  }}
}}
"""
    return text, mark


@lru_cache(maxsize=1)  # it takes a second with 5,000 nodes, and each start of a container waits
def _client_sets(clients: frozenset[str]) -> tuple[str, str]:
    networks = [ip_network(one) for one in clients]
    fourth = collapse_addresses(one for one in networks if isinstance(one, IPv4Network))
    sixth = collapse_addresses(one for one in networks if isinstance(one, IPv6Network))
    return (
        _set("clients4", "ipv4_addr; flags interval", map(str, fourth)),
        _set("clients6", "ipv6_addr; flags interval", map(str, sixth)),
    )


def _set(name: str, kind: str, elements: Iterable[str]) -> str:
    listed = ", ".join(elements)
    return f"  set {name} {{ type {kind}; {f'elements = {{ {listed} }}; ' if listed else ''}}}\n"
