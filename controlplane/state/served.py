"""The versions of services that have served in releases that were never done.

Steps or a long job of one service keep a release open, maybe for days. When the next release is
made, it is recorded which services have passed their monitoring meanwhile. These versions count as
good for later releases (controlplane.state.served_targets).
"""

from dataclasses import replace

from controlplane.state.tables import Release, Service, State
from orb.equivalent_specs import means_the_same
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec


def with_served(state: State, app: AppKey, before: int) -> list[Release]:
    """The releases below *before* since the first one after the last done release in which a new
    version has served, the newest first. Failed ones count only if one has served in them."""
    kept, found = state.releases.get(app, {}), []
    for number in range(before - 1, 0, -1):
        if number not in kept or kept[number].status is ReleaseStatus.DONE:
            break
        if kept[number].served or kept[number].status is not ReleaseStatus.FAILED:
            found.append(kept[number])
    while found and not found[-1].served:
        found.pop()
    return found


def version_before(state: State, service: Service) -> ServiceSpec | None:
    """The last other version of the service that has served since a release was done, if any."""
    name = service.key.service
    for release in with_served(state, service.key.owner, service.release):
        if name in release.served:
            then = version_in(release, name)
            if differ(then, service.spec) and not was_reverted(state, release, name):
                return then
    return None


def is_good_for(state: State, release: Release, name: str) -> bool:
    """Whether the release was done, or the service has served in it and was not reverted."""
    if release.status is ReleaseStatus.DONE:
        return True
    return name in release.served and not was_reverted(state, release, name)


def was_reverted(state: State, release: Release, name: str) -> bool:
    """Whether the service has gone back from its version in the *release*: by a rollback, by an
    undo, or because the version of the done release before was applied again."""
    kept, version = state.releases[release.app], version_in(release, name)
    done = [n for n, one in kept.items() if n < release.number and one.status is ReleaseStatus.DONE]
    if done and not differ(version_in(kept[max(done)], name), version):
        return False
    for number in (one for one in kept if one > release.number and one - 1 in kept):
        old, new = version_in(kept[number - 1], name), version_in(kept[number], name)
        if differ(old, new):
            back = kept[number].restores
            if back and (back < release.number or not differ(old, version)):
                return True
            if done and not differ(version_in(kept[max(done)], name), new):
                return True
    return False


def version_in(release: Release, name: str) -> ServiceSpec | None:
    """The service in the release; None if that lacks it."""
    return next((one for one in release.spec.services if one.name == name), None)


def differ(old: ServiceSpec | None, new: ServiceSpec | None) -> bool:
    """Whether these are two versions. The number of replicas does not count."""
    if old is None or new is None:
        return old is not new
    return old != new and not means_the_same(replace(old, replicas=new.replicas), new)
