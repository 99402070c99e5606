"""Keeps the certificate and key of the last session for the next agent. A server whose clock is
behind refuses a renewed certificate for a while, and its files have replaced the former ones.

The folder is in memory, so the key reaches no disk, and no backup brings an older one back.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from agent.runtime.task_files import own_folder

FILE: Final = "pair.pem"
_BETWEEN: Final = b"\nThe certificate of the last session:\n"


class Pair(NamedTuple):
    """The content of two files. They stay apart, because each may have further blocks."""

    key: bytes
    certificate: bytes


class LastCertificate:
    """A file in *folder*; without a folder nothing is kept."""

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder

    def load(self) -> Pair | None:
        """The key and the certificate, if there are any."""
        if self._folder is not None:
            with suppress(OSError):
                own_folder(self._folder)
                key, _, certificate = (self._folder / FILE).read_bytes().partition(_BETWEEN)
                return Pair(key, certificate) if certificate else None
        return None

    def keep(self, pair: Pair) -> None:
        """Replace them. If that fails, none remain: the former may be of a forgotten node."""
        if self._folder is not None:
            with suppress(OSError):
                own_folder(self._folder)
                path, partial = self._folder / FILE, self._folder / f"{FILE}.partial"
                path.unlink(missing_ok=True)
                partial.touch(mode=0o600)
                partial.write_bytes(_BETWEEN.join(pair))
                partial.replace(path)
