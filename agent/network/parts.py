"""The proxy's layout: frontends, backends and servers; and the facts of the machine that it depends
on."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from functools import cached_property
from itertools import chain
from typing import Final

from orb.address_blocks import blocks_with
from orb.ids import ServiceKey, TaskId
from orb.work import BoundPort

ENTRANCE_HTTP: Final = "entrance.http"
ENTRANCE_HTTPS: Final = "entrance.https"
NOBODY: Final = "nobody"
"""A placeholder server that each backend uses while it has no other."""
POOL_BEFORE_3: Final = "sni"
"""The `pool` of a layout for HAProxy 2."""
CHECK_EVERY_MS_MIN: Final = 2_000
CHECKS_PER_SECOND_MAX: Final = 200
"""Health checks of targets per second; with more targets, each is checked less often."""


class Kind(Enum):
    """The expected protocol of a port."""

    TCP = "tcp"
    """Plain TCP: one target for each connection."""
    CALLS = "calls"
    """HTTP/2 without TLS, as for gRPC, or HTTP/1.1: each request is balanced."""
    SNIFFED = "sniffed"
    """Detected: a connection that begins with an HTTP request is HTTP. Any other is plain TCP, also
    one without data for a moment, since the server may speak first."""
    HTTP = "http"
    """Detected like SNIFFED, but without a time limit for the first data. Otherwise a slow client,
    or a malicious one, would get a raw connection to the task and could forge client headers."""


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """An address and a port of this machine."""

    address: str
    port: int

    def __str__(self) -> str:
        return f"[{self.address}]:{self.port}" if ":" in self.address else self.joined

    @property
    def joined(self) -> str:
        """The place in HAProxy's notation: the port follows the last colon."""
        return f"{self.address}:{self.port}"


@dataclass(frozen=True, slots=True, order=True)
class Server:
    """A target in the proxy: a place at which a task answers."""

    name: str
    place: Place
    weight: int
    proxy_protocol: bool = False
    """The client's address is sent first, by the PROXY protocol."""
    http2: bool = False
    """Requests are sent by HTTP/2."""
    http1_websockets: bool = False
    """WebSockets are sent by HTTP/1.1 all the same."""
    has_fresh: bool = False
    """Requests that must not be repeated use a new connection."""
    is_checked: bool = True
    """The proxy connects to it now and then, to see whether it lives."""


@dataclass(frozen=True, slots=True)
class Backend:
    """The targets of one port of a service, by server name."""

    name: str
    is_http: bool
    servers: Mapping[str, Server]
    on_demand: bool = False
    """While there is no server, requests wait for the first one."""
    is_sticky: bool = False
    """Some clients keep the server that answered them first."""
    has_calls: bool = False
    """The port is for HTTP/2, as for gRPC. This is known even while there is no server."""
    http1_websockets: bool = False
    """Its servers with HTTP/2 get WebSockets by HTTP/1.1."""

    @property
    def has_shares(self) -> bool:
        """Targets have different shares, as during a rollout in steps."""
        return len({server.weight for server in self.servers.values()}) > 1


@dataclass(frozen=True, slots=True)
class Frontend:
    """The places at which a port of a service answers on this machine."""

    name: str
    service: ServiceKey
    kind: Kind
    binds: tuple[Place, ...]
    http: str = ""
    """The backend for HTTP requests."""
    tcp: str = ""
    """The backend for plain TCP."""
    is_declared: bool = False
    """The manifest names the protocol."""


@dataclass(frozen=True, slots=True, order=True)
class Choice:
    """An ingress rule in the proxy. The longest path of a host comes first."""

    host: str
    path: str
    backend: str
    with_tls: bool = False
    """Requests without TLS are redirected to HTTPS."""
    stripped: int = 0
    """The number of path segments to remove."""
    is_sticky: bool = False
    """A client keeps the server that answered first."""


