"""What the name of a bound path says about it."""

from posixpath import normpath
from typing import Final

EVERYWHERE: Final = ("/", "/etc", "/etc/localtime", "/etc/timezone", "/var/run", "/run")
"""Paths that exist on all nodes, which need no warning."""
EVERYWHERE_BELOW: Final = ("/proc/", "/sys/", "/dev/", "/run/", "/var/run/", "/lib/modules/")
_FILES: Final = frozenset(
    {
        *("/etc/group", "/etc/gshadow", "/etc/hostname", "/etc/hosts", "/etc/localtime"),
        *("/etc/machine-id", "/etc/mtab", "/etc/os-release", "/etc/passwd", "/etc/resolv.conf"),
        *("/etc/shadow", "/etc/subgid", "/etc/subuid", "/etc/sudoers", "/etc/timezone"),
    }
)
_ENDINGS: Final = frozenset(
    {
        *(".cfg", ".cnf", ".conf", ".crt", ".env", ".ini", ".json", ".key", ".pem", ".pid"),
        *(".sh", ".sock", ".sql", ".toml", ".txt", ".xml", ".yaml", ".yml"),
    }
)


def is_everywhere(path: str) -> bool:
    """Whether all nodes have the path."""
    return path in EVERYWHERE or f"{path}/".startswith(EVERYWHERE_BELOW)


def is_a_file(path: str) -> bool:
    """Whether the name of a path can only be that of a file or socket."""
    plain = normpath(path)
    _, dot, ending = plain.rpartition(".")  # also of names like `.env`
    return plain in _FILES or dot + ending.lower() in _ENDINGS
