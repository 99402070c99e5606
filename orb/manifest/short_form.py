"""Reads the short form of a manifest with one service: `application`, `image`, `replicas`,
`port`."""

from dataclasses import replace
from typing import Final

from orb.manifest.diagnostics import Problems, did_you_mean, excerpt
from orb.manifest.nodes import (
    Directive,
    Entry,
    ListNode,
    MapNode,
    Node,
    Scalar,
    is_null,
    text_scalar,
)
from orb.manifest.other_keys import SHORT_FORM, TOP
from orb.manifest.service_keys import SERVICE

_NAMES: Final = ("application", "name")
_BOTH: Final = ("volumes", "networks", "configs", "secrets")
"""Keys of both a file and a service: a map belongs to the file, a list to the service."""


def is_short(root: MapNode) -> bool:
    """Whether a file is in the short form."""
    keys = root.entries.keys()
    return "services" not in keys and any(
        key in SHORT_FORM or (key in SERVICE and key not in TOP) for key in keys
    )


def expand(root: MapNode, name: str, problems: Problems) -> MapNode:
    """The equivalent Compose file: an app with one service, both called *name*."""
    top: dict[str, Entry] = {}
    service: dict[str, Entry] = {}
    for key, entry in root.entries.items():
        if key in _NAMES or key == "version" or _is_foreign(key):
            top["name" if key in _NAMES else key] = entry
        elif key in _BOTH and isinstance(entry.node, MapNode):
            top[key] = entry
        elif key in SHORT_FORM or key in SERVICE:
            service[key] = entry
        else:
            known = [*SHORT_FORM, *SERVICE]
            message = f"{excerpt(key)} is not a key of the short form"
            problems.error(entry.key_place, message, did_you_mean(key, known))
    if lost := root.lost:
        lost = replace(lost, paths=frozenset(p for p in lost.paths if p and p[0] not in top))
    _replicas(service, problems)
    _port(service, problems)
    if "volumes" in service and "volumes" not in top:
        top["volumes"] = _declared(service["volumes"])
    only = MapNode(root.place, service, lost=lost)
    services = MapNode(root.place, {name: Entry(root.place, only)})
    return MapNode(root.place, {**top, "services": Entry(root.place, services)})


def _is_foreign(key: str) -> bool:
    return key.startswith("x-") and key != "x-orb"


def _replicas(service: dict[str, Entry], problems: Problems) -> None:
    replicas = service.pop("replicas", None)
    if replicas is None or (is_null(replicas.node) and replicas.node.directive is Directive.NONE):
        return
    deploy, directive = _beside(service.get("deploy"))
    if deploy is not None and not isinstance(deploy, MapNode):
        problems.warn(deploy.place, "`deploy` is ignored: it must be a map")
    inside = deploy.entries if isinstance(deploy, MapNode) else {}
    if "replicas" in inside:
        if is_null(replicas.node):
            return
        message = "`replicas` and `deploy.replicas` mean the same"
        problems.error(replicas.key_place, message, "Keep one of them.")
    lost = deploy.lost if isinstance(deploy, MapNode) else None
    node = MapNode(replicas.key_place, {**inside, "replicas": replicas}, directive, lost)
    service["deploy"] = Entry(replicas.key_place, node)


def _port(service: dict[str, Entry], problems: Problems) -> None:
    port = service.pop("port", None)
    if port is not None and port.node.directive is not Directive.NONE:
        message = "a tag on `port` does not remove the ports of earlier files"
        problems.warn(port.key_place, message, "Remove the tag, and add `ports: !reset []`.")
    if port is None or is_null(port.node):
        return
    if not isinstance(port.node, Scalar):
        message = "`port` must be a number, or text like `80:8080`"
        problems.error(port.node.place, message, "Use `ports` for several.")
        return
    ports, directive = _beside(service.get("ports"))
    if ports is not None and not isinstance(ports, ListNode):
        problems.warn(ports.place, "`ports` is ignored: it must be a list")
    others = ports.items if isinstance(ports, ListNode) else ()
    node = ListNode(port.node.place, (_both_sides(port.node), *others), directive)
    service["ports"] = Entry(port.key_place, node)


def _beside(entry: Entry | None) -> tuple[Node | None, Directive]:
    """The value to which a short key is added, and the tag for both together."""
    if entry is None:
        return None, Directive.NONE
    if entry.node.directive is Directive.RESET:
        return None, Directive.OVERRIDE  # only the short key is left
    return None if is_null(entry.node) else entry.node, entry.node.directive


def _both_sides(node: Scalar) -> Scalar:
    """`8080` is published as 8080."""
    number = node.text.partition("/")[0]
    return node if ":" in node.text else text_scalar(node.place, f"{number}:{node.text}")


def _declared(mounts: Entry) -> Entry:
    """The named volumes that the service mounts, which the short form need not declare."""
    names: dict[str, Entry] = {}
    items = mounts.node.items if isinstance(mounts.node, ListNode) else ()
    for item in items:
        name = _volume_name(item)
        if name:
            names[name] = Entry(item.place, MapNode(item.place))
    return Entry(mounts.key_place, MapNode(mounts.node.place, names))


def _volume_name(item: Node) -> str:
    if isinstance(item, Scalar):
        source, colon, _ = item.text.partition(":")
        return source if colon and source[:1] not in "/.~" else ""
    entries = item.entries if isinstance(item, MapNode) else {}
    kind, source_entry = entries.get("type"), entries.get("source")
    is_volume = kind is None or (isinstance(kind.node, Scalar) and kind.node.text == "volume")
    if is_volume and source_entry is not None and isinstance(source_entry.node, Scalar):
        return source_entry.node.text
    return ""
