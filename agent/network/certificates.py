"""Fetches the certificates of a node's proxy like secrets, and keeps them in memory only."""

import asyncio
import contextlib
import os
import re
from collections.abc import Iterable, Mapping
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Final

from agent.contents import Contents
from agent.network.base import ProxyFailure, RejectedCertificate
from agent.runtime.task_files import own_folder
from orb.contents import digest_of
from orb.ids import Millis
from orb.key_files import objection
from orb.logs import Logger
from orb.pem import Trust, is_elliptic, trust
from orb.routes import Route

if TYPE_CHECKING:
    from collections.abc import Callable

FOLDER_MODE: Final = 0o700
NO_MEMORY: Final = (
    "this machine has no folder in memory for its key (a tmpfs on /run or /dev/shm): set `memory` "
    "of its agent"
)
REJECTED: Final = (
    "HAProxy of this machine cannot load it, as with a signature or key that its OpenSSL finds too "
    "weak: get a new certificate"
)

_NAME: Final = re.compile(r"([0-9a-f]{64})\.pem")

KEEP_AGAIN_SECONDS: Final = 1.0
"""The wait before a failed write is retried; it doubles."""
KEEP_AGAIN_SECONDS_MAX: Final = 60.0
LOOK_SECONDS: Final = 5.0
"""How often the files are looked for: cleaners delete them, and systemd does at a user's logout."""

log = Logger("certificates")


