"""Combines several files into one tree: inserts variables, resolves `include` and `extends`, merges
files."""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from orb.manifest import files as _files
from orb.manifest.diagnostics import Place, Problems, did_you_mean, excerpt
from orb.manifest.dotenv import parse_dotenv
from orb.manifest.files import Files, is_stream
from orb.manifest.interpolate import Substitution, interpolate
from orb.manifest.lost_tags import handed_down, only_inner
from orb.manifest.merge import merge, without_directives
from orb.manifest.nodes import Directive, Entry, MapNode, Node, Scalar, describe, is_null, same
from orb.manifest.other_keys import INCLUDE
from orb.manifest.relative_paths import Anchor, variable_places, with_variables
from orb.manifest.service_keys import EXTENDS
from orb.manifest.short_form import expand, is_short
from orb.manifest.values import Values
from orb.manifest.yaml12 import parse

NOTHING: Final = _files.NOTHING  # its former module, for other programs
MODELS_MAX: Final = 100
"""Included files, counted at each inclusion; more are refused."""
EXTENSIONS_MAX: Final = 5_000
"""Services that extend another, counted at each use; more are refused."""
EXTENDS_DEPTH_MAX: Final = 20
"""The longest chain of services that extend each other."""
_KINDS: Final = ("services", "volumes", "networks", "configs", "secrets", "models")
_REMOTE: Final = ("http://", "https://", "oci://", "git@", "ssh://", "git://")

Variables = Mapping[str, str]
_Step = tuple[Path, str]
"""A file, and a service in it."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The source of a tree: its folder, its variables, and the chain of files that led to it."""

    folder: Path
    variables: Variables
    chain: tuple[Path, ...]
    """Never empty; the last entry is the file itself."""
    project: Path | None = None
    """For an extended file, the folder of the manifest or included file that needs it."""


