"""Routes: everything that the proxy and the DNS of every node need to know about each service.

Servers derive them from the state, agents apply them and acknowledge their version. A version is
the index of the log entry that last changed the routes.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from operator import add
from typing import Final

from orb.ids import NodeName, ServiceKey, TaskId
from orb.work import BoundPort

WEIGHT_FULL: Final = 100
"""The default weight of a target; 0: it gets no new requests."""
SERVICE_NETWORK: Final = "10.210.0.0/16"
"""The default network for the addresses of services: an address is the network plus
`Route.place`."""

PROTOCOLS: Final = ("tcp", "udp")
"""The protocols that can be routed to tasks; ports of others are omitted."""
LISTENS_PER_SERVICE_MAX: Final = 2_000
"""Ports of one service: as many as a manifest may name, and as many that tasks open in addition."""
RULES_PER_SERVICE_MAX: Final = 1_000
"""Hosts and paths of one service; a manifest may name as many."""
NETWORKS_PER_SERVICE_MAX: Final = 1_000
NAMES_PER_SERVICE_MAX: Final = 10_000
"""Names of one service; further aliases do not resolve."""
DNS_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}")
"""The format of additional names of a service, as engines accept them, including `web-`."""

CONTAINER_RANGES: Final = ("10.234.0.0/16", "172.30.0.0/16", "192.168.192.0/18")
"""The default ranges for the subnets of each node's networks. The later ones are for machines that
use the first for something else."""
RANGE_PREFIXES: Final = range(8, 27)
"""The permitted prefix lengths of such a range."""
NETWORK_PREFIXES: Final = range(8, 25)
"""The permitted prefix lengths of the services' network."""


def service_network(text: str) -> IPv4Network:
    """Parse the services' network. Raises ValueError with the problem."""
    try:
        network = IPv4Network(text)
    except ValueError:
        raise ValueError(f"{text[:40]!r} is no network like {SERVICE_NETWORK}") from None
    if network.prefixlen not in NETWORK_PREFIXES:
        first, last = NETWORK_PREFIXES[0], NETWORK_PREFIXES[-1]
        raise ValueError(f"{network} is too large or too small: /{first} to /{last} will do")
    return network


