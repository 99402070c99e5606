"""Gives configs and secrets to their users if the engine has `userns-remap`.

The users of a container then have other IDs on the machine. A file with the IDs of the manifest
belongs to nobody there, so not even root could read one with the mode 0400.
"""

import os
import re
from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Any

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.task_files import Places
from orb.work import Assignment


async def remap_owners(engine: Engine, assignment: Assignment, places: Places | None) -> None:
    """Change the owners of a task's files to those that its container sees as the wanted ones.
    Can be repeated. Raises RuntimeFailure."""
    container = assignment.spec.container
    files = places.files(assignment.task, container.files) if places else ()
    if not files or container.security.userns_mode == "host" or os.geteuid() != 0:
        return
    root = _remapped_root(await engine.read((await engine.connect()).info))
    if root is None:
        return
    for grant, path in files:
        try:
            os.chown(path, root[0] + grant.uid, root[1] + grant.gid, follow_symlinks=False)
        except (OSError, OverflowError) as error:
            raise RuntimeFailure(f"cannot give {grant.name} to its user: {error}") from error


def _remapped_root(info: Mapping[str, Any]) -> tuple[int, int] | None:
    """The user and group that root of a container has on the machine; None: they are the same.
    The engine tells them only in the name of its data folder."""
    if "name=userns" not in (info.get("SecurityOptions") or ()):
        return None
    found = re.fullmatch(r"(\d+)\.(\d+)", PurePosixPath(info["DockerRootDir"]).name)
    return (int(found[1]), int(found[2])) if found else None
