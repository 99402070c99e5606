"""Finds the addresses of this machine, and why an address or port cannot be used.

Debian and Ubuntu resolve a machine's own name to 127.0.1.1, which must not be announced to others.
"""

import array
import contextlib
import errno
import fcntl
import ipaddress
import re
import socket
import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from agent.network.parts import Place
from orb.config_kinds import Address
from orb.errors import NotFound
from orb.spec import Port, Protocol
from orb.work import IPS_MAX

OF_CONTAINERS: Final = re.compile(
    "(orb-[0-9a-f]{10}|br-[0-9a-f]{12}|veth(?!ernet)[0-9A-Za-z]{6,})$"
)
"""Network interfaces of containers. They come and go with apps, so no port is published there. The
machine's own interfaces may have names like `br-lan` or `veth0`."""
CARDS_MAX: Final = 512
"""Interfaces that are examined."""
HOLDERS_MAX: Final = 5
"""Ports whose owners are looked up in one call: each takes 40 ms."""
_ENGINE: Final = ("dockerd", "docker-proxy")
_FOR_A_CONTAINER: Final = (
    "; `docker ps` there shows the container. If the engine chose the port for it, "
    "`orbctl restart APP.SERVICE -e ENV` its service; else publish another port"
)
_LISTENS: Final = {"tcp": "0A", "udp": "07"}
"""The states of sockets that listen, in the kernel's tables."""
_ALL: Final = ("0.0.0.0", "::")  # noqa: S104 - compared, nothing is bound
_LAST: Final = {"lo": 1, "docker0": 2}
"""Interfaces whose addresses other nodes reach only through the mesh, or not at all."""
_SIOCGIFCONF: Final = 0x8912
_CARD_BYTES: Final = 40 if struct.calcsize("P") == 8 else 32
"""The size of `struct ifreq`: 16 bytes of name, 4, 4 of address, the rest."""
_LINK: Final = 0x20
"""The scope of link-local IPv6 addresses, which are valid on one interface only."""
_PASSING: Final = 0x01 | 0x08 | 0x40
"""Flags of IPv6 addresses that are temporary, or not usable (yet)."""


def own_addresses() -> tuple[str, ...]:
    """All addresses except those of container networks, in order."""
    return (*own_ipv4(), *_own_ipv6())


def _own_ipv6() -> list[str]:
    try:
        sixth = Path("/proc/net/if_inet6").read_text()
    except OSError:
        sixth = ""  # this machine has no IPv6
    return sorted(ipv6_in(sixth))


def ipv6_in(text: str) -> Iterator[str]:
    """The permanent addresses of the kernel's table: address, interface, prefix, scope, flags,
    name."""
    for line in text.splitlines():
        address, _, _, scope, flags, name = line.split()
        is_lasting = int(scope, 16) != _LINK and not int(flags, 16) & _PASSING
        if is_lasting and not OF_CONTAINERS.match(name):
            yield str(ipaddress.IPv6Address(bytes.fromhex(address)))


def own_ipv4() -> tuple[str, ...]:
    """The machine's IPv4 addresses."""
    return tuple(sorted({address for _, address in _cards()}, key=socket.inet_aton))


def client_cards() -> list[tuple[str, str]]:
    """The interfaces at which other machines may connect, each with an IPv4 address."""
    found = ((label.partition(":")[0], address) for label, address in _cards())
    return [one for one in found if one[0] not in _LAST and not one[0].startswith("orbmesh-")]


def sending_addresses(ip: str) -> tuple[str, ...]:
    """The addresses from which this machine may connect to other nodes, first its own *ip*."""
    found = dict.fromkeys((ip, *sorted(at for _, at in client_cards()), *_own_ipv6()))
    return tuple(one for one in found if "%" not in one and not is_loopback(one))[:IPS_MAX]


def outward_address() -> str:
    """The address of the interface with the default route; empty: there is none."""
    with contextlib.suppress(OSError):
        for line in Path("/proc/net/route").read_text().splitlines()[1:]:
            card, target, *_ = line.split()
            if not int(target, 16):
                return next((address for name, address in _cards() if name == card), "")
    return ""


