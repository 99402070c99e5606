"""Ends connections to containers that no longer exist.

When another machine is lost or starts again, nothing closes its connections on this machine: a
caller that only waits for an answer would wait forever, and a database would keep the locks of a
caller there. So the agent closes them.

The kernel chooses a task when a connection begins. UDP has no end: a caller with one socket would
send to the old task forever, so the kernel must forget these connections. A TCP caller without an
answer tries again at the same address.
"""

import contextlib
import re
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from itertools import batched, islice
from pathlib import Path
from typing import Final

from agent.mesh.commands import Commands, MeshFailure
from agent.mesh.plan import Plan, Service

PER_CALL: Final = 100
"""Connections that one call of `ss` closes."""
UNCHECKED_MAX: Final = 10
"""For more tasks, it is faster to ask first which of them have connections."""
ABSENT_MAX: Final = 5_000
"""Machines outside of the plan whose last boot is remembered; the oldest is dropped first."""

_OVER: Final = frozenset({"SYN_SENT", "LAST_ACK", "TIME_WAIT", "CLOSE"})
"""Connection states without pending data, or without any answer."""
_ENTRY: Final = re.compile(
    r"src=([\d.]+) dst=([\d.]+) sport=(\d+) dport=(\d+) .*?src=([\d.]+) dst=[\d.]+ sport="
)

PROGRAM: Final = "conntrack"


@dataclass(frozen=True, slots=True)
class Connection:
    """A TCP connection as its caller sees it, and the task that the kernel chose for it."""

    caller: str
    caller_port: int
    to: str
    port: int
    task: IPv4Address

    @property
    def filter(self) -> str:
        """The connection as a filter of `ss`."""
        return f"( src {self.caller}:{self.caller_port} and dst {self.to}:{self.port} )"

    @property
    def filter_of_task(self) -> str:
        """The same for the task's end of the connection."""
        return f"( src {self.task} and dst {self.caller}:{self.caller_port} )"


async def end_connections(
    lost: Sequence[IPv4Network], commands: Commands, proc: Path, callers: Sequence[IPv4Network] = ()
) -> None:
    """Close all connections to the addresses in *lost*, and from those in *callers*. If `ss` cannot
    close a caller's socket, the caller gets a reset when it next sends."""
    try:
        listed = await commands.run("conntrack", "-L", "-p", "tcp")
    except MeshFailure:
        return
    blocks, gone = sorted(lost), sorted(callers)
    found = [one for one in connections(listed) if _is_in(one.task, blocks)]
    calls = (one for one in open_connections(listed) if _is_in(IPv4Address(one.caller), gone))
    filters = [*(one.filter for one in found), *(one.filter_of_task for one in calls)]
    for some in batched(filters, PER_CALL, strict=False):
        which = " or ".join(some)
        for process in spaces(proc):
            with contextlib.suppress(MeshFailure):
                await commands.run("nsenter", f"--net={process}/ns/net", "ss", "-K", which)
    # Health checks leave an entry for every lost task. These lead no packet astray.
    used = {each.task for each in open_connections(listed)}
    for task in sorted({one.task for one in found if one.task in used or one.to != str(one.task)}):
        with contextlib.suppress(MeshFailure):  # `conntrack` fails if there are none
            await commands.run("conntrack", "-D", "-p", "tcp", "--reply-src", str(task))


def _is_in(address: IPv4Address, blocks: Sequence[IPv4Network]) -> bool:
    """The *blocks* are sorted and do not overlap."""
    after = bisect_right(blocks, address, key=lambda block: block.network_address)
    return after > 0 and address in blocks[after - 1]


def open_connections(listed: str) -> Iterator[Connection]:
    """Those in the output of `conntrack -L -p tcp` that may have data under way."""
    alive = (line for line in listed.splitlines() if _OVER.isdisjoint(line.split(None, 4)[:4]))
    return (found for line in alive for found in connections(line))


def connections(listed: str) -> Iterator[Connection]:
    """Parse the output of `conntrack -L`."""
    for caller, to, caller_port, port, task in _ENTRY.findall(listed):
        yield Connection(caller, int(caller_port), to, int(port), IPv4Address(task))


def spaces(proc: Path) -> Iterable[Path]:
    """One process in each network namespace of this machine."""
    found: dict[Path, Path] = {}
    for process in proc.glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process may end meanwhile
            found.setdefault((process / "ns/net").readlink(), process)
    return found.values()


@dataclass(frozen=True, slots=True)
class Stale:
    """Connections to a service that lead to a task which must not receive them any more."""

    service: IPv4Address
    task: IPv4Address


