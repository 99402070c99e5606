"""Finds the `!reset` and `!override` of an anchor that `<<` does not copy.

Compose applies them to earlier files all the same. Apps have run without them, so either reading
may give a service the wrong mounts or variables. A manifest is refused if the two readings differ.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from orb.manifest.diagnostics import Problems
from orb.manifest.nodes import Directive, Entry, LostTags, MapNode, Node


def lost_tags(own: Mapping[str, Entry], merged: Entry) -> LostTags | None:
    """The tag of the *merged* value itself, and those in values that *own* keys replace."""
    source = merged.node
    paths: set[tuple[str, ...]] = set()
    if source.directive is not Directive.NONE:
        paths.add(())
    elif isinstance(source, MapNode):  # Compose ignores the tags in a list of anchors
        replaced = {key: entry for key, entry in source.entries.items() if key in own}
        paths.update(_tagged(replace(source, entries=replaced)))
    return LostTags(merged.key_place, frozenset(paths)) if paths else None


def _tagged(node: Node) -> Iterator[tuple[str, ...]]:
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


def as_resets(lost: LostTags) -> Node:
    """An override that removes the earlier values at all paths."""
    if () in lost.paths:
        return MapNode(lost.place, directive=Directive.RESET)
    below: dict[str, set[tuple[str, ...]]] = {}
    for path in lost.paths:
        below.setdefault(path[0], set()).add(path[1:])
    inner = {key: LostTags(lost.place, frozenset(paths)) for key, paths in below.items()}
    return MapNode(lost.place, {k: Entry(lost.place, as_resets(v)) for k, v in inner.items()})


def refuse(lost: LostTags, where: tuple[str, ...], problems: Problems) -> None:
    """Report that the tags decide about earlier values in the map at *where*."""
    names = sorted(".".join((*where, *path)).replace(".build.*", ".build") for path in lost.paths)
    shown = ", ".join(f"`{name}`" if name else "the file" for name in names[:3])
    problems.error(
        lost.place,
        f"`<<` does not copy the `!reset` or `!override` for {shown}{', …' * (len(names) > 3)}",
        "Write the tag there to drop the earlier values, as in Compose. Remove it from the anchor "
        "to keep them. If the app has run on Orb, it has kept them.",
    )
