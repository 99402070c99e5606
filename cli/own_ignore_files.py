"""Keeps Docker's old builder from copying what only the ignore file of a Dockerfile excludes."""

import os
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from posixpath import normpath

from cli.formatting import plain
from cli.image_exclusions import IGNORE_FILE
from cli.screen import note
from orb.errors import InvalidInput
from orb.manifest.build_spec import BuildSpec


def check_own_ignore_file(build: BuildSpec) -> None:
    """Only BuildKit reads `Dockerfile.dockerignore`. Raises InvalidInput if it excludes more than
    `.dockerignore`; only warns if the user has asked for the old builder."""
    if build.dockerfile_inline or not build.context.startswith("/"):
        return
    main = Path(build.context, IGNORE_FILE)
    own = Path(build.context, f"{build.dockerfile or 'Dockerfile'}{IGNORE_FILE}")
    if not (lacking := _only_excluded_by(_lines(own), _lines(main))):
        return
    problem = (
        f"{build.place}: {own} needs BuildKit, and this machine has no `docker buildx`: "
        f"the image can get what it excludes, such as `{plain(lacking[0])}`"
    )
    if os.environ.get("DOCKER_BUILDKIT") == "0":
        note(f"warning: {problem}")
        return
    raise InvalidInput(
        problem,
        remedy=f"install Docker's buildx plugin, or copy its lines to {main}; with "
        "DOCKER_BUILDKIT=0, it is built anyway",
    )


def _only_excluded_by(own: Sequence[str], main: Sequence[str]) -> list[str]:
    """The patterns of either file that *own* excludes, but *main* does not."""
    patterns = [line.removeprefix("!") for line in (*own, *main)]
    named = (*patterns, *(one.removeprefix("**/") for one in patterns))
    return [one for one in named if _excludes(own, one) and not _excludes(main, one)]


def _excludes(lines: Sequence[str], path: str) -> bool:
    """The last line decides that matches the path or a folder above it."""
    places = (PurePosixPath(path), *PurePosixPath(path).parents[:-1])
    for line in reversed(lines):
        pattern = line.removeprefix("!")
        if any(pattern == str(one) or one.full_match(pattern) for one in places):
            return pattern == line
    return False


def _lines(file: Path) -> list[str]:
    """The patterns as Docker reads them. The builder reports a file that cannot be read."""
    try:
        text = file.read_bytes().decode("utf-8-sig", errors="replace") if file.is_file() else ""
    except OSError:
        return []
    lines = (line.strip() for line in text.splitlines() if not line.startswith("#"))
    signed = (("!" * line.startswith("!"), line.removeprefix("!").strip()) for line in lines)
    return [sign + normpath(path).lstrip("/") for sign, path in signed if path.strip("/")]
