"""Recognizes databases that pass their own health check before their first start is over."""

import re
from typing import Final

from agent.runtime.base import Running
from orb.data_folders import database_mounts
from orb.spec import TaskSpec
from orb.work import first_tcp_port

PORTS: Final = frozenset({3306, 5432, 27017})
"""Of MySQL, PostgreSQL and MongoDB. Their images first run scripts on a private server."""
_VARIABLES: Final = frozenset({"MYSQL_TCP_PORT", "PGPORT"})
_OPTION: Final = re.compile(r"(^|\s)(-[pP] ?\d|--port\b|port=)")


def awaited_port(spec: TaskSpec, seen: Running) -> int | None:
    """The port of the image that such a database opens last, also if a script of the manifest
    starts it. None for other tasks, and if the manifest names a port."""
    container = spec.container
    if first_tcp_port(spec.ports) is not None or not database_mounts(spec):
        return None
    if _OPTION.search(" ".join(container.command or ())) or _VARIABLES & {*container.environment}:
        return None
    exposed = {seen.image_port, *(one.container for one in seen.ports if one.protocol == "tcp")}
    return min(PORTS & exposed, default=None)
