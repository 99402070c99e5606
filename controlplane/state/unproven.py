"""Warns if a rollback would skip the version that a service runs.

Only a whole release is done. While one service keeps it open, as with steps or a long job, the new
versions of the others serve but are no target of a rollback.
"""

from collections.abc import Iterator
from typing import Final

from controlplane.state import diffs
from controlplane.state.restored import good_before, with_current_secrets
from controlplane.state.tables import Release, State
from orb.ids import ServiceKey
from orb.spec import AppSpec, ServiceSpec

WARNS_RULES: Final = 3
"""Since these rules, a release warns of it."""


def warnings(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """One warning, if the new *release* changes or restarts such a service."""
    good = None if release.restores or state.rules < WARNS_RULES else good_before(state, release)
    if good is None or earlier is None or good.spec == earlier:
        return
    then = diffs.by_name(with_current_secrets(state, good))
    skipped = [
        old.name
        for old in earlier.services
        if old.name in then and not old.task.runs_as(then[old.name].task)
        if _serves(state, ServiceKey(*release.app, old.name), old)
    ]
    services = (state.services.get(ServiceKey(*release.app, name)) for name in skipped)
    if any(one is not None and one.revision == release.number for one in services):
        # Those that the release does not change may return with one that it does.
        yield (
            f"warning: a rollback or `undo` can take {', '.join(skipped)} back to release "
            f"{good.number}, not to what runs now: no release has been done since. To return to "
            f"that, run `orbctl undo {release.app.app} {' '.join(skipped)} {release.number - 1}`"
        )


def _serves(state: State, key: ServiceKey, spec: ServiceSpec) -> bool:
    """Whether all tasks of the service have that version, and one is ready."""
    tasks = [t for one in state.replicas_in(key) for t in state.tasks_in(one.key) if t.wanted]
    is_updated = all(state.spec_of(task).runs_as(spec.task) for task in tasks)
    return is_updated and any(task.ready for task in tasks)