@dataclass(slots=True)
class Assembly:
    """The state of a run over all files of an app; *name* is that of the only service in the short
    form."""

    files: Files
    problems: Problems
    name: str = ""
    unset: dict[str, Place] = field(default_factory=dict)
    """Variables that are used but not set, with the first place."""
    scopes: dict[Place, Variables] = field(default_factory=dict)
    """The variables that apply to names in included files whose contents come from variables."""
    models: int = 0
    extensions: int = 0
    parsed: dict[Path, list[MapNode]] = field(default_factory=dict)
    named: dict[Place, set[str]] = field(default_factory=dict)
    """The variables that each text has asked for."""

    def documents(self, paths: Sequence[Path], asked_in: Place | None = None) -> list[MapNode]:
        """The documents of these files, unchanged."""
        return [root for path in paths for root in self._parsed(path, asked_in)]

    def _parsed(self, path: Path, asked_in: Place | None) -> list[MapNode]:
        if path not in self.parsed:
            text = self.files.read(path, asked_in)
            nodes = [] if text is None else parse(text, str(path), self.problems)
            self.parsed[path] = [handed_down(node) for node in nodes if isinstance(node, MapNode)]
            for node in nodes:
                if not isinstance(node, MapNode):
                    message = f"a manifest must be a map, not {describe(node)}"
                    self.problems.error(node.place, message)
        return self.parsed[path]

    def model(self, documents: Sequence[MapNode], origin: Origin) -> MapNode | None:
        """One tree of all documents; later ones override earlier ones."""
        root: Node | None = None
        for document in documents:
            filled = self._interpolated(document, origin)
            if is_short(filled):
                filled = expand(filled, self.name, self.problems)
            own = replace(origin, chain=(*origin.chain[:-1], Path(document.place.file).absolute()))
            filled = self._with_included(filled, own)
            filled = self._with_extended(filled, root, own)
            root = filled if root is None else merge(root, filled, (), self.problems)
        return root if isinstance(root, MapNode) else None

    def _interpolated(self, document: MapNode, origin: Origin) -> MapNode:
        substitution = Substitution(origin.variables)
        filled = interpolate(document, substitution, self.problems)
        for name, place in substitution.unset.items():
            self.unset.setdefault(name, place)
        self.named |= substitution.named
        return filled if isinstance(filled, MapNode) else document

    # ---- include ----------------------------------------------------------------------------

    def _with_included(self, root: MapNode, origin: Origin) -> MapNode:
        if "include" not in root.entries:
            return root
        entries = {key: entry for key, entry in root.entries.items() if key != "include"}
        values = Values(self.problems)
        for item in values.items(root.entries["include"].node, "`include`"):
            if (imported := self._included(item, origin, values)) is not None:
                self._import(imported, entries)
        return replace(root, entries=entries)

    def _included(self, item: Node, origin: Origin, values: Values) -> MapNode | None:
        settings: Mapping[str, Entry] = {}
        node = item
        if isinstance(item, MapNode):
            settings = values.section(item, INCLUDE, "`include`")
            if "path" not in settings:
                self.problems.error(item.place, "an included file needs a `path`")
                return None
            node = settings["path"].node
        paths = [
            _beside(origin.folder, text)
            for text, place in values.texts(node, "`include`")
            if self._is_local(text, place)
        ]
        if not paths or not self._may_include(paths, node.place, origin):
            return None
        folder = paths[0].parent
        entry = settings.get("project_directory")
        if entry and (named := values.text(entry.node, "`project_directory`")):
            folder = _beside(origin.folder, named)
        variables = self._variables(settings, folder, origin, values)
        inner = Origin(folder, variables, (*origin.chain, paths[0].absolute()))
        found = self.model(self.documents(paths, node.place), inner)
        # As in Compose, it is a project of its own: its `!reset` and `!override` end here.
        plain = found and without_directives(found)
        return self._anchored(plain, inner, origin) if isinstance(plain, MapNode) else None

    def _is_local(self, text: str, place: Place) -> bool:
        if not text.startswith(_REMOTE):
            return True
        message = f"{excerpt(text)} is not a local file: remote files are not supported"
        self.problems.error(place, message, "Copy it beside the manifest.")
        return False

    def _may_include(self, paths: Sequence[Path], place: Place, origin: Origin) -> bool:
        self.models += 1
        if path := next((one for one in paths if one.absolute() in origin.chain), None):
            self.problems.error(place, f"{path} includes itself", "Remove one `include`.")
            return False
        if self.models > MODELS_MAX:
            self.problems.error(place, f"more than {MODELS_MAX} files are included")
            return False
        return True

    def _variables(
        self, settings: Mapping[str, Entry], folder: Path, origin: Origin, values: Values
    ) -> Variables:
        """The variables of an included file: its own `.env` or `env_file`, and those of the
        including file."""
        listed: list[tuple[Path, Place | None]] = []
        if "env_file" in settings:
            node = settings["env_file"].node
            listed = [(_beside(origin.folder, t), p) for t, p in values.texts(node, "`env_file`")]
        if not listed and self.files.has_variables(folder / ".env"):
            listed = [(folder / ".env", None)]
        found: dict[str, str] = {}
        for path, place in listed:
            if (text := self.files.read(path, place)) is not None:
                found.update(parse_dotenv(text, str(path), origin.variables, self.problems, found))
        return {**found, **origin.variables}

    def _anchored(self, root: MapNode, inner: Origin, outer: Origin) -> MapNode:
        anchor = Anchor(inner.folder, outer.folder)
        root = anchor.contents(root)
        for place in variable_places(root):
            self.scopes.setdefault(place, inner.variables)
        services = root.entries.get("services")
        if services is None or not isinstance(services.node, MapNode):
            return root
        moved = {
            name: Entry(
                entry.key_place, with_variables(anchor.service(entry.node), inner.variables)
            )
            for name, entry in services.node.entries.items()
        }
        node = replace(services.node, entries=moved)
        return replace(root, entries={**root.entries, "services": Entry(services.key_place, node)})

    def _import(self, imported: MapNode, entries: dict[str, Entry]) -> None:
        """Add the definitions of another file; existing ones of the same name override them."""
        for kind in _KINDS:
            source, target = imported.entries.get(kind), entries.get(kind)
            if source is None or not isinstance(source.node, MapNode):
                continue
            if target is not None and target.node.directive is Directive.RESET:
                target = Entry(target.key_place, MapNode(target.node.place, {}, Directive.OVERRIDE))
            if target is None or not isinstance(target.node, MapNode):
                entries[kind] = source if target is None or is_null(target.node) else target
                continue
            named = dict(target.node.entries)
            for name, entry in source.node.entries.items():
                over = named.get(name)
                named[name] = (
                    entry if over is None else self._merge_definition(kind, name, entry, over)
                )
            entries[kind] = Entry(target.key_place, replace(target.node, entries=named))

    def _merge_definition(self, kind: str, name: str, base: Entry, over: Entry) -> Entry:
        if same(base.node, over.node):
            return over
        message = f"{excerpt(name)} of `{kind}` is merged into that in {base.key_place}"
        self.problems.note(over.key_place, message)
        merged = merge(base.node, only_inner(over.node), (kind, name), self.problems)
        if over.node.directive is not Directive.RESET:  # Compose keeps an included definition
            merged = _with_directives(merged, over.node)
        return Entry(over.key_place, merged)

    # ---- extends ----------------------------------------------------------------------------

    def _with_extended(self, root: MapNode, below: Node | None, origin: Origin) -> MapNode:
        services = root.entries.get("services")
        if services is None or not isinstance(services.node, MapNode):
            return root
        known = {**services_in(below), **services.node.entries}
        resolved = {
            name: Entry(entry.key_place, self._extended(name, entry.node, known, origin, ()))
            for name, entry in services.node.entries.items()
        }
        node = replace(services.node, entries=resolved)
        return replace(root, entries={**root.entries, "services": Entry(services.key_place, node)})

    def _extended(
        self,
        name: str,
        node: Node,
        known: Mapping[str, Entry],
        origin: Origin,
        stack: tuple[_Step, ...],
    ) -> Node:
        """A service merged with the one it extends."""
        extends = node.entries.get("extends") if isinstance(node, MapNode) else None
        if extends is None or not isinstance(node, MapNode):
            return node
        own = replace(node, entries={k: e for k, e in node.entries.items() if k != "extends"})
        if extends.node.directive is Directive.RESET:
            return own
        here = (origin.chain[-1], name)
        self.extensions += 1
        if (why := self._recursion_error(here, stack)) is not None:
            self.problems.error(extends.key_place, why)
            return node
        found = self._base(extends.node, known, origin)
        if found is None:
            return node
        base_name, base, others, base_origin = found
        base = self._extended(base_name, base, others, base_origin, (*stack, here))
        anchor = Anchor(base_origin.folder, origin.folder, is_project=False)
        base = anchor.service(without_directives(base) or base)
        plain = only_inner(replace(own, directive=Directive.NONE))
        return _with_directives(merge(base, plain, ("services", name), self.problems), own)

    def _recursion_error(self, here: _Step, stack: tuple[_Step, ...]) -> str | None:
        if here in stack:
            return f"the service {excerpt(here[1])} extends itself"
        if len(stack) >= EXTENDS_DEPTH_MAX:
            return f"services extend each other in a row of more than {EXTENDS_DEPTH_MAX}"
        if self.extensions > EXTENSIONS_MAX:
            return f"more than {EXTENSIONS_MAX} services extend others"
        return None

    def _base(
        self, node: Node, known: Mapping[str, Entry], origin: Origin
    ) -> tuple[str, Node, Mapping[str, Entry], Origin] | None:
        """The extended service, with its name, the other services of its file, and its origin."""
        values = Values(self.problems)
        if isinstance(node, Scalar):
            name, file = values.text(node, "`extends`"), None
        else:
            entries = values.section(node, EXTENDS, "`extends`")
            name = values.optional(entries, "service", values.text)
            file = values.optional(entries, "file", values.text)
        if name is None:
            self.problems.error(node.place, "`extends` needs a `service`")
            return None
        if file is not None:
            read = self._file_services(file, node.place, origin)
            if read is None:
                return None
            known, origin = read
        if name not in known:
            where = f" in {file}" if file else ""
            message = f"the extended service {excerpt(name)} does not exist{where}"
            self.problems.error(node.place, message, did_you_mean(name, known))
            return None
        return name, known[name].node, known, origin

    def _file_services(
        self, file: str, place: Place, origin: Origin
    ) -> tuple[Mapping[str, Entry], Origin] | None:
        path = _beside(origin.folder, file)
        if not self._is_local(file, place):
            return None
        project = origin.project or origin.folder
        inner = Origin(path.parent, origin.variables, (*origin.chain, path.absolute()), project)
        root: Node | None = None
        for document in self.documents([path], place):
            filled = self._interpolated(document, origin)
            root = filled if root is None else merge(root, filled, (), self.problems)
        if root is None and not self.problems.has_errors:
            message = f"{excerpt(file)} is empty, so the service gets no settings from it"
            self.problems.warn(place, message, "Restore the file, or remove `extends`.")
        anchor = Anchor(inner.folder, project)
        services = {
            name: Entry(entry.key_place, anchor.listed_files(entry.node))
            for name, entry in services_in(root).items()
        }
        return None if root is None else (services, inner)


