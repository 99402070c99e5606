"""Leaves a port to another program of this machine while that restarts.

A web server of the machine may have port 80, which services then use on other nodes only. It is
often stopped for a moment, for example to renew its certificate. It could not start again if the
proxy took the port meanwhile. So it is with a DNS server and UDP port 53.
"""

import os
import re
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from agent.network.addresses import Holder
from agent.network.layout import Place
from agent.network.proxy.process import GOOD_FILE
from orb.clock import Clock

LEAVE_SECONDS: Final = 60.0
"""How long a port that another program has left is not used."""
_OF_TASKS: Final = re.compile("[0-9a-f]{64}|orb(?!-server[.]service)|docker")
"""Control groups of containers, of the agent's processes, and of the engine."""


class Neighbours:
    """The places that other programs of this machine have, or had a moment ago."""

    def __init__(self, clock: Clock, proc: Path = Path("/proc")) -> None:
        self._clock = clock
        self._proc = proc
        self._had: dict[Place, tuple[float, str]] = {}
        """When each place was last in use, and the reason that was given."""

    def with_absent(
        self,
        refused: Mapping[Place, str],
        wanted: Collection[Place],
        holders: Mapping[Place, Holder],
    ) -> Mapping[Place, str]:
        """The *refused* places with the reasons, and those *wanted* ones that are to be left.
        *holders* are the programs that have the places."""
        now = self._clock.monotonic()
        for place, why in refused.items():
            if place in self._had or self._is_neighbour(holders.get(place)):
                self._had[place] = now, why
        self._had = {at: one for at, one in self._had.items() if now - one[0] < LEAVE_SECONDS}
        absent = {place: self._had[place][1] for place in wanted if place in self._had}
        return {**absent, **refused}

    def _is_neighbour(self, holder: Holder | None) -> bool:
        """Whether it is no program of the cluster: ports of tasks and proxies are used at once."""
        if holder is None or holder.process == os.getpid():
            return False
        process = self._proc / str(holder.process)
        try:
            is_of_tasks = _OF_TASKS.search((process / "cgroup").read_text())
            return not (is_of_tasks or (process / "cwd" / GOOD_FILE).exists())
        except OSError:  # it has just ended
            return False
