"""Gives a lasting host name to containers that keep data.

The engine's default is the ID of the container. Compose starts the same container again after a
crash or a reboot, but each task has a new one. Many programs write the name into their data:
RabbitMQ would start empty, and MongoDB would not find itself in its replica set.

Other containers keep the default. Two tasks of their replica may run at the same time, and job
queues and lock files tell them apart by this name.
"""

import re
from collections.abc import Iterable
from typing import Final

from agent.runtime.names import lasting_name
from orb.data_folders import database_folders, has_database, writes_mnesia
from orb.spec import MountKind, TaskSpec
from orb.trust import reaches_engine
from orb.work import Assignment

_OWN_NETWORK: Final = frozenset({"", "bridge", "default", "none"})
"""The network modes in which a container does not get the host name of another or of its node."""
_ENGINE_BY_TCP: Final = re.compile(r"\bDOCKER_HOST=.|(tcp|https?)://[\w.-]+:237[56]\b")


def host_name(assignment: Assignment, networks: Iterable[str]) -> str:
    """That of a task on the *networks* of these names; empty: the engine chooses. Its anonymous
    volumes with data must have their names."""
    container = assignment.spec.container
    has_own = container.networking.mode in _OWN_NETWORK and "host" not in networks
    if container.hostname or container.security.uts or not has_own:
        return container.hostname
    if _keeps_data(assignment.spec) and not _uses_engine(assignment.spec):
        return lasting_name(assignment.replica)
    return ""


def _keeps_data(task: TaskSpec) -> bool:
    """Whether it writes to a volume or to the bound folder of a database. Tasks of a replica may
    share other folders."""
    written = (mount for mount in task.container.mounts if not mount.read_only)
    has_volume = any(mount.kind is MountKind.VOLUME for mount in written)
    return has_volume or bool(database_folders(task)) or writes_mnesia(task)


def _uses_engine(task: TaskSpec) -> bool:
    """Such programs ask the engine about their own container, with the host name as its ID. A
    database has the engine's address only from an `env_file` that all services share."""
    container = task.container
    paths = (mount.source for mount in container.mounts if mount.kind is MountKind.BIND)
    if any(reaches_engine(path.removeprefix("/var")) for path in paths):
        return True
    variables = (f"{name}={value}" for name, value in container.environment.items())
    settings = (*variables, *(container.entrypoint or ()), *(container.command or ()))
    return any(map(_ENGINE_BY_TCP.search, settings)) and not _is_database(task)


def _is_database(task: TaskSpec) -> bool:
    written = (mount for mount in task.container.mounts if not mount.read_only)
    return writes_mnesia(task) or any(has_database(task, m.source, m.target) for m in written)
