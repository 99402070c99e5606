"""Interprets a service's labels for other reverse proxies: Traefik, Caddy, nginx-proxy.

Orb does not obey them, but explains them and suggests an equivalent `x-orb.ingress`. Labels that
restrict access are always reported.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from orb.validate.shapes import PORT_MAX

TRAEFIK: Final = "Traefik"
"""Its name in `Proxied.proxy`."""
_TRAEFIK: Final = "traefik."
_ROUTER: Final = re.compile(r"traefik\.http\.routers\.([^.]+)\.(.+)")
_PORT: Final = re.compile(r"traefik\.http\.services\.([^.]+)\.loadbalancer\.server\.port")
_SCHEME: Final = re.compile(r"traefik\.http\.services\.([^.]+)\.loadbalancer\.server\.scheme")
_MIDDLEWARE: Final = re.compile(r"traefik\.http\.middlewares\.([^.]+)\.([^.\[]+)")
_OLD_GUARD: Final = re.compile(r"traefik(\.[^.]+)?\.frontend\.(auth|whitelist).*")
_MATCHER: Final = re.compile(r"\s*(\w+)\(([^()]*)\)\s*")
_QUOTED: Final = re.compile(r"[`\"']([^`\"']+)[`\"']")
_GUARDS: Final = frozenset(
    {"basicauth", "digestauth", "forwardauth", "ipallowlist", "ipwhitelist", "plugin"}
)
_REWRITES: Final = frozenset({"addprefix", "replacepath", "replacepathregex", "stripprefixregex"})
_NO_GUARD: Final = re.compile(
    r"redirect|https|header|compress|gzip|strip|cors|www|retry|buffer|encod|log|tls"
)
"""Parts of the names of middlewares defined elsewhere that do not restrict access."""
_NAMES_A_GUARD: Final = re.compile(
    r"auth|mtls|allow|white|deny|block|login|sign.?in|sso|oidc|saml|cert|access|admin|intern|private"
    r"|vpn|local|protect|guard|crowdsec|bouncer|keycloak|(?<![a-z])(ip|lan|geo)(?![a-z])"
)
"""Parts of names that show a restriction of access, whatever else they contain: `https-auth`."""
ENABLE: Final = "traefik.enable"
_OFF: Final = frozenset({"false", "f", "0"})
_CADDY: Final = re.compile(r"caddy(_\d+)?(\..+)?")
_CADDY_GUARD: Final = re.compile(
    r"basic_?auth|forward_auth|authori[sz]e|authenticate|remote_ip|client_ip|client_auth"
)
_CADDY_IMPORT: Final = re.compile(r"caddy(_\d+)?(\..+)?\.(\d+_)?import(_\d+)?")
_CADDY_PLAIN: Final = re.compile(r"(\d+_)?(reverse_proxy|tls|encode|header|log|import)(\..*)?")
_UPSTREAM_PORT: Final = re.compile(r"\{\{\s*upstreams\s+(?:https?\s+)?(\d+)\s*\}\}")
_UPSTREAM_TLS: Final = re.compile(r"\{\{\s*upstreams\s+https\b")
_NGINX: Final = ("VIRTUAL_HOST", "VIRTUAL_HOST_MULTIPORTS")
"""The variables that lead host names to a service; the second one contains YAML."""
_HOST: Final = re.compile(r"(\*\.)?[^\s/:*~^$()]+\.[^\s/:*~^$()]+")


class Site(NamedTuple):
    """A host and path that a proxy routes to the service."""

    host: str
    path: str = "/"
    port: int = 0
    """0: the service's first port."""
    strip: bool = False
    """Whether the path is removed before the request reaches the service."""
    sticky: bool = False


@dataclass(frozen=True, slots=True)
class Proxied:
    """The labels of one service for a proxy."""

    proxy: str
    """The name of the proxy."""
    sites: tuple[Site, ...] = ()
    guards: tuple[str, ...] = ()
    """Access restrictions, by the labels or names that define them."""
    unclear: tuple[str, ...] = ()
    """Rules without an equivalent in `x-orb.ingress`."""


def is_switched_off(labels: Mapping[str, str]) -> bool:
    """Whether the labels keep Traefik from leading requests to the service."""
    return any(name.lower() == ENABLE and value.lower() in _OFF for name, value in labels.items())


