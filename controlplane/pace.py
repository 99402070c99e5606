"""Slows the heartbeats and verdicts of a large cluster while its leader is overloaded.

An overloaded leader reads heartbeats late. If it blamed the nodes, it would move their tasks and
send new routes to all, which is more load.
"""

from typing import Final

from orb.work import HEARTBEAT_EVERY_MS, HEARTBEAT_EVERY_MS_MAX

FACTOR_MAX: Final = HEARTBEAT_EVERY_MS_MAX // HEARTBEAT_EVERY_MS
SMALL_CLUSTER_NODES: Final = 100
"""Clusters up to this size never slow down. Each doubling of the size allows one of the factor."""
STARTING_NODES: Final = 250
"""A new leader begins with a factor that leaves at most so many heartbeats a second: it needs its
time for the new sessions."""
LATE_S: Final = 0.01
"""A timer that is later than this, in seconds, has waited for other work."""
BUSY_S: Final = 2.0
"""The leader is overloaded if all timers are late for this long, in seconds."""
CALM_S: Final = 15.0
"""The factor is halved after this time with few late timers, in seconds."""
CALM_S_MAX: Final = 600.0
"""That time doubles up to this limit whenever a lower factor has overloaded the leader again."""
CALM_LATE_SHARE: Final = 0.4
"""The share of late timers in a calm time. Passes alone may take a third of the leader's time."""
GRACE_PER_NODE_S: Final = 0.003
GRACE_S_MAX: Final = 3.0


def election_grace_s(nodes: int) -> float:
    """How much longer the servers of so many nodes wait for each other. One pass or one entry can
    take longer than an election timeout there, and after an election all agents must reconnect."""
    return min(GRACE_PER_NODE_S * max(0, nodes - SMALL_CLUSTER_NODES), GRACE_S_MAX)


def starting_factor(nodes: int) -> int:
    """The factor with which a new leader of so many nodes begins."""
    return _factor_for(nodes, STARTING_NODES)


class Pace:
    """By which factor the cluster is slower than usual."""

    def __init__(self) -> None:
        self.factor = 1
        """Agents are asked to send heartbeats so many times as far apart."""
        self.patience = 1
        """The leader waits so many times as long for nodes. It follows a lower factor late, when
        all agents know of it."""
        self._busy_s = self._watched_s = 0.0
        self._timers = self._late = 0
        self._calm_s = CALM_S
        self._is_on_trial = False
        """Whether the factor was lowered and has not been calm since."""

    @property
    def heartbeat_ms(self) -> int:
        """The time between two heartbeats of an agent."""
        return self.factor * HEARTBEAT_EVERY_MS

    def begin(self, nodes: int) -> None:
        """Start a term as leader of so many nodes; 0 ends it."""
        self.factor = self.patience = starting_factor(nodes)
        self._calm_s, self._is_on_trial = CALM_S, False
        self._watch_anew()

    def note(self, waited_s: float, late_s: float, nodes: int) -> None:
        """Record that a timer has fired after *waited_s*, which was *late_s* too late."""
        is_late = late_s > LATE_S
        counted_s = min(waited_s, BUSY_S / 2)  # one stall is no overload
        self._busy_s = self._busy_s + counted_s if is_late else 0.0
        self._watched_s += counted_s
        self._timers += 1
        self._late += is_late
        most = _factor_for(nodes, SMALL_CLUSTER_NODES)
        if self._busy_s >= BUSY_S and self.patience <= most:
            self._slow_down(most)
        elif self._watched_s >= self._calm_s:
            if self._late <= CALM_LATE_SHARE * self._timers or self.patience > most:
                self._speed_up()
            self._watch_anew()

    def _slow_down(self, most: int) -> None:
        if self._is_on_trial:
            self._calm_s = min(2 * self._calm_s, CALM_S_MAX)
        self.factor, self._is_on_trial = min(2 * self.factor, most), False
        self.patience = max(self.factor, self.patience)
        self._watch_anew()

    def _speed_up(self) -> None:
        if self._is_on_trial:
            self._calm_s = CALM_S
        self._is_on_trial = self.factor > 1
        self.patience, self.factor = self.factor, max(1, self.factor // 2)

    def _watch_anew(self) -> None:
        self._busy_s = self._watched_s = 0.0
        self._timers = self._late = 0


def _factor_for(nodes: int, per_factor: int) -> int:
    """The smallest power of two with at most *per_factor* nodes for each unit."""
    factor = 1
    while factor * per_factor < nodes and factor < FACTOR_MAX:
        factor *= 2
    return factor
