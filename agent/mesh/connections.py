"""Ends connections to containers that no longer exist.

When another machine is lost, nothing closes the connections of callers on this machine: one that
only waits for an answer would wait forever. So the agent closes its connections to containers
there.

The kernel chooses a task when a connection begins. UDP has no end: a caller with one socket would
send to the old task forever, so the kernel must forget these connections. A TCP caller without an
answer tries again at the same address.
"""

import contextlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

from agent.mesh.commands import Commands, MeshFailure
from agent.mesh.plan import Plan, Service

PER_CALL: Final = 100
"""Connections that one call of `ss` closes."""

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


async def end_connections(lost: Sequence[IPv4Network], commands: Commands, proc: Path) -> None:
    """Close all connections to the addresses in *lost*. If `ss` cannot close a caller's socket, the
    caller gets a reset when it next sends."""
    try:
        listed = await commands.run("conntrack", "-L", "-p", "tcp")
    except MeshFailure:
        return
    found = [each for each in connections(listed) if any(each.task in block for block in lost)]
    for first in range(0, len(found), PER_CALL):
        which = " or ".join(each.filter for each in found[first : first + PER_CALL])
        for process in spaces(proc):
            with contextlib.suppress(MeshFailure):
                await commands.run("nsenter", f"--net={process}/ns/net", "ss", "-K", which)
    for task in sorted({each.task for each in found}):
        with contextlib.suppress(MeshFailure):  # `conntrack` fails if there are none
            await commands.run("conntrack", "-D", "-p", "tcp", "--reply-src", str(task))


def connections(listed: str) -> Iterator[Connection]:
    """Parse the output of `conntrack -L -p tcp`."""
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


async def forget(connections: Iterable[Stale], commands: Commands) -> None:
    """Make the kernel forget these connections, so that a caller's next packet goes to another
    task. Established TCP connections stay: the task may still finish them."""
    for each in connections:
        which = ("--orig-dst", str(each.service), "--reply-src", str(each.task))
        for kind in (("udp",), ("tcp", "--state", "SYN_SENT")):
            with contextlib.suppress(MeshFailure):  # `conntrack` fails if there are none
                await commands.run(PROGRAM, "-D", "-p", *kind, *which)


def lost(old: Plan, new: Plan) -> Sequence[IPv4Network]:
    """The blocks of machines that the servers have just declared lost, or on which they have now
    given up a database too."""
    kept = {peer.name: peer.kept for peer in old.peers if peer.is_lost}
    down = (peer for peer in new.peers if peer.is_lost)
    gone = (peer for peer in down if peer.name not in kept or peer.kept < kept[peer.name])
    return [block for peer in gone for block in peer.blocks]
