"""Sets the headers that describe the client; only a known balancer may provide them.

Programs trust `X-Real-IP` and `CF-Connecting-IP`. So the proxy replaces a client's values with its
own. Requests between services keep the caller's values: the caller may be a reverse proxy that
names the client.
"""

from collections.abc import Generator, Iterator
from typing import Final

from agent.network.proxy.lists import networks

_ANY: Final = ".*"
CLIENT_HEADERS: Final = (
    # of reverse proxies and standards
    *("forwarded", f"forwarded-{_ANY}", f"x-forwarded{_ANY}", f"x-original-forwarded-{_ANY}"),
    *("x-real-ip", "x-real-port", "x-client-ip", "x-clientip", "client-ip", "x-remote-ip"),
    *(
        "x-remote-addr",
        "x-remote-port",
        "x-originating-ip",
        "x-cluster-client-ip",
        "x-proxyuser-ip",
    ),
    *("true-client-ip", "x-true-client-ip", "x-true-ip", "proxy-client-ip", "wl-proxy-client-ip"),
    *("x-envoy-external-address", "x-scheme", "x-url-scheme", "front-end-https"),
    # of CDNs and clouds
    *("cf-connecting-ip", "cf-connecting-ipv6", "cf-pseudo-ipv4", "cf-ipcountry", "cf-visitor"),
    *("fastly-client-ip", "fastly-ssl", "fly-client-ip", f"fly-forwarded-{_ANY}"),
    *("x-azure-clientip", "x-azure-socketip", "x-appengine-user-ip", "x-appengine-remote-addr"),
    *(f"cloudfront-viewer-{_ANY}", "cloudfront-forwarded-proto", "x-nf-client-connection-ip"),
    *("do-connecting-ip", "incap-client-ip", "x-sucuri-clientip", "ali-cdn-real-ip", "cdn-src-ip"),
    # of certificates that clients show
    *("client-cert", "client-cert-chain", f"x-ssl-client-{_ANY}", f"ssl-client-{_ANY}"),
    *("x-client-cert", "x-arr-clientcert"),
)
"""Headers that describe the client. Programs treat `_` like `-`."""
_NAMES: Final = f"^({'|'.join(CLIENT_HEADERS)})$".replace("-", "[-_]")

_IS_AGAIN: Final = "{ var(sess.held) -m found }"
_KNOWN: Final = "{ var(txn.told) -m bool }"
_NO_SCHEME: Final = "unless { req.hdr(X-Forwarded-Proto) -m found }"
_IS_NAMED: Final = "{ req.hdr_ip(X-Forwarded-For,-1) -m found }"
_AFTER_QUOTES: Final = r"""'^.*"[^,"]*, *(.*)$' '\1'"""
"""For HAProxy, a client's open quotation mark would hide the address that a balancer appends."""
_WITHOUT_PORT: Final = r"'^\[(.*)\](:[0-9]+)?$|^([0-9.]+):[0-9]+$' '\1\3'"


def of_entrance(balancers: tuple[str, ...], scheme: str) -> Iterator[str]:
    """Rules for requests to ingress hosts; *balancers* may name the client."""
    yield "    http-request set-var(txn.from) str(entrance)"
    only = yield from _believed(balancers, "")
    yield f"    http-request set-header X-Forwarded-Proto {scheme} {_NO_SCHEME}"
    yield f"    http-request set-header X-Forwarded-Host %[req.hdr(Host)]{only}"
    yield f"    http-request set-header X-Forwarded-Port %[dst_port]{only}"
    yield "    http-request set-header X-Real-IP %[src] unless { req.hdr(X-Real-IP) -m found }"


def of_backend(balancers: tuple[str, ...], network: str) -> Iterator[str]:
    """Rules for all requests to tasks. They add the headers for published ports. Requests to
    service addresses, in *network*, come from tasks of the cluster."""
    yield f"    http-request set-var(txn.from) str(again) if {_IS_AGAIN}"
    unknown = "!{ var(txn.from) -m found }"
    if network:
        yield f"    http-request set-var(txn.from) str(service) if {unknown} {{ dst {network} }}"
    yield f"    http-request set-var(txn.from) str(port) if {unknown}"
    yield from _believed(balancers, " { var(txn.from) -m str port }")
    keeps = "{ var(txn.from) -m str service } { req.hdr(X-Forwarded-For) -m found }"
    if balancers:
        keeps += f" || {_KNOWN} {_IS_NAMED}"
    yield (
        "    http-request add-header X-Forwarded-For %[src] "
        f"unless {{ var(txn.from) -m str again }} || {keeps}"
    )
    yield f"    http-request set-header X-Forwarded-Proto http {_NO_SCHEME}"


def _believed(balancers: tuple[str, ...], condition: str) -> Generator[str, None, str]:
    """Remove headers that no trusted balancer has set. Returns the condition of the removal."""
    if not balancers:
        only = f" if{condition}" if condition else ""
        yield f"    http-request del-header {_NAMES} -m reg{only}"
        return only
    known = f"{{ src -f {networks(balancers).name} }}"
    yield f"    http-request set-var(txn.told) bool(true) if {known}{condition}"
    only = f" if !{_KNOWN}{condition}"
    yield f"    http-request del-header {_NAMES} -m reg{only}"
    # The last address that a balancer names is the client. Its line stays whole: many programs
    # read only the first line, which would then end with an address that the client has chosen.
    by = f"if {_KNOWN}{condition}"
    yield f"    http-request replace-header X-Forwarded-For {_AFTER_QUOTES} {by}"
    yield f"    http-request replace-value X-Forwarded-For {_WITHOUT_PORT} {by}"
    yield f"    http-request set-src req.hdr_ip(X-Forwarded-For) {by} {_IS_NAMED}"
    return only