def _beside(folder: Path, text: str) -> Path:
    """A path of a file in *folder*. As in Compose, `..` after a link is the folder with the link,
    unless only the parent of its target has that path."""
    path = folder / text
    plain = Path(os.path.normpath(path))
    with suppress(OSError, ValueError):
        if plain.exists() and os.path.realpath(plain) != os.path.realpath(path):
            return plain
    return path


def _with_directives(merged: Node, own: Node) -> Node:
    """A merged definition with its *own* `!reset` and `!override`, which apply to earlier files
    too."""
    if own.directive is Directive.RESET:
        return own
    if not (isinstance(merged, MapNode) and isinstance(own, MapNode)):
        return merged
    entries = dict(merged.entries)
    for key, entry in own.entries.items():
        found = entries.get(key, entry)
        entries[key] = Entry(found.key_place, _with_directives(found.node, entry.node))
    return replace(merged, entries=entries, directive=own.directive, lost=own.lost)


def services_in(root: Node | None) -> Mapping[str, Entry]:
    """The services of a tree by name; empty if it has none."""
    entry = root.entries.get("services") if isinstance(root, MapNode) else None
    return entry.node.entries if entry is not None and isinstance(entry.node, MapNode) else {}


def folder_of(path: Path) -> Path:
    """The folder for relative paths of a manifest: its own, or the current one for standard
    input."""
    return Path() if is_stream(path) else path.parent
