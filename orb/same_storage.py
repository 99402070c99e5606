"""Whether two mounts lead to the same data, although the manifest writes them differently."""

from collections.abc import Mapping
from dataclasses import replace

from orb.spec import Mount, MountKind, TaskSpec


def is_same_storage(old: Mount, new: Mount) -> bool:
    """Whether both mount the same volume, or the same folder of the node."""
    if old.kind is new.kind is MountKind.VOLUME:
        return _is_same_volume(old, new)
    return bool(_folder(old)) and _folder(old) == _folder(new)


def with_former_spelling(before: TaskSpec, after: TaskSpec) -> TaskSpec:
    """The task *after* a change, with its former mounts where only their key or kind is new: a
    bind has become a volume for that folder, or a volume with a `name` has got another key."""
    had = {one.target: one for one in before.container.mounts}
    mounts = tuple(
        old if (old := had.get(new.target)) and _is_respelled(old, new) else new
        for new in after.container.mounts
    )
    return replace(after, container=replace(after.container, mounts=mounts))


def is_in_memory(mount: Mount) -> bool:
    """Whether it is a volume on a tmpfs."""
    return mount.volume is not None and mount.volume.driver_opts.get("type") == "tmpfs"


def _is_respelled(old: Mount, new: Mount) -> bool:
    is_used_alike = (old.subpath, old.read_only) == (new.subpath, new.read_only)
    return old.source != new.source and is_used_alike and is_same_storage(old, new)


def _folder(mount: Mount) -> str:
    """The folder of the node that it mounts; empty if it names none."""
    path = mount.source if mount.kind is MountKind.BIND else _device(mount).get("device", "")
    return path.rstrip("/") or path


def _is_same_volume(old: Mount, new: Mount) -> bool:
    """Releases have their own warning for another `name` under the same key."""
    has_name = bool(old.own_name) and old.own_name == new.own_name
    has_device = bool(_device(old)) and _device(old) == _device(new)
    return old.source == new.source or has_name or has_device


def _device(mount: Mount) -> Mapping[str, str]:
    """The options of a volume whose data is on a file server, on a disk or in a given folder."""
    options = mount.volume.driver_opts if mount.volume else {}
    return options if "device" in options and not is_in_memory(mount) else {}