def proxied(
    labels: Mapping[str, str], environment: Mapping[str, str], everybodys: Mapping[str, str]
) -> Proxied | None:
    """Interpret a service's labels; None: it has none for a proxy. *everybodys* are the labels of
    all services of the app, since any of them may define Traefik's middlewares."""
    labels = {name.lower(): value for name, value in labels.items()}
    if any(name.startswith(_TRAEFIK) for name in labels):
        defined = {name.lower(): value for name, value in everybodys.items()}
        return None if is_switched_off(labels) else _of_traefik(labels, defined)
    if any(_CADDY.fullmatch(name) for name in labels):
        return _of_caddy(labels)
    return _of_nginx(environment) if any(map(environment.get, _NGINX)) else None


# --- Traefik -----------------------------------------------------------------------------------
def _of_traefik(labels: Mapping[str, str], defined: Mapping[str, str]) -> Proxied:
    routers: dict[str, dict[str, str]] = {}
    for name, value in labels.items():
        if found := _ROUTER.fullmatch(name):
            routers.setdefault(found[1], {})[found[2]] = value
    sites: list[Site] = []
    guards = [name for name in labels if _OLD_GUARD.fullmatch(name)]
    unclear = [name for name in labels if name.startswith(("traefik.tcp.", "traefik.udp."))][:1]
    unclear += [value for name, value in labels.items() if name.endswith(".frontend.rule")]
    for router in routers.values():
        guards += _guards_of(router, defined)
        rule = router.get("rule", "")
        found_sites = list(_sites_of(rule))
        port = _port_of(router, labels)
        stripped = _stripped(router, defined)
        sticky = any(".loadbalancer.sticky" in name for name in labels)
        known = [site for site in found_sites if site and _is_whole(site.path, stripped)]
        if changes := _changes_of_requests(router, labels, defined):
            unclear += changes
            known = []
        if len(known) < len(found_sites):
            unclear.append(rule)
        sites += [site._replace(port=port, strip=bool(stripped), sticky=sticky) for site in known]
    return Proxied(TRAEFIK, _unique(sites), _unique(guards), _unique(unclear))


def _sites_of(rule: str) -> Iterator[Site | None]:
    """The hosts and paths of a rule; None if it contains any other condition."""
    for part in _alternatives(rule) if rule else ():
        hosts: list[str] = []
        paths = ["/"]
        for matcher in part.split("&&"):
            found = _MATCHER.fullmatch(matcher)
            values = _QUOTED.findall(found[2]) if found else []
            match found and found[1].lower():
                case "host" if all(_HOST.fullmatch(value) for value in values):
                    hosts = values
                case "pathprefix":
                    paths = values
                case _:
                    hosts = []
                    break
        if not hosts:
            yield None
        yield from (Site(host, path) for host in hosts for path in paths)


def _alternatives(rule: str) -> list[str]:
    """The parts of a rule between `||` that stand outside all brackets."""
    parts: list[str] = []
    depth = 0
    for part in rule.split("||"):
        parts.append(f"{parts.pop()}||{part}" if depth else part)
        depth += part.count("(") - part.count(")")
    return parts


def _port_of(router: Mapping[str, str], labels: Mapping[str, str]) -> int:
    ports = {found[1]: value for name, value in labels.items() if (found := _PORT.fullmatch(name))}
    named = router.get("service", "").partition("@")[0].lower()
    return _number(ports.get(named, next(iter(ports.values()), "")))


def _changes_of_requests(
    router: Mapping[str, str], labels: Mapping[str, str], defined: Mapping[str, str]
) -> list[str]:
    """The settings by which the service gets another path or protocol than from an ingress."""
    named = router.get("service", "").partition("@")[0].lower()
    matches = ((_SCHEME.fullmatch(name), value) for name, value in labels.items())
    schemes = {value.lower() for found, value in matches if found and named in {"", found[1]}}
    kinds = {kind for _, kinds in _middlewares(router, defined) for kind in kinds}
    return sorted({f"scheme={one}" for one in schemes - {"http"}} | (kinds & _REWRITES))


def _middlewares(
    router: Mapping[str, str], defined: Mapping[str, str]
) -> Iterator[tuple[str, dict[str, str]]]:
    """The middlewares of a router, each with its types and the labels that define it."""
    for text in router.get("middlewares", "").lower().split(","):
        name, _, provider = text.strip().partition("@")
        is_ours = provider in {"", "docker", "swarm"}
        matches = ((label, _MIDDLEWARE.match(label)) for label in defined if is_ours)
        kinds = {found[2]: label for label, found in matches if found and found[1] == name}
        if name:
            yield name, kinds


