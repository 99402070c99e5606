"""Configs and secrets: files of an app, identified everywhere by the digest of their content.
Specs, events and diffs contain digests only; ADR 10 says where contents are stored."""

import hashlib
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

CONTENT_BYTES_MAX: Final = 500 * 1024
"""The largest config or secret."""
CONTENTS_BYTES_MAX: Final = 2 * 1024 * 1024
"""The total size of an app's configs and secrets: a release must fit into one log entry."""
GRANT_MODE: Final = 0o444
"""The default permissions of a file."""
EXECUTABLE: Final = 0o111
"""The permissions that a file keeps from the machine that applies it."""
OWNER_WRITES: Final = 0o200
"""The permission that a content from a file has too. Its mount is read-only, but `cp` passes the
permissions on, and programs such as Redis Sentinel must change their copy."""
FOLDER_OPTIONS: Final = "ro,mode=755"
"""Options of the tmpfs for a folder whose files are sent with the app: it hides the files that the
image has there, as the bind would."""
MODE_MAX: Final = 0o7777
ID_MAX: Final = 2**32 - 2
"""The largest user or group ID."""


class FileKind(IntEnum):
    """The kinds of files."""

    CONFIG = 1
    SECRET = 2
    """It is never displayed, and nodes keep it in memory only."""

    @property
    def word(self) -> str:
        """`config` or `secret`."""
        return self.name.lower()


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigSpec:
    """A config of an app."""

    name: str
    digest: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretSpec:
    """A secret of an app."""

    name: str
    digest: str = ""
    """For an external secret, the servers fill in the digest of the content that is stored at that
    moment."""
    external: bool = False
    """It is stored in the environment: `orbctl secret set`."""
    outside_name: str = ""
    """The name of an external secret in the environment; empty: the same as here."""

    @property
    def stored_name(self) -> str:
        """The name of an external secret in the environment."""
        return self.outside_name or self.name


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """A config or secret in the containers of a service: a file at *target*."""

    kind: FileKind
    name: str
    """The name of the config or secret in the app."""
    digest: str
    target: str
    """The absolute path in the container."""
    uid: int = 0
    gid: int = 0
    mode: int = GRANT_MODE


def memory_folders(user: int) -> tuple[str, ...]:
    """The folders in memory where the agent of a user (by ID) may keep secrets, best first."""
    if user == 0:
        return ("/run/orb", "/dev/shm/orb")  # noqa: S108 - the agent checks who can write there
    return (f"/run/user/{user}/orb", f"/dev/shm/orb-{user}")  # noqa: S108 - as above


def digest_of(content: bytes) -> str:
    """The digest that identifies a content: its SHA-256, in hexadecimal."""
    return hashlib.sha256(content).hexdigest()


def ends_with_a_line_break(secret: bytes) -> bool:
    """Whether it is a single line with a line break, as `echo` and editors write it: passwords
    seldom contain one, while keys and certificates have many lines."""
    return secret.endswith(b"\n") and secret.count(b"\n") == 1 and len(secret.strip()) > 0
