"""Finds the `!reset` and `!override` of an anchor that `<<` does not copy.

Compose applies them to earlier files all the same, and so does Orb. Apps have run without them, so
a manifest is refused if they decide which data a service mounts: either reading may be wrong.
"""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import replace

from orb.manifest.diagnostics import Problems
from orb.manifest.nodes import (
    Directive,
    Entry,
    ListNode,
    LostTags,
    MapNode,
    Node,
    is_null,
    meaning,
    same,
)

_Path = tuple[str, ...]


def lost_tags(own: Mapping[str, Entry], merged: Entry) -> LostTags | None:
    """The tag of the *merged* value itself, and those in values that *own* keys replace."""
    source = merged.node
    paths: set[_Path] = set()
    if source.directive is not Directive.NONE:
        paths.add(())
    elif isinstance(source, MapNode):  # Compose ignores the tags in a list of anchors
        replaced = {key: entry for key, entry in source.entries.items() if key in own}
        paths.update(_tagged(replace(source, entries=replaced)))
    return LostTags(merged.key_place, frozenset(paths)) if paths else None


def _tagged(node: Node) -> Iterator[_Path]:
    if node.directive is not Directive.NONE:
        yield ()
    elif isinstance(node, MapNode):
        yield from node.lost.paths if node.lost else ()
        for key, entry in node.entries.items():
            yield from ((key, *path) for path in _tagged(entry.node))


def without_lost_tags(node: Node) -> Node:
    """The tree as if its anchors had none."""
    if not isinstance(node, MapNode):
        return node
    entries = {k: replace(e, node=without_lost_tags(e.node)) for k, e in node.entries.items()}
    return replace(node, entries=entries, lost=None)


def handed_down(root: MapNode) -> MapNode:
    """The file with the tags of each section at its definitions, for `extends` and `include`."""
    sections = {key: replace(e, node=_handed_down(e.node)) for key, e in root.entries.items()}
    return replace(root, entries=sections)


def _handed_down(section: Node) -> Node:
    if not (isinstance(section, MapNode) and section.lost):
        return section
    entries = dict(section.entries)
    for path in section.lost.paths:
        if path[1:] and (entry := entries.get(path[0])) and isinstance(entry.node, MapNode):
            lost = entry.node.lost or LostTags(section.lost.place, frozenset())
            node = replace(entry.node, lost=replace(lost, paths=lost.paths | {path[1:]}))
            entries[path[0]] = replace(entry, node=node)
    return replace(section, entries=entries)


def only_inner(node: Node) -> Node:
    """A definition without a lost tag for the whole: it keeps what it extends or includes."""
    if not (isinstance(node, MapNode) and node.lost):
        return node
    return replace(node, lost=replace(node.lost, paths=node.lost.paths - {()}))


def as_resets(lost: LostTags) -> Node:
    """An override that removes the earlier values at all paths."""
    if () in lost.paths:
        return MapNode(lost.place, directive=Directive.RESET)
    below: dict[str, set[_Path]] = {}
    for path in lost.paths:
        below.setdefault(path[0], set()).add(path[1:])
    inner = {key: LostTags(lost.place, frozenset(paths)) for key, paths in below.items()}
    return MapNode(lost.place, {k: Entry(lost.place, as_resets(v)) for k, v in inner.items()})


def may_apply(
    lost: LostTags, former: Node, present: Node, where: _Path, problems: Problems
) -> bool:
    """Whether the tags leave all data in its place. The map at *where* is *former* without them,
    and *present* with them. A difference is reported, because a variable can select data too."""
    tag = "the `!reset` or `!override` behind `<<`"
    if changed := set(_data(former, where)) ^ set(_data(present, where)):
        problems.error(
            lost.place,
            f"{tag} would change which data is mounted: {_shown({each[0] for each in changed})}",
            "Write the tag outside the anchor to drop the earlier values, as in Compose. Remove it "
            "to keep them. If the app has run on Orb, it has kept them.",
        )
    elif not same(former, present):
        shown = _shown({(*where, *path) for path in lost.paths})
        problems.warn(
            lost.place,
            f"{tag} drops earlier values of {shown}, as in Compose; Orb used to keep them",
            "Write the tag there too if you mean that.",
        )
    return not changed


def _data(node: Node, where: _Path) -> Iterator[tuple[_Path, Hashable]]:
    """The services, mounts and settings of volumes in the tree at *where*."""
    match where:
        case ("volumes", _, "labels", *_):
            return
        case ("services" | "volumes", _):
            yield where, None
        case ("services", _, "volumes" | "volumes_from" | "extends", *_) | ("volumes", _, *_):
            if not isinstance(node, MapNode):
                items = node.items if isinstance(node, ListNode) else (node,)
                yield from ((where, meaning(item)) for item in items if not is_null(item))
        case _:
            pass
    for key, entry in node.entries.items() if isinstance(node, MapNode) else ():
        yield from _data(entry.node, (*where, key))


def _shown(paths: set[_Path]) -> str:
    names = sorted(".".join(path).replace(".build.*", ".build") for path in paths)
    return ", ".join(f"`{name}`" for name in names[:3]) + ", …" * (len(names) > 3)
