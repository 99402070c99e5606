"""Binds that stay paths of a node, because their files are not sent with the app."""

from dataclasses import replace
from pathlib import Path

from orb.host_paths import is_everywhere
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place
from orb.spec import Mount, MountKind


def with_path(mount: Mount, source: str, context: Context) -> Mount:
    """Do not let nodes create the path of a local file or socket: it would become an empty
    folder."""
    is_relative = mount.kind is MountKind.BIND and not context.here and not source.startswith("/")
    if is_relative and _is_file_or_socket(mount.source):
        return replace(mount, create_host_path=False)
    return mount


def warn_of_path_on_node(source: str, mount: Mount, place: Place, context: Context) -> None:
    """Warn that a path belongs to one node: its content is missing on others."""
    if is_everywhere(mount.source):
        return
    is_made = mount.create_host_path and not _is_file_or_socket(mount.source)
    made = "; if none has it, Orb creates it" if is_made else ""
    said = f"the service runs only on nodes that have the path {mount.source}{made}"
    is_of_project = not (source.startswith("/") or context.here)
    if is_of_project:
        context.given.not_sent.add(mount.source)
    if not (is_of_project and _has_content(mount.source)):
        context.problems.note(place, said)
    else:
        remedy = "Copy it to the nodes, add it to the image, or use a named volume."
        if not mount.read_only:
            only_read = (
                "If the app only reads it, write `:ro`: small files are then sent with the app."
            )
            remedy = f"{only_read} If it also writes there, {remedy[0].lower()}{remedy[1:]}"
        message = f"{said}. The content of {source} on this machine is not copied"
        context.problems.warn(place, message, remedy)


def _is_file_or_socket(path: str) -> bool:
    """Whether the path is a file or a socket on this machine."""
    try:
        return Path(path).exists() and not Path(path).is_dir()
    except OSError, ValueError:  # such as a path with a zero byte
        return False


def _has_content(path: str) -> bool:
    """Whether the path has content on this machine that other nodes lack."""
    found = Path(path)
    try:
        return found.is_file() or any(found.iterdir())
    except PermissionError:  # such as the files of a database, or keys of root
        return True
    except OSError, ValueError:  # such as a path with a zero byte
        return False
