"""Writes HAProxy's configuration file for a layout. Pure; covered by a golden test."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from agent.network.layout import IN_END, Backend, Frontend, Kind, Layout, Place
from agent.network.parts import NOBODY, POOL_BEFORE_3
from agent.network.proxy import (
    capacity,
    dropped_requests,
    endless_streams,
    grpc_calls,
    half_closed,
    late_requests,
    open_requests,
)
from agent.network.proxy import entrance as entering
from agent.network.proxy import forwarded_headers as forwarded
from agent.network.proxy import held_requests as hold
from agent.network.proxy import protocol_detection as sniffing
from agent.network.proxy import sticky_sessions as sticky
from agent.network.proxy.changes import CHECK, told
from agent.network.proxy.held_sockets import EXPOSED
from agent.network.proxy.lists import Listed, certificates, challenges, choices, networks

CONNECT_MS: Final = 1_000
"""A target that accepts no connection in this time is tried again, or another one is."""
HTTP_IDLE_MS: Final = 3_600_000
"""A request without data in either direction for this long is ended."""
TCP_IDLE_MS: Final = 24 * 3_600_000
"""The same limit for plain TCP connections and WebSockets."""
KEPT_RELOADS_MAX: Final = 1_000_000
"""HAProxy ends a former worker after this many reloads, even if it has long connections. So the
limit is high, and `agent.network.proxy.former_workers` ends surplus workers."""
BUFFER_BYTES: Final = 96 * 1024
"""The headers of a request or answer must fit into a buffer: 64 KB and the added ones. A connection
has a buffer only while data is in transfer."""
UPLOAD_BYTES: Final = 1024 * 1024
"""How much of an upload over HTTP/2 may be under way. HAProxy's default of 64 KB makes uploads from
distant clients slow: 10 MB took 25 s at a round trip of 100 ms."""
CALLS_MAX: Final = 1_000
"""Open calls on one connection; further ones wait. A gRPC channel has only one connection, and
HAProxy's default is 100."""
HEADERS_MAX: Final = 1_000
"""The most headers of a request or answer."""
REQUESTS: Final = "requests"
"""The name of the `defaults` section for HTTP backends."""
RETRIES_MAX: Final = 5
"""How often a request that no target accepted is retried: at another target, or after a second if
there is no other."""
FAILED_MAX: Final = "10k"
FAILED_FOR: Final = "1m"
"""After a request has failed, similar ones are not retried at another target for this long once a
target has accepted them: the request may be what kills the targets. This many (by host and path)
are remembered for each service."""
FAILED_PERIOD: Final = "2m"
"""Each request keeps its entry from expiring, so on a busy path only a rate forgets a failure. It
reads 0 between half a period and two periods after the last one: so this is twice `FAILED_FOR`."""
LOG_FORMAT: Final = (
    "%b %s %[var(txn.status)] %[var(txn.took)] %tsc %rc "
    "%[var(txn.timeout)] %[date(0,us),sub(txn.began)]"
)
"""Backend, server, status, microseconds until the response headers, termination state, retries,
timeout of a gRPC call, microseconds until the end: what `agent.network.traffic_log` reads."""


@dataclass(frozen=True, slots=True)
class Balancers:
    """Load balancers in front of this machine, by address or network. Only they may name the
    client."""

    by_protocol: tuple[str, ...] = ()
    """Balancers that use the PROXY protocol."""
    by_header: tuple[str, ...] = ()
    """Balancers that use `X-Forwarded-For`, for requests to ingress hosts; they also say whether
    the client used TLS."""

    @property
    def single(self) -> tuple[str, ...]:
        """Those of `by_protocol` that are named by their IPv4 address. Processes of all services
        may come from 127.0.0.1."""
        named = (one for one in self.by_protocol if one.endswith("/32") and ":" not in one)
        return tuple(one for one in named if one != "127.0.0.1/32")


NO_BALANCERS: Final = Balancers()


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """The settings of the file besides the layout."""

    connections_max: int
    """For one port of a service: see `agent.network.proxy.capacity`."""
    log: str = ""
    """The abstract socket for the request log; empty: none."""
    user: str = ""
    """The user of the workers; empty: that of the agent."""
    certificates: str = ""
    """The folder of the certificates."""
    balancers: Balancers = NO_BALANCERS
    limits: hold.Limits = hold.LIMITS
    """The limits for requests that wait for a task of a service."""
    can_hold: bool = True
    """Whether requests can be held. Otherwise they are retried until a task is ready, but not after
    a reload."""


