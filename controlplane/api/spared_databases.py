"""Finds the databases that a rollback has kept, although the release it returns to lacks them."""

from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Release, State
from orb.data_folders import database_mounts


def spared_by(state: State, release: Release) -> tuple[str, ...]:
    """Their names, if *release* is an automatic rollback. A plain undo would stop them."""
    then = state.releases.get(release.app, {}).get(release.restores)
    if then is None or not release.automatic:
        return ()
    ran = {one.name for one in then.spec.services if not is_off(one)}
    added = (one for one in release.spec.services if one.name not in ran and not is_off(one))
    return tuple(sorted(one.name for one in added if database_mounts(one.task)))
