"""Finds the volumes with data that others have created on this node, as `docker compose up` does.

A service that names such a volume must start here: any other node would create it empty.
"""

import os
import re
from collections.abc import Iterable
from typing import Final

from agent.runtime.containers.body import LABEL_OWNER
from agent.runtime.containers.volume_places import Volume, is_stored_by_engine

_OF_PROJECTS: Final = frozenset({"com.docker.compose.volume", "com.docker.stack.namespace"})
"""The labels of the volumes that Compose and Swarm create for a container."""
_ANONYMOUS: Final = re.compile(r"[0-9a-f]{64}")


def with_data(listed: Iterable[Volume]) -> tuple[str, ...]:
    """Their names, those of projects first. Those of plugins and with options are left out: their
    data may be on all nodes, or on a disk that does not answer."""
    found = [one for one in listed if _is_outside(one) and _has_files(one)]
    found.sort(key=lambda one: (not _is_of_project(one), one["Name"]))
    return tuple(one["Name"] for one in found)


def _is_outside(volume: Volume) -> bool:
    is_plain = volume.get("Driver") == "local" and is_stored_by_engine(volume)
    is_named = not _ANONYMOUS.fullmatch(volume["Name"])
    return is_plain and is_named and LABEL_OWNER not in (volume.get("Labels") or {})


def _is_of_project(volume: Volume) -> bool:
    return not _OF_PROJECTS.isdisjoint(volume.get("Labels") or ())


def _has_files(volume: Volume) -> bool:
    try:
        with os.scandir(volume["Mountpoint"]) as entries:
            return any(entries)
    except OSError:  # the agent may not read the engine's folders
        return _is_of_project(volume)