def _cards() -> Iterator[tuple[str, str]]:
    """The network interfaces, except those of containers, and their addresses."""
    room = array.array("B", bytes(CARDS_MAX * _CARD_BYTES))
    where, length = room.buffer_info()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        answer = fcntl.ioctl(probe, _SIOCGIFCONF, struct.pack("iL", length, where))
    cards = room.tobytes()
    for start in range(0, struct.unpack("iL", answer)[0], _CARD_BYTES):
        name = cards[start : start + 16].partition(b"\0")[0].decode(errors="replace")
        if not OF_CONTAINERS.match(name):
            yield name, socket.inet_ntoa(cards[start + 20 : start + 24])


def free_at(port: Port, *, may_take_all: bool = False) -> tuple[str, ...]:
    """The IPv4 addresses of this machine at which no program has a port. If it *may_take_all* and
    is free at all of them, this is `0.0.0.0`, which includes those that the machine gets later.
    Other nodes use the first one if the port is not at the node's own address. The same for
    IPv6 follows, if the port asks for it."""
    everywhere = tuple(_free(port, _ALL[:1])) if may_take_all else ()
    rank = {address: _LAST.get(name, 0) for name, address in _cards()}
    fourth = everywhere or _free(port, sorted(own_ipv4(), key=lambda one: rank.get(one, 0)))
    if not port.ipv6:
        return tuple(fourth)
    everywhere = tuple(_free(port, _ALL[1:])) if may_take_all else ()
    return (*fourth, *(everywhere or _free(port, _own_ipv6())))


def _free(port: Port, addresses: Sequence[str]) -> Iterator[str]:
    kind = socket.SOCK_DGRAM if port.protocol is Protocol.UDP else socket.SOCK_STREAM
    for address in addresses:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with contextlib.suppress(OSError), socket.socket(family, kind) as probe:
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            if kind == socket.SOCK_STREAM:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((address, port.published or 0))
            yield address


def why_not(error: OSError) -> str:
    """Why no program can listen at an address and port of this machine."""
    return _WHY.get(error.errno or 0, "it cannot be used: {error}").format(error=error)


_WHY: Final[Mapping[int, str]] = {
    errno.EADDRINUSE: "it is taken on this machine",
    errno.EADDRNOTAVAIL: "this machine does not have the address",
    errno.EACCES: (
        "only root may use it; for other users, lower the sysctl "
        "`net.ipv4.ip_unprivileged_port_start`"
    ),
}


def objection(address: str, port: int) -> str:
    """The reason why the place is not available; empty: it is free."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
            probe.listen(1)
        except OSError as error:
            return why_not(error)
    return ""


class Holder(NamedTuple):
    """A program that has a port."""

    name: str
    process: int

    @property
    def is_engine(self) -> bool:
        """Whether it has the port for a container."""
        return self.name in _ENGINE

    def __str__(self) -> str:
        return f"{self.name} ({self.process}){_FOR_A_CONTAINER if self.is_engine else ''}"


class Holders:
    """Finds the programs that occupy refused places. Each address of a port may have another."""

    def __init__(self, protocol: str = "tcp") -> None:
        self._protocol = protocol
        self._known: dict[Place, Holder | None] = {}

    def of(self, places: Collection[Place]) -> Mapping[Place, Holder]:
        """The program that has each of these refused places, if known."""
        self._known = {place: self._known[place] for place in places if place in self._known}
        unknown = [place for place in places if place not in self._known]
        for port in sorted({place.port for place in unknown})[:HOLDERS_MAX]:
            listening = _listening(port, self._protocol)
            sockets = {at: _socket_at(at.address, listening) for at in unknown if at.port == port}
            holders = _holders(set(filter(None, sockets.values())))
            self._known |= {place: holders.get(name) for place, name in sockets.items()}
        return {place: holder for place, holder in self._known.items() if holder}


def _holders(sockets: set[str]) -> Mapping[str, Holder]:
    """The first program that has each of these sockets."""
    found: dict[str, Holder] = {}
    for process in Path("/proc").iterdir():
        if len(found) == len(sockets):
            break
        with contextlib.suppress(OSError):  # the process may have ended, or belong to another user
            if process.name.isdigit() and (its := sockets & set(_opened_by(process))):
                name = (process / "comm").read_text(errors="replace").strip()
                found = dict.fromkeys(its, Holder(name, int(process.name))) | found
    return found


def _socket_at(address: str, listening: Mapping[str, str]) -> str:
    """The socket that occupies the address; empty: none."""
    if address in _ALL:
        return next(iter(listening.values()), "")
    wanted = (address, *(_ALL[1:] if ":" in address else _ALL))
    return next((listening[one] for one in wanted if one in listening), "")


def _listening(port: int, protocol: str) -> Mapping[str, str]:
    """The listening sockets of the port by address, as `/proc/PID/fd` names them."""
    found = {}
    for table in (protocol, f"{protocol}6"):
        with contextlib.suppress(OSError):
            for line in Path("/proc/net", table).read_text().splitlines()[1:]:
                words = line.split()
                address, _, number = words[1].partition(":")
                if words[3] == _LISTENS[protocol] and int(number, 16) == port:
                    found[_address_in(address)] = f"socket:[{words[9]}]"
    return found


def _address_in(text: str) -> str:
    """An address of the kernel's socket tables, which write it as numbers of 32 bits."""
    numbers = (int(text[start : start + 8], 16) for start in range(0, len(text), 8))
    address = ipaddress.ip_address(array.array("I", numbers).tobytes())
    return str(getattr(address, "ipv4_mapped", None) or address)


