"""What follows when a release has failed during the steps of a service, without a rollback."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import counts, indexes
from controlplane.state.shares import is_in_steps, weight_of
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Release, Service, State
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec

FAILED_STEPS_RULES: Final = 3
"""Since these rules, scaling does not try such steps again, and another try observes them anew."""


def note_cause(state: State, release: Release, name: str) -> None:
    """Note that this service has failed the release, if it has steps to go."""
    for service in list(_in_failed_steps(state, state.releases[release.app][release.number])):
        if service.key.service == name:
            rollout = replace(service.rollout, has_failed=True)
            indexes.put_service(state, replace(service, rollout=rollout))


def rejected(state: State, release: Release) -> list[str]:
    """The services whose canaries had requests and have failed the release, other than by a single
    replica. Only a person may try them again: with fewer requests, the gate could pass."""
    crashed, _, _ = (release.failed_replica or "").partition("/")
    services = (one for one in _in_failed_steps(state, release) if one.key.service != crashed)
    return [one.key.service for one in services if one.rollout.has_failed and weight_of(one)]


def stays_failed(state: State, before: Release, spec: AppSpec) -> bool:
    """Whether *spec* only scales an app with a `rejected` canary."""
    return bool(rejected(state, before)) and counts.differ_only(before.spec, spec)


def notes(state: State, made: Release) -> Iterator[str]:
    """What a person must know about a release that has failed from the start."""
    if names := ", ".join(rejected(state, made)):
        yield (
            f"the scaling takes effect, but the release has failed as the one before, in the steps "
            f"of {names}: apply the former version, or try them again with "
            f"`orbctl rollout resume {made.app.app}`"
        )


def observe_again(state: State, stamp: Stamp, before: Release) -> None:
    """Begin the current steps anew. Their `bake` has passed while no canary ran, and a promotion
    was given before the failure."""
    for service in list(_in_failed_steps(state, before)):
        old = service.rollout
        approved = min(old.approved, old.step)
        rollout = replace(
            old, began_at=stamp.now, reached_at=None, approved=approved, has_failed=False
        )
        indexes.put_service(state, replace(service, rollout=rollout))


def _in_failed_steps(state: State, release: Release) -> Iterator[Service]:
    if release.status is ReleaseStatus.FAILED and state.rules >= FAILED_STEPS_RULES:
        names = state.services_of_app.get(release.app, ())
        yield from filter(is_in_steps, (state.services[ServiceKey(*release.app, n)] for n in names))
