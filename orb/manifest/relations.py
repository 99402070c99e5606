"""Reads a service's relations to others: `depends_on`, `links`."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from orb.container import Networking, NetworkSpec
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place, excerpt
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar, is_null
from orb.manifest.service_keys import DEPENDENCY
from orb.spec import Condition, Dependency

CONDITIONS: Final = {
    "service_started": Condition.STARTED,
    "service_healthy": Condition.HEALTHY,
    "service_completed_successfully": Condition.COMPLETED,
}

Entries = Mapping[str, Entry]


def read_depends_on(entries: Entries, context: Context, service: str) -> tuple[Dependency, ...]:
    """The dependencies by name, including linked services."""
    found: dict[str, Dependency] = {}
    if "depends_on" in entries:
        node = entries["depends_on"].node
        for name, place, inner in named(node, "`depends_on`", context):
            if name in found:
                context.problems.warn(place, f"{excerpt(name)} is listed twice")
            context.mark(place, "services", service, "depends_on", name)
            found[name] = _dependency(name, inner, context)
    if "links" in entries:
        for text, place in context.values.texts(entries["links"].node, "`links`"):
            name, _, alias = text.partition(":")
            if alias not in {"", name}:
                context.links.setdefault((name, alias), place)
            context.marks.setdefault(("services", service, "depends_on", name), place)
            found.setdefault(name, Dependency(service=name))
    return tuple(found[name] for name in sorted(found))


def read_external_links(entries: Entries, networking: Networking, context: Context) -> None:
    """Containers of other apps: their names resolve only on networks that both share.

    Compose writes the current address into the container. In a cluster that address may change, and
    the other container may be on any node.
    """
    if "external_links" not in entries:
        return
    shared = [each.outside_name or each.name for each in networking.networks if _is_shared(each)]
    for text, place in context.values.texts(entries["external_links"].node, "`external_links`"):
        if not text:
            continue
        name, _, alias = text.partition(":")
        if alias not in {"", name}:
            message = f"{excerpt(name)} of another app cannot be given the name {excerpt(alias)}"
            remedy = f"Give it that name there, as an alias on a network, or use {name[:40]} here."
            context.problems.error(place, message, remedy)
        elif not shared:
            message = (
                f"{excerpt(name)} of another app cannot be reached on any network of this service"
            )
            remedy = "Put both services on a network with a `name`, or on an external one."
            context.problems.error(place, message, remedy)
        else:
            said = f"{name} is reached by its name if it is on {' or '.join(shared)} too"
            context.problems.note(place, said)


def _is_shared(network: NetworkSpec) -> bool:
    """Whether services of other apps can use the network."""
    return network.external or bool(network.outside_name)


def completions(services: Iterable[Node]) -> Iterator[str]:
    """The services that some service waits for to complete."""
    for service in services:
        depends = service.entries.get("depends_on") if isinstance(service, MapNode) else None
        if depends is None or not isinstance(depends.node, MapNode):
            continue
        for name, entry in depends.node.entries.items():
            inner = entry.node.entries if isinstance(entry.node, MapNode) else {}
            condition = inner.get("condition")
            text = getattr(condition.node, "text", "") if condition is not None else ""
            if CONDITIONS.get(text) is Condition.COMPLETED:
                yield name


def links_in(service: Node) -> tuple[tuple[str, str], ...]:
    """The linked services with their additional names, for a service that is not read."""
    entry = service.entries.get("links") if isinstance(service, MapNode) else None
    return () if entry is None else link_names(entry.node)


def link_names(links: Node) -> tuple[tuple[str, str], ...]:
    """The services in a list of links that get an additional name, each with that name."""
    items = links.items if isinstance(links, ListNode) else ()
    parts = (item.text.partition(":") for item in items if isinstance(item, Scalar))
    return tuple((name, alias) for name, _, alias in parts if alias not in {"", name})


def _dependency(name: str, node: Node, context: Context) -> Dependency:
    if is_null(node):
        return Dependency(service=name)
    values = context.values
    entries = values.section(node, DEPENDENCY, f"the dependency {excerpt(name)}")
    condition = values.optional(entries, "condition", lambda n, w: values.choice(n, w, CONDITIONS))
    required = values.optional(entries, "required", values.boolean)
    restart = values.optional(entries, "restart", values.boolean)
    return Dependency(
        service=name,
        condition=condition or Condition.STARTED,
        required=required is not False,
        restart=restart or False,
    )


def named(node: Node, what: str, context: Context) -> list[tuple[str, Place, Node]]:
    """Names with their places and settings, from a list or a map."""
    if isinstance(node, MapNode):
        return [(name, entry.key_place, entry.node) for name, entry in node.entries.items()]
    if isinstance(node, ListNode):
        nothing = MapNode(node.place)
        return [(text, place, nothing) for text, place in context.values.texts(node, what)]
    context.values.items(node, what)
    return []
