"""Logs a lack of file descriptors, and lets another server lead.

gRPC stops accepting connections without a word, while those between the servers stay open. So this
server would keep leading although no agent and no person can connect to it.
"""

import errno
import math
import os
from collections.abc import Callable
from typing import Final, Protocol

from controlplane.api.servers import heir_of
from controlplane.raft.log import Log, LogStatus, Members, Role
from controlplane.state.tables import State
from orb import open_files
from orb.clock import Clock
from orb.errors import OrbError
from orb.ids import Millis, ServerName
from orb.lifecycle import NodeStatus
from orb.logs import Logger

PROBE_EVERY_S: Final = 1.0
LOG_EVERY_S: Final = 60.0
FAILED_PROBES_MIN: Final = 3
"""So many in a row make the leader resign, well before a node that cannot connect is down."""
RESIGN_EVERY_S: Final = 86_400.0
"""If all servers lack descriptors, each change of leader leaves other nodes outside."""
FILES_PER_NODE: Final = 3
"""The connections of an agent: for its session, for streams, and one that is not closed yet."""
RETRY_AFTER_S: Final = 30.0
"""The pause after a failed transfer, because the cluster takes no changes during an attempt."""

log = Logger("server")


class Agreement(Log, Members, Protocol):
    """A log whose leader can hand over."""


def _open_a_file() -> None:
    os.close(os.open(os.devnull, os.O_RDONLY))


async def watch_open_files(
    agreement: Agreement, state: State, clock: Clock, probe: Callable[[], None] = _open_a_file
) -> None:
    """Watch until cancelled."""
    failures, log_at, resign_at = 0, -math.inf, -math.inf
    while True:
        await clock.sleep(PROBE_EVERY_S)
        why, now = _lack(probe), clock.monotonic()
        failures = failures + 1 if why else 0
        if why and now >= log_at:
            log_at = now + LOG_EVERY_S
            log.warning(
                "this server has too many open files: agents and orbctl cannot connect",
                why=why,
                limit=open_files.limit(),
                remedy="raise `LimitNOFILE` or `ulimit -Hn`, and restart this server",
            )
        if failures >= FAILED_PROBES_MIN and now >= resign_at:
            resign_at = now + await _resign(agreement, state, clock)


def _lack(probe: Callable[[], None]) -> str:
    """The system's message if no descriptor is free."""
    try:
        probe()
    except OSError as error:
        if error.errno in {errno.EMFILE, errno.ENFILE}:
            return os.strerror(error.errno)
    return ""


def _heir(status: LogStatus, state: State, now: Millis) -> ServerName | None:
    """None if agents would lose their sessions and get no new ones. If they fill the limit
    themselves, they probably fill that of the successor too."""
    if status.role is not Role.LEADER or FILES_PER_NODE * len(state.nodes) >= open_files.limit():
        return None
    heir = heir_of(status, now)
    ends = [one.certificate_ends for one in status.members if one.name == heir]
    ends += [one.certificate_ends for one in state.nodes.values() if one.status is NodeStatus.READY]
    return heir if all(end is None or end > now for end in ends) else None


async def _resign(agreement: Agreement, state: State, clock: Clock) -> float:
    """Hand over if this server leads and another one can. Returns the pause until the next time."""
    if (heir := _heir(agreement.status(), state, clock.now())) is None:
        return 0.0
    log.warning("this server has too many open files: another one must lead", server=heir)
    try:
        await agreement.hand_over(heir)
    except (OrbError, TimeoutError) as error:
        log.warning("no other server took over; this one will try again", why=error)
        return RETRY_AFTER_S
    return RESIGN_EVERY_S
