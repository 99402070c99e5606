"""Tries the disks of the voters before the members change.

A server whose disk hangs still answers heartbeats. A change applies as soon as it is in the log, so
one that needs this server for a majority could be neither committed nor taken back.
"""

import asyncio
from typing import Final

from controlplane.raft.core import RaftState
from controlplane.raft.server import Server
from controlplane.raft.snapshots import Configuration
from orb.errors import Conflict, NotLeader, Unavailable

WITHIN_S: Final = 4.0
"""The time for the trial, in seconds; then the change is refused. Clients wait a little longer."""
LOOK_AGAIN_S: Final = 0.02


async def try_disks(server: Server, config: Configuration) -> None:
    """Return once a majority of the voters in *config* has stored a new entry.

    Raises Conflict if that takes too long, Unavailable if the members change meanwhile, and what
    `Server.propose_config` raises.
    """
    index, term = server.propose_trial(config), server.term
    began_with = server.config_index
    voters = {name for name, member in config.items() if member.votes}
    deadline = server.around.clock() + WITHIN_S
    while server.state == RaftState.LEADER and server.term == term:
        if server.config_index != began_with:  # *config* and the checks of the caller are outdated
            raise Unavailable(
                "another change of the servers is in progress", remedy="try again in a moment"
            )
        late = sorted(name for name in voters if server.stored_by(name) < index)
        if 2 * len(late) < len(voters):
            return
        if server.around.clock() >= deadline:
            raise Conflict(
                f"a majority would need {' or '.join(late)}, which has not stored a test entry "
                f"within {WITHIN_S:.0f} s",
                remedy="check its disk, or first remove that server",
            )
        await asyncio.sleep(LOOK_AGAIN_S)
    raise NotLeader(server.leader)
