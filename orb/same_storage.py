"""Whether two mounts lead to the same data, although the manifest writes them differently."""

import re
from collections.abc import Iterator
from dataclasses import replace
from posixpath import normpath
from typing import Final

from orb.spec import Mount, MountKind, TaskSpec, VolumeSpec

_PASSWORD: Final = re.compile(r"(//[^/:@]*+):[^/]*@")
"""In a `device` that is a URL; the user before it stays."""
_NFS: Final = frozenset({"nfs", "nfs4"})
_SMB: Final = frozenset({"cifs", "smb3", "smbfs"})
_PARTS: Final = ("addr=", "fs=", "mds_namespace=", "subvol=", "subvolid=")
"""Options that choose a server or a part of another `device`."""


def place_of(mount: Mount) -> str:
    """The folder, share or disk that it mounts, without its `subpath`; empty if it names none."""
    if mount.kind is MountKind.BIND:
        return normpath(mount.source)
    return "" if mount.volume is None else place_of_volume(mount.volume)


def place_of_volume(volume: VolumeSpec) -> str:
    """The same for a volume. Messages show it, so it has no password."""
    options = volume.driver_opts
    device, kind = options.get("device", ""), options.get("type", "").lower()
    device = _PASSWORD.sub(r"\1@", device)
    flags = options.get("o", "").split(",")
    address = next((one.removeprefix("addr=") for one in flags if one.startswith("addr=")), "")
    if device in {"", "none", kind} or kind == "tmpfs":
        return ""
    if "bind" in flags or "rbind" in flags:
        return normpath(device)
    if kind in _NFS:
        host, _, path = device.partition(":/")
        return f"{address or host}:{normpath(f'/{path}')}"
    if kind in _SMB:
        host, _, path = device.lstrip("/").partition("/")
        return f"//{address or host}{normpath(f'/{path}')}"
    return " ".join((device, *(one for one in flags if one.startswith(_PARTS))))


def is_same_storage(old: Mount, new: Mount) -> bool:
    """Whether both mount the same volume or place. Releases have their own warning for another
    `name` under the same key."""
    return _is_same_volume(old, new) or (bool(place_of(old)) and place_of(old) == place_of(new))


def respelled(before: TaskSpec, after: TaskSpec) -> Iterator[tuple[Mount, Mount]]:
    """The pairs of mounts that write to one place, although they are different volumes, or only one
    is a bind. Nothing else in the cluster knows that they have the same data."""
    had = {(place_of(one), one.subpath): one for one in _written(before) if place_of(one)}
    for new in _written(after):
        old = had.get((place_of(new), new.subpath))
        if old is not None and _known_as(old) != _known_as(new):
            yield old, new


def with_former_spelling(before: TaskSpec, after: TaskSpec) -> TaskSpec:
    """The task *after* a change, with its former mounts where only their key or kind is new: a
    bind has become a volume for that folder, or a volume with a `name` has got another key."""
    had = {one.target: one for one in before.container.mounts}
    mounts = tuple(
        old if (old := had.get(new.target)) and _stands_for(old, new) else new
        for new in after.container.mounts
    )
    return replace(after, container=replace(after.container, mounts=mounts))


def is_in_memory(mount: Mount) -> bool:
    """Whether it is a volume on a tmpfs."""
    return mount.volume is not None and mount.volume.driver_opts.get("type") == "tmpfs"


def _stands_for(old: Mount, new: Mount) -> bool:
    is_used_alike = (old.subpath, old.read_only) == (new.subpath, new.read_only)
    has_place = bool(place_of(old)) and place_of(old) == place_of(new)
    is_new = old.source != new.source or (has_place and old.own_name != new.own_name)
    return is_new and is_used_alike and is_same_storage(old, new)


def _known_as(mount: Mount) -> tuple[str, str]:
    return mount.own_name, "" if mount.own_name else mount.source


def _is_same_volume(old: Mount, new: Mount) -> bool:
    has_name = bool(old.own_name) and old.own_name == new.own_name
    return old.kind is new.kind is MountKind.VOLUME and (old.source == new.source or has_name)


def _written(task: TaskSpec) -> Iterator[Mount]:
    return (one for one in task.container.mounts if not one.read_only)
