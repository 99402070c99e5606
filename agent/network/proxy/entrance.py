"""Configures ports 80 and 443: rules that find the service of each request or redirect it to
HTTPS."""

from collections.abc import Iterator, Mapping
from typing import Final

from agent.network.parts import Entrance
from agent.network.proxy import forwarded_headers as forwarded
from agent.network.proxy.lists import TO_HTTPS, challenges, choices

NOWHERE: Final = "nowhere"
"""The response to requests that no rule matches. Without a backend the client would read that a
service is down."""
CIRCLES_MIN: Final = 5
"""A visitor who is redirected to HTTPS from one page this often within ten seconds is in a loop."""
TRUSTED: Final = "trusted"
"""Stands for a trusted balancer in the log of a loop: the request has the visitor's address."""
WITHOUT_SERVERS: Final = f"""
backend {NOWHERE}
    mode http
    http-request return status 404 content-type text/plain \
string "No service answers for this host and path.\\n"

backend {TO_HTTPS}
    mode http
    stick-table type integer size 10k expire 10s store http_req_rate(10s)
    http-request track-sc1 var(txn.visit) if {{ var(txn.visit) -m found }}
    http-request set-var(txn.status) var(txn.host) \
if {{ sc1_http_req_rate ge {CIRCLES_MIN} }} {{ var(txn.host) -m reg ^[a-z0-9.-]+$ }}
    http-request set-var(txn.took) src if {{ var(txn.status) -m found }}
    http-request set-var(txn.took) str({TRUSTED}) \
if {{ var(txn.status) -m found }} {{ var(txn.told) -m bool }}
    http-request redirect prefix https://%[var(txn.host)] code 307
""".rstrip().split("\n")
"""The redirect is temporary: browsers remember permanent ones, and `tls: false` would not undo
them. The log tells the agent about redirect loops."""


def rules(entrance: Entrance, balancers: tuple[str, ...]) -> Iterator[str]:
    """The rules of an entrance; *balancers* may name the client and say whether it used TLS."""
    if not entrance.is_tls:
        yield from _CAME_BY_TLS
    yield from forwarded.of_entrance(balancers, "https" if entrance.is_tls else "http")
    yield "    http-request set-var(txn.host) req.hdr(Host),regsub(:[0-9]*$,),rtrim(.),lower"
    if entrance.challenged:
        thumbprint = f"var(txn.host),map_str({challenges(entrance).name})"
        yield (
            "    http-request return status 200 content-type text/plain "
            f'lf-string "%[path,field(4,/)].%[{thumbprint}]" '
            "if { path -m reg ^/[.]well-known/acme-challenge/[A-Za-z0-9_-]+$ } "
            f"{{ {thumbprint} -m found }}"
        )
    # A task that accepted an upgrade to HTTP/2 would get all later requests of the connection,
    # whatever their host and path. Newer versions of HAProxy remove this offer themselves.
    # The whole line is searched: after a quotation mark HAProxy sees no commas, but tasks do.
    yield "    http-request del-header Upgrade if { req.fhdr(Upgrade) -i -m reg (^|[^a-z0-9])h2 }"
    yield "    http-request set-var(txn.path) path"
    yield from _chosen(entrance, choices(entrance).name, "to")
    if not entrance.is_tls:
        if balancers:
            yield from _chosen(entrance, choices(entrance, had_tls=True).name, "had")
            yield f"    http-request set-var(txn.to) var(txn.had) if {_HAD_TLS} {_is_set('had')}"
        visit = "var(txn.for),concat(,txn.host,),concat(,txn.path,),xxh32"
        yield f"    http-request set-var(txn.visit) {visit} if {_is_set('for')}"
    yield from _stripped(entrance)
    has_more = any(choice.stripped or choice.is_sticky for choice in entrance.choices)
    yield f"    use_backend %[var(txn.to){',field(1,/)' * has_more}] if {_is_set('to')}"
    yield f"    default_backend {NOWHERE}"


_HAD_TLS: Final = "{ var(txn.told) -m bool } { req.hdr(X-Forwarded-Proto) -i -m str https }"
_SAYS_TLS: Final = (
    "{ req.hdr(X-Forwarded-Proto) -i -m str https }",
    "{ req.hdr(X-Forwarded-Ssl) -i -m str on }",
    "{ req.hdr(Forwarded) -i -m sub proto=https }",
    "{ req.hdr(CF-Visitor) -i -m sub https }",
    "{ req.hdr(CloudFront-Forwarded-Proto) -i -m str https }",
)
_CAME_BY_TLS: Final = (
    "    http-request set-var(txn.for) req.hdr(X-Forwarded-For)",
    f"    http-request set-var(txn.for) str(tls) if {' || '.join(_SAYS_TLS)}",
)
"""Names the visitor behind a CDN that speaks HTTP to the nodes, trusted or not. All requests for
which it reports TLS count as one visitor. A single one shows no loop: any client can send it."""
_BY: Final[Mapping[str, str]] = {
    "host": "var(txn.host),concat(,txn.path,/)",
    "domain": "var(txn.host),regsub(^[^.]+,),concat(,txn.path,/)",
    "path": "var(txn.path),concat(/)",
}
"""The keys by which a place is looked up in a list of choices, in this order."""


def _chosen(entrance: Entrance, name: str, variable: str) -> Iterator[str]:
    """Find the longest matching entry of a list: by the request's host, its domain, or any host."""
    kinds = {_kind(choice.host) for choice in entrance.choices}
    for kind, place in _BY.items():
        if kind in kinds:
            found = f"{place},map_beg({name})"
            yield f"    http-request set-var(txn.{variable}) {found} if !{_is_set(variable)}"


def _stripped(entrance: Entrance) -> Iterator[str]:
    """Remove the rule's path, given by its number of segments."""
    for parts in sorted({choice.stripped for choice in entrance.choices} - {0}):
        here = f"if {{ var(txn.to),field(2,/) -m str {parts} }}"
        before, after = f"%[path,field(1,/,{parts + 1})]", f"/%[path,field({parts + 2},/,0)]"
        yield f"    http-request set-header X-Forwarded-Prefix {before} {here}"
        yield f"    http-request set-path {after} {here}"


def _is_set(variable: str) -> str:
    return f"{{ var(txn.{variable}) -m found }}"


def _kind(host: str) -> str:
    if not host:
        return "path"
    return "domain" if host.startswith("*") else "host"
