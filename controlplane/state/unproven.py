"""Records which services of an unfinished release have served, and warns if a rollback can still
skip their versions (controlplane.state.served)."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import diffs, served_targets
from controlplane.state.commands import UndoRelease
from controlplane.state.last_tasks import is_good_end
from controlplane.state.restored import good_before, target, with_current_secrets
from controlplane.state.served import differ
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Release, Service, State, Task
from orb.ids import Millis, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, ServiceSpec

SERVED_RULES: Final = 3
"""Since these rules, a release records them and warns."""


def note_served(state: State, now: Millis, release: Release | None) -> None:
    """Record them in the current *release*, which is about to be replaced."""
    if release is None or release.status is ReleaseStatus.DONE or state.rules < SERVED_RULES:
        return
    good = good_before(state, release)
    if good is None:
        return
    had, (failed, _, _) = diffs.by_name(good.spec), (release.failed_replica or "").partition("/")
    names = tuple(
        one.name
        for one in release.spec.services
        if one.name != failed and differ(had.get(one.name), one)
        if _has_passed(state, now, state.services[ServiceKey(*release.app, one.name)])
    )
    state.releases[release.app][release.number] = replace(release, served=names)


def _has_passed(state: State, now: Millis, service: Service) -> bool:
    """Whether no other version is left, and a task has completed or was ready for `monitor`."""
    tasks = [task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)]
    if is_in_steps(service) or any(t.wanted and t.revision != service.revision for t in tasks):
        return False
    own = [task for task in tasks if task.revision == service.revision]
    if service.spec.is_job:
        return any(is_good_end(service.spec, t) for t in own) and not any(t.wanted for t in own)
    return any(is_good_end(service.spec, t) or _has_lasted(service, now, t) for t in own)


def _has_lasted(service: Service, now: Millis, task: Task) -> bool:
    since = task.ready_since if task.ready else None
    longest_ms = max(task.was_ready_ms, 0 if since is None else now - since)
    return longest_ms > service.spec.update.monitor_ms


def warnings(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """One warning, if a failure of the new *release* can take such a service further back."""
    good = None if release.restores or state.rules < SERVED_RULES else good_before(state, release)
    if good is None or earlier is None or good.spec == earlier:
        return
    then = diffs.by_name(with_current_secrets(state, good))
    skipped = [
        old.name
        for old in earlier.services
        if old.name in then and not old.task.runs_as(then[old.name].task)
        if _serves(state, ServiceKey(*release.app, old.name), old)
    ]
    services = (state.services[ServiceKey(*release.app, one.name)] for one in release.spec.services)
    new = [one.key.service for one in services if one.revision == release.number]
    if skipped and _may_skip(state, release, new, set(skipped).intersection(new)):
        # Those that the release does not change may return with one that it does.
        yield (
            f"warning: a rollback or `undo` can take {', '.join(skipped)} back to release "
            f"{good.number}, not to what runs now: no release has been done since. To return to "
            f"that, run `orbctl undo {release.app.app} {' '.join(skipped)} {release.number - 1}`"
        )


def _may_skip(state: State, release: Release, new: list[str], skipped: set[str]) -> bool:
    """Whether a failure of the *new* versions, or of an open canary or job, can take one of the
    *skipped* services that the release changes past its version before it. If it changes none of
    them: whether an undo can do so with the others."""
    if not skipped:
        back = target(state, UndoRelease(app=release.app)) if new else None
        return back is not None and back.status is ReleaseStatus.DONE
    before = state.releases[release.app].get(release.number - 1)
    if before is None or skipped & served_targets.returning_with_others(state, before):
        return True
    return any(served_targets.after_failure(state, release, name) is None for name in new)


def _serves(state: State, key: ServiceKey, spec: ServiceSpec) -> bool:
    """Whether all tasks of the service have that version, and one is ready."""
    tasks = [t for one in state.replicas_in(key) for t in state.tasks_in(one.key) if t.wanted]
    is_updated = all(state.spec_of(task).runs_as(spec.task) for task in tasks)
    return is_updated and any(task.ready for task in tasks)
