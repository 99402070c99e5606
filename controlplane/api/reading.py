"""Gives requests the state: up to date from the leader, or stale if the caller accepts it."""

import asyncio
import math
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from controlplane.api.agreement import why_not_here
from controlplane.api.look import Look
from controlplane.api.traffic import Proxies
from controlplane.certificates.renewals import Renewals
from controlplane.dispatcher.dispatcher import Dispatcher
from controlplane.edge import CertificateExpiries
from controlplane.leader import Leader
from controlplane.metrics.store import Store
from controlplane.raft.log import Log, LogStatus, Role
from controlplane.state.tables import State
from orb.clock import Clock
from orb.errors import NotLeader, Unavailable
from orb.ids import Millis, ServerName

WATCHERS_MAX: Final = 500
"""Watches and follows that a server accepts; more are refused."""
LOOK_AGAIN_S: Final = 0.5
"""The minimum pause between two looks of a watch, in seconds."""
LOOK_AGAIN_PER_LOOK: Final = 4
"""The minimum pause as a multiple of the last look's duration, so that other work can run."""
LOOK_ANYWAY_S: Final = 2.0
"""A watch looks again after this time, in seconds, even if the state has not changed: data outside
of the state may have."""
OUTAGE_S: Final = 5.0
"""A longer time without a leader, in seconds, is no ordinary change of leader."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Parts:
    """The parts of a server that the API uses."""

    agreement: Log
    state: State
    leader: Leader
    dispatcher: Dispatcher
    addresses: Callable[[LogStatus], Mapping[ServerName, str]]
    """The addresses at which orbctl and agents reach each server."""
    clock: Clock
    ends: CertificateExpiries = field(default_factory=CertificateExpiries)
    """When certificates expire."""
    renewals: Renewals = field(default_factory=Renewals)
    """When the ACME directory wants certificates renewed; only the leader knows."""
    history: Store | None = None
    """The history of metrics."""


class Reading:
    """Creates looks, and tells watches when to look again."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._watching: set[asyncio.Event] = set()
        self._leaderless_since_s: float | None = -math.inf
        self._leader: ServerName | None = None
        self._follows_outage = True

    async def run(self) -> None:
        """Watch for changes until cancelled."""
        async for status in self._parts.agreement.changes():
            self._note_leader(status)
            for changed in self._watching:
                changed.set()

    def _note_leader(self, status: LogStatus) -> None:
        """Remember whether the current leader came after an outage, or is the first one."""
        now, since = self._parts.clock.monotonic(), self._leaderless_since_s
        if status.leader is None:
            self._leaderless_since_s = now if since is None else since
        elif since is not None:
            self._follows_outage, self._leaderless_since_s = now - since > OUTAGE_S, None
        elif status.leader != self._leader:
            self._follows_outage = False
        self._leader = status.leader

    async def look(self, *, stale: bool) -> Look:
        """The current state. Unless *stale*, it contains all changes acknowledged before the call.

        Raises NotLeader, NoQuorum or Unavailable, within 5 s.
        """
        if stale:
            silent_s = self._parts.agreement.status().silent_s
            return self._look(Millis(round(silent_s * 1000)))
        with only_at_the_leader(self._parts.agreement):
            await self._parts.agreement.barrier()
        return self._look(None)

    async def looks(self, *, stale: bool) -> AsyncGenerator[Look]:
        """A look now, and another one after each possible change, with pauses."""
        if len(self._watching) >= WATCHERS_MAX:
            raise Unavailable(
                f"{WATCHERS_MAX} watches run at this server already", remedy="try again later"
            )
        clock, changed = self._parts.clock, asyncio.Event()
        self._watching.add(changed)
        try:
            while True:
                changed.clear()
                started = clock.monotonic()
                yield await self.look(stale=stale)
                took = clock.monotonic() - started
                await clock.sleep(max(LOOK_AGAIN_S, LOOK_AGAIN_PER_LOOK * took))
                try:
                    async with asyncio.timeout(LOOK_ANYWAY_S):
                        await changed.wait()
                except TimeoutError:
                    continue
        finally:
            self._watching.discard(changed)

    def _look(self, age_ms: Millis | None) -> Look:
        parts = self._parts
        agreement, view = parts.agreement.status(), parts.leader.view
        return Look(
            state=parts.state,
            agreement=agreement,
            now=parts.clock.now(),
            pending=parts.leader.pending,
            withheld=parts.dispatcher.withheld(),
            with_lost_containers={
                one.node for one in parts.dispatcher.sessions if one.lost_containers.may_run
            },
            why_data_waits=view.why_data_waits,
            usage=parts.dispatcher.usage,
            clocks=parts.dispatcher.clocks,
            heard=view.heard,
            ports=parts.dispatcher.witnesses.ports.known(),
            watching_since=view.watching_since,
            jumps=view.jumps,
            arrived_at=view.arrived_at,
            patience=view.patience,
            follows_outage=self._follows_outage and agreement.role is Role.LEADER,
            metrics=parts.leader.metrics,
            advice=parts.leader.advice,
            addresses=parts.addresses(agreement),
            proxies=self._proxies(),
            mesh=parts.dispatcher.mesh,
            faults=tuple(fault.words for fault in parts.leader.faults),
            refusals=parts.dispatcher.images.refusals(),
            image_holders=parts.dispatcher.images.known,
            unknown_lags=parts.dispatcher.lags.problems,
            of_others=parts.dispatcher.belonging.others,
            of_recovery=parts.dispatcher.belonging.recovered,
            ahead=parts.dispatcher.lost.nodes,
            forgotten=parts.dispatcher.belonging.forgotten,
            twins=parts.dispatcher.names.twins,
            ends=parts.ends.when_read(parts.state),
            renewals=parts.renewals,
            age_ms=age_ms,
        )

    def _proxies(self) -> Proxies:
        leader, traffic = self._parts.leader, self._parts.dispatcher.traffic
        known = traffic.handover.proxies
        return Proxies(
            measured=leader.view.traffic,
            measured_ms=leader.measured_ms,
            outages=leader.view.outages,
            troubles=traffic.troubles,
            late=frozenset(node for node, proxy in known.items() if proxy.late),
            leaving=traffic.handover.leaving,
            needed=traffic.routes.order.waiting,
        )


@contextmanager
def only_at_the_leader(agreement: Log) -> Iterator[None]:
    """Run the block, which only a leader can do. If this server does not lead or loses leadership,
    raises NotLeader with the leader's name, NoQuorum or Unavailable."""
    status = agreement.status()
    if status.role is not Role.LEADER:
        raise why_not_here(status)
    try:
        yield
    except NotLeader as error:
        now = agreement.status()
        raise (error if now.role is Role.LEADER else why_not_here(now)) from None
