"""The interfaces of a node's traffic: proxy, services, certificates. HAProxy and a fake implement
them."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple, Protocol

from agent.network.layout import Layout, Place
from agent.network.route_table import Table
from orb.ids import AppKey, Millis, ServiceKey, TaskId
from orb.routes import Seen, Traffic, Trouble
from orb.v1 import agent_pb2 as pb


class ProxyFailure(Exception):
    """The proxy could not carry out a request; the message is one line for users."""


class RejectedCertificate(ProxyFailure):
    """The proxy cannot load one certificate, and therefore rejects its whole configuration. Its
    OpenSSL may be stricter than that of the agent."""

    def __init__(self, message: str, digest: str) -> None:
        super().__init__(message)
        self.digest = digest


class Attempts(NamedTuple):
    """A server's counters of the requests that were sent to it."""

    fresh: int = 0
    """Those on a new connection."""
    reused: int = 0
    """Those on a connection that an earlier request has left open."""
    retried: int = 0
    moved: int = 0
    """One that it closed without an answer and that went to another server counts as both. A
    connection that has failed counts as only one of them."""
    answered: int = 0
    is_reachable: bool = True
    """Its last health check has not failed."""


class Progress(NamedTuple):
    """The state of the requests to some backends at one moment."""

    worker: int
    """The process that counts; a new one begins at 0."""
    attempts: Mapping[tuple[str, str], Attempts]
    """By backend and server."""
    waiting: Collection[tuple[str, str, str]]
    """The backend, the server and a unique name of each whole request without response headers."""


class Answering(NamedTuple):
    """The departing tasks that answer HTTP requests."""

    tasks: frozenset[TaskId] = frozenset()
    endless: frozenset[TaskId] = frozenset()
    """Those of them that are known to have only endless streams, such as WebSockets."""


class Proxy(Protocol):
    """Applies the layout that it is given, and keeps running when the agent ends."""

    found: str
    """The last result of `find`; an upgrade changes it."""
    why_down: str
    """Why it has ended and could not be started again; empty while it runs."""
    overloads: tuple[Trouble, ...]
    """The limits of connections that are nearly reached."""

    @property
    def can_hold(self) -> bool:
        """Whether the proxy can hold requests until the first task of a service is ready."""
        ...

    async def find(self) -> str:
        """The installed proxy: `haproxy 2.6.12`; empty: no usable one."""
        ...

    async def run(self) -> None:
        """Keep the proxy running until cancelled; it then runs on by itself."""
        ...

    def refused(self, places: Iterable[Place]) -> Mapping[Place, str]:
        """The *places* at which the proxy cannot listen, with the reasons: `it is taken`."""
        ...

    def spoken(self) -> frozenset[str]:
        """The backends that spoke HTTP in the last run."""
        ...

    def shown(self) -> Mapping[str, str]:
        """The digest of the certificate that each host used in the last run."""
        ...

    async def put(self, layout: Layout) -> None:
        """Apply *layout*: targets that it lacks get no new requests. Raises ProxyFailure."""
        ...

    async def busy(self) -> Mapping[TaskId, int]:
        """The tasks that get no new requests and still have open ones. Raises ProxyFailure."""
        ...

    @property
    def answering(self) -> Answering:
        """The tasks in the last result of `busy` that answer HTTP requests."""
        ...

    async def sessions(self) -> Mapping[tuple[str, str], int]:
        """The open sessions of each server, by backend and name. Raises ProxyFailure."""
        ...

    async def progress(self, backends: Collection[str]) -> Progress:
        """The state of the requests to these HTTP backends. Raises ProxyFailure."""
        ...

    async def avoid_reuse(self, backends: Collection[str]) -> None:
        """Send their requests on new connections for a minute. Raises ProxyFailure."""
        ...

    async def end(self) -> None:
        """End the proxy and all its connections, because this machine must not have one any
        more."""
        ...


class Services(Protocol):
    """Provides the addresses and names of services on this machine."""

    network: str
    """The network at whose addresses the proxy may listen; empty: none."""
    reach: str
    """The network through which tasks of this machine reach services; empty: none."""
    shift: int
    """The offset between a service's port and the port at which the proxy listens for it."""

    @property
    def has_containers(self) -> bool:
        """Whether tasks of this machine are containers."""
        ...

    @property
    def trouble(self) -> str:
        """Why containers here do not find services, if a user must act; else empty."""
        ...

    async def have(self, network: str) -> None:
        """Make this machine answer at the addresses of *network*, as far as it permits that."""
        ...

    def know(self, table: Table) -> None:
        """Replace the known services."""
        ...

    async def run(self) -> None:
        """Answer DNS queries until cancelled."""
        ...


