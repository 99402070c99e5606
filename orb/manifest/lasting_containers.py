"""Warns of services that count on Compose to start the same container again."""

from typing import Final

from orb.host_paths import is_a_file, is_everywhere
from orb.images import full_name
from orb.manifest.context import Context
from orb.spec import AppSpec, ContainerSpec, Mount, MountKind

_WITHOUT_VOLUME: Final = {
    "elasticsearch/elasticsearch": "/usr/share/elasticsearch/data",
    "library/elasticsearch": "/usr/share/elasticsearch/data",
    "opensearchproject/opensearch": "/usr/share/opensearch/data",
    "mssql/server": "/var/opt/mssql",
}
"""The data folders of databases whose images declare no `VOLUME`. The names lack the registry, so
that copies in a mirror count too."""
_STOPPED_FOR_BACKUP: Final = "docker-volume-backup.stop-during-backup"


def warn_of_lasting_containers(app: AppSpec, context: Context) -> None:
    """Warn of data in a container itself, of hooks that run again, and of backups that stop one."""
    for service in app.services:
        path, container = ("services", service.name), service.task.container
        if folder := _lost_folder(container):
            context.problems.warn(
                context.place((*path, "image")),
                f"{service.name} has no volume, so it loses its data after each crash, reboot or "
                "move: Orb never starts the same container again",
                f"Mount a volume at {folder}, or a `tmpfs` if the data may be lost.",
            )
        if container.post_start and any(map(_keeps_writes, container.mounts)):
            context.problems.note(
                context.place((*path, "post_start")),
                f"unlike in Compose, `post_start` of {service.name} also runs after each crash or "
                "reboot, and its failure stops the program: it must be safe to repeat on the data",
            )
        labels = {**service.labels, **container.labels}
        if labels.get(_STOPPED_FOR_BACKUP, "false") != "false":
            context.problems.warn(
                context.place((*path, "labels")),
                f"a backup cannot stop {service.name}: Orb replaces a stopped container at once, "
                "so the files change while they are copied",
                f"Remove the label {_STOPPED_FOR_BACKUP}. Save a dump, or copy the files after "
                f"`orbctl scale {service.name}=0`.",
            )


def _keeps_writes(mount: Mount) -> bool:
    return not (mount.read_only or mount.kind is MountKind.TMPFS or is_everywhere(mount.target))


def _lost_folder(container: ContainerSpec) -> str:
    """The data folder of a database that can only write into its container; empty: it is none.
    With another command, the image may serve as a client."""
    mounts = (one for one in container.mounts if not one.read_only)
    has_folder = any(not (is_a_file(one.target) or is_everywhere(one.target)) for one in mounts)
    has_place = has_folder or container.tmpfs or container.volumes_from
    if has_place or container.command or container.entrypoint:
        return ""
    return _WITHOUT_VOLUME.get(full_name(container.image).partition("/")[2], "")