def _stripped(router: Mapping[str, str], defined: Mapping[str, str]) -> frozenset[str]:
    """The path prefixes that are removed before requests reach the service."""
    names = [name for name, kinds in _middlewares(router, defined) if "stripprefix" in kinds]
    starts = tuple(f"traefik.http.middlewares.{name}.stripprefix.prefixes" for name in names)
    texts = (text.split(",") for label, text in defined.items() if label.startswith(starts))
    return frozenset(path.strip().rstrip("/") for text in texts for path in text) - {""}


def _is_whole(path: str, stripped: frozenset[str]) -> bool:
    """Whether the whole path is removed, or nothing."""
    return not stripped or path.rstrip("/") in stripped


def _guards_of(router: Mapping[str, str], defined: Mapping[str, str]) -> Iterator[str]:
    for name, kinds in _middlewares(router, defined):
        yield from (label for kind, label in kinds.items() if kind in _GUARDS)
        if "chain" in kinds or (not kinds and not _is_public(name)):
            yield f"the middleware {name}"
    if options := router.get("tls.options"):
        yield f"the TLS options {options}"
    if _NAMES_A_GUARD.search(entries := router.get("entrypoints", "").lower()):
        yield f"the entry point {entries}"


def _is_public(name: str) -> bool:
    """Whether the name of a middleware defined elsewhere shows that it does not restrict access."""
    return bool(_NO_GUARD.search(name)) and not _NAMES_A_GUARD.search(name)


# --- Caddy -------------------------------------------------------------------------------------
def _of_caddy(labels: Mapping[str, str]) -> Proxied:
    ours = {name: value for name, value in labels.items() if _CADDY.fullmatch(name)}
    sites: list[Site] = []
    unclear: list[str] = []
    for block, addresses in ours.items():
        if "." in block:
            continue
        inner = {
            name.removeprefix(f"{block}."): value
            for name, value in ours.items()
            if name.startswith(f"{block}.")
        }
        port = _number("".join(_UPSTREAM_PORT.findall(" ".join(inner.values()))[:1]))
        hosts = [_bare(text) for text in addresses.replace(",", " ").split()]
        if all(map(_HOST.fullmatch, hosts)) and all(
            map(_is_plain, inner, inner.values(), strict=False)
        ):
            sites += [Site(host, port=port) for host in hosts]
        else:
            unclear.append(block)
    guards = [name for name, value in ours.items() if _is_caddy_guard(name, value.lower())]
    return Proxied("Caddy", _unique(sites), _unique(guards), _unique(unclear))


def _is_plain(name: str, value: str) -> bool:
    """Whether a label of a site lets all its requests through as plain HTTP; a path or `@name`
    selects some."""
    selects = name.endswith("reverse_proxy") and value.lstrip().startswith(("/", "@"))
    return _CADDY_PLAIN.fullmatch(name) is not None and not (selects or _UPSTREAM_TLS.search(value))


def _is_caddy_guard(label: str, value: str) -> bool:
    is_import = _CADDY_IMPORT.fullmatch(label) is not None
    return bool(_CADDY_GUARD.search(label)) or (is_import and not _is_public(value))


def _bare(address: str) -> str:
    return address.removeprefix("https://").removeprefix("http://").partition(":")[0]


# --- nginx-proxy -------------------------------------------------------------------------------
def _of_nginx(environment: Mapping[str, str]) -> Proxied | None:
    hosts = [text.strip() for text in environment.get(_NGINX[0], "").split(",") if text.strip()]
    is_http = environment.get("VIRTUAL_PROTO", "").lower() in {"", "http"}
    known = [host for host in hosts if is_http and _HOST.fullmatch(host)]
    path = environment.get("VIRTUAL_PATH", "") or "/"
    port = _number(environment.get("VIRTUAL_PORT", ""))
    strip = path != "/" and environment.get("VIRTUAL_DEST") == "/"
    is_inside = environment.get("NETWORK_ACCESS") == "internal"
    other = () if is_http else ("VIRTUAL_PROTO",)
    unclear = (*other, *(host for host in hosts if host not in known))
    return Proxied(
        "nginx-proxy",
        _unique(Site(host, path, port, strip) for host in known),
        ("NETWORK_ACCESS",) if is_inside else (),
        (*unclear, *filter(environment.get, _NGINX[1:])),
    )


def _number(text: str) -> int:
    number = int(text) if text.isascii() and text.isdigit() and len(text) < 6 else 0
    return number if number <= PORT_MAX else 0


def _unique[T](items: Iterable[T]) -> tuple[T, ...]:
    return tuple(dict.fromkeys(items))
