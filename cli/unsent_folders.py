"""Keeps a running service from losing a folder that was sent with its app.

A folder that is no longer sent becomes a path of the node. Orb would create that empty, and the
release would succeed.
"""

from collections.abc import Container

from orb.combined_specs import by_name
from orb.contents import FOLDER_OPTIONS
from orb.errors import InvalidInput
from orb.spec import AppSpec


def refuse_emptied_folders(now: AppSpec, spec: AppSpec, not_sent: Container[str]) -> None:
    """Raise InvalidInput if a service has a sent folder *now*, and *spec* binds one there whose
    content is *not_sent*."""
    from orb.manifest.grants import FOLDER_BYTES_MAX, FOLDER_FILES_MAX

    running = by_name(now.services)
    for service in (one for one in spec.services if one.name in running):
        had = running[service.name].task.container.tmpfs
        for mount in service.task.container.mounts:
            was_sent = had.get(mount.target) == FOLDER_OPTIONS
            if was_sent and mount.create_host_path and mount.source in not_sent:
                raise InvalidInput(
                    f"{service.name} would get an empty folder at {mount.target}: {mount.source} "
                    "is missing, or can no longer be sent with the app. That needs `:ro` in all "
                    f"services, at most {FOLDER_FILES_MAX} files and {FOLDER_BYTES_MAX >> 20} MiB, "
                    "no link or unreadable file, and room among the other files of the app",
                    remedy="correct the folder, add its files to the image, or copy them to the "
                    "nodes and write the absolute path",
                )
