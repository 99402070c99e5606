"""`orbctl describe NAME`: everything about an object, with events and reasons for its state."""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import click

from cli.columns import (
    bound,
    errors,
    labels,
    latency,
    proxy_of,
    published,
    rate,
    readiness,
    view_table,
    yes,
)
from cli.completion import complete_name
from cli.formatting import (
    age,
    coloured,
    cpus,
    duration,
    local_time,
    memory,
    now,
    plain,
    share,
)
from cli.kinds import split_kind
from cli.naming import from_here
from cli.output import JSON_VERSION, as_json, document_option, print_document
from cli.queries import Description
from cli.scope import Scope, with_scope
from cli.suggestions import in_scope, suggest_for_all
from orb.cluster import (
    MeshPeerView,
    MeshView,
    NodeView,
    ReplicaView,
    RuleView,
    ServiceView,
    TrafficView,
)
from orb.command_words import quoted
from orb.contents import FileKind
from orb.errors import InvalidInput
from orb.passwords import discreet, hidden
from orb.spec import ContainerSpec, ServiceSpec
from orb.traffic import TLS_OFF

if TYPE_CHECKING:
    from cli.client import Client
    from cli.output import Json


KINDS = ("service", "replica", "node", "app", "release")

PEERS_SHOWN_MAX: Final = 20
"""Other nodes that the description of a node lists."""


@click.command()
@click.argument(
    "words", nargs=-1, required=True, metavar="[KIND] NAME", shell_complete=complete_name
)
@document_option
@with_scope
def describe(scope: Scope, *, words: tuple[str, ...], output: str) -> None:
    """Show everything about a service, replica, node, app or release.

    `describe web`, `describe web/3`, `describe n2`, `describe shop@3`. If a name has several
    meanings, add the kind: `describe node web`.
    """
    kind, name = _parse_arguments(words)
    if kind == "release":
        from cli.rollout import describe_release

        describe_release(scope, name, output)
        return

    async def work(client: Client) -> Description:
        meant = name if kind in {"node", "app"} else await from_here(client, environment, name)
        described = await client.describe(environment, meant, kind)
        if described.kind == "node":
            await suggest_for_all(client)
        return described

    environment = scope.environment
    found = scope.run(work)
    if output != "table":
        print_document(_document(found), output)
        return
    for section in _sections(found, now()):
        for line in section:
            click.echo(in_scope(line))
        click.echo()


def _parse_arguments(words: Sequence[str]) -> tuple[str, str]:
    from cli.get import WORDS

    if len(words) == 1:
        kind, name = split_kind(words[0], ("node", "service", "app"))
        return kind or ("release" if "@" in name else ""), name
    if len(words) > 2:
        raise InvalidInput("describe takes one name", remedy="write `describe [KIND] NAME`")
    kind, name = words
    for ours, others in WORDS.items():
        if kind in {ours, *others} and kind not in {"app", "apps"}:
            kind = ours.removesuffix("s")
    if kind not in KINDS:
        raise InvalidInput(
            f"{kind!r} cannot be described", remedy=f"it is one of {', '.join(KINDS)}"
        )
    return kind, name


def _document(found: Description) -> dict[str, Json]:
    body = as_json(found)
    whole: dict[str, Json] = {"version": JSON_VERSION}
    return whole | body if isinstance(body, dict) else whole


def _sections(found: Description, at: int) -> Iterator[list[str]]:
    """The sections of the page, each a few lines."""
    yield from _headings(found, at)
    if found.explanation:
        yield [_title("Why"), *(f"  {plain(line)}" for line in found.explanation)]
    endpoints = [one for view in found.services for one in view.endpoints]
    for title, kind, views in (
        ("Endpoints", "endpoints", endpoints),
        ("Tasks, newest first", "tasks", found.tasks),
        ("Replicas", "replicas", () if found.kind == "replica" else found.replicas),
        ("Releases", "releases", found.releases),
        ("Events", "events", found.events),
    ):
        if views:
            lines = view_table(kind, views, at)
            yield [_title(title), *(f"  {line}" for line in lines)]


def _headings(found: Description, at: int) -> Iterator[list[str]]:
    """The headings of the described objects."""
    match found.kind:
        case "node":
            yield from ([*_node(view, at)] for view in found.nodes)
        case "replica":
            yield from ([*_replica(view, at)] for view in found.replicas)
        case "service":
            yield from ([*_service(view)] for view in found.services)
            yield from ([*_spec(service)] for service in found.spec.services) if found.spec else ()
        case _:
            lines = view_table("services", found.services, at)
            yield [_title("Services"), *(f"  {line}" for line in lines)]


def _title(text: str) -> str:
    return click.style(text, bold=True)


def _facts(title: str, facts: Sequence[tuple[str, str]]) -> Iterator[str]:
    yield _title(title)
    shown = [(key, value) for key, value in facts if value]
    wide = max((len(key) for key, _ in shown), default=0)
    below = "\n" + " " * (wide + 4)
    yield from (
        f"  {key.ljust(wide)}  {value.rstrip().replace(chr(10), below)}" for key, value in shown
    )


def _node(view: NodeView, at: int) -> Iterator[str]:
    used = view.used
    yield from _facts(
        f"Node {view.name}",
        [
            ("state", f"{coloured(view.state)} for {age(view.state_since, at)}"),
            ("availability", coloured(view.availability)),
            ("address", view.address),
            ("zone", view.zone),
            ("labels", labels(view.labels)),
            ("reserved", share(view.reserved, view.resources)),
            ("used", f"{cpus(used.cpus)} cpus, {memory(used.memory_bytes)}" if used else ""),
            ("tasks", str(view.tasks)),
            ("runtime", f"{view.runtime} {view.runtime_version}".strip()),
            ("system", f"{view.os}/{view.arch} {view.kernel}".strip()),
            ("agent", view.agent_version),
            ("proxy", proxy_of(view)),
            ("containers", addresses_of(view)),
            ("mesh", "\n".join(mesh_lines(view.mesh))),
            ("troubles", "\n".join(map(plain, view.troubles))),
            ("joined", local_time(view.joined_at)),
            ("last heard", f"{age(view.heard_at, at)} ago" if view.heard_at else "not yet"),
        ],
    )


