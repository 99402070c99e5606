"""Decides which agent manages the container network of a machine, and removes the network.

Several nodes of a cluster may share a machine; one of them manages the network. `orb-agent leave`
removes it without a plan, from saved traces.
"""

import contextlib
import json
import shutil
import socket
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Final

from agent.mesh.commands import Commands, MeshFailure, SystemCommands
from agent.mesh.firewall import Forwarding, drop_rules
from agent.mesh.plan import Plan
from agent.mesh.routes import drop_routes, drop_service_route
from agent.mesh.table import card_name, table_name

FILE: Final = "network.json"


@dataclass(frozen=True, slots=True)
class Traces:
    """The information needed to remove the network."""

    cluster: str
    ranges: tuple[IPv4Network, ...]
    service_range: IPv4Network
    address: IPv4Address
    way: str = ""
    """How packets travel between nodes; empty: an older agent has not saved it."""


def remember(folder: Path, plan: Plan) -> None:
    """Save the traces. Raises MeshFailure: nothing is set up that could not be removed."""
    said = {
        "cluster": plan.cluster,
        "ranges": [str(network) for network in plan.ranges],
        "service_range": str(plan.service_range),
        "address": str(plan.address),
        "way": plan.way.value,
    }
    path, text = folder / FILE, json.dumps(said)
    try:
        if not path.exists() or path.read_text(errors="replace") != text:
            folder.mkdir(parents=True, exist_ok=True)
            new = path.with_suffix(".new")
            new.write_text(text)
            new.replace(path)
    except OSError as error:
        raise MeshFailure(f"{path} cannot be written: {error}") from error


def recall(folder: Path) -> Traces | None:
    """Return the saved traces; None: there are none."""
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        said = json.loads((folder / FILE).read_text())
        return Traces(
            cluster=said["cluster"],
            ranges=tuple(map(IPv4Network, said["ranges"])),
            service_range=IPv4Network(said["service_range"]),
            address=IPv4Address(said["address"]),
            way=said.get("way", ""),
        )
    return None


async def leave(folder: Path, forwarding: Forwarding, commands: Commands | None = None) -> None:
    """Remove the container network that the agent with this *folder* has set up, and its key. The
    network stays if another agent of the cluster on this machine manages it."""
    commands = commands or SystemCommands()
    traces = recall(folder)
    sole = Sole(f"orb-{table_name(traces.cluster)}") if traces else None
    if traces and sole and sole.is_ours():
        card = card_name(traces.cluster)
        removals = (
            commands.run("ip", "link", "del", card),  # also removes its routes
            drop_routes(traces.ranges, commands),
            drop_service_route(traces.service_range, commands),
            commands.run("ip", "addr", "del", f"{traces.address}/32", "dev", "lo"),
            drop_rules(traces.cluster, traces.ranges, traces.service_range, forwarding, commands),
        )
        for removal in removals:
            with contextlib.suppress(MeshFailure):  # it may not exist any more
                await removal
        sole.release()
    shutil.rmtree(folder, ignore_errors=True)


class Sole:
    """A machine-wide lock, which one process can hold until it ends."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._held: socket.socket | None = None

    def is_ours(self) -> bool:
        """Whether this process holds the lock; takes it if it is free."""
        if self._held is None:
            held = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            try:
                held.bind(f"\0{self._name}")
            except OSError:
                held.close()
            else:
                self._held = held
        return self._held is not None

    def release(self) -> None:
        """Release the lock."""
        if self._held is not None:
            with contextlib.suppress(OSError):
                self._held.close()
            self._held = None