def container_range(text: str) -> str:
    """Parse a range for a node's networks. Raises ValueError with the problem."""
    try:
        network = IPv4Network(text)
    except ValueError:
        raise ValueError(f"{text[:40]!r} is no IPv4 network like {CONTAINER_RANGES[0]}") from None
    if network.prefixlen not in RANGE_PREFIXES:
        first, last = RANGE_PREFIXES[0], RANGE_PREFIXES[-1]
        raise ValueError(f"{network} is too large or too small: /{first} to /{last} will do")
    return str(network)


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """A ready task that gets requests."""

    task: TaskId
    number: int
    """The number of its replica."""
    revision: int
    node: NodeName
    ports: tuple[BoundPort, ...]
    """The places at which other nodes reach the ports of its container."""
    weight: int = WEIGHT_FULL
    proxy_protocol: tuple[int, ...] = ()
    """The container ports that receive the client's address by the PROXY protocol."""
    http2: tuple[int, ...] = ()
    """The container ports that receive requests by HTTP/2."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Detour:
    """The container port at which the tasks of one revision get the traffic of a published port or
    a host, because their own release has named it. Calls by name take no detour."""

    revision: int
    port: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Listen:
    """A port of a service: at its own address, and published on every node."""

    target: int
    """The port of the container, and of the service's address."""
    protocol: str = "tcp"
    """`tcp` or `udp`, as in `BoundPort`."""
    published: int | None = None
    """The port of every node that leads there; None: inside the cluster only."""
    host_ip: str = ""
    """The only address of a node that answers at *published*; empty: those that its agent
    configures."""
    application: str = ""
    """The protocol of clients: `http`, `http2` or `tcp` (any other protocol); empty: not known.
    `http2+ws` is `http2` for tasks that receive WebSockets by HTTP/1.1."""
    detours: tuple[Detour, ...] = ()
    """The revisions that get the traffic of *published* at another port than *target*."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """Requests for *host* (empty: any) whose path begins with *path* go to the port *target*."""

    host: str = ""
    path: str = "/"
    target: int = 0
    certificate: str = ""
    """The digest of the certificate chain and key (PEM), from a secret or obtained by the cluster;
    empty: no TLS."""
    challenge: str = ""
    """The thumbprint with which nodes answer ACME challenges for the host (RFC 8555, 8.3:
    `TOKEN.THUMBPRINT`); empty: they do not."""
    sticky: bool = False
    """A client keeps the task that answered first."""
    strip: bool = False
    """*path* is removed before the request reaches the task."""
    awaits_certificate: bool = False
    """The cluster has not obtained its certificate yet: nodes keep the one that the host had. If
    *certificate* is set, it is for staging, and they only keep one that browsers may trust."""
    detours: tuple[Detour, ...] = ()
    """The revisions that get these requests at another port than *target*."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Alias:
    """An additional name of a service on some of its networks."""

    name: str
    networks: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Route:
    """Everything that nodes need to know about one service."""

    service: ServiceKey
    place: int
    """The offset of its address in the services' network, from 2 (1 is every node's DNS), for the
    life of the service. 0: none."""
    names: tuple[str, ...] = ()
    """Its additional names in the app: aliases, container_name, hostname."""
    networks: tuple[str, ...] = ()
    """The networks of its containers: `back` of its app, `/proxy` for one that other apps can share
    by that name. Only containers on one of them can resolve the service. Empty: all can."""
    aliases: tuple[Alias, ...] = ()
    """Those of *names* that only containers on some of *networks* can resolve."""
    on_demand: bool = False
    """It may have no task until the first request, which waits for one and is reported."""
    counts_requests: bool = False
    """Its requests are counted for autoscaling or rollouts. So they go through proxies, unless the
    manifest says that a port is not for HTTP."""
    on_node: bool = False
    """Its containers use their node's network and listen there at every address: a proxy that
    listens at the service's address would prevent their start."""
    listens: tuple[Listen, ...] = ()
    rules: tuple[Rule, ...] = ()
    targets: tuple[Target, ...] = ()
    """Sorted by task."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trouble:
    """A problem of a node with a service: `port 80 is taken on this machine`."""

    service: ServiceKey
    message: str
    elsewhere: bool = False
    """The problem is ignored while another node does not have it."""


def with_retried(latency_ms: Sequence[int], retried_ms: Sequence[int]) -> Sequence[int]:
    """The sum of two lists of counts, of which the second may be empty."""
    return tuple(map(add, latency_ms, retried_ms, strict=True)) if retried_ms else latency_ms


@dataclass(frozen=True, slots=True, kw_only=True)
class Traffic:
    """The traffic of one revision of a service through a node's proxy since the last report."""

    service: ServiceKey
    revision: int
    requests: int = 0
    errors: int = 0
    """Responses with status 500 or higher, requests without a response, and failed gRPC calls."""
    latency_ms: tuple[int, ...] = ()
    """Counts by the bounds `LATENCY_BOUNDS_MS`; the last count is for all slower requests."""
    sessions: int = 0
    """Open connections and requests."""
    attempts: int = 0
    """Requests that were sent to its tasks, also repeated ones. This and the next two are only
    counted during the steps of a rollout."""
    dropped: int = 0
    """Attempts on a new connection that the task closed without an answer, and another answered."""
    hung: int = 0
    """Requests that have now waited for their response headers beyond the last latency bound. Each
    counts once here, and as a request when it ends."""
    expired_ms: tuple[int, ...] = ()
    """The part of `latency_ms` that are gRPC calls without an answer at their deadline; empty if
    there are none. They are also errors, but a gate judges them apart: they may be long polls."""
    cancelled: int = 0
    """gRPC calls that a task has got and that ended without an answer, but are not among the
    `requests`. They say nothing about the version, and are only load for autoscaling."""
    retried_ms: tuple[int, ...] = ()
    """Counts like `latency_ms` of further requests that needed several attempts; empty if there are
    none. Gates leave them out, because the wait may have been for another revision."""

    @property
    def waited_ms(self) -> Sequence[int]:
        """The counts by the time that clients have waited, also through several attempts."""
        return with_retried(self.latency_ms, self.retried_ms)

    @property
    def has_only_dropped(self) -> bool:
        """Whether it only tells of dropped requests, which are no sign that it is in use."""
        return self.dropped > 0 and not (self.requests or self.sessions or self.cancelled)

    @property
    def is_empty_for_older_servers(self) -> bool:
        """Whether it only tells of dropped or cancelled requests, which 0.1 does not know."""
        return bool(self.dropped or self.cancelled) and not (self.requests or self.sessions)


NO_REVISION: Final = 0
"""The revision in `Traffic` of requests that reached no task, and which a proxy answered itself."""
LATENCY_BOUNDS_MS: Final = (
    *(1, 2, 5, 10, 20, 30, 50, 75, 100, 150, 200, 250, 300, 400, 500, 750),
    *(1_000, 1_500, 2_000, 3_000, 5_000, 10_000),
)
"""Close enough that a limit which users choose is equal or near to one of them."""
BEYOND_MS: Final = LATENCY_BOUNDS_MS[-1] + 1
"""The value that is reported for latencies beyond the last bound."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Seen:
    """The progress of a node's proxy."""

    version: int = 0
    """The version of the applied routes: targets that they lack get no new requests."""
    settled: int = 0
    """All targets that were removed up to this version have no open requests any more."""
    troubles: tuple[Trouble, ...] = field(default=())
    busy: tuple[TaskId, ...] = ()
    """The tasks that were removed up to *version* and still have open requests; only these are
    waited for. If an agent leaves it empty while *settled* is behind, *settled* alone decides."""
    requests: tuple[TaskId, ...] = ()
    """Those of *busy* that answer HTTP; the others have connections of other protocols."""
    endless: tuple[TaskId, ...] = ()
    """Those of *requests* that are known to have only endless streams, such as WebSockets."""
