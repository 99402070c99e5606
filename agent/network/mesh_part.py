"""Describes a node's part of the container network for the servers."""

import hashlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from agent.mesh.state import MeshState
from agent.runtime.zones import ALONE, OnZone, Zone
from orb.clock import Clock
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

PEERS_SECONDS: Final = 60.0
"""How often the servers are told when other nodes last answered."""
PEERS_MAX: Final = 100
"""Other nodes in one message."""


class OwnPart:
    """Remembers what was sent, as far as later messages depend on it."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._number = 0
        self._numbered: object = None
        """The subnets that the current number stands for."""
        self._peers: list[pb.MeshPeer] = []
        self._answers: object = None
        self._looked_at = -PEERS_SECONDS

    def told(self, here: Iterable[Zone], state: MeshState, part: pb.MeshPart) -> pb.MeshPart:
        """Complete *part* with the networks in *here* and the state of the other nodes."""
        zones = [zone for zone in here if not zone.name.startswith(ALONE)]
        part.machine, part.mtu = machine(), state.mtu
        part.number = self._number_of([(zone.name, zone.subnets) for zone in zones])
        for zone in zones:
            there = [_container(one) for one in zone.containers]
            part.networks.add(
                name=zone.name, subnets=zone.subnets, internal=zone.is_internal, containers=there
            )
        now, answers = self._clock.monotonic(), [(peer.name, peer.answers) for peer in state.peers]
        if now - self._looked_at >= PEERS_SECONDS or answers != self._answers:
            self._looked_at, self._answers, self._peers = now, answers, _peers(state)
        part.peers.extend(self._peers)
        return part

    def _number_of(self, subnets: object) -> int:
        """A new number for each change of subnets. It also grows over restarts of the agent."""
        if subnets != self._numbered:
            self._numbered = subnets
            self._number = max(self._number + 1, self._clock.now())
        return self._number


def shortened(part: pb.MeshPart, told: pb.MeshPart) -> pb.MeshPart:
    """The message for *part*: only its version if the rest was *told* before."""
    other = pb.MeshPart()
    other.CopyFrom(part)
    other.version = told.version
    return pb.MeshPart(version=part.version, same=True) if other == told else part


def _container(one: OnZone) -> pb.MeshContainer:
    replica = one.replica
    key = types_pb2.ServiceKey(
        environment=replica.environment, app=replica.app, service=replica.service
    )
    return pb.MeshContainer(
        service=key,
        number=replica.number,
        address=one.address,
        task=one.task,
        short_id=one.short_id,
    )


def _peers(state: MeshState) -> list[pb.MeshPeer]:
    """The other nodes, silent ones first."""
    ordered = sorted(state.peers, key=lambda peer: (peer.answers is not False, peer.name))
    return [
        pb.MeshPeer(name=peer.name, handshake_seconds=peer.handshake_seconds, answers=peer.answers)
        for peer in ordered[:PEERS_MAX]
    ]


def machine(
    boot: Path = Path("/proc/sys/kernel/random/boot_id"), network: Path = Path("/proc/self/ns/net")
) -> str:
    """An identity of the machine and its network namespace, equal for all nodes that share them."""
    try:
        said = f"{boot.read_text().strip()} {network.stat().st_ino}"
    except OSError:
        return ""
    return hashlib.sha256(said.encode()).hexdigest()[:16]
