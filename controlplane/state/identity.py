"""The identity of the cluster: a random name, set once, by which agents recognize it. Its
recoveries tell them which servers are left over from before one (`orb.recoveries`)."""

from typing import Final

from controlplane.state import events, found_volumes
from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.own_commands import NameCluster, NoteRecovery
from controlplane.state.stamp import Stamp
from controlplane.state.tables import State
from orb.recoveries import RECOVERIES_MAX

RECOVERED: Final = "cluster.recovered"
"""The kind of the event that tells when a recovery was."""


def name_cluster(state: State, stamp: Stamp, command: NameCluster) -> Answer:
    """Set the identity of the cluster, permanently."""
    if state.cluster:
        return Refused(f"the cluster has the identity {state.cluster} already")
    if not command.identity:
        return Refused("an identity cannot be empty")
    state.cluster = command.identity
    told = f"the cluster has the identity {command.identity} now"
    events.record(state, stamp, "cluster.identity", told)
    return Applied()


def note_recovery(state: State, stamp: Stamp, command: NoteRecovery) -> Answer:
    """Add a recovery to those that the data has been through."""
    if not command.identity:
        return Refused("an identity cannot be empty")
    if command.identity in state.recoveries:
        return Refused(f"the recovery {command.identity} is known already")
    state.recoveries = (*state.recoveries, command.identity)[-RECOVERIES_MAX:]
    found_volumes.note_known(state)
    # Watches resume after the number of an event that may be lost. Time grows faster than those.
    state.events_seen = max(state.events_seen, stamp.now)
    told = "the cluster was recovered: agents that connect refuse the former servers from now on"
    events.record(state, stamp, RECOVERED, told)
    return Applied()
