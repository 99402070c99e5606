"""Rewrites relative paths of a file in another folder, so that they are relative to the app's
folder."""

import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, cast

from orb.manifest.build_spec import DEFAULT_CONTEXT, is_fetched
from orb.manifest.diagnostics import Place
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar, is_null, text_scalar

_WORDS: Final = ("env_file", "label_file")
_STEPS: Final = ("pre_start", "post_start", "pre_stop")
"""Keys of a service with a list of commands that have their own variables."""
_Change = Callable[[Node], Node]


@dataclass(frozen=True, slots=True)
class Anchor:
    """Rewrites paths from one folder to another."""

    origin: Path
    """The folder of the file with the paths."""
    target: Path
    """The folder that they become relative to."""
    is_project: bool = True
    """Whether a `build` without `context` means *origin*. As in Compose, an included file is a
    project of its own, and an extended one is not."""

    def service(self, node: Node) -> Node:
        """A service with rewritten paths. Those of an extended one need `listed_files` too."""
        return self._other_paths(self.listed_files(node) if self.is_project else node)

    def listed_files(self, node: Node) -> Node:
        """A service with rewritten `env_file` and `label_file`, spelled as Compose does. That
        decides whether a later item is the same one, and so which file overrides the others."""
        return self._with_words(node, self._listed_file)

    def _listed_file(self, node: Node) -> Node:
        if isinstance(node, MapNode) and "path" in node.entries:
            path = self._entry(node.entries["path"], self._listed_file)
            return replace(node, entries={**node.entries, "path": path})
        if not isinstance(node, Scalar) or is_null(node) or not node.text or _is_whole(node.text):
            return node
        moved = os.path.normpath(f"{self._moved('.')}/{node.text}")
        moved = f"./{moved}" if moved.startswith("~") else moved
        return replace(node, text=moved, value=moved)

    def _with_words(self, node: Node, change: _Change) -> Node:
        if not isinstance(node, MapNode):
            return node
        moved = {
            key: self._entry(one, change) for key, one in node.entries.items() if key in _WORDS
        }
        return replace(node, entries={**node.entries, **moved})

    def _step(self, node: Node) -> Node:
        return self._other_paths(self._with_words(node, self._file))

    def _other_paths(self, node: Node) -> Node:
        if not isinstance(node, MapNode) or self.origin == self.target:
            return node
        entries = dict(node.entries)
        if "volumes" in entries:
            entries["volumes"] = self._entry(entries["volumes"], self._mount)
        if "build" in entries:
            entries["build"] = self._entry(entries["build"], self._build)
        if "pre_start" in entries:
            entries["pre_start"] = self._entry(entries["pre_start"], self._step)
        return replace(node, entries=entries)

    def contents(self, root: MapNode) -> MapNode:
        """A file with the paths of its configs, secrets and volumes rewritten."""
        if self.origin == self.target:
            return root
        entries = dict(root.entries)
        for kind, change in (
            ("configs", self._declared),
            ("secrets", self._declared),
            ("volumes", self._volume),
        ):
            section = entries.get(kind)
            if section is not None and isinstance(section.node, MapNode):
                named = {
                    name: Entry(entry.key_place, change(entry.node))
                    for name, entry in section.node.entries.items()
                }
                entries[kind] = Entry(section.key_place, replace(section.node, entries=named))
        return replace(root, entries=entries)

    def _declared(self, node: Node) -> Node:
        if isinstance(node, MapNode) and "file" in node.entries:
            return self._with(node, "file")
        return node

    def _volume(self, node: Node) -> Node:
        options = node.entries.get("driver_opts") if isinstance(node, MapNode) else None
        if not isinstance(node, MapNode) or options is None or not has_bound_device(node):
            return node
        moved = self._entry(options, lambda inner: self._with(cast("MapNode", inner), "device"))
        return replace(node, entries={**node.entries, "driver_opts": moved})

    def _build(self, node: Node) -> Node:
        if is_null(node):
            return node
        if not isinstance(node, MapNode):
            return self._source(node)
        entries = dict(node.entries)
        if self.is_project and "context" not in entries:
            entries["context"] = Entry(node.place, text_scalar(node.place, DEFAULT_CONTEXT))
        if "context" in entries:
            entries["context"] = self._entry(entries["context"], self._source)
        for name in ("additional_contexts", "ssh"):
            if name in entries:
                entries[name] = self._entry(entries[name], self._named_sources)
        return replace(node, entries=entries)

    def _named_sources(self, node: Node) -> Node:
        """A map of sources, or `name=source`. A name alone, such as `default`, means the agent of
        ssh."""
        if isinstance(node, MapNode):
            moved = {
                name: self._entry(entry, self._source) if getattr(entry.node, "text", "") else entry
                for name, entry in node.entries.items()
            }
            return replace(node, entries=moved)
        name, _, where = getattr(node, "text", "").partition("=")
        return text_scalar(node.place, f"{name}={self._located(where)}") if where else node

    def _source(self, node: Node) -> Node:
        if not isinstance(node, Scalar) or is_null(node):
            return node
        return text_scalar(node.place, self._located(node.text))

    def _located(self, source: str) -> str:
        """A path on this machine is rewritten. An address that a builder fetches stays."""
        return source if is_fetched(source) or _is_whole(source) else self._moved(source)

    def _entry(self, entry: Entry, change: _Change) -> Entry:
        node = entry.node
        if isinstance(node, ListNode):
            return Entry(
                entry.key_place, replace(node, items=tuple(change(item) for item in node.items))
            )
        return Entry(entry.key_place, change(node))

    def _file(self, node: Node) -> Node:
        if isinstance(node, MapNode) and "path" in node.entries:
            return self._with(node, "path")
        if isinstance(node, Scalar) and not is_null(node) and not _is_whole(node.text):
            return text_scalar(node.place, self._moved(node.text))
        return node

    def _mount(self, node: Node) -> Node:
        if isinstance(node, MapNode):
            source = node.entries.get("source")
            relative = source is not None and (_is_relative(source.node) or _is_bind(node))
            return self._with(node, "source") if relative else node
        if _is_relative(node) and isinstance(node, Scalar):
            source_text, colon, rest = node.text.partition(":")
            return text_scalar(node.place, self._moved(source_text) + colon + rest)
        return node

    def _with(self, node: MapNode, name: str) -> MapNode:
        entry = node.entries[name]
        moved = self._file(entry.node)
        return replace(node, entries={**node.entries, name: Entry(entry.key_place, moved)})

    def _moved(self, path: str) -> str:
        moved = os.path.relpath(self.origin.absolute() / path, self.target.absolute())
        return moved if moved.startswith("..") else f"./{moved}"


