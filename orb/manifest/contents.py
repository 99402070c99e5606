"""Reads the contents of `configs` and `secrets`, and determines which services use them.

Files with passwords or private keys are recognised by their names and contents.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from orb.contents import (
    CONTENT_BYTES_MAX,
    CONTENTS_BYTES_MAX,
    ConfigSpec,
    FileKind,
    SecretSpec,
    digest_of,
)
from orb.manifest.diagnostics import Place, Problems, did_you_mean, excerpt
from orb.manifest.files import Files
from orb.manifest.nodes import Entry

CARRIED_NAME: Final = "file"
"""The name of an attached file whose own name has no letter or digit."""
_TOO_LARGE: Final = "Put large files into the image or a volume."
_NOT_A_NAME: Final = re.compile(r"[^A-Za-z0-9_.-]+")

Key = tuple[FileKind, str]
"""The kind and name of a config or secret."""

_EXAMPLE: Final = r"(?!.*[.](example|sample|template|dist)$)"
"""Examples are not secret: `.env.example`."""
_NAMES: Final = re.compile(
    _EXAMPLE
    + r"""(
        [.]env([.].*)? | .*[.]env                         # variables of an environment
        | .*[.](key|p12|pfx|jks|keystore|kdbx|ppk)        # private keys, and stores of them
        | id_(rsa|dsa|ecdsa|ed25519)(_sk)?
        | [.](htpasswd|pgpass|netrc|npmrc|pypirc|git-credentials|my[.]cnf|vault[-_]pass.*)
        | htpasswd
        | (.*[^a-z])?(secrets?|passwords?|passwd|credentials?|tokens?)([^a-z].*)?
    )""",
    re.VERBOSE | re.IGNORECASE,
)
_PRIVATE_KEY: Final = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY( BLOCK)?-----")


@dataclass(frozen=True, slots=True)
class Source:
    """The source of a content: a file, a variable, or (neither) the manifest itself."""

    path: str = ""
    variable: str = ""


@dataclass(frozen=True, slots=True)
class Declared:
    """A config or secret as declared, before its content is read."""

    place: Place
    entries: Mapping[str, Entry]
    external: bool = False
    outside_name: str = ""
    refused: bool = False
    """An error about its missing content was already reported."""


@dataclass(slots=True)
class Given:
    """The configs and secrets of a run: all declared ones, and the contents of those in use."""

    problems: Problems
    files: Files
    declared: dict[Key, Declared] = field(default_factory=dict)
    digests: dict[Key, str] = field(default_factory=dict)
    """For those that a service uses; empty for external ones and refused ones."""
    sources: dict[Key, Source] = field(default_factory=dict)
    contents: dict[str, bytes] = field(default_factory=dict)
    """By their digests."""
    secret_paths: set[str] = field(default_factory=set)
    """The files of all declared secrets, also of those that no service uses."""
    secret_variables: set[str] = field(default_factory=set)
    """Likewise their variables."""
    run_by_all: set[str] = field(default_factory=set)
    """The digests of files that every user of this machine may execute."""
    not_sent: set[str] = field(default_factory=set)
    """Bound paths next to the manifest that stay paths of the nodes."""

    def use(self, key: Key, place: Place) -> str | None:
        """The digest of the content that a service uses at *place*; None, with an error, if it is
        missing."""
        kind, name = key
        if key not in self.declared:
            known = [each for each_kind, each in self.declared if each_kind is kind]
            remedy = did_you_mean(name, known) or f"Declare it at the top level: `{kind.word}s`."
            self.problems.error(place, f"the {kind.word} {excerpt(name)} is not declared", remedy)
            return None
        return self.digests.get(key, "")

    def add(self, key: Key, content: bytes, source: Source, place: Place) -> str:
        """Add a content; one that is too large is an error at *place*."""
        kind, name = key
        digest = digest_of(content)
        what = f"the {kind.word} {excerpt(name)}"
        if len(content) > CONTENT_BYTES_MAX:
            message = f"{what} has more than {CONTENT_BYTES_MAX} bytes"
            self.problems.error(place, message, _TOO_LARGE)
        else:
            kept = sum(map(len, self.contents.values()))
            if digest not in self.contents and kept + len(content) > CONTENTS_BYTES_MAX:
                message = f"with {what} there are more than {CONTENTS_BYTES_MAX} bytes of them"
                self.problems.error(place, message, _TOO_LARGE)
            else:
                self.contents[digest] = content
        self.digests[key] = digest
        self.sources[key] = source
        return digest

    @property
    def attached(self) -> frozenset[Key]:
        """The files that come from read-only binds: the manifest does not name them."""
        return frozenset(self.digests.keys() - self.declared.keys())

    @property
    def room(self) -> int:
        """The number of bytes that may still be added."""
        return CONTENTS_BYTES_MAX - sum(map(len, self.contents.values()))

    def carry(
        self, path: Path, content: bytes, place: Place, kind: FileKind = FileKind.CONFIG
    ) -> tuple[str, str]:
        """Add a file as a new config or secret; return its name and digest."""
        base = carried_name(path)
        digest, number = digest_of(content), 1
        key = (kind, base)
        while key in self.declared or self.digests.get(key, digest) != digest:
            number += 1
            key = (kind, f"{base}-{number}")
        self.add(key, content, Source(path=str(path)), place)
        return key[1], digest

    def configs(self) -> tuple[ConfigSpec, ...]:
        """The used configs, by name."""
        found = sorted((n, d) for (kind, n), d in self.digests.items() if kind is FileKind.CONFIG)
        return tuple(ConfigSpec(name=name, digest=digest) for name, digest in found)

    def secrets(self) -> tuple[SecretSpec, ...]:
        """The used secrets, by name."""
        found = sorted((n, d) for (kind, n), d in self.digests.items() if kind is FileKind.SECRET)
        specs = []
        for name, digest in found:
            declared = self.declared.get((FileKind.SECRET, name))
            if declared is None:  # added from a read-only folder
                specs.append(SecretSpec(name=name, digest=digest))
                continue
            outside = "" if declared.outside_name == name else declared.outside_name
            specs.append(
                SecretSpec(
                    name=name, digest=digest, external=declared.external, outside_name=outside
                )
            )
        return tuple(specs)


def carried_name(path: Path) -> str:
    """The name of the config or secret that sends this file; a number follows if that is taken."""
    return _NOT_A_NAME.sub("_", path.name).strip(".")[:60] or CARRIED_NAME


def is_placeholder(name: str) -> bool:
    """Whether a folder with only such files, as `.gitkeep`, counts as empty."""
    return name.startswith(".") and not is_secret_name(name)


def is_secret_name(name: str) -> bool:
    """Whether files of this name usually contain secrets: `.env`, `server.key`, `id_rsa`."""
    return _NAMES.fullmatch(name) is not None


def is_secret(name: str, content: bytes) -> bool:
    """Whether a file must be treated as a secret."""
    return is_secret_name(name) or _PRIVATE_KEY.search(content) is not None