def stale(old: Plan, new: Plan) -> Iterator[Stale]:
    """The connections to forget when *new* replaces *old*."""
    was_joined, joined = old.joined_here(), new.joined_here()
    balanced = {one.address: _open(one, joined) for one in new.services if one.by_kernel}
    for service in old.services:
        if service.by_kernel:
            gone = _open(service, was_joined) - balanced.get(service.address, frozenset())
            yield from (Stale(service.address, task) for task in sorted(gone))
        elif service.address in balanced:
            yield Stale(service.address, service.address)  # connections to the proxy


def _open(
    service: Service, joined: Mapping[IPv4Address, Sequence[IPv4Address]]
) -> frozenset[IPv4Address]:
    """Where new connections go. UDP may go to any address of a task that is in *joined*."""
    tasks = (backend.address for backend in service.backends if backend.weight)
    return frozenset(at for task in tasks for at in joined.get(task, (task,)))


async def forget(old: Sequence[Stale], services: IPv4Network, commands: Commands) -> None:
    """Make the kernel forget these connections, so that a caller's next packet goes to another
    task. Established TCP connections stay: the task may still finish them."""
    for kind in (("udp",), ("tcp", "--state", "SYN_SENT")):
        found = old
        if len(old) > UNCHECKED_MAX:
            with contextlib.suppress(MeshFailure):  # then all are tried
                listed = await commands.run(PROGRAM, "-L", "-p", *kind, "--orig-dst", str(services))
                used = {(one.to, one.task) for one in connections(listed)}
                found = [one for one in old if (str(one.service), one.task) in used]
        for each in found:
            which = ("--orig-dst", str(each.service), "--reply-src", str(each.task))
            with contextlib.suppress(MeshFailure):  # `conntrack` fails if there are none
                await commands.run(PROGRAM, "-D", "-p", *kind, *which)


async def forget_untranslated(plan: Plan, commands: Commands) -> None:
    """Make the kernel forget UDP connections to services that began while the table was missing.
    They lead to no task, and each further packet keeps them."""
    balanced = {one.address for one in plan.services if one.by_kernel}
    if not balanced:
        return
    with contextlib.suppress(MeshFailure):  # `conntrack` is optional
        listed = await commands.run(
            PROGRAM, "-L", "-p", "udp", "--orig-dst", str(plan.service_range)
        )
        found = sorted(balanced.intersection(one.task for one in connections(listed)))
        await forget([Stale(one, one) for one in found], plan.service_range, commands)


def lost(old: Plan, new: Plan) -> Sequence[IPv4Network]:
    """The blocks of machines that the servers have just declared lost, or on which they have now
    given up a database too."""
    kept = {peer.name: peer.kept for peer in old.peers if peer.is_lost}
    down = (peer for peer in new.peers if peer.is_lost)
    gone = (peer for peer in down if peer.name not in kept or peer.kept < kept[peer.name])
    return [block for peer in gone for block in peer.blocks]


class Boots:
    """Notices machines that have started again before the servers have declared them lost. Such a
    machine may be missing in a plan between, until it has a tunnel."""

    def __init__(self) -> None:
        self._last: dict[str, str] = {}

    def restarted(self, plan: Plan) -> Sequence[IPv4Network]:
        """The blocks of the peers that had another boot in an earlier plan."""
        blocks: list[IPv4Network] = []
        for peer in plan.peers:
            before = self._last.pop(peer.name, "")
            if peer.boot and not peer.is_lost:
                blocks += peer.blocks if before not in {"", peer.boot} else ()
                self._last[peer.name] = peer.boot
        for name in [*islice(self._last, max(0, len(self._last) - len(plan.peers) - ABSENT_MAX))]:
            del self._last[name]
        return blocks


class SilentMachines:
    """Notices lost machines that do not answer either. Where only the agent is lost, callers go on,
    such as a standby database. They could not connect again: names need their agent."""

    def __init__(self) -> None:
        self._known: frozenset[str] = frozenset()

    def new(
        self, plan: Plan, answers: Callable[[IPv4Address], bool | None]
    ) -> Sequence[IPv4Network]:
        """The blocks of the peers that have become such machines since the last call."""
        down = (one for one in plan.peers if one.is_lost and not one.kept)  # it may drop pings
        silent = [one for one in down if answers(one.address) is False]
        before, self._known = self._known, frozenset(one.name for one in silent)
        return [block for one in silent if one.name not in before for block in one.blocks]