class DiskCertificates:
    """Files named by the digest of their content, in a folder in memory."""

    def __init__(self, folder: Path | None, contents: Contents) -> None:
        self.changed: Callable[[], None] = lambda: None
        """Called when a certificate has arrived or has proved invalid."""
        self.bad: dict[str, str] = {}
        """The unusable certificates, with the reasons."""
        self._folder, self._contents = folder, contents
        self._here = frozenset[str]() if folder is None else frozenset(_found(folder))
        self._trust: dict[str, Trust] = {}
        self.not_elliptic = frozenset[str]()
        """The certificates whose key is not of ECDSA, but of RSA, for example."""
        for digest in sorted(self._here):
            self._note(digest, self._path(digest).read_bytes())
        self._wanted = frozenset[str]()
        self._suspect: tuple[str, int, int] | None = None
        """The digest, inode and time of the file that the proxy has rejected last."""
        self._fetches: dict[str, asyncio.Task[None]] = {}
        self._wake = asyncio.Event()

    @property
    def here(self) -> frozenset[str]:
        """The certificates that are ready for use."""
        return self._here

    def trusted_for(self, now: Millis) -> Mapping[str, tuple[str, ...]]:
        """The host names for which browsers may trust each certificate; none if it is valid for no
        name."""
        return {
            digest: known.names if now < known.until else ()
            for digest, known in self._trust.items()
            if digest in self._here
        }

    @property
    def folder(self) -> str:
        """The folder of the certificates."""
        return str(self._folder or "")

    def want(self, digests: frozenset[str]) -> None:
        """Set the wanted certificates; others stay until `sweep`."""
        if digests != self._wanted:
            self._wanted = digests
            self.bad = {digest: why for digest, why in self.bad.items() if digest in digests}
            if self._folder is None:
                self.bad = dict.fromkeys(sorted(digests), NO_MEMORY)
            self._wake.set()

    def drop_rejected(self, failure: ProxyFailure) -> None:
        """Stop using a certificate once the same file has caused two failures in a row, so that
        only its hosts lack it. A single one may be a lack of memory, or a file that was missing."""
        if not isinstance(failure, RejectedCertificate) or failure.digest not in self._here:
            return
        digest = failure.digest
        try:
            file = self._path(digest).stat()
        except OSError:
            return  # it is fetched again, like an empty one
        before, self._suspect = self._suspect, (digest, file.st_ino, file.st_mtime_ns)
        if file.st_size and before != self._suspect:
            self.changed()
        elif file.st_size:
            with contextlib.suppress(OSError):
                self._path(digest).unlink()
            self._here -= {digest}
            self._trust.pop(digest, None)
            self.not_elliptic -= {digest}
            self._refuse(digest, REJECTED)

    def sweep(self, shown: frozenset[str]) -> None:
        """Remove certificates that are neither used nor wanted, after the proxy has accepted its
        configuration."""
        self._suspect = None
        unused = self._here - shown - self._wanted
        for digest in sorted(unused):
            self._path(digest).unlink(missing_ok=True)
            self._trust.pop(digest, None)
        self._here -= unused
        self.not_elliptic -= unused

    async def run(self) -> None:
        """Fetch wanted certificates until cancelled."""
        self._fetches.clear()  # from a run that has failed
        async with asyncio.TaskGroup() as group:
            while True:
                for digest in list(self._fetches):
                    if digest not in self._wanted:
                        self._fetches.pop(digest).cancel()
                deleted = self._deleted()
                known = (self._here - deleted) | self.bad.keys() | self._fetches.keys()
                for digest in sorted(self._wanted - known):
                    self._fetches[digest] = group.create_task(self._fetch(digest))
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LOOK_SECONDS if self._here else None):
                        await self._wake.wait()
                self._wake.clear()

    def _deleted(self) -> frozenset[str]:
        """The certificates whose files are gone or empty; the proxy would refuse every
        configuration that names one. Wanted ones stay in use: the running proxy still has them."""
        try:
            with os.scandir(self.folder) as entries:
                there = [entry.name for entry in entries if _has_content(entry)]
        except FileNotFoundError:
            there = []
        except OSError:
            return frozenset()
        gone = self._here - {name.removesuffix(".pem") for name in there}
        if gone - self._wanted:
            self._here -= gone - self._wanted
            self.changed()
        return gone

    async def _fetch(self, digest: str) -> None:
        found = await self._contents.fetch((digest,))
        why = await self._kept(digest, found[digest])
        if why:
            self._refuse(digest, why)
        else:
            self._note(digest, found[digest])
            self._here |= {digest}
            self.bad.pop(digest, None)
            self._wake.set()
        self._fetches.pop(digest, None)
        self.changed()

    def _note(self, digest: str, content: bytes) -> None:
        self._trust[digest] = trust(content)
        if not is_elliptic(content):
            self.not_elliptic |= {digest}

    async def _kept(self, digest: str, content: bytes) -> str:
        """Write the certificate once there is room; return why it is unusable, empty if it is
        valid."""
        wait = KEEP_AGAIN_SECONDS
        while True:
            try:
                return await asyncio.to_thread(self._take, digest, content)
            except OSError as error:
                self._refuse(digest, f"it cannot be kept: {error}")
            await asyncio.sleep(wait)
            wait = min(KEEP_AGAIN_SECONDS_MAX, 2 * wait)

    def _refuse(self, digest: str, why: str) -> None:
        if self.bad.get(digest) != why:
            log.warning("a certificate cannot be used", digest=digest[:12], why=why)
            self.bad[digest] = why
            self.changed()

    def _take(self, digest: str, content: bytes) -> str:
        """Write the certificate if it is valid, else return the reason. Raises OSError."""
        path = self._path(digest)
        partial = path.with_suffix(".partial")
        with contextlib.suppress(OSError):  # secrets need these modes above; certificates do not
            own_folder(path.parent)
        path.parent.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
        partial.unlink(missing_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
        try:
            with os.fdopen(os.open(partial, flags, 0o600), "wb") as file:
                file.write(content)
            why = objection(partial)
            if not why:
                partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)
        return why

    def _path(self, digest: str) -> Path:
        return (self._folder or Path()) / f"{digest}.pem"


def certificates_of(routes: Iterable[Route]) -> frozenset[str]:
    """The certificates that ingress rules name."""
    rules = chain.from_iterable(route.rules for route in routes)
    return frozenset(rule.certificate for rule in rules if rule.certificate)


def _has_content(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.stat().st_size > 0
    except FileNotFoundError:  # a partial file has just been renamed
        return False


def _found(folder: Path) -> list[str]:
    """Certificates that an earlier agent has fetched, if their content still matches the digest."""
    if not folder.is_dir():
        return []
    named = ((path, _NAME.fullmatch(path.name)) for path in sorted(folder.iterdir()))
    return [
        match.group(1)
        for path, match in named
        if match is not None and digest_of(path.read_bytes()) == match.group(1)
    ]