def _service(view: ServiceView) -> Iterator[str]:
    yield from _facts(
        f"Service {view.app}.{view.name}",
        [
            ("environment", view.environment),
            ("ready", f"{readiness(view)}, {view.running} running, {view.updated} up to date"),
            ("mode", view.mode),
            ("image", view.image),
            ("ports", published(view.ports)),
            ("address", view.address),
            ("names", ", ".join(view.names)),
            ("hosts", "\n".join(map(_rule_url, view.rules))),
            ("traffic", _traffic(view.traffic)),
            ("troubles", "\n".join(map(plain, view.troubles))),
            ("release", str(view.release)),
            ("message", plain(view.message)),
        ],
    )


def _rule_url(rule: RuleView) -> str:
    """A rule, such as `https://shop.example/api -> 8080`."""
    scheme = "http" if rule.tls == TLS_OFF else "https"
    return f"{scheme}://{rule.host}{rule.path}" + (f" -> {rule.port}" if rule.port else "")


def _traffic(view: TrafficView | None) -> str:
    if view is None:
        return ""
    return (
        f"{rate(view)} in the last {view.seconds:.0f} s, {errors(view)} failed, "
        f"p50 {latency(view, 'p50_ms')}, p99 {latency(view, 'p99_ms')}"
    )


def _spec(service: ServiceSpec) -> Iterator[str]:
    task, container = service.task, service.task.container
    limits = task.limits
    limited = [
        f"{cpus(limits.milli_cpus / 1000)} cpus" if limits.milli_cpus else "",
        memory(limits.memory_bytes) if limits.memory_bytes else "",
    ]
    needs = task.reservations
    yield from _facts(
        "Declared",
        [
            ("image is", container.image_digest),
            ("entrypoint", _command(container.entrypoint or ())),
            ("command", _command(container.command or ())),
            ("environment", _variables(container.environment)),
            ("reserves", f"{cpus(needs.milli_cpus / 1000)} cpus, {memory(needs.memory_bytes)}"),
            ("limits", ", ".join(word for word in limited if word)),
            (
                "mounts",
                ", ".join(f"{m.source or 'anonymous'}:{m.target}" for m in container.mounts),
            ),
            ("configs", _files(container, FileKind.CONFIG)),
            ("secrets", _files(container, FileKind.SECRET)),
            ("health", _command(task.healthcheck.test) if task.healthcheck else ""),
            ("placement", ", ".join(task.placement.constraints)),
            ("after", ", ".join(dependency.service for dependency in service.depends_on)),
        ],
    )


def _variables(variables: Mapping[str, str]) -> str:
    """The variables, such as `A=b PASSWORD=***`; JSON has the values."""
    return " ".join(f"{name}={hidden(name, value)}" for name, value in sorted(variables.items()))


def _files(container: ContainerSpec, kind: FileKind) -> str:
    """The mounted files, such as `site:/etc/site.conf`."""
    return ", ".join(f"{one.name}:{one.target}" for one in container.files if one.kind is kind)


def _replica(view: ReplicaView, at: int) -> Iterator[str]:
    yield from _facts(
        f"Replica {view.app}.{view.name}",
        [
            ("environment", view.environment),
            ("state", f"{coloured(view.state)}, ready: {yes(view.ready)}"),
            ("node", view.node or "none yet"),
            ("image", view.image),
            ("started", f"{age(view.started_at, at)} ago" if view.started_at else ""),
            ("restarts", str(view.restarts)),
            ("exit code", "" if view.exit_code is None else str(view.exit_code)),
            ("ports", bound(view.ports)),
            ("container", view.container_id[:12]),
            ("release", str(view.release)),
            ("message", plain(view.message)),
        ],
    )


def addresses_of(view: NodeView) -> str:
    """The address blocks for the containers of a node."""
    if view.blocks:
        return ", ".join(view.blocks)
    return f"addresses of the node's choice: {view.without_blocks}" if view.without_blocks else ""


def mesh_lines(view: MeshView | None) -> Iterator[str]:
    """How containers reach those of other nodes, and when these last answered."""
    if view is None:
        return
    mtu = f", MTU {view.mtu}" if view.mtu else ""
    yield f"{view.way}{mtu}" if not view.trouble else f"{view.way}{mtu}: {plain(view.trouble)}"
    if view.lacks_conntrack:
        yield "`conntrack` is missing, so all calls to services pass the proxy: install the package"
    for peer in view.peers[:PEERS_SHOWN_MAX]:
        yield f"{peer.name}  {', '.join(_peer_facts(peer, view.way))}".rstrip()
    if len(view.peers) > PEERS_SHOWN_MAX:
        yield f"and {len(view.peers) - PEERS_SHOWN_MAX} more"


def _peer_facts(peer: MeshPeerView, way: str) -> Iterator[str]:
    if peer.answers is not None:
        yield "answers" if peer.answers else "does not answer: reached through proxies"
    if way == "wireguard":
        seconds = peer.handshake_seconds
        yield (
            "no handshake yet"
            if seconds is None
            else f"last handshake {duration(seconds * 1000)} ago"
        )


def _command(words: tuple[str, ...]) -> str:
    return discreet(" ".join(quoted(words)))
