"""Detects cloned machines, which share a certificate: the first one keeps the name."""

from dataclasses import dataclass
from typing import Final

from controlplane.dispatcher.callers import Claim
from controlplane.dispatcher.sessions import Session
from controlplane.state.tables import State
from orb.clock import Clock
from orb.errors import Denied
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from orb.logs import Logger

ALIVE_S: Final = 2.5
"""An agent heard within this time, in seconds, is alive: it usually reports every second."""
GONE_S: Final = 5.0
"""After this silence, in seconds, another machine may take the name."""
CLONE_WAITS_S: Final = 600.0
"""The same for a machine that has run beside the one with the name: a restart of that one, or of
its agent, must not give the name to a clone without its data. A machine that had the name before
waits too: one whose clone has started first looks the same as one that was replaced."""
REMEMBERED_S: Final = 60.0
"""How long a refused machine is listed, in seconds; its agent retries much sooner."""
NODES_MAX: Final = 10_000
"""Refused machines that are remembered; the oldest is dropped at the limit."""

log = Logger("dispatcher")


@dataclass(frozen=True, slots=True)
class Twins:
    """Two machines with the certificate of one node."""

    node: NodeName
    first: Claim
    refused: Claim
    at_s: float
    waits: bool = False
    """Whether the first one is silent, and keeps the name only for CLONE_WAITS_S."""


class NodeNames:
    """Tracks which machine uses the name of each node."""

    def __init__(self, state: State, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._began_s = 0.0
        self._holders: dict[NodeName, Session] = {}
        self._refused: dict[NodeName, Twins] = {}
        self._first_refused_s: dict[tuple[NodeName, str], float] = {}
        """When each machine was first refused for a node."""

    def begin(self) -> None:
        """Start a term as leader: every node counts as heard now."""
        self._began_s = self._clock.monotonic()
        self._holders.clear()
        self._refused.clear()
        self._first_refused_s.clear()

    @property
    def twins(self) -> tuple[Twins, ...]:
        """Recently refused machines, if they wait, or the one with the name was heard since."""
        since = self._clock.monotonic() - REMEMBERED_S
        return tuple(
            one
            for node, one in self._refused.items()
            if one.at_s >= since
            and node in self._holders
            and (one.waits or self._holders[node].heard_s > self._refused_since(one))
        )

    def _refused_since(self, twins: Twins) -> float:
        """Its first refusal: it may call more often than slow heartbeats of the other arrive."""
        return self._first_refused_s.get((twins.node, twins.refused.machine), twins.at_s)

    def take(self, session: Session, *, is_connected: bool, patience: int = 1) -> None:
        """Claim the node's name for the machine of *session*. *is_connected* tells whether the node
        has another open session. Heartbeats may be *patience* times as far apart as usual.

        Raises Denied if another machine has the name.
        """
        node, now = session.node, self._clock.monotonic()
        first, heard_s = self._holder(node)
        silent_s = (now - heard_s) / patience
        if first is not None and _keeps(first, session.claim, silent_s, is_connected):
            if node not in self._holders and _may_be_rebooted(first, session.claim):
                raise Denied(
                    f"this machine was {node} before its reboot, or is a clone of it",
                    remedy=f"it gets the name unless another one connects within {GONE_S:g} s",
                )
            self._refuse(Twins(node, first, session.claim, now))
        if first is not None and self._waits_as_clone(session, first, heard_s):
            self._refuse(Twins(node, first, session.claim, now, waits=True))
        self._refused.pop(node, None)
        self._first_refused_s.pop((node, session.claim.machine), None)
        if len(self._holders) > 2 * len(self._state.nodes) + NODES_MAX:
            self._holders = {
                name: one for name, one in self._holders.items() if name in self._state.nodes
            }
        self._holders[node] = session

    def _waits_as_clone(self, session: Session, first: Claim, heard_s: float) -> bool:
        """Whether it is another machine that has run beside the *first*, which may still return."""
        claim = session.claim
        refused_s = self._first_refused_s.get((session.node, claim.machine))
        if refused_s is None or refused_s >= heard_s or session.node not in self._state.nodes:
            return False
        is_other = first.differs(claim) and not first.has_booted_with(claim)
        return is_other and self._clock.monotonic() - heard_s < CLONE_WAITS_S

    def _holder(self, node: NodeName) -> tuple[Claim | None, float]:
        """The machine that has the name, and when it was last heard."""
        holder = self._holders.get(node)
        if holder is not None:
            return holder.claim, holder.heard_s
        known = self._state.nodes.get(node)
        if known is None or known.status is NodeStatus.DOWN:
            return None, 0.0
        return Claim(known.facts.machine, known.facts.address), self._began_s

    def _refuse(self, twins: Twins) -> None:
        if twins.node not in self._refused:
            log.warning(
                "two machines use the certificate of one node: the first one keeps the name",
                node=twins.node,
                first=twins.first,
                refused=twins.refused,
            )
            if len(self._refused) >= NODES_MAX:
                del self._refused[next(iter(self._refused))]
        self._refused[twins.node] = twins
        self._first_refused_s.setdefault((twins.node, twins.refused.machine), twins.at_s)
        if len(self._first_refused_s) > NODES_MAX:
            del self._first_refused_s[next(iter(self._first_refused_s))]
        until = (
            f". It gets the name once the other has been silent for {CLONE_WAITS_S / 60:.0f} "
            "minutes, or after a reboot of this one"
        )
        raise Denied(
            f"another machine is {twins.node}: {twins.first}; this one is {twins.refused}"
            + (until if twins.waits else ""),
            remedy=(
                "stop the agent of the one without the node's data, run `orb-agent leave` there, "
                "and give it its own name and certificate with `orbctl init --node NAME`"
            ),
        )


def _may_be_rebooted(first: Claim, other: Claim) -> bool:
    return first.address == other.address and not first.has_other_folder(other)


def _keeps(first: Claim, other: Claim, silent_s: float, is_connected: bool) -> bool:  # noqa: FBT001 - a fact
    """Whether the machine that has the name keeps it against another."""
    if is_connected and silent_s < ALIVE_S:
        # A machine that moved to another address was silent before.
        return first.differs(other) or first.address != other.address
    if not first.differs(other) or silent_s >= GONE_S:
        return False
    return is_connected or not first.has_booted_with(other)


Names = NodeNames
"""The former name, which other programs import."""