class Certificates(Protocol):
    """The certificates of the proxy."""

    changed: Callable[[], None]
    """Called when a certificate has arrived or has proved invalid."""

    @property
    def here(self) -> frozenset[str]:
        """The certificates that are ready for use."""
        ...

    @property
    def not_elliptic(self) -> frozenset[str]:
        """The certificates whose key is not of ECDSA, but of RSA, for example."""
        ...

    def trusted_for(self, now: Millis) -> Mapping[str, tuple[str, ...]]:
        """The host names for which browsers may trust each certificate; none if it is valid for no
        name."""
        ...

    @property
    def bad(self) -> Mapping[str, str]:
        """The unusable certificates, with the reasons."""
        ...

    def want(self, digests: frozenset[str]) -> None:
        """Set the wanted certificates."""
        ...

    def drop_rejected(self, failure: ProxyFailure) -> None:
        """Stop using a certificate if that is the cause of the failure."""
        ...

    def sweep(self, shown: frozenset[str]) -> None:
        """Remove certificates that are neither used nor wanted."""
        ...

    async def run(self) -> None:
        """Fetch wanted certificates until cancelled."""
        ...


class Kernel(Protocol):
    """Sends connections to tasks without the proxy."""

    async def follow(self) -> None:
        """Wait until the kernel uses the newest routes. Raises ProxyFailure."""
        ...

    async def busy(self, tasks: Collection[TaskId]) -> Collection[TaskId]:
        """Those of *tasks* that have connections which the kernel has balanced. Raises
        ProxyFailure."""
        ...


class IdleKernel:
    """Balances nothing: the proxy takes all connections."""

    async def follow(self) -> None:
        """Return at once."""

    async def busy(self, tasks: Collection[TaskId]) -> Collection[TaskId]:  # noqa: ARG002 - part of the interface
        """None."""
        return ()


class Network(Protocol):
    """The traffic of a node, as the agent uses it."""

    @property
    def proxy(self) -> str:
        """The installed proxy: `haproxy 2.6.12`; empty: none."""
        ...

    @property
    def can_hold(self) -> bool:
        """Whether requests can wait here until the first task of a service is ready."""
        ...

    async def find(self) -> None:
        """Detect the proxy of this machine."""
        ...

    async def run(self) -> None:
        """Route requests to tasks until cancelled; the proxy then keeps its configuration."""
        ...

    def begin(self) -> bytes:
        """Start a session with a server that knows nothing. Returns the checksums for it."""
        ...

    def take(self, message: pb.Routes) -> None:
        """Accept routes from the servers. Raises InvalidInput."""
        ...

    async def ready(self) -> None:
        """Wait until the routes are applied or a time limit has passed: a task that starts earlier
        would not find other services."""
        ...

    def news(self) -> Seen | None:
        """The version of the applied routes, if it was not sent in this session; it then counts as
        sent."""
        ...

    def traffic(self) -> Sequence[Traffic]:
        """The traffic since the last call."""
        ...

    def waiting(self) -> Sequence[ServiceKey]:
        """The services without a ready task that clients wait for here: new ones at once, and all
        of them every second."""
        ...

    def variables(self, app: AppKey) -> Mapping[str, str]:
        """Environment variables with the addresses of an app's services, for tasks without DNS."""
        ...


class NoNetwork:
    """A node without a proxy."""

    proxy = ""
    can_hold = False

    async def find(self) -> None:
        """There is no proxy to detect."""

    async def run(self) -> None:
        """Return at once."""

    def begin(self) -> bytes:
        """No checksums."""
        return b""

    def take(self, message: pb.Routes) -> None:
        """Ignore the routes: servers send none to such a node, and those of an earlier proxy are
        useless."""

    async def ready(self) -> None:
        """Return at once: no service will answer here."""

    def news(self) -> Seen | None:
        """None."""
        return None

    def traffic(self) -> Sequence[Traffic]:
        """Nothing."""
        return ()

    def waiting(self) -> Sequence[ServiceKey]:
        """None."""
        return ()

    def variables(self, app: AppKey) -> Mapping[str, str]:  # noqa: ARG002 - part of the interface
        """None."""
        return {}
