"""Renames services with dots in their names, and keeps the original names as aliases.

In `shop.web` the dot separates the app from the service, so a service name cannot contain one.
Compose permits it.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from orb.manifest.diagnostics import Place, Problems, excerpt
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar, is_null, text_scalar

_BESIDE: Final = ("network_mode", "ipc", "pid")
"""Keys whose value `service:name` refers to another service."""
_WITH_RESTS: Final = ("links", "volumes_from")
"""Keys with items like `name` and `name:rest`."""
_PREFIX: Final = "service:"

Names = Mapping[str, str]
Entries = Mapping[str, Entry]


def without_dots(root: MapNode, problems: Problems) -> MapNode:
    """The tree without dots in service names; changes are reported."""
    section = root.entries.get("services")
    if section is None or not isinstance(section.node, MapNode):
        return root
    services = section.node
    names = {name: plain_name(name) for name in services.entries if "." in name}
    if not names:
        return root
    renamed: dict[str, Entry] = {}
    for name, entry in services.entries.items():
        node = _referring(entry.node, names)
        if name in names:
            node = _also_called(name, node)
            _note_new_name(name, names[name], entry.key_place, services.entries, problems)
        renamed.setdefault(names.get(name, name), Entry(entry.key_place, node))
    inner = Entry(section.key_place, replace(services, entries=renamed))
    return replace(root, entries={**root.entries, "services": inner})


def plain_name(name: str) -> str:
    """The name that Orb gives to a service."""
    return name.replace(".", "-")


def _note_new_name(name: str, other: str, place: Place, known: Entries, problems: Problems) -> None:
    twins = [each for each in known if each != name and plain_name(each) == other]
    if twins:
        message = f"{excerpt(name)} and {excerpt(twins[0])} would both get the name {other}"
        problems.error(place, message, "Rename one: a dot ends the app's name, as in `shop.web`.")
    else:
        message = (
            f"the service {name} gets the name {other}; other services still reach it as {name}"
        )
        problems.note(place, message)


def _referring(node: Node, names: Names) -> Node:
    """A service with updated references to others."""
    if not isinstance(node, MapNode):
        return node
    entries = dict(node.entries)
    for key, entry in node.entries.items():
        if key == "depends_on":
            entries[key] = Entry(entry.key_place, _depends_on(entry.node, names))
        elif key in _BESIDE:
            entries[key] = Entry(entry.key_place, _beside(entry.node, names))
        elif key in _WITH_RESTS and isinstance(entry.node, ListNode):
            items = tuple(_with_rest(key, item, names) for item in entry.node.items)
            entries[key] = Entry(entry.key_place, replace(entry.node, items=items))
    return replace(node, entries=entries)


def _depends_on(node: Node, names: Names) -> Node:
    if isinstance(node, MapNode):
        found = {names.get(name, name): entry for name, entry in node.entries.items()}
        return replace(node, entries=found)
    if isinstance(node, ListNode):
        return replace(node, items=tuple(_renamed(item, names) for item in node.items))
    return node


def _renamed(node: Node, names: Names) -> Node:
    if isinstance(node, Scalar) and node.text in names:
        return text_scalar(node.place, names[node.text])
    return node


def _beside(node: Node, names: Names) -> Node:
    text = node.text if isinstance(node, Scalar) else ""
    name = text.removeprefix(_PREFIX)
    if text.startswith(_PREFIX) and name in names:
        return text_scalar(node.place, f"{_PREFIX}{names[name]}")
    return node


def _with_rest(key: str, node: Node, names: Names) -> Node:
    if not isinstance(node, Scalar):
        return node
    name, colon, rest = node.text.partition(":")
    if name not in names:
        return node
    if key == "links" and not colon:
        colon, rest = ":", name
    return text_scalar(node.place, f"{names[name]}{colon}{rest}")


def _also_called(name: str, node: Node) -> Node:
    """A service with its original name as an alias on each of its networks."""
    if not isinstance(node, MapNode) or "network_mode" in node.entries:
        return node
    entry = node.entries.get("networks")
    place = node.place if entry is None else entry.node.place
    joined: Mapping[str, Entry] = {}
    if entry is None or is_null(entry.node):
        joined = {"default": Entry(place, MapNode(place))}
    elif isinstance(entry.node, MapNode):
        joined = entry.node.entries
    elif isinstance(entry.node, ListNode):
        texts = (item for item in entry.node.items if isinstance(item, Scalar))
        joined = {item.text: Entry(item.place, MapNode(item.place)) for item in texts}
    named = {
        network: Entry(inner.key_place, _with_alias(name, inner.node))
        for network, inner in joined.items()
    }
    key_place = place if entry is None else entry.key_place
    networks = Entry(key_place, MapNode(place, named))
    return replace(node, entries={**node.entries, "networks": networks})


def _with_alias(name: str, node: Node) -> Node:
    inner = node if isinstance(node, MapNode) else MapNode(node.place)
    aliases = inner.entries.get("aliases")
    items = aliases.node.items if aliases and isinstance(aliases.node, ListNode) else ()
    found = ListNode(inner.place, (*items, text_scalar(inner.place, name)))
    return replace(inner, entries={**inner.entries, "aliases": Entry(inner.place, found)})
