"""Tells operators of two servers of PostgreSQL that run in one folder.

`postgres_folders.py` cannot foresee what every start script does. Neither server is ended here: the
second one writes a checkpoint within a fraction of a second, and after a kill the database may not
start again. While they run, a dump of each can still save its rows.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.postgres_twins import server_processes
from orb.logs import Logger
from orb.lookups import Lookups

LOOK_SECONDS_MIN: Final = 5.0
"""The minimum time between two looks at all processes."""
WAIT_SECONDS_MAX: Final = 0.2
"""How long a listing waits for a look, which a file server may hold up. It then goes on alone."""

log = Logger("docker")


class PostgresConflicts:
    """Finds tasks whose server shares its folder with that of another container."""

    def __init__(self) -> None:
        self._looks: Lookups[None] = Lookups()
        self._next_look = 0.0
        self._sharing: list[set[str]] = []
        self.trouble = ""

    async def check(self, containers: Iterable[Mapping[str, Any]]) -> None:
        """Update `trouble` for the listed containers of the tasks."""
        names = {
            one["Id"]: one["Labels"].get(LABEL_REPLICA, "")
            for one in containers
            if any(mount.get("RW") for mount in one.get("Mounts") or ())
        }
        now = asyncio.get_running_loop().time()
        if names and now >= self._next_look:
            self._next_look = now + LOOK_SECONDS_MIN
            with contextlib.suppress(OSError):  # also the timeout
                async with asyncio.timeout(WAIT_SECONDS_MAX):
                    await self._looks.result("servers", self._look)
        ours = (group for group in self._sharing if not group.isdisjoint(names))
        trouble = "; also, ".join(sorted(_message(group, names) for group in ours))
        if trouble and trouble != self.trouble:
            log.error("the data of a database is in danger", why=trouble)
        self.trouble = trouble

    def _look(self) -> None:
        """Compare inodes: they are the same whatever mount or link leads to a folder."""
        found: dict[tuple[int, int], set[str]] = {}
        servers = server_processes(Path("/proc"))
        for (container, _), process in servers.items() if len(servers) > 1 else ():
            with contextlib.suppress(OSError):
                with contextlib.suppress(PermissionError):  # NFS may keep root out
                    (process / "cwd/PG_VERSION").stat()  # a script may have the server's name
                folder = (process / "cwd").stat()
                found.setdefault((folder.st_dev, folder.st_ino), set()).add(container)
        self._sharing = [group for group in found.values() if len(group) > 1]


def _message(group: set[str], names: Mapping[str, str]) -> str:
    who = " and ".join(sorted(names.get(one) or f"the container {one[:12]}" for one in group))
    return (
        f"{who} run PostgreSQL in the same folder, which damages its data: stop their clients, "
        "run `pg_dumpall` in each before you stop any of them, then restore into an empty folder"
    )
