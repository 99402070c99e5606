"""Warns if a rollback would skip the version that a service runs.

Only a whole release is done. While one service keeps it open, as with steps or a long job, the new
versions of the others serve but are no target of a rollback.
"""

from collections.abc import Iterator
from typing import Final

from controlplane.state import diffs
from controlplane.state.restored import good_before
from controlplane.state.tables import Release, State
from orb.ids import ServiceKey
from orb.spec import AppSpec, ServiceSpec

WARNS_RULES: Final = 3
"""Since these rules, a release warns of it."""


def warnings(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """For the services that the new *release* changes."""
    good = None if release.restores or state.rules < WARNS_RULES else good_before(state, release)
    if good is None or earlier is None or good.spec == earlier:
        return
    then, before = diffs.by_name(good.spec), diffs.by_name(earlier)
    for new in release.spec.services:
        old, proven = before.get(new.name), then.get(new.name)
        if old is None or proven is None or any(old.task.runs_as(x.task) for x in (new, proven)):
            continue
        if _serves(state, ServiceKey(*release.app, new.name), old):
            yield (
                f"warning: a rollback or `undo` takes {new.name} back to release {good.number}, "
                "not to the version that runs: no release has been done since. To return to that "
                f"version, run `orbctl undo {release.app.app} {new.name} {release.number - 1}`"
            )


def _serves(state: State, key: ServiceKey, spec: ServiceSpec) -> bool:
    """Whether all tasks of the service are ready, and have that version."""
    tasks = [t for one in state.replicas_in(key) for t in state.tasks_in(one.key) if t.wanted]
    return bool(tasks) and all(t.ready and state.spec_of(t).runs_as(spec.task) for t in tasks)
