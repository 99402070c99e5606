"""Reports labels for other proxies, and suggests an equivalent `x-orb.ingress`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from orb.colocation import service_in
from orb.images import repository_of
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place, excerpt
from orb.manifest.emit import quoted
from orb.manifest.nodes import Node
from orb.manifest.proxy_labels import TRAEFIK, Proxied, Site, is_switched_off, proxied
from orb.manifest.proxy_variables import as_written, is_switched_by_variable
from orb.manifest.x_orb import ascii_host
from orb.spec import AppSpec, Protocol, ServiceSpec
from orb.traffic import Ingress

AS_NEW_DOES: Final = ", as `orbctl new --from` does"
_USUAL_PORT: Final = 80
_PROXIES: Final = ("traefik", "caddy-docker-proxy", "nginx-proxy")
"""Parts of the names of images that read such labels."""
_SWITCHED_REMEDY: Final = (
    "Put it only into the overrides of the environments in which `traefik.enable` is on."
)
_GUARD_REMEDY: Final = (
    "Anyone can reach the service. Let the app check its users, or run your own proxy before it."
)


@dataclass(frozen=True, slots=True)
class Suggestion:
    """A suggested `x-orb.ingress` for a service."""

    place: Place
    """The place of the service's first key."""
    said: Place
    """The place of the warning about the labels."""
    ingress: tuple[Ingress, ...]
    unclear: tuple[str, ...] = ()
    """The rules that *ingress* does not replace."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """The host names, paths and ports that come from variables, with their text in the file."""

    @property
    def lacking(self) -> tuple[str, ...]:
        """Comments about the rules that it does not replace."""
        return tuple(f"# orb: Orb cannot convert {excerpt(rule)}." for rule in self.unclear)

    @property
    def in_one_line(self) -> str:
        """The suggestion for a service in braces."""
        rules = ", ".join(written(one, self.variables) for one in self.ingress)
        return f"x-orb: {{ingress: [{rules}]}}"

    @property
    def lines(self) -> tuple[str, ...]:
        """The suggestion as lines of the manifest, inside the service."""
        rules = (f"    - {written(one, self.variables)}" for one in self.ingress)
        return (*self.lacking, "x-orb:", "  ingress:", *rules)


def note_proxied(app: AppSpec, root: Node, context: Context) -> Mapping[str, Suggestion]:
    """Report labels that Orb does not read; return the suggested replacements by service."""
    everybodys = {name: value for one in app.services for name, value in _labels(one).items()}
    own = next(filter(_is_proxy, app.services), None)
    found: dict[str, Suggestion] = {}
    _warn_of_open_services(app, context)
    for service in app.services:
        ports = service.task.ports
        variables = service.task.container.environment
        said = None if service is own else proxied(_labels(service), variables, everybodys)
        if said is None:
            continue
        place = _place(service, context)
        if service.ingress or own is None:
            for guard in said.guards:
                what = f"{excerpt(guard)} restricts access in other proxies, and has no effect here"
                context.problems.warn(place, what, _GUARD_REMEDY)
        if service.ingress:
            continue
        sites = (site for site in said.sites if site.port or ports)
        ingress = tuple(dict.fromkeys(_ingress(one, _chosen_by(said, service)) for one in sites))
        leader = service_in(service.task.container.networking.mode)
        known = _from_variables(said, service, root, context)
        rules = [written(one, known) for one in ingress]
        what, remedy = _message(said, rules, own, leader)
        if is_switched := is_switched_by_variable(service.name, root, context):
            remedy = f"{remedy.replace(AS_NEW_DOES, '')} {_SWITCHED_REMEDY}"
        context.problems.warn(place, what, remedy)
        first = None if leader or is_switched or known is None else _first_key(service, context)
        if ingress and first is not None and own is None and not said.guards:
            found[service.name] = Suggestion(first, place, ingress, said.unclear, known or {})
    return found


def _warn_of_open_services(app: AppSpec, context: Context) -> None:
    for service in app.services:
        if service.ingress and is_switched_off(_labels(service)):
            context.problems.warn(
                _place(service, context),
                "`traefik.enable` is off, but `x-orb.ingress` leads requests to this service",
                "Remove the label, or close the service: `x-orb: {ingress: !reset []}` in an "
                "override does that.",
            )


def _from_variables(
    said: Proxied, service: ServiceSpec, root: Node, context: Context
) -> dict[str, str] | None:
    """Like `as_written`, also by the host names that rules get."""
    values = {one for site in said.sites for one in (site.host, site.path, str(site.port))}
    if (known := as_written(values - {"/", "0"}, service.name, root, context)) is None:
        return None
    hosts = [one.host for one in said.sites if one.host in known]
    return known | {ascii_host(host): known[host] for host in hosts}


def with_suggested(app: AppSpec, found: Mapping[str, Suggestion]) -> AppSpec:
    """The app with the suggestions applied. A service with an ingress must keep running."""
    services = tuple(
        replace(one, ingress=found[one.name].ingress, may_finish=False)
        if one.name in found
        else one
        for one in app.services
    )
    return replace(app, services=services)


def written(ingress: Ingress, variables: Mapping[str, str] | None = None) -> str:
    """One rule of `ingress` in one line, with the texts of *variables* for their values."""
    texts = {value: quoted(text) for value, text in (variables or {}).items()}
    host, path, port = ingress.host, ingress.path, str(ingress.port)
    parts = [f"host: {texts.get(host, quoted(host))}"]
    parts += [f"path: {texts.get(path, quoted(path))}"] if path != "/" else []
    parts += [f"port: {texts.get(port, port)}"] if ingress.port else []
    parts += ["sticky: true"] if ingress.sticky else []
    parts += ["strip: true"] if ingress.strip else []
    return f"{{{', '.join(parts)}}}"


def _message(
    said: Proxied, rules: Sequence[str], own: ServiceSpec | None, leader: str
) -> tuple[str, str]:
    """The message: which labels have no effect, and what to write instead. *leader* is the service
    whose network this one uses."""
    hosts = " and ".join(dict.fromkeys(site.host for site in said.sites))
    led = (
        f"requests for {hosts} do not reach this service"
        if hosts
        else "no host name leads to this service"
    )
    what = f"Orb does not read labels for {said.proxy}: {led}"
    items = ", ".join(rules) or "{host: shop.example.com, port: 8080}"
    as_new = "" if leader or not rules else AS_NEW_DOES
    remedy = f"Write `x-orb: {{ingress: [{items}]}}`{as_new}."
    if said.guards:
        remedy = f"If anyone may reach the service, write `x-orb: {{ingress: [{items}]}}`."
    if own is not None:
        what = f"{own.name} reads the labels for {said.proxy} on its own node only"
        remedy = f"Remove {own.name}, and write `x-orb: {{ingress: [{items}]}}`."
    if leader:
        remedy += f" It belongs to {leader}, whose network this service uses."
    if said.unclear:
        remedy += f" Orb cannot convert {excerpt(said.unclear[0])}."
    return what, remedy


def _chosen_by(said: Proxied, service: ServiceSpec) -> int:
    """The port that the other proxy takes if no label names one; 0 if Orb takes the same."""
    ports = [one.target for one in service.task.ports if one.protocol is Protocol.TCP]
    if len(set(ports)) <= 1:
        return 0
    chosen = min(ports) if said.proxy == TRAEFIK else _USUAL_PORT
    return 0 if chosen == ports[0] else chosen


def _ingress(site: Site, default_port: int) -> Ingress:
    return Ingress(
        host=ascii_host(site.host),
        path=site.path,
        port=site.port or default_port,
        strip=site.strip,
        sticky=site.sticky,
    )


def _is_proxy(service: ServiceSpec) -> bool:
    name = repository_of(service.task.container.image).rpartition("/")[2]
    return name in _PROXIES


def _labels(service: ServiceSpec) -> Mapping[str, str]:
    return {**service.labels, **service.task.container.labels}


def _place(service: ServiceSpec, context: Context) -> Place:
    path = ("services", service.name)
    keys = ((*path, "labels"), (*path, "deploy", "labels"), (*path, "environment"))
    return next((context.marks[key] for key in keys if key in context.marks), context.place(path))


def _first_key(service: ServiceSpec, context: Context) -> Place | None:
    """The place of the service's first key; None: it has an `x-orb`, or the place is unknown."""
    start = context.marks.get(("services", service.name))
    if start is None or ("services", service.name, "x-orb") in context.marks:
        return None
    return min(_below(service.name, start, context), default=None)


def _below(name: str, start: Place, context: Context) -> Iterator[Place]:
    for path, place in context.marks.items():
        is_key = len(path) == 3 and path[:2] == ("services", name)
        if is_key and place.file == start.file and place > start:
            yield place
