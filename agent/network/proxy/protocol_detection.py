"""Detects whether a connection speaks HTTP: rules for its first bytes.

HAProxy itself recognises only flawless requests. A request with a path in raw UTF-8 would be passed
on as plain TCP, where the client could forge the headers that identify it.
"""

from collections.abc import Iterator
from typing import Final

from agent.network.parts import Frontend, Kind
from agent.network.proxy import half_closed, late_requests

SNIFF_MS: Final = 250
"""A connection that stays silent for this long counts as one where the server speaks first."""
REQUEST_MS: Final = 60_000
"""The time limit for a request on an HTTP port; then the connection is closed."""

SEEN_BYTES: Final = 16
"""The number of first bytes that are checked for a zero byte."""
_METHODS: Final = "get|hea|pos|put|pat|del|opt|tra|con"
_METHOD: Final = f"([A-Z][A-Za-z-]*|[a-z][a-z]?|({_METHODS})[a-z]*)"
_START: Final = r"([A-Za-z-]+\ [^\r\n]*|[!-~]+[[:blank:]]+[^[:space:]]+[[:blank:]]*)"
"""A method and a path. Only one of them may be unusual: a line of a log can end like a request."""
_PATTERNS: Final = (
    ("beginning", rf"^[\r\n]*({_METHOD}(\ [^[:cntrl:]]*)?)?\r?$"),
    ("line", r"[^\r\n]\r*\n"),
    ("request", rf"^[\r\n]*{_START}[[:blank:]]HTTP/1[.][0-9]\r?\n"),
)
"""Patterns for the first bytes; the last match counts. An incomplete first line may become a
request. Web servers skip empty lines before it. A method in lower case must be a common one. Any
other `line` begins plain TCP, although HAProxy would take some for HTTP/1: those of RTSP, SIP, or
HTTP/2 without TLS, which gRPC uses."""
_ANY_VERSION: Final = (
    "request",
    r"^[\r\n]*(GET|HEAD|POST|PUT|PATCH|DELETE)\ +[^[:space:]]+(\ +[A-Z]+/[0-9.]+)?\r?\n",
)
"""A further pattern for HTTP ports. Node.js also answers a request with another version or none."""
_OTHER_HTTP: Final = r"^(PRI\ [*]\ HTTP/2[.]0\r\n\r\nSM\r\n\r\n|\x16\x03)"
"""The first bytes of HTTP/2 and of TLS. A port that is declared as HTTP may speak these too."""
_UNDECIDED: Final = " ".join(
    start[:length].hex()
    for start in (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"\x16\x03")
    for length in range(1, len(start))
)
"""Their incomplete forms. These are compared as bytes: a pattern sees nothing after a zero byte."""
_IS: Final = "{{ var(txn.first) -m str {} }}"


def rules(
    frontend: Frontend, network: str, total: int, *, can_hold: bool, on_demand: bool
) -> Iterator[str]:
    """Send HTTP requests to one backend of a port and plain TCP to the other. *can_hold*: closed
    sending sides can be detected. *network* has the addresses of services. *total* is the most
    connections of the proxy."""
    is_http = frontend.kind is Kind.HTTP
    if is_http:
        yield "    tcp-request session set-var(sess.began) date(0,ms)"
    yield f"    tcp-request inspect-delay {REQUEST_MS if is_http else SNIFF_MS}"
    yield "    tcp-request content set-var(txn.head) req.payload(0,0)"
    yield "    tcp-request content set-var(txn.first) str(bytes)"
    for word, pattern in (*_PATTERNS, _ANY_VERSION) if is_http else _PATTERNS:
        seen = f"{{ var(txn.head) -m reg {pattern} }}"
        yield f"    tcp-request content set-var(txn.first) str({word}) if {seen}"
    # HAProxy strings end at a zero byte. No request contains one, but some other protocols begin
    # with one. Newer versions of `bytes` return nothing if there are fewer than were asked for.
    nought = "hex -m reg ^(..)*00"
    first = f"{{ var(txn.head),bytes(0,{SEEN_BYTES}),{nought} }}"
    fewer = f"{{ var(txn.head),length lt {SEEN_BYTES} }} {{ var(txn.head),{nought} }}"
    yield f"    tcp-request content set-var(txn.first) str(bytes) if {first} || {fewer}"
    if frontend.is_declared:
        # Servers accept more first lines than any pattern knows, such as one that ends with a
        # space. Tasks need no such rule: they may name a client anyway.
        sent = f"{{ req.len gt 0 }} !{{ var(txn.head) -m reg {_OTHER_HTTP} }}"
        outside = f" !{{ dst {network} }}" if network else ""
        yield f"    tcp-request content set-var(txn.first) str(request) if {sent}{outside}"
        undecided = f"{{ var(txn.head) -m bin {_UNDECIDED} }}"
        yield f"    tcp-request content set-var(txn.first) str(beginning) if {undecided}{outside}"
    yield "    tcp-request content unset-var(txn.head)"  # it would persist for the connection
    is_request = _IS.format("request")
    if can_hold:
        yield from half_closed.detection_rules(
            frontend.http, is_request, total, on_demand=on_demand
        )
    yield f"    tcp-request content switch-mode http if {is_request}"
    yield f"    tcp-request content accept if {{ req.len gt 0 }} !{_IS.format('beginning')}"
    if is_http:
        # This rule comes last: HAProxy waits at rules that depend on time.
        late = f"{{ date(0,ms),sub(sess.began) ge {REQUEST_MS - SNIFF_MS} }}"
        yield f"    tcp-request content reject if {late}"
    else:
        yield "    tcp-request content accept if WAIT_END"  # waits for the rest of a first line
    if can_hold:
        yield half_closed.BACKEND_RULE
    yield f"    use_backend {frontend.tcp} if {_IS.format('line')}"
    yield from late_requests.port_rules()
    yield f"    use_backend {frontend.http} if HTTP"
    yield f"    default_backend {frontend.tcp}"


def spoken_in(text: str, ending: str) -> frozenset[str]:
    """The backends that a configuration treats as HTTP, where the first request may come late,
    found by frontend names with this *ending*."""
    sections = text.split("\nfrontend ")[1:]
    waits = f"inspect-delay {REQUEST_MS}"
    return frozenset(one.split(None, 1)[0].removesuffix(ending) for one in sections if waits in one)
