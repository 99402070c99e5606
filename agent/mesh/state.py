"""The state of a node's container network, as users see it."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from agent.mesh.plan import Way

HANDSHAKE_SECONDS_MAX: Final = 200
"""WireGuard renews its keys every 120 s while packets flow, and gives up after another 60 s."""
NAMED_MAX: Final = 3
"""Peers that one message names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerState:
    """Another machine, as this one sees it."""

    name: str
    endpoint: str
    """Address and port."""
    handshake_seconds: int | None = None
    """Seconds since the last WireGuard handshake; None: there was none, or WireGuard is not
    used."""
    answers: bool | None = None
    """Whether its containers are reached through the container network; None: not known yet."""
    is_blocked: bool = False
    """It answers itself, but drops packets to its containers."""
    obstacle: str = ""
    """Why no packet is sent to it, with the remedy; empty: packets are sent."""
    received_bytes: int = 0
    sent_bytes: int = 0

    @property
    def is_connected(self) -> bool:
        """Whether WireGuard has a connection to it."""
        age = self.handshake_seconds
        return age is not None and age <= HANDSHAKE_SECONDS_MAX


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshState:
    """The container network of this machine."""

    version: int = 0
    """The version of the active plan; 0: there is none."""
    way: Way | None = None
    is_in_kernel: bool = True
    """The kernel encrypts; False: the slower program `wireguard-go` does."""
    card: str = ""
    """The network interface of the tunnel; empty: plain routes are used."""
    address: str = ""
    mtu: int = 0
    peers: tuple[PeerState, ...] = ()
    obstacle: str = ""
    """Why this machine cannot take part; empty: it can."""
    is_by_other: bool = False
    """Another agent of the cluster on this machine manages the network."""
    failure: str = ""
    """What could not be set up or repaired at the last attempt; it is retried."""

    @property
    def trouble(self) -> str:
        """The problem that a user should solve; empty: none."""
        return self.obstacle or self.failure or next(self._silent(), "")

    def _silent(self) -> Iterator[str]:
        """The message for silent peers. A blocked tunnel and a stopped agent look the same."""
        silent = [peer for peer in self.peers if peer.answers is False]
        if not silent:
            return
        blocked = [peer for peer in silent if peer.is_blocked]
        silent = blocked or [peer for peer in silent if peer.obstacle] or silent
        named = ", ".join(f"{peer.name} ({peer.endpoint})" for peer in silent[:NAMED_MAX])
        more = f" and {len(silent) - NAMED_MAX} more" if len(silent) > NAMED_MAX else ""
        if blocked:
            remedy = "the engine or a firewall there drops packets to containers"
        elif silent[0].obstacle:
            remedy = silent[0].obstacle
        elif all(peer.is_connected for peer in silent):
            # The last handshake may be from before the port was closed.
            remedy = f"keep the UDP port open, and let them answer pings of {self.mtu} bytes"
        elif self.way is Way.ROUTES:
            remedy = "plain routes need all nodes on one link, with one MTU"
        elif self.way is Way.VXLAN:  # no handshake tells whether small packets pass
            remedy = "open the UDP port between the nodes, and give them one MTU"
        else:
            remedy = "open the UDP port between the nodes"
        yield f"no answer from {named}{more}, so proxies forward to their containers: {remedy}"
