"""Keeps Docker's old builder from copying what only the ignore file of a Dockerfile excludes."""

import os
from pathlib import Path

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
    known = _exclusions(main)
    if not (lacking := [one for one in _exclusions(own) if one not in known]):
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


def _exclusions(file: Path) -> list[str]:
    """The patterns that exclude something. The builder reports a file that cannot be read."""
    try:
        text = file.read_bytes().decode("utf-8-sig", errors="replace") if file.is_file() else ""
    except OSError:
        return []
    lines = (line.strip() for line in text.splitlines() if not line.startswith("#"))
    return [line.strip("/") for line in lines if line and not line.startswith("!")]
