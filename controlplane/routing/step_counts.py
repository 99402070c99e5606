"""Sums the request counts of the step that each rollout observes, however long that takes.

Only the leader keeps this data: two rows for each revision of a service in a step.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from controlplane.routing.traffic import Total
from controlplane.state.releases import current
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import SpecKey, State
from controlplane.state.view import Measured
from orb.ids import Millis, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.routes import Traffic

Step = tuple[int, int, Millis]
"""The newest revision, the number of its step, and when that was reached."""


@dataclass(slots=True)
class _Counts:
    step: Step
    of: dict[int, Total] = field(default_factory=dict)


class StepCounts:
    """The sums over all nodes since each step was reached."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._of: dict[ServiceKey, _Counts] = {}

    def add(self, traffic: Iterable[Traffic], now: Millis) -> None:
        """Add what a proxy has counted since its last report."""
        for one in traffic:
            if (step := self._step_of(one.service)) is not None:
                counts = self._of.get(one.service)
                if counts is None or counts.step != step:
                    counts = self._of[one.service] = _Counts(step)
                counts.of.setdefault(one.revision, Total()).add(one, now)

    def sums(self) -> Mapping[SpecKey, Measured]:
        """The counts of the steps that are observed now."""
        self._of = {key: one for key, one in self._of.items() if one.step == self._step_of(key)}
        return {
            (key, revision): total.measured
            for key, counts in self._of.items()
            for revision, total in counts.of.items()
        }

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        self._of.clear()

    def _step_of(self, key: ServiceKey) -> Step | None:
        """The step that is observed. None while a failure holds the release: a user who removes the
        cause and resumes must not get the same verdict for ever."""
        service = self._state.services.get(key)
        if service is None or not is_in_steps(service) or service.rollout.reached_at is None:
            return None
        release = current(self._state, key.owner)
        if release is None or not (release.status is ReleaseStatus.ROLLING or release.paused_by):
            return None
        return service.revision, service.rollout.step, service.rollout.reached_at
