"""Lets another server lead when the certificate of the leader has expired.

Open connections outlive a certificate, so this server would keep leading although no agent and no
person can connect to it. A change of leader ends the connections of all agents, so it only helps if
these can make new ones.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Final

from controlplane.api.servers import heir_of
from controlplane.raft.log import LogStatus, Role
from controlplane.state.tables import Node
from orb.clock import Clock
from orb.errors import OrbError
from orb.ids import Millis, ServerName
from orb.lifecycle import NodeStatus
from orb.logs import Logger
from orb.tls_renewal import RENEW

LOOK_EVERY_S: Final = 1.0
RETRY_AFTER_S: Final = 30.0
"""The pause after a failed transfer, because the cluster takes no changes during an attempt."""
VALID_FOR_MS: Final = Millis(3_600_000)
"""How long the others must still be valid: certificates that were made together end together."""

log = Logger("server")


def valid_heir(status: LogStatus, nodes: Iterable[Node], now: Millis) -> ServerName | None:
    """A server to which all ready nodes can connect; None without one, or if this is no leader."""

    def lasts(ends: Millis | None) -> bool:
        return ends is not None and ends - now >= VALID_FOR_MS

    ready = (node for node in nodes if node.status is NodeStatus.READY)
    if status.role is not Role.LEADER or not all(lasts(node.certificate_ends) for node in ready):
        return None
    valid = tuple(member for member in status.members if lasts(member.certificate_ends))
    return heir_of(replace(status, members=valid), now)


async def resign_if_expired(
    heir: Callable[[], ServerName | None],
    hand_over: Callable[[ServerName], Awaitable[None]],
    clock: Clock,
) -> None:
    """Transfer leadership whenever *heir* names a server, until cancelled."""
    while True:
        await clock.sleep(LOOK_EVERY_S)
        if (name := heir()) is None:
            continue
        what = "the certificate of this server has expired: another one must lead"
        log.warning(what, server=name, remedy=RENEW)
        try:
            await hand_over(name)
        except (OrbError, TimeoutError) as error:
            log.warning("no other server took over; this one will try again", why=error)
            await clock.sleep(RETRY_AFTER_S)
