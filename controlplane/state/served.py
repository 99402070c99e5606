"""The versions of services that have served in releases that were never done.

Steps or a long job of one service keep a release open, maybe for days. When the next release is
made, it is recorded which services have passed their monitoring meanwhile. These versions count as
good for later releases (controlplane.state.served_targets).
"""

from collections.abc import Iterator
from dataclasses import replace

from controlplane.state.tables import Release, Service, State
from orb.equivalent_specs import means_the_same
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec


def with_served(state: State, app: AppKey, before: int) -> Iterator[Release]:
    """The releases below *before* and after the last done one in which a new version has served,
    the newest first."""
    kept = state.releases.get(app, {})
    for number in range(before - 1, 0, -1):
        if number not in kept or kept[number].status is ReleaseStatus.DONE:
            return
        if kept[number].served:
            yield kept[number]


def version_before(state: State, service: Service) -> ServiceSpec | None:
    """The last other version of the service that has served since a release was done, if any."""
    name = service.key.service
    for release in with_served(state, service.key.owner, service.release):
        if name in release.served:
            then = version_in(release, name)
            if differ(then, service.spec) and not was_rolled_back(state, release, name):
                return then
    return None


def is_good_for(state: State, release: Release, name: str) -> bool:
    """Whether the release was done, or the service has served in it and no rollback followed."""
    if release.status is ReleaseStatus.DONE:
        return True
    return name in release.served and not was_rolled_back(state, release, name)


def was_rolled_back(state: State, release: Release, name: str) -> bool:
    """Whether a later rollback has replaced the version that the service has in the *release*."""
    kept, version = state.releases[release.app], version_in(release, name)
    return any(
        not differ(version_in(kept[number - 1], name), version)
        and differ(version_in(back, name), version)
        for number, back in kept.items()
        if back.automatic and number > release.number and number - 1 in kept
    )


def version_in(release: Release, name: str) -> ServiceSpec | None:
    """The service in the release; None if that lacks it."""
    return next((one for one in release.spec.services if one.name == name), None)


def differ(old: ServiceSpec | None, new: ServiceSpec | None) -> bool:
    """Whether these are two versions. The number of replicas does not count."""
    if old is None or new is None:
        return old is not new
    return old != new and not means_the_same(replace(old, replicas=new.replicas), new)
