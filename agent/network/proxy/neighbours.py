"""Leaves a port to another program of this machine while that restarts.

A web server of the machine may have port 80, which services then use on other nodes only. It is
often stopped for a moment, for example to renew its certificate. It could not start again if the
proxy took the port meanwhile. So it is with a DNS server and UDP port 53, and with a service in the
node's network. After a reboot the proxy may start first, so these ports are kept in a file.
"""

import json
import os
import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from agent.network.addresses import Holder
from agent.network.layout import HTTP_PORT, HTTPS_PORT, Place
from agent.network.proxy.process import GOOD_FILE
from agent.network.route_table import Table
from orb.clock import Clock
from orb.ids import ServiceKey, TaskId

LEAVE_SECONDS: Final = 60.0
"""How long a port that another program has left is not used."""
_OF_TASKS: Final = re.compile("[0-9a-f]{64}|orb(?!-server[.]service)|docker")
"""Control groups of containers, of the agent's processes, and of the engine."""
_CONTAINER: Final = re.compile("[0-9a-f]{64}")


class _Use(NamedTuple):
    at: float
    """When the place was last in use."""
    why: str
    service: ServiceKey | None
    """None: a program of the machine has the place."""


class Neighbours:
    """The places that other programs of this machine have, or had a moment ago."""

    def __init__(
        self,
        clock: Clock,
        proc: Path = Path("/proc"),
        *,
        file: Path | None = None,
        table: Callable[[], Table | None] = Table,
        task_of: Callable[[str], TaskId | None] = lambda _: None,
    ) -> None:
        """*table* returns the known services, and *task_of* the task of a container."""
        self._clock = clock
        self._proc = proc
        self._file, self._table, self._task_of = file, table, task_of
        self._had: dict[Place, _Use] | None = None
        """None: the file is not read yet."""
        self._saved = frozenset[Place]()

    def with_absent(
        self,
        refused: Mapping[Place, str],
        wanted: Collection[Place],
        holders: Mapping[Place, Holder],
    ) -> Mapping[Place, str]:
        """The *refused* places with the reasons, and those *wanted* ones that are to be left.
        *holders* are the programs that have the places."""
        now = self._clock.monotonic()
        had = self._load(now) if self._had is None else self._had
        for place, why in refused.items():
            holder = holders.get(place)
            if place in had:
                had[place] = _Use(now, why, had[place].service)
            elif self._is_neighbour(holder):
                had[place] = _Use(now, why, None)
            elif holder and (service := self._service_of(holder)):
                had[place] = _Use(now, why, service)
        self._had = had = {at: use for at, use in had.items() if self._may_return(at, use, now)}
        self._save(had)
        return {**{place: had[place].why for place in wanted if place in had}, **refused}

    def _may_return(self, place: Place, use: _Use, now: float) -> bool:
        """A service gives way at once if it is removed, leaves the node's network, or needs the
        proxy at the place for its own ingress."""
        if use.service is not None and (table := self._table()) is not None:
            route = table.routes.get(use.service)
            if route is None or not route.on_node:
                return False
            if route.rules and place.port in {HTTP_PORT, HTTPS_PORT}:
                return False
        return now - use.at < LEAVE_SECONDS

    def _is_neighbour(self, holder: Holder | None) -> bool:
        """Whether it is no program of the cluster: ports of tasks and proxies are used at once."""
        if holder is None or holder.is_engine or holder.process == os.getpid():
            return False
        process = self._proc / str(holder.process)
        try:
            is_of_tasks = _OF_TASKS.search((process / "cgroup").read_text())
            return not (is_of_tasks or (process / "cwd" / GOOD_FILE).exists())
        except OSError:  # it has just ended
            return False

    def _service_of(self, holder: Holder) -> ServiceKey | None:
        """The service of a program in one of our containers that use the node's network."""
        try:
            found = _CONTAINER.findall((self._proc / str(holder.process) / "cgroup").read_text())
        except OSError:
            return None
        tasks, table = set(map(self._task_of, set(found))) - {None}, self._table()
        for route in table.routes.values() if table and tasks else ():
            if route.on_node and any(target.task in tasks for target in route.targets):
                return route.service
        return None

    def _load(self, now: float) -> dict[Place, _Use]:
        """The places that the previous agent has left to others; their time begins again."""
        had: dict[Place, _Use] = {}
        with suppress(OSError, ValueError, TypeError):
            rows = json.loads(self._file.read_text()) if self._file else ()
            for address, port, why, service in rows:
                had[Place(address, port)] = _Use(now, why, service and ServiceKey(*service))
        self._saved = frozenset(had)
        return had

    def _save(self, had: Mapping[Place, _Use]) -> None:
        """Write the file if the places have changed; after a failure, the next call tries again."""
        if self._file is not None and had.keys() != self._saved:
            rows = [(at.address, at.port, use.why, use.service) for at, use in had.items()]
            with suppress(OSError):
                partial = self._file.with_suffix(".partial")
                partial.write_text(json.dumps(rows))
                partial.replace(self._file)
                self._saved = frozenset(had)
