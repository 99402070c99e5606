"""Tells operators of containers that `docker pause` has stopped.

Their tasks stay ready. A pause is often part of a backup, and the servers may end a task that is
not ready, as by a rollback.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.tasks import read_replica


def pauses_of(containers: Iterable[Mapping[str, Any]]) -> str:
    """A message about the paused ones of the listed *containers*; empty if there are none."""
    paused = [
        (replica, one["Id"])
        for one in containers
        if one["State"] == "paused"
        and (replica := read_replica(one["Labels"].get(LABEL_REPLICA, "")))
    ]
    if not paused:
        return ""
    first, identity = min(paused)
    others = f", like {len(paused) - 1} more" if paused[1:] else ""
    return (
        f"the container of {first.app}.{first.name} is paused and answers nothing{others}: "
        f"`docker unpause {identity[:12]}` continues it"
    )
