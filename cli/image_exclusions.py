"""Adds local clusters and other secret files to the ignore files of a build.

The folder of a cluster contains private keys, and changes all the time, so `COPY . .` would never
use the builder's cache.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path, PurePath
from posixpath import normpath, realpath
from typing import Final

from cli.contexts import all_contexts
from cli.devplan import DEFAULT_DIRECTORY, holds_local_cluster
from cli.queries import Failed
from cli.screen import note

IGNORE_FILE: Final = ".dockerignore"
_KEYS: Final = "the keys of the local cluster"
_LINKS_MAX: Final = 40
"""Links in a row that Linux follows."""
_SPECIAL: Final = re.compile(r"[][\\^(){}|+#!]|^\s|\s$")
"""Characters that some builders strip or give a meaning in a pattern, besides `*` and `?`."""


def exclude_clusters(context: Path, dockerfile: str = "") -> None:
    """Add the local clusters in the folder *context* to its `.dockerignore`, and to that of
    *dockerfile*, which BuildKit reads instead. Raises Failed."""
    root = context.resolve()
    for cluster in sorted(set(_clusters_in(root))):
        keys = []
        with suppress(PermissionError):  # then the builder cannot read them either
            keys = [each.relative_to(root) for each in (cluster / "certs").rglob("*.pem")]
        main, *own = _ignore_files(root, dockerfile)
        for file in (main, *filter(Path.is_file, own)):
            _exclude(root, cluster.relative_to(root), keys, file, _KEYS)


def exclude_file(root: Path, dockerfile: str, path: PurePath, what: str) -> None:
    """The same for a file below the resolved *root*, which contains *what*. Its folder may be `*`.
    Raises Failed."""
    found = (root / path).parent.parent.glob(f"*/{path.name}") if path.parent.name == "*" else ()
    keys = [path, *(one.relative_to(root) for one in found)]
    main, *own = _ignore_files(root, dockerfile)
    for file in (main, *filter(Path.is_file, own)):
        _exclude(root, path, keys, file, what)


def check_links(context: Path, dockerfile: str | None = "") -> None:
    """Raise Failed if BuildKit would not read what `exclude_clusters` has written. *dockerfile* is
    None if its ignore file does not apply."""
    root = context.resolve()
    if not any(_clusters_in(root)):
        return
    files = _ignore_files(root, dockerfile)
    file = next((each for each in reversed(files) if _for_buildkit(each)[0].is_file()), files[0])
    target, names = _for_buildkit(file)
    if target not in {each.resolve() for each in files if each.is_file()}:
        fault = f"ignores {file}, because the link is absolute or leaves its folder"
    elif any(map(_SPECIAL.search, names)):  # it takes them for patterns
        fault = f"may ignore {file}, because the link has special characters"
    else:
        return
    raise Failed(
        f"BuildKit {fault}: `COPY .` would put the keys of the local cluster into the image",
        remedy="replace the link with a copy of the file",
    )


def _ignore_files(root: Path, dockerfile: str | None) -> list[Path]:
    own = root / f"{dockerfile or 'Dockerfile'}{IGNORE_FILE}"
    return [root / IGNORE_FILE, *([] if dockerfile is None else [own])]


def _for_buildkit(file: Path) -> tuple[Path, list[str]]:
    """Where links lead for BuildKit, which takes the folder of *file* for `/`, and the names in
    these links."""
    at = top = Path(realpath(file.parent))
    left, links = [file.name], 0
    names: list[str] = []
    while left and links <= _LINKS_MAX:
        part = left.pop(0)
        if part.startswith("/"):
            at = top
        elif part == "..":
            at = top if at == top else at.parent
        elif (at / part).is_symlink():
            parts = (at / part).readlink().parts
            names += parts
            left, links = [*parts, *left], links + 1
        else:
            at /= part
    return at, names


def _clusters_in(root: Path) -> Iterator[Path]:
    # `resolve` fails at a loop of links.
    known = (Path(realpath(each.certificates)).parents for each in all_contexts())
    folders = [root / DEFAULT_DIRECTORY, *(above[2] for above in known if len(above) > 2)]
    for folder in folders:
        if folder != root and folder.is_relative_to(root) and holds_local_cluster(folder):
            yield folder


def _exclude(
    root: Path, cluster: PurePath, keys: Collection[PurePath], file: Path, what: str
) -> None:
    path = cluster.as_posix()
    try:
        text = file.read_bytes().decode(errors="replace") if file.exists() else ""
        if not (path := _missing_line(cluster, keys, text.split("\n"))):
            return
        if cluster not in keys:
            _check_alone(root, cluster)
        with file.open("a", encoding="utf-8") as output:
            output.write("\n" * (text[-1:] not in {"", "\n"}) + f"{path}\n")
    except OSError as error:
        raise Failed(
            f"{file} cannot be changed: {error.strerror}",
            remedy=f"add the line {path}: images must not contain {what}",
        ) from None
    note(f"{file}: added {path}, so that images do not contain {what}")


def _check_alone(root: Path, cluster: PurePath) -> None:
    """Raise Failed if the pattern for the cluster would also keep other files out of images."""
    pattern = re.sub(r"\*+", "*", _SPECIAL.sub("?", cluster.as_posix()))
    if others := sorted(each for each in root.glob(pattern) if each != root / cluster):
        raise Failed(
            f"the keys of the local cluster in {root / cluster} cannot be kept out of images: "
            f"the pattern {pattern} in {IGNORE_FILE} would also exclude {others[0]}",
            remedy="start the cluster with a `--dir` that is outside the project, or whose path "
            "has no special characters",
        )


def _missing_line(cluster: PurePath, keys: Collection[PurePath], lines: Iterable[str]) -> str:
    """The line to add; none if one surely excludes the cluster or a folder above it, and no later
    one may bring back a key. For Docker, `*` matches no slash.

    Within a folder that was excluded before, newer builders ignore another line for that
    folder: only one for its content takes back an exception. A pattern with special characters
    counts as the worst case.
    """
    folders = [each.as_posix() for each in (cluster, *cluster.parents) if each.name]
    to_keys = {each.as_posix() for key in keys for each in (key, *key.parents) if each.name}
    whole = _SPECIAL.sub("?", cluster.as_posix())
    content = whole if cluster in keys else f"{whole}/**"  # a file has none below it
    is_excluded = has_exception = False
    for line in map(str.strip, lines):
        pattern = normpath(line.removeprefix("!").lstrip()).strip("/").removesuffix("/**")
        is_plain = not _SPECIAL.search(pattern)
        if line.startswith("!"):
            loose = pattern.replace("**/", "*") if is_plain else "*"
            if any(fnmatchcase(path, loose) for path in to_keys):
                is_excluded, has_exception = False, True
        elif has_exception:
            is_excluded |= line == content
        elif is_plain and not line.startswith("#"):
            is_anywhere, pattern = pattern.startswith("**/"), pattern.removeprefix("**/")
            if is_anywhere and "/" not in pattern:
                is_excluded |= any(fnmatchcase(part, pattern) for part in cluster.parts)
            alike = (folder for folder in folders if folder.count("/") == pattern.count("/"))
            is_excluded |= any(fnmatchcase(folder, pattern) for folder in alike)
    if is_excluded:
        return ""
    return content if has_exception else whole