def config_text(layout: Layout, setting: Setting) -> str:
    """The complete configuration file."""
    held = list(layout.backends.values()) if setting.can_hold else []
    lines = [*_global(setting, layout), *(hold.loaded(setting.limits) if held else ())]
    lines += [*_defaults(setting, layout.network), *hold.NAMED, *_IDLE, *endless_streams.FEED_TABLE]
    total = capacity.total(layout, setting.connections_max)
    for frontend in layout.frontends:
        lines += _frontend(frontend, layout, setting, total)
    listed = certificates(layout, setting.certificates).name
    for entrance in layout.entrances:
        tls = f" ssl crt-list {listed} alpn h2,http/1.1" if entrance.is_tls else ""
        lines += ["", f"frontend {entrance.name}", "    mode http", *_binds(entrance.binds, tls)]
        lines += late_requests.entrance_rules(entrance.name, setting.user)
        lines += [*_who_asks(setting), *entering.rules(entrance, setting.balancers.by_header)]
    lines += late_requests.sections(layout, setting.user)
    if held:
        lines += hold.entrances(held, setting.user)
        lines += half_closed.frontends(hold.keys(held).name, setting.user)
    lines += entering.WITHOUT_SERVERS if layout.entrances else ()
    limits = capacity.request_rules(layout, setting.connections_max, can_hold=setting.can_hold)
    for backend in layout.backends.values():
        lines += _backend(backend, layout, setting, limits.get(backend.name, ()))
    return "\n".join(lines) + "\n"


_IDLE: Final = ("", "frontend idle", "    bind unix@idle.sock mode 600")
"""HAProxy does not run without a place to listen at."""


def lists_of(layout: Layout, setting: Setting) -> Iterator[Listed]:
    """The other files that the configuration refers to."""
    yield certificates(layout, setting.certificates)
    yield networks(setting.balancers.by_protocol)
    yield networks(setting.balancers.single)
    yield networks(setting.balancers.by_header)
    yield from (sticky.LEAVING, late_requests.places(layout))
    held = layout.backends.values() if setting.can_hold else ()
    yield from (hold.program(setting.limits), hold.keys(held))
    for entrance in layout.entrances:
        yield from (choices(entrance), choices(entrance, had_tls=True), challenges(entrance))


def shape_of(text: str) -> str:
    """The part of a file that cannot change while HAProxy runs: everything except the servers."""
    lines = text.splitlines()
    return "\n".join(line for line in lines if not line.startswith(_SERVER_LINES))


def spoken_in(text: str) -> frozenset[str]:
    """The backends that a file treats as HTTP, where the first request may come late."""
    return sniffing.spoken_in(text, IN_END)


def binds_of(text: str) -> frozenset[Place]:
    """The places at which an HAProxy with this file listens."""
    words = [
        line.split()
        for line in text.splitlines()
        if line.startswith("    bind ") and "unix@" not in line
    ]
    places = [place.rpartition(":") for _, place, *_ in words]
    return frozenset(Place(address, int(port)) for address, _, port in places)


_SERVER_LINES: Final = ("    server ", "    default-server ")


def _global(setting: Setting, layout: Layout) -> Iterator[str]:
    yield "# Made by the Orb agent from the routes of the cluster; changes are overwritten."
    if layout.pool:  # set here because a change of the keyword needs a reload: see `shape_of`
        yield f"# {layout.pool} keeps connections apart."
    yield "global"
    yield f"    maxconn {capacity.total(layout, setting.connections_max)}"
    # HAProxy counts a file for each port and for the check of each server. It would refuse to run
    # if it may not raise its limit that far, although checks need theirs only for a moment.
    # Ports keep theirs: those beyond the spare third of the files would starve connections.
    if capacity.places_in(layout) <= setting.connections_max:
        yield "    no strict-limits"
    yield f"    mworker-max-reloads {KEPT_RELOADS_MAX}"
    yield f"    stats socket unix@{EXPOSED} mode 600 level user expose-fd listeners"
    yield "    noreuseport"
    yield "    spread-checks 20"
    yield f"    tune.bufsize {BUFFER_BYTES}"
    yield f"    tune.h2.initial-window-size {UPLOAD_BYTES}"
    if any(backend.has_calls for backend in layout.backends.values()):
        # Older versions have one limit for both sides, and would exceed that of a replica.
        streams = f"    tune.h2.fe.max-concurrent-streams {CALLS_MAX}"
        yield from (".if version_atleast(2.8)", streams, ".endif")
    yield f"    tune.http.maxhdr {HEADERS_MAX}"
    # nginx passes requests on as HTTP/1.0. A DELETE or GET with a body would get status 413.
    yield "    h1-accept-payload-with-any-method"
    yield "    ssl-default-bind-options ssl-min-ver TLSv1.2"
    # HAProxy sends no requests of its own. Without this line each start and reload reads all
    # certificate authorities of the machine for them, which is most of their processor time.
    yield "    httpclient.ssl.verify none"
    if setting.user:
        yield f"    user {setting.user}"
    if setting.log:
        yield f"    log abns@{setting.log} format raw local0"


