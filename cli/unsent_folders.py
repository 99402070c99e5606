"""Keeps a running service from losing the files that it binds from the folder of its project.

A path that is not sent with the app is one of the node. Orb would create that empty, and the
release would succeed. This happens in another checkout, which lacks what Git ignores.
"""

import os
import re
from collections.abc import Container
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from cli.screen import note
from orb.combined_specs import by_name
from orb.contents import CONTENT_BYTES_MAX, FOLDER_OPTIONS, OWNER_WRITES, Grant
from orb.errors import InvalidInput
from orb.spec import AppSpec, ContainerSpec, Mount, MountKind


def refuse_emptied_folders(now: AppSpec, spec: AppSpec, not_sent: Container[str]) -> None:
    """Raise InvalidInput if a service has sent files *now* where *spec* binds a path that is
    *not_sent*. Only warn if that is an empty folder, or replaces another path of the node."""
    running = by_name(now.services)
    for service in (one for one in spec.services if one.name in running):
        had = running[service.name].task.container
        kept = {one.target for one in service.task.container.files}
        had = replace(had, files=tuple(one for one in had.files if one.target not in kept))
        for mount in service.task.container.mounts:
            if mount.kind is MountKind.BIND and mount.source in not_sent:
                _check(service.name, mount, had)


def warn_of_new_copies(now: AppSpec, spec: AppSpec) -> None:
    """Warn where sent files replace a path of the node, as when a folder is no longer empty:
    another app or a program of the node may write there."""
    running = by_name(now.services)
    for service in (one for one in spec.services if one.name in running):
        new = service.task.container
        mounted = {one.target for one in new.mounts}
        for old in running[service.name].task.container.mounts:
            is_gone = old.kind is MountKind.BIND and old.target not in mounted
            is_file = any(one.target == old.target for one in new.files)
            if is_gone and (is_file or new.tmpfs.get(old.target) == FOLDER_OPTIONS):
                note(
                    f"warning: {service.name} gets a copy at {old.target}, no longer {old.source} "
                    "of its node. If it must see what others write there, bind that absolute path"
                )


def _check(service: str, mount: Mount, had: ContainerSpec) -> None:
    is_file = any(one.target == mount.target for one in had.files)
    if not (is_file or _has_sent_folder(had, mount.target)):
        _warn_of_other_path(service, mount, had)
        return
    loses = f"{service} would lose what was sent to {mount.target}: {mount.source}"
    if not os.path.exists(mount.source):  # noqa: PTH110 - it never raises
        remedy = "restore it, or write the absolute path if the nodes have it"
        raise InvalidInput(f"{loses} does not exist here", remedy=remedy)
    if not is_file and _is_emptied(Path(mount.source)):
        note(f"warning: {service} loses what was sent to {mount.target}: {mount.source} is empty")
    elif is_file or mount.create_host_path:
        first = "correct the folder" if mount.read_only else "add `:ro` if the app only reads it"
        raise InvalidInput(
            f"{loses} can no longer be sent with the app. That needs {_needs()}",
            remedy=f"{first}, add its files to the image, or copy them to the nodes and write the "
            "absolute path",
        )


def _has_sent_folder(had: ContainerSpec, folder: str) -> bool:
    """Release 0.1 has no tmpfs there, but only configs with the names of their files."""
    if had.tmpfs.get(folder) == FOLDER_OPTIONS:
        return True
    below = (one for one in had.files if Path(one.target).is_relative_to(folder))
    return any(map(_is_sent_by_first_release, below)) and all(
        one.target != folder for one in had.mounts
    )


def _is_sent_by_first_release(file: Grant) -> bool:
    from orb.manifest.contents import carried_name

    numbered = rf"{re.escape(carried_name(Path(file.target)))}(-\d+)?"
    return not file.mode & OWNER_WRITES and bool(re.fullmatch(numbered, file.name))


def _needs() -> str:
    from orb.manifest.grants import FOLDER_BYTES_MAX, FOLDER_FILES_MAX

    return (
        "`:ro` in all services and profiles, also for a volume with that `device`, "
        f"at most {FOLDER_FILES_MAX} files and {FOLDER_BYTES_MAX >> 20} "
        f"MiB, no file above {CONTENT_BYTES_MAX >> 10} KiB, no link or unreadable file, no folder "
        "in place of a file, and room among the other files of the app"
    )


def _is_emptied(folder: Path) -> bool:
    """Whether it has at most subfolders and placeholders."""
    from orb.manifest.contents import is_placeholder

    def is_unused(path: Path) -> bool:
        return is_placeholder(path.name) if path.is_file() else _is_emptied(path)

    with suppress(OSError, RecursionError):
        return all(not one.is_symlink() and is_unused(one) for one in folder.iterdir())
    return False


def _warn_of_other_path(service: str, mount: Mount, had: ContainerSpec) -> None:
    """The servers warn of binds to which the service has written."""
    for old in had.mounts:
        is_replaced = old.target == mount.target and old.source != mount.source
        if is_replaced and old.kind is MountKind.BIND and old.read_only:
            note(
                f"warning: {service} gets {mount.source} of its node at {mount.target}, no longer "
                f"{old.source}, so its files may be missing. Write the absolute path to keep them"
            )