def _opened_by(process: Path) -> Iterator[str]:
    for file in (process / "fd").iterdir():
        with contextlib.suppress(OSError):  # it may have been closed
            yield str(file.readlink())


def own_address(servers: Sequence[Address]) -> str:
    """The address from which this machine reaches a server. A loopback address counts only if all
    servers have one. Raises NotFound."""
    found: list[str] = []
    wrong: OSError | UnicodeError | None = None
    for host, port in servers:
        if not all(map(is_loopback, found)):
            break  # each lookup takes 5 s while a DNS server is silent
        try:
            for family, kind, _, _, place in socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM):
                with socket.socket(family, kind) as probe:
                    probe.connect(place)  # sends nothing: the kernel only chooses the route
                    found.append(str(probe.getsockname()[0]))
                    break
        except (OSError, UnicodeError) as error:  # UnicodeError: the name has two dots in a row
            wrong = wrong or error
    if not found:
        raise NotFound(
            f"cannot determine the address of this machine: no route to {servers[0]}: {wrong}",
            remedy=(
                "set `address` to the name or IP address at which other machines reach this one"
            ),
        )
    return outward(found, [server.host for server in servers])


def announced_address(configured: str, servers: Sequence[Address]) -> str:
    """The *configured* address, else `own_address`. People write `0.0.0.0` for "any", but other
    machines would call themselves there. Raises NotFound."""
    return own_address(servers) if configured in {"", _ALL[0]} else configured


def has_route(address: str) -> bool:
    """Whether this machine has a route to the IP address; also if it cannot tell."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            # Sends nothing: the kernel only chooses the route. A name is not looked up.
            probe.connect((str(ipaddress.ip_address(address)), 9))
    except ValueError:
        return True
    except OSError as error:
        return error.errno not in {errno.ENETUNREACH, errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT}
    return True


def ip_of(address: str) -> str:
    """The IP address to bind ports to. Raises NotFound."""
    try:
        places = socket.getaddrinfo(address, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise NotFound(
            f"this machine's own address {address} is not known: {error}",
            remedy="set `address` to an IP address, or to a name that this machine knows",
        ) from error
    places.sort(key=lambda place: place[0] != socket.AF_INET)
    return outward([str(place[4][0]) for place in places], [address])


def outward(addresses: Sequence[str], names: Sequence[str]) -> str:
    """The first of *addresses* that other machines can use. If there is none, the machine's outward
    address, unless all *names* are loopback: then a loopback address is intended."""
    others = [address for address in addresses if not is_loopback(address)]
    if others or all(name == "localhost" or is_loopback(name) for name in names):
        return (others or addresses)[0]
    return outward_address() or addresses[0]


def is_loopback(text: str) -> bool:
    """Whether it is an IP address that leads to the same machine only."""
    try:
        return ipaddress.ip_address(text.partition("%")[0]).is_loopback
    except ValueError:
        return False