def _is_whole(path: str) -> bool:
    """Whether the path is independent of the folder; `~` is the home folder."""
    return path.startswith("~") or Path(path).is_absolute()


def _is_relative(node: Node) -> bool:
    return isinstance(node, Scalar) and node.text.startswith(".")


def _is_bind(node: MapNode) -> bool:
    """Whether the source is declared as a path, even without a dot."""
    kind, source = node.entries.get("type"), node.entries.get("source")
    text = getattr(source.node, "text", "") if source is not None else ""
    return getattr(kind and kind.node, "text", "") == "bind" and text[:1] not in {"", "/", "~"}


def has_bound_device(volume: MapNode) -> bool:
    """Whether a declared volume is a folder of the node, so that its `device` is a path."""

    def text(node: MapNode, key: str) -> str:
        return getattr(node.entries[key].node, "text", "") if key in node.entries else ""

    options = volume.entries.get("driver_opts")
    if options is None or not isinstance(options.node, MapNode):
        return False
    is_bind = {"bind", "rbind"} & set(text(options.node, "o").split(","))
    return text(volume, "driver") in {"", "local"} and bool(
        is_bind and text(options.node, "device")
    )


def variable_places(root: MapNode) -> Iterator[Place]:
    """The places where configs and secrets of a file name variables with their contents."""
    for kind in ("configs", "secrets"):
        section = root.entries.get(kind)
        declared = section.node.entries if section and isinstance(section.node, MapNode) else {}
        for entry in declared.values():
            inner = entry.node.entries if isinstance(entry.node, MapNode) else {}
            if "environment" in inner:
                yield inner["environment"].node.place


def with_variables(node: Node, variables: Mapping[str, str]) -> Node:
    """A service whose variables without a value, including those of its steps and hooks, get the
    values of its own folder."""
    if not isinstance(node, MapNode):
        return node
    entries = dict(node.entries)
    for name in _STEPS:
        steps = entries.get(name)
        if steps is not None and isinstance(steps.node, ListNode):
            items = tuple(_with_environment(item, variables) for item in steps.node.items)
            entries[name] = Entry(steps.key_place, replace(steps.node, items=items))
    return _with_environment(replace(node, entries=entries), variables)


def _with_environment(node: Node, variables: Mapping[str, str]) -> Node:
    if not isinstance(node, MapNode) or "environment" not in node.entries:
        return node
    entry = node.entries["environment"]
    inner = entry.node
    if isinstance(inner, MapNode):
        filled = {
            key: Entry(each.key_place, _filled_with(each.node, variables[key]))
            if isinstance(each.node, Scalar) and is_null(each.node) and key in variables
            else each
            for key, each in inner.entries.items()
        }
        changed: Node = replace(inner, entries=filled)
    elif isinstance(inner, ListNode):
        changed = replace(inner, items=tuple(_filled(item, variables) for item in inner.items))
    else:
        return node
    return replace(node, entries={**node.entries, "environment": Entry(entry.key_place, changed)})


def _filled(item: Node, variables: Mapping[str, str]) -> Node:
    if isinstance(item, Scalar) and item.text in variables and "=" not in item.text:
        return _filled_with(item, f"{item.text}={variables[item.text]}")
    return item


def _filled_with(unfilled: Scalar, text: str) -> Scalar:
    return Scalar(unfilled.place, text, text, unfilled=unfilled)
