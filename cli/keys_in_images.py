"""Keeps the keys that `orbctl init` has made out of images: they give control of the cluster."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from posixpath import normpath, realpath
from typing import Final

from cli.build_context_search import find
from cli.contexts import all_contexts
from cli.image_exclusions import IGNORE_FILE, exclude_file
from orb.certificate_files import is_of_init

_KINDS: Final = ("servers", "nodes", "users")


def exclude_keys(context: Path, dockerfile: str = "") -> None:
    """Add the keys in the folder *context* to its ignore files, except for one that an
    exception there names: an image for a pipeline may need one. Raises Failed."""
    root = context.resolve()
    wanted: list[str] = []
    with suppress(OSError):
        lines = (root / IGNORE_FILE).read_bytes().decode(errors="replace").splitlines()
        wanted = [normpath(line[1:].strip()).strip("/") for line in lines if line.startswith("!")]
    for pattern in dict.fromkeys(_keys_in(root)):
        keys = [pattern]
        if pattern.parent.name == "*":
            keys = sorted(pattern.parent.parent.glob("*/key.pem"))
        others = [one for one in keys if one.relative_to(root).as_posix() not in wanted]
        for one in [pattern] if others == keys else others:
            exclude_file(root, dockerfile, one.relative_to(root), "the keys of your cluster")


def _keys_in(root: Path) -> Iterator[Path]:
    """Patterns for those that a search finds, and those beside the certificate of a context."""
    named = (os.environ.get("ORB_CERTS"), *(each.certificates for each in all_contexts()))
    used = (Path(realpath(one)) for one in named if one)
    inside = [one for one in used if one.is_relative_to(root)]
    folders = [root, *(one.parent.parent for one in inside if one.parent.name == "users")]
    folders += (one.parent for one in find(root, lambda name: name in _KINDS))
    for folder in (one for one in dict.fromkeys(folders) if one.is_relative_to(root)):
        with suppress(OSError):
            if is_of_init(folder):
                names = ("ca/ca-key.pem", *(f"{kind}/*/key.pem" for kind in _KINDS))
                yield from (folder / name for name in names if any(folder.glob(name)))
    keys = (one / "key.pem" for one in inside)
    yield from filter(os.path.lexists, keys)
