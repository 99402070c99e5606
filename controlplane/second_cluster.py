"""Stops a server that has founded a cluster alone although it is a member of another one.

That happens when it loses its data folder while its `servers` lacks the other members. A cluster
that is in use never stops for this reason: the others may be what is left of a former cluster.
"""

from controlplane.api.agreement import of_rivals, why_claimed
from controlplane.raft.log import Log
from controlplane.state.tables import State
from orb.logs import Logger

log = Logger("server")


async def stop_if_second(agreement: Log, state: State) -> None:
    """Raise NotMember once another cluster claims this server while its own has no nodes, apps or
    secrets. If it has some, or if both have been recovered, log an error."""
    was_claimed = had_rivals = False
    async for status in agreement.changes():
        if status.rivals and not had_rivals:
            log.error(of_rivals(status))
        had_rivals = bool(status.rivals)
        if status.applied < status.last[1]:
            continue  # the state may lack what the log has
        if status.claimed_by and not was_claimed:
            why = why_claimed(status)
            if not (state.nodes or state.apps or state.secrets):
                raise why
            log.error(why.message, remedy=why.remedy)
        was_claimed = bool(status.claimed_by)
