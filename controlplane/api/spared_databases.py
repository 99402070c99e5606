"""Finds the databases that a rollback has kept, unlike the release to which it returns."""

from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Release, State
from controlplane.state.upgraded_databases import upgraded_since
from orb.data_folders import database_mounts


def spared_by(state: State, release: Release) -> tuple[str, ...]:
    """Those that it did not run, if *release* is an automatic rollback. An undo stops them."""
    then = state.releases.get(release.app, {}).get(release.restores)
    if then is None or not release.automatic:
        return ()
    ran = {one.name for one in then.spec.services if not is_off(one)}
    added = (one for one in release.spec.services if one.name not in ran and not is_off(one))
    return tuple(sorted(one.name for one in added if database_mounts(one.task)))


def upgraded_in(state: State, release: Release) -> tuple[str, ...]:
    """Those with another image, if *release* is an automatic rollback. An undo downgrades them."""
    then = state.releases.get(release.app, {}).get(release.restores)
    if then is None or not release.automatic:
        return ()
    return tuple(upgraded_since(state, release.app, then.spec, release.spec))