_HAS_OLD_BODY: Final = "!HTTP_1.1 !HTTP_2.0 HTTP_CONTENT"
"""A server that expects no body before HTTP/1.1 must not take it for the next request."""


def _defaults(setting: Setting, network: str) -> Iterator[str]:
    """The `defaults` sections: common ones, those of HTTP backends with their shared rules, and the
    rest."""
    yield from ("", "defaults common", *_common(setting))
    yield from ("", f"defaults {REQUESTS} from common", "    mode http")
    yield from forwarded.of_backend(setting.balancers.by_header, network)
    yield f"    http-request set-header Connection close if {_HAS_OLD_BODY}"
    yield from ("", "defaults others from common")


def _common(setting: Setting) -> Iterator[str]:
    yield "    mode tcp"
    if setting.log:
        yield "    log global"
        yield f'    log-format "{LOG_FORMAT}"'
    yield f"    timeout connect {CONNECT_MS}"
    yield f"    timeout client {TCP_IDLE_MS}"
    yield f"    timeout server {TCP_IDLE_MS}"
    yield f"    timeout tunnel {TCP_IDLE_MS}"
    yield "    timeout client-fin 30s"
    yield f"    timeout http-request {sniffing.REQUEST_MS}"
    yield "    timeout http-keep-alive 75s"
    yield f"    timeout queue {HTTP_IDLE_MS}"
    yield "    timeout check 2s"
    yield "    option accept-invalid-http-request"  # such as a path in raw UTF-8
    yield "    option accept-invalid-http-response"
    yield "    option idle-close-on-response"
    # Since version 3.3 it is on by default: a client that closes its sending side gets no answer.
    yield "    no option abortonclose"
    yield "    option clitcpka"
    yield "    option srvtcpka"
    yield "    srvtcpka-idle 3s"
    yield "    srvtcpka-intvl 1s"
    yield "    srvtcpka-cnt 5"
    yield "    option splice-auto"
    yield f"    retries {RETRIES_MAX}"
    yield "    option redispatch 1"


def _frontend(frontend: Frontend, layout: Layout, setting: Setting, total: int) -> Iterator[str]:
    yield ""
    yield f"frontend {frontend.name}"
    yield from _binds(frontend.binds, "")
    yield f"    maxconn {setting.connections_max}"
    yield from _who_asks(setting, layout.network)
    match frontend.kind:
        case Kind.TCP:
            # After a server has closed its sending side, its client may be silent for this long.
            # It also limits how long a client that has closed its own may stop reading.
            yield f"    timeout client-fin {HTTP_IDLE_MS}"
            yield f"    default_backend {frontend.tcp}"
        case Kind.CALLS:
            yield "    mode http"
            http1_websockets = layout.backends[frontend.http].http1_websockets
            yield from late_requests.port_rules(http1_websockets=http1_websockets)
            yield f"    default_backend {frontend.http}"
        case Kind.SNIFFED | Kind.HTTP:
            on_demand = layout.backends[frontend.http].on_demand
            yield from sniffing.rules(
                frontend, layout.network, total, can_hold=setting.can_hold, on_demand=on_demand
            )


def _binds(places: Iterable[Place], more: str) -> Iterator[str]:
    for place in places:
        # Without this option a reload may bind such a socket anew instead of taking it over, and
        # then other sockets that both workers share accept no more connections.
        only = " v6only" if ":" in place.address else ""
        yield f"    bind {place.joined}{only}{more} name {place.joined}"


def _who_asks(setting: Setting, services: str = "") -> Iterator[str]:
    """Connections to the network of *services* come from tasks, although the network of the
    balancers, such as 10.0.0.0/8, may contain their addresses. A single address is a balancer."""
    if setting.balancers.by_protocol:
        known = f"{{ src -f {networks(setting.balancers.by_protocol).name} }}"
        outside = f" !{{ dst {services} }}" if services else ""
        if services and setting.balancers.single:
            outside += f" || {{ src -f {networks(setting.balancers.single).name} }}"
        yield f"    tcp-request connection expect-proxy layer4 if {known}{outside}"


_ALONE: Final = "{ nbsrv lt 2 } { be_sess_rate lt 500 } !{ req.hdr(Upgrade) -m found }"
"""HAProxy waits between two attempts at the only server, but not for a request on a reused
connection: that request would be lost when the task dies. So a single server's connections are not
reused, unless it gets so many requests that this would cost too much."""


