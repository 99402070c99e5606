"""Reads `volumes` and `tmpfs` of a service in the short and the long syntax."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from orb.contents import FOLDER_OPTIONS, Grant
from orb.errors import InvalidInput
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place, Problems, did_you_mean, excerpt
from orb.manifest.grants import carried, content_of
from orb.manifest.node_paths import warn_of_path_on_node, with_path
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar
from orb.manifest.service_keys import BIND, MOUNT, TMPFS_OPTIONS, VOLUME_OPTIONS
from orb.spec import Mount, MountKind, VolumeSpec
from orb.validate.container import PROPAGATIONS, RECURSIVE, SELINUX, plain_target
from orb.volumes import keeps_data

_PATH_STARTS: Final = ("/", ".", "~")
_OF_WINDOWS: Final = re.compile(r"[A-Za-z]:\\")
_VOLUME_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
_IDLE_OPTIONS: Final = frozenset({"rw", "cached", "delegated", "consistent"})
_SELINUX_OPTIONS: Final = ("z", "Z")
_IDLE_ON: Final = {True: ("nocopy",), False: (*_SELINUX_OPTIONS, "private", "rprivate")}
"""Options without an effect on binds and on volumes, because they repeat the default."""
_OTHER_OPTIONS: Final = ("ro", "nocopy", *_SELINUX_OPTIONS, *PROPAGATIONS[1:])
_KINDS: Final = {
    "volume": MountKind.VOLUME,
    "bind": MountKind.BIND,
    "tmpfs": MountKind.TMPFS,
}
_OPTIONS_OF: Final = {
    MountKind.VOLUME: "volume",
    MountKind.ANONYMOUS: "volume",
    MountKind.BIND: "bind",
    MountKind.TMPFS: "tmpfs",
}
_UNSUPPORTED_KINDS: Final = ("npipe", "cluster", "image")


@dataclass(frozen=True, slots=True)
class ShortVolume:
    """The parts of the short syntax."""

    target: str
    source: str = ""
    options: tuple[str, ...] = field(default=())

    @property
    def is_bind(self) -> bool:
        """Whether the source is a path, not a volume."""
        return self.source.startswith(_PATH_STARTS)


def parse_short(text: str) -> ShortVolume:
    """`target`, `source:target` or `source:target:options`. Raises InvalidInput."""
    if _OF_WINDOWS.match(text):
        raise InvalidInput(
            f"{excerpt(text)} is a path of Windows, and nodes run Linux",
            remedy="Write `./folder:/path`, or use a named volume.",
        )
    parts = text.split(":")
    if len(parts) > 3 or not all(parts):
        raise InvalidInput(
            f"{excerpt(text)} is not a volume",
            remedy="Write it as `name:/path`, `./folder:/path` or `/folder:/path:ro`.",
        )
    if len(parts) == 1:
        return ShortVolume(target=text)
    options = tuple(parts[2].split(",")) if len(parts) == 3 else ()
    return ShortVolume(source=parts[0], target=parts[1], options=options)


@dataclass(frozen=True, slots=True)
class Volumes:
    """What `volumes` becomes."""

    mounts: tuple[Mount, ...]
    grants: list[tuple[Grant, Place]]
    """The small files that are attached as configs."""
    folders: Mapping[str, str]
    """The options of a tmpfs for each folder with such files."""

    def beside(self, declared: Sequence[tuple[Grant, Place]]) -> list[tuple[Grant, Place]]:
        """The *declared* configs and secrets, and the attached files that these do not hide."""
        targets = [plain_target(grant.target) for grant, _ in declared]
        seen = (
            (grant, place)
            for grant, place in self.grants
            if not any(_is_covered(grant.target, folder, targets) for folder in self.folders)
        )
        return [*declared, *seen]


def read_mounts(
    entries: Mapping[str, Entry], context: Context, service: str
) -> tuple[tuple[Mount, ...], list[tuple[Grant, Place]]]:
    """`read_service_volumes` as the pair of the first release, for other programs."""
    volumes = read_service_volumes(entries, context, service)
    return volumes.mounts, volumes.grants


def read_service_volumes(entries: Mapping[str, Entry], context: Context, service: str) -> Volumes:
    """The mounts in `volumes`, and small files and folders that are attached as configs."""
    found: list[Mount] = []
    grants: list[tuple[Grant, Place]] = []
    folders: dict[str, str] = {}
    items = (
        context.values.items(entries["volumes"].node, "`volumes`") if "volumes" in entries else ()
    )
    read = [(item, mount) for item in items if (mount := _one(item, context)) is not None]
    targets = [*(mount.target for _, mount in read), *read_tmpfs(entries, context)]
    for item, mount in read:
        source = _written_source(item)
        taken = carried(item, mount, source, context)
        if taken:
            folder = mount.target
            seen = (each for each in taken if not _is_covered(each.target, folder, targets))
            grants.extend((grant, item.place) for grant in seen)
            if taken[0].target != folder:
                folders[folder] = FOLDER_OPTIONS
            continue
        bound = with_path(mount, source, context)
        bound = replace(bound, content=content_of(mount, source, context))
        if mount.kind is MountKind.BIND:
            warn_of_path_on_node(source, bound, item.place, context)
        if mount.kind is MountKind.ANONYMOUS:
            context.problems.note(item.place, _anonymous_volume_effect(mount.target))
        context.mark(item.place, "services", service, "volumes", len(found))
        found.append(bound)
    return Volumes(tuple(found), grants, folders)


def written_paths(services: Iterable[Node], context: Context) -> Iterator[str]:
    """The paths that the services may write to, by a bind or a volume with that `device`. Errors
    are reported when each service is read."""
    silent = replace(context, problems=Problems())
    for service in services:
        entry = service.entries.get("volumes") if isinstance(service, MapNode) else None
        for item in entry.node.items if entry and isinstance(entry.node, ListNode) else ():
            mount = _one(item, silent)
            if mount is not None and not mount.read_only:
                yield from _folders(mount, context)


def _folders(mount: Mount, context: Context) -> Iterator[str]:
    volume = context.volumes.get(mount.source) if mount.kind is MountKind.VOLUME else None
    options = {} if volume is None else volume.driver_opts
    if mount.kind is MountKind.BIND:
        yield mount.source
    elif "bind" in options.get("o", "") and "device" in options:
        yield str(Path(options["device"], mount.subpath))


def _is_covered(file: str, folder: str, targets: Sequence[str]) -> bool:
    """Whether another mount hides a file of a folder: the deeper mount is visible."""
    deeper = (each for each in targets if each.startswith(f"{folder.rstrip('/')}/"))
    return any(f"{file}/".startswith(f"{each}/") for each in deeper)


def _anonymous_volume_effect(folder: str) -> str:
    """How Orb treats an anonymous volume."""
    if not keeps_data(folder):
        return f"each task gets a new volume at {folder}, because it has no name"
    kept = "each replica keeps its data on its node, and runs only there"
    return f"the volume at {folder} has no name: {kept}"


def _written_source(item: Node) -> str:
    """The source as written in the manifest."""
    if isinstance(item, MapNode):
        entry = item.entries.get("source")
        return entry.node.text if entry is not None and isinstance(entry.node, Scalar) else ""
    return item.text.partition(":")[0] if isinstance(item, Scalar) else ""


def is_exclusive(mount: Mount) -> bool:
    """Whether two tasks that write to the mount at once may damage data."""
    return mount.kind in {MountKind.VOLUME, MountKind.BIND} and not mount.read_only


def read_tmpfs(entries: Mapping[str, Entry], context: Context) -> dict[str, str]:
    """The mounts in `tmpfs`: the options by path, in the format of `mount`."""
    found: dict[str, str] = {}
    if "tmpfs" in entries:
        for text, _ in context.values.texts(entries["tmpfs"].node, "`tmpfs`"):
            target, _, options = text.partition(":")
            found[plain_target(target)] = options
    return dict(sorted(found.items()))


def _one(item: Node, context: Context) -> Mount | None:
    if isinstance(item, MapNode):
        return _long(item, context)
    text = context.values.text(item, "an item of `volumes`")
    if text is None:
        return None
    try:
        short = parse_short(text)
    except InvalidInput as error:
        context.problems.refuse(item.place, error)
        return None
    mount: Mount | None
    if short.is_bind:
        mount = _bind(short.source, short.target, context)
    else:
        mount = _volume(short.source, short.target, item.place, context)
    for option in short.options:
        mount = mount and _with_option(mount, option, item.place, context)
    return mount


def _with_option(mount: Mount, option: str, place: Place, context: Context) -> Mount:
    """The mount with an option of the short syntax."""
    is_bind = mount.kind is MountKind.BIND
    if option in _IDLE_OPTIONS or option in _IDLE_ON[is_bind]:
        return mount
    if option == "ro":
        return replace(mount, read_only=True)
    if option in PROPAGATIONS and option and is_bind:
        return replace(mount, propagation=option)
    if option in _SELINUX_OPTIONS and is_bind:
        return replace(mount, selinux=option)
    if option == "nocopy" and not is_bind:
        return replace(mount, no_copy=True)
    if option in _OTHER_OPTIONS:
        kind = "a bind" if is_bind else "a volume"
        context.problems.warn(place, f"`{option}` has no effect on {kind}")
        return mount
    remedy = did_you_mean(option, _OTHER_OPTIONS) or "Use `ro` or `rw`."
    message = f"{excerpt(option)} has no effect, as in Compose: it is not an option of volumes"
    context.problems.warn(place, message, remedy)
    return mount


def _bind(source: str, target: str, context: Context) -> Mount:
    """As in Compose, a missing path is created unless the long syntax disables that."""
    return Mount(
        kind=MountKind.BIND,
        source=str(context.path(source)),
        target=plain_target(target),
        create_host_path=True,
    )


def _volume(source: str, target: str, place: Place, context: Context) -> Mount | None:
    if not source:
        return Mount(kind=MountKind.ANONYMOUS, target=plain_target(target))
    if not _VOLUME_NAME.fullmatch(source):
        context.problems.error(place, f"{excerpt(source)} is neither a path nor a volume's name")
        return None
    if source not in context.volumes:
        remedy = did_you_mean(source, context.volumes)
        remedy = remedy or f"Declare it at the top level: `volumes: {{{source}: {{}}}}`."
        context.problems.error(place, f"the volume {excerpt(source)} is not declared", remedy)
        return None
    declared = context.volumes[source]
    return Mount(
        kind=MountKind.VOLUME,
        source=source,
        target=plain_target(target),
        volume=None if declared == VolumeSpec(name=source) else declared,
    )


def _long(item: MapNode, context: Context) -> Mount | None:
    values = context.values
    entries = values.section(item, MOUNT, "a volume")
    kind = values.optional(entries, "type", lambda n, w: _kind(n, w, context))
    if kind is None and "type" in entries:
        return None
    target = values.optional(entries, "target", values.text)
    if target is None:
        if "target" not in entries:
            context.problems.error(item.place, "a volume needs a `target`")
        return None
    source = values.optional(entries, "source", values.text) or ""
    mount = _of_kind(kind, source, target, item, context)
    if mount is None:
        return None
    read_only = values.optional(entries, "read_only", values.boolean) or False
    return _with_options(replace(mount, read_only=read_only), entries, context)


def _of_kind(
    kind: MountKind | None, source: str, target: str, item: MapNode, context: Context
) -> Mount | None:
    match kind:
        case MountKind.BIND if source:
            return _bind(source, target, context)
        case MountKind.BIND:
            context.problems.error(item.place, "a bind needs a `source`")
            return None
        case MountKind.TMPFS:
            return Mount(kind=MountKind.TMPFS, target=plain_target(target))
        case _:
            return _volume(source, target, item.place, context)


def _kind(node: Node, what: str, context: Context) -> MountKind | None:
    text = context.values.text(node, what)
    if text in _UNSUPPORTED_KINDS:
        context.problems.error(node.place, f"volumes of the type {text} are not supported")
        return None
    return context.values.choice(node, what, _KINDS)


def _with_options(mount: Mount, entries: Mapping[str, Entry], context: Context) -> Mount:
    """The mount with the options of its type; those of other types are reported as ineffective."""
    values = context.values
    sections = {"bind": BIND, "volume": VOLUME_OPTIONS, "tmpfs": TMPFS_OPTIONS}
    own = _OPTIONS_OF[mount.kind]
    found: dict[str, Entry] = {}
    for name, table in sections.items():
        if name in entries:
            section = values.section(entries[name].node, table, f"`{name}`")
            if name == own:
                found = section
            elif section:
                message = f"`{name}` has no effect on a mount of another type"
                context.problems.warn(entries[name].key_place, message)

    def text(key: str, known: tuple[str, ...]) -> str:
        words = {word: word for word in known if word}
        return values.optional(found, key, lambda n, w: values.choice(n, w, words)) or ""

    match own:
        case "bind":
            bound = replace(
                mount,
                propagation=text("propagation", PROPAGATIONS),
                selinux=text("selinux", SELINUX),
                recursive=text("recursive", (*RECURSIVE, "enabled")).replace("enabled", ""),
                create_host_path=values.optional(found, "create_host_path", values.boolean)
                is not False,
            )
            _warn_of_lost_option(bound, found, context)
            return bound
        case "volume":
            return replace(
                mount,
                no_copy=values.optional(found, "nocopy", values.boolean) or False,
                subpath=values.optional(found, "subpath", values.text) or "",
            )
        case _:
            return replace(
                mount,
                size_bytes=values.optional(found, "size", values.size_bytes) or 0,
                mode=values.optional(found, "mode", values.permissions) or 0,
            )


def _warn_of_lost_option(bind: Mount, options: Mapping[str, Entry], context: Context) -> None:
    if bind.selinux and bind.recursive:
        message = "`recursive` has no effect beside `selinux`: the engine cannot combine them"
        context.problems.warn(options["recursive"].key_place, message, "Keep one of them.")
