"""What follows when a release has failed during the steps of a service, without a rollback."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import counts, indexes
from controlplane.state.shares import is_in_steps
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Release, Service, State
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec

FAILED_STEPS_RULES: Final = 3
"""Since these rules, scaling does not try such steps again, and another try observes them anew."""


def stays_failed(state: State, before: Release, spec: AppSpec) -> bool:
    """Whether *spec* only scales an app whose canary was rejected. With fewer requests than before,
    the gate might pass it. A replica that crashed would only crash again."""
    if before.failed_replica or not any(_in_failed_steps(state, before)):
        return False
    return counts.differ_only(before.spec, spec)


def observe_again(state: State, stamp: Stamp, before: Release) -> None:
    """Begin the current steps anew. Their `bake` has passed while no canary ran, and a promotion
    was given before the failure."""
    for service in list(_in_failed_steps(state, before)):
        old = service.rollout
        approved = min(old.approved, old.step)
        rollout = replace(old, began_at=stamp.now, reached_at=None, approved=approved)
        indexes.put_service(state, replace(service, rollout=rollout))


def _in_failed_steps(state: State, release: Release) -> Iterator[Service]:
    if release.status is ReleaseStatus.FAILED and state.rules >= FAILED_STEPS_RULES:
        names = state.services_of_app.get(release.app, ())
        yield from filter(is_in_steps, (state.services[ServiceKey(*release.app, n)] for n in names))