@dataclass(frozen=True, slots=True)
class Entrance:
    """The place for requests to all hosts. With TLS, the host selects the certificate."""

    name: str
    binds: tuple[Place, ...]
    choices: tuple[Choice, ...]
    certificates: tuple[tuple[str, str], ...] = ()
    """With TLS: the digest of each host's certificate."""
    challenged: tuple[tuple[str, str], ...] = ()
    """Without TLS: the thumbprint with which each host's ACME challenges are answered."""
    not_elliptic: tuple[str, ...] = ()
    """With TLS: the hosts whose key is not of ECDSA."""

    @property
    def is_tls(self) -> bool:
        """Whether this entrance uses TLS."""
        return self.name == ENTRANCE_HTTPS


@dataclass(frozen=True)
class Layout:
    """The complete configuration of the proxy."""

    frontends: tuple[Frontend, ...] = ()
    entrances: tuple[Entrance, ...] = ()
    backends: Mapping[str, Backend] = field(default_factory=dict)
    network: str = ""
    """The network of the service addresses; empty: services have none here."""
    pool: str = ""
    """The keyword with which a server separates idle connections; empty: not supported."""

    def within(self, backends: frozenset[str]) -> Layout:
        """Keep only the targets that belong to *backends*."""
        here = {name: one for name, one in self.backends.items() if name in backends}
        return replace(self, frontends=(), entrances=(), backends=here)

    @property
    def tasks(self) -> frozenset[TaskId]:
        """The tasks that get requests."""
        servers = chain.from_iterable(backend.servers for backend in self.backends.values())
        return frozenset(task_of(server) for server in servers)

    @cached_property
    def check_every_ms(self) -> int:
        """The interval between health checks of a server. Each of thousands of backends asks."""
        count = sum(len(backend.servers) for backend in self.backends.values())
        return max(CHECK_EVERY_MS_MIN, count * 1_000 // CHECKS_PER_SECOND_MAX)


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """The facts of this machine that the layout depends on."""

    addresses: tuple[str, ...]
    """The addresses of published ports. Each is listed by itself, so that a service address can use
    the same port."""
    network: str = ""
    """The network whose addresses answer here; empty: services have none here."""
    shift: int = 0
    """The offset between a service's port and the port at which the proxy listens for it."""
    has_containers: bool = False
    """Tasks are containers; processes are given a free port instead."""
    can_hold: bool = True
    """The proxy can hold requests until the first task of a service is ready."""
    taken: frozenset[Place] = frozenset()
    """Places that another program uses."""
    certificates: frozenset[str] = frozenset()
    """The valid certificates on this node, by the names that rules use."""
    not_elliptic: frozenset[str] = frozenset()
    """Those of them whose key is not of ECDSA."""
    trusted_for: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The host names for which browsers may trust each certificate, if known. Nobody is redirected
    to HTTPS at other names, since browsers would show a warning."""
    pool: str = ""
    """The keyword with which this HAProxy separates idle connections to a server; empty: not
    supported."""
    spoken: frozenset[str] = frozenset()
    """The backends whose targets have answered by HTTP."""
    shown: Mapping[str, str] = field(default_factory=dict)
    """The current certificate of each host, which stays until the next one has arrived."""
    direct: frozenset[str] = frozenset()
    """The address blocks of directly reachable containers."""

    def way_to(self, port: BoundPort) -> Place:
        """The place at which this machine reaches a port of a task: in its container, else at its
        node."""
        is_direct = self.direct and "." in port.direct
        if is_direct and not self.direct.isdisjoint(blocks_with(port.direct)):
            return Place(port.direct, port.container)
        return Place(port.address, port.host)

    def has(self, address: str) -> bool:
        """Whether a port that is published at one address answers here. If this machine has several
        addresses for published ports, all of 127.0.0.0/8 count as its own."""
        is_own = address.startswith("127.") and len(self.addresses) > 1
        return is_own or address in self.addresses


def pool_word(found: str) -> str:
    """The keyword with which `haproxy 2.6.12` separates idle connections to a server."""
    version = found.partition(" ")[2].partition(".")[0]
    if not found.startswith("haproxy") or not version.isdigit():
        return ""
    return POOL_BEFORE_3 if int(version) < 3 else "pool-conn-name"


def task_of(server: str) -> TaskId:
    """The task of a server."""
    return TaskId(int(server[1:]))