_ASKED_ONCE: Final = "unless METH_GET || { method HEAD OPTIONS }"
"""Requests that are not repeated after a target has accepted them and not answered."""
_IS_UPGRADE: Final = "{ req.hdr(Upgrade) -m found }"
"""The Connection header of an upgrade must not change. `kubectl exec` upgrades by POST."""
_IS_OFFER: Final = "{ var(txn.offer) -m bool }"
_WITHOUT_OFFERS: Final = (
    "    http-request del-header Upgrade if { req.fhdr(Upgrade) -i -m beg h2c TLS/ }",
    (
        "    http-request set-var(txn.offer) bool(true) "
        f"if {{ req.hdr(Connection) -i -m str upgrade }} !{_IS_UPGRADE}"
    ),
    f"    http-request set-header Connection close if {_IS_OFFER}",
)
"""For a target with HTTP/2, HAProxy turns every request with `Connection: upgrade` into a tunnel.
But ordinary requests have it too: Java's clients offer h2c or TLS, and nginx is often told to add
it always. WebSockets stay tunnels unless the port asks for HTTP/1.1, which a target may lack."""
_WITHOUT_CONNECTION: Final = f"    http-request del-header Connection if {_IS_OFFER} HTTP_1.1"
"""HAProxy 3 answers 502 if such a request has a body and still any `Connection`. So this rule
follows all that set the header."""
_WITHOUT_TLS: Final = (
    "    http-request replace-uri ^https:(.*) http:\\1 "
    "if { req.hdr(content-type) -m reg ^application/grpc([+;]|$) }"
)
"""ASP.NET Core refuses the scheme `https` on a connection without TLS. Only gRPC calls lose it:
other programs may build their links from it."""


def _backend(
    backend: Backend, layout: Layout, setting: Setting, limit_rules: Iterable[str]
) -> Iterator[str]:
    yield ""
    yield f"backend {backend.name}" + f" from {REQUESTS}" * backend.is_http
    if setting.can_hold:
        yield from hold.rules(backend, setting.limits)
    if backend.is_http:
        yield "    mode http"
        yield f"    timeout server {HTTP_IDLE_MS}"
        yield "    balance roundrobin"
        yield "    http-request set-var(txn.began) date(0,us)"
        yield "    http-after-response set-var(txn.status) status"
        yield "    http-after-response set-var(txn.took) date(0,us),sub(txn.began)"
        yield from (*endless_streams.FEED_RULES, *limit_rules)
        yield from (*grpc_calls.RULES, _WITHOUT_TLS, *_WITHOUT_OFFERS) if backend.has_calls else ()
        yield f"    http-request set-header Connection close if {_ALONE}"
        # The target may be closing a reused connection.
        yield f"    http-request set-var(txn.fresh) uuid() {_ASKED_ONCE}"
        yield f"    http-request set-header Connection close {_ASKED_ONCE} || {_IS_UPGRADE}"
        yield "    retry-on conn-failure empty-response"
        yield f"    http-request disable-l7-retry {_ASKED_ONCE}"
        remembered = f"size {FAILED_MAX} expire {FAILED_FOR}"
        # `avoid_reuse` sets the count, which the workers of an older agent have too.
        stored = f"http_fail_cnt,http_fail_rate({FAILED_PERIOD})"
        yield f"    stick-table type integer {remembered} store {stored}"
        yield open_requests.reuse_rule(backend.name)
        if backend.has_calls:
            yield _WITHOUT_CONNECTION
        elif setting.can_hold and layout.pool == POOL_BEFORE_3:
            yield from dropped_requests.rules(HTTP_IDLE_MS)
        yield "    http-request track-sc0 base32"
        yield "    http-request disable-l7-retry if { sc0_http_fail_rate gt 0 }"
        if backend.is_sticky:
            yield from sticky.rules(backend)
    else:
        # While targets have different shares, `leastconn` would give each the same.
        yield f"    balance {'roundrobin' if backend.has_shares else 'leastconn'}"
    yield from _servers(backend, layout, setting)


def _servers(backend: Backend, layout: Layout, setting: Setting) -> Iterator[str]:
    if backend.http1_websockets:  # only a reload changes the options of servers: see `shape_of`
        yield "    # WebSockets use HTTP/1.1."
    yield f"    default-server inter {layout.check_every_ms} {CHECK}"
    if setting.can_hold:
        yield hold.nobody(backend)
    else:
        # A server without a listener. It is tried while there is no other, so that requests wait
        # for the next server instead of failing.
        yield f"    server {NOBODY} 127.0.0.1:1 backup no-check"
    for server in backend.servers.values():
        where = f"{server.place.joined} weight {server.weight}{told(server, layout)}"
        yield f"    server {server.name} {where}{'' if server.is_checked else ' no-check'}"
