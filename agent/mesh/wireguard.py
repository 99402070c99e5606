"""Configures WireGuard: in the kernel where possible, else with the program `wireguard-go`."""

import contextlib
import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from typing import Final

from agent.mesh.commands import Commands, MeshFailure
from agent.mesh.plan import Peer, Plan
from agent.mesh.port import taking
from agent.mesh.state import HANDSHAKE_SECONDS_MAX

_KEY: Final = re.compile(r"[A-Za-z0-9+/]{43}=")
PROGRAM: Final = "wireguard-go"
KEY_FILE: Final = "key"
KEEPALIVE_SECONDS: Final = 25
"""Keeps NAT mappings open and shows which peers answer."""
AHEAD_SECONDS_MAX: Final = 10
"""A handshake that is further in the future shows that the clock was set back."""
PEERS_PER_CALL: Final = 200
"""The kernel limits the length of a command."""
DENIED: Final = "fopen: Permission denied"
"""What `wg` writes if it may not read the file of a key."""
NOTHING: Final = "(none)"
"""How `wg` writes an unset value."""


@dataclass(frozen=True, slots=True)
class Known:
    """A peer as WireGuard reports it."""

    endpoint: str
    blocks: frozenset[str]
    handshake_at: int
    """Seconds since the Unix epoch; 0: never."""
    received_bytes: int
    sent_bytes: int
    keepalive: str


@dataclass(frozen=True, slots=True)
class Device:
    """What `wg` reports of a network interface."""

    key: str
    """Its public key."""
    port: str
    peers: Mapping[str, Known]


class Endpoints:
    """Returns peers to their planned endpoints. WireGuard sends to where the last packet came from,
    so two machines stay at their former addresses, and are cut off when these are removed."""

    def __init__(self) -> None:
        self._planned: Mapping[str, str] = {}
        self._silent: frozenset[str] = frozenset()

    async def renew(
        self, card: str, plan: Plan, silent: Collection[str], commands: Commands
    ) -> None:
        """Set the endpoints that the plan has changed, and those of peers that have just become
        *silent*. Only once: one behind NAT is not reached until it sends. Raises MeshFailure."""
        planned = {peer.key: endpoint(peer) for peer in plan.peers if peer.key}
        due = {key for key, at in planned.items() if self._planned.get(key, at) != at}
        if due := due | (planned.keys() & silent) - self._silent:
            peers = read(await commands.run("wg", "show", card, "dump")).peers
            stale = sorted(k for k in due & peers.keys() if peers[k].endpoint != planned[k])
            await _set_peers(card, [("peer", k, "endpoint", planned[k]) for k in stale], commands)
        self._planned, self._silent = planned, frozenset(silent)


async def own_key(folder: Path, commands: Commands) -> str:
    """The public key of this machine. The private key is generated once, in a file that only root
    reads, and again if that is damaged."""
    path = folder / KEY_FILE
    with contextlib.suppress(OSError):
        if _KEY.fullmatch(text := path.read_text(errors="replace").strip()):
            return await _public(text, commands)
    private = (await commands.run("wg", "genkey")).strip()
    public = await _public(private, commands)
    try:
        _write_private(path, f"{private}\n")
    except OSError as error:
        raise MeshFailure(f"the private key cannot be stored: {error}") from error
    return public


async def _public(private: str, commands: Commands) -> str:
    return (await commands.run("wg", "pubkey", text=private)).strip()


