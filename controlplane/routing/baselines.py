"""Keeps the last minute of each good version whose gRPC calls expire, as long polls do.

At 100 % the old version gets no calls, and only this tells the gate how many are meant to expire.
Only the leader keeps this data: one row for each such service.
"""

from collections.abc import Iterable, Mapping
from functools import reduce

from controlplane.routing.traffic import SLICE_MS
from controlplane.state.former_revisions import good_revisions, in_last_done, revisions_like
from controlplane.state.releases import current
from controlplane.state.shares import weights
from controlplane.state.tables import Service, SpecKey, State
from controlplane.state.view import Expired, Measured
from orb.ids import Millis, ServiceKey
from orb.lifecycle import ReleaseStatus


class Baselines:
    """The requests and expired calls of services, from when their good version last had a share."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._of: dict[ServiceKey, Measured] = {}
        self._slice: int | None = None

    @property
    def known(self) -> Mapping[ServiceKey, Measured]:
        """The services whose good version had expired calls."""
        return self._of

    def update(self, traffic: Mapping[SpecKey, Measured], now: Millis) -> None:
        """Take over the counts of the last minute where they still show a good version, once in
        each slice of time."""
        if self._slice == now // SLICE_MS:
            return
        self._slice = now // SLICE_MS
        expiring = {key for (key, _), one in traffic.items() if one.expired.latency_ms}
        for key in sorted({*expiring, *self._of}):
            service = self._state.services.get(key)
            revisions = () if service is None else _shown_by(self._state, service)
            if revisions is None:
                continue
            parts = [traffic.get((key, revision), Measured()) for revision in revisions]
            expired = reduce(Expired.plus, (one.expired for one in parts), Expired())
            if expired.calls:
                requests = sum(one.requests for one in parts)
                self._of[key] = Measured(requests=requests, expired=expired)
            else:
                self._of.pop(key, None)

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        self._of.clear()


def _shown_by(state: State, service: Service) -> Iterable[int] | None:
    """The revisions of the good version; None while it has no share of the requests, or a rollout
    without steps replaces it."""
    release = current(state, service.key.owner)
    if release is not None and release.status is not ReleaseStatus.DONE:
        good = in_last_done(state, service)
        if good is None or not good.task.runs_as(service.spec.task):
            revisions, shares = good_revisions(state, service), weights(state, service)
            return revisions if any(map(shares.get, revisions)) else None
    return revisions_like(state, service.key, service.spec)
