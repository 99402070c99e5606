"""The view of a server that the API returns. Import it from `orb.cluster`."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerView:
    """A server. *role* is leader, follower, candidate or learner."""

    name: str
    address: str
    role: str
    healthy: bool
    behind: int | None = None
    """The number of log entries that it has not applied yet; None: not known here."""
    version: str = ""
    """The version of Orb that it last reported; empty: none yet."""
    too_old: bool = False
    """It cannot read the replicated state, so the other servers ignore it."""
    has_lost_folder: bool = False
    """It has answered with another data folder than its own: no vote until it is replaced."""
    peer_address: str = ""
    """Where the other servers reach it; empty from servers of 0.1."""