def _write_private(path: Path, text: str) -> None:
    """Write the file atomically, readable by its owner only."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_suffix(".new")
    new.unlink(missing_ok=True)
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with open(descriptor, "w") as file:  # noqa: PTH123 - a descriptor with its mode from the start
        file.write(text)
        file.flush()
        os.fsync(descriptor)
    new.replace(path)


async def make_card(card: str, commands: Commands) -> None:
    """Create the network interface, in the kernel if possible. Raises MeshFailure."""
    try:
        await commands.run("ip", "link", "add", card, "type", "wireguard")
    except MeshFailure as failure:
        if not commands.has(PROGRAM):
            raise MeshFailure(f"{failure}; and `{PROGRAM}` is not installed") from failure
        await commands.run(PROGRAM, card)


async def configure(
    card: str, plan: Plan, own: str, folder: Path, now: int, commands: Commands
) -> None:
    """Set the peers of the interface to those of the plan. *own* is the public key of the private
    key in *folder*; *now* is in seconds since the Unix epoch. Raises MeshFailure."""
    device = read(await commands.run("wg", "show", card, "dump"))
    if device.key != own or device.port != str(plan.port):
        with taking(plan.port):
            await _set_own(card, folder, plan.port, commands)
    wanted = [peer for peer in plan.peers if peer.key and peer.key != own]
    await _set_peers(card, [*_gone(device, wanted), *_changed(device, wanted, now)], commands)


async def remove_locked_out(
    card: str, silent: Collection[str], now: int, commands: Commands
) -> None:
    """Remove those of the *silent* peers whose last handshake was before the clock was set back;
    `configure` adds them anew. WireGuard refuses a handshake with an earlier time than the peer's
    last one, so two machines whose clocks were set back would stay apart until these have caught
    up. Raises MeshFailure."""
    if silent:
        peers = read(await commands.run("wg", "show", card, "dump")).peers
        ahead = [key for key, one in peers.items() if one.handshake_at > now + AHEAD_SECONDS_MAX]
        await _set_peers(
            card, [("peer", key, "remove") for key in ahead if key in silent], commands
        )


async def _set_peers(card: str, changes: Sequence[tuple[str, ...]], commands: Commands) -> None:
    for first in range(0, len(changes), PEERS_PER_CALL):
        words = [word for change in changes[first : first + PEERS_PER_CALL] for word in change]
        await commands.run("wg", "set", card, *words)


async def _set_own(card: str, folder: Path, port: int, commands: Commands) -> None:
    """Set the private key and the port. Since Ubuntu 25.04, AppArmor lets `wg` open files only in
    /etc/wireguard, so it then gets the key as its input. Raises MeshFailure."""
    key = _key_file(folder)
    words = ("wg", "set", card, "listen-port", str(port), "private-key")
    try:
        await commands.run(*words, str(key))
    except MeshFailure as failure:
        if DENIED not in str(failure):
            raise
        try:
            private = key.read_text()
        except OSError:
            raise failure from None
        await commands.run(*words, "/dev/stdin", text=private)


def read(dump: str) -> Device:
    """Parse the output of `wg show CARD dump`."""
    first, *others = (line.split("\t") for line in dump.splitlines())
    peers = {
        key: Known(
            endpoint=endpoint,
            blocks=frozenset(blocks.split(",")) - {NOTHING},
            handshake_at=int(handshake),
            received_bytes=int(received),
            sent_bytes=int(sent),
            keepalive=keepalive,
        )
        for key, _, endpoint, blocks, handshake, received, sent, keepalive in others
    }
    return Device(first[1], first[2], peers)


def _gone(device: Device, wanted: Sequence[Peer]) -> Iterator[tuple[str, ...]]:
    """Commands that remove old peers. They come first, since another peer may get their blocks."""
    keys = {peer.key for peer in wanted}
    return (("peer", key, "remove") for key in device.peers if key not in keys)


def _changed(device: Device, wanted: Sequence[Peer], now: int) -> Iterator[tuple[str, ...]]:
    for peer in wanted:
        known = device.peers.get(peer.key)
        blocks = frozenset(map(str, peer.blocks))
        if known is None or known.blocks != blocks or known.keepalive != str(KEEPALIVE_SECONDS):
            allowed = ("allowed-ips", ",".join(sorted(blocks)))
            alive = ("persistent-keepalive", str(KEEPALIVE_SECONDS))
            yield ("peer", peer.key, *allowed, *alive, *_endpoint(peer))
        elif known.endpoint != endpoint(peer) and now - known.handshake_at > HANDSHAKE_SECONDS_MAX:
            # A peer behind NAT sends from another address, which WireGuard remembers.
            yield ("peer", peer.key, *_endpoint(peer))


def _endpoint(peer: Peer) -> tuple[str, str]:
    return "endpoint", endpoint(peer)


def endpoint(peer: Peer) -> str:
    """Address and port, as `wg` writes them."""
    return join(peer.endpoint, peer.port)


def join(address: IPv4Address | IPv6Address, port: int) -> str:
    """Format an endpoint: `192.0.2.1:51820` or `[2001:db8::1]:51820`."""
    return f"[{address}]:{port}" if isinstance(address, IPv6Address) else f"{address}:{port}"


def _key_file(folder: Path) -> Path:
    """The whole path of the private key: programs run in another folder than the agent."""
    return folder.absolute() / KEY_FILE
