"""Tells people what a rollback does not bring back."""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.state import counts, diffs
from controlplane.state.former_revisions import data_of, is_off
from controlplane.state.last_tasks import is_good_end, is_periodic
from controlplane.state.removed_work import NAMES_MAX, would_repeat
from controlplane.state.restored import at_risk, good_before
from controlplane.state.tables import Release, State, Task
from controlplane.state.upgraded_databases import upgraded_in
from orb.data_folders import exchanged_storage
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.second_writers import doubled_databases
from orb.spec import AppSpec

NOTES_RULES: Final = 3
"""Since these rules, failures and answers have these notes."""


def note_on_stopped(state: State, good: Release, back: AppSpec) -> str:
    """Names the services that a rollback to *back* does not start again; empty without any."""
    names = stopped_since(good.spec, back)
    if not names or state.rules < NOTES_RULES:
        return ""
    return f"; the rollback leaves {_listed(names)} at 0 replicas"


def stopped_since(old: AppSpec, new: AppSpec) -> list[str]:
    """The services that had replicas and now have none."""
    ran = {one.name for one in old.services if not is_off(one)}
    return [one.name for one in new.services if is_off(one) and one.name in ran]


def note_on_kept(names: Sequence[str]) -> str:
    """Names the databases that keep their new version in a rollback; empty without any."""
    if not names:
        return ""
    return f"; the new version of {_listed(names)} stays, because it may have converted the data"


def note_on_left_out(state: State, back: Release) -> str:
    """Names those databases if the rollback *back* fails: they may be the cause, and an undo would
    give them their old image."""
    names = _listed(upgraded_in(state, back)) if state.rules >= NOTES_RULES else ""
    risk = f"whose data release {back.restores} may no longer be able to read"
    return names and f"; the rollback has left out {names}, {risk}"


def note_on_upgraded(state: State, good: Release | None, now: Release) -> str:
    """Names the services that get no late rollback either, if *now* fails without one."""
    if good is None or state.rules < NOTES_RULES:
        return ""
    names = sorted(at_risk(state, now, good.spec) & _servers(now.spec))
    if not names:
        return ""
    old, new = ({one.name: {*data_of(one.task)} for one in it.spec.services} for it in (good, now))
    has_data = all(name in old and new[name] <= old[name] for name in names)
    undo = f", or `undo` to release {good.number} if that can still read the data"
    return (
        f"; the new version of {_listed(names)} may have changed its data, so it stays even if it "
        "is down, unless a later release or `scale` fails: apply a corrected version"
        f"{undo if has_data else ''}"
    )


def notes_on_data(state: State, now: AppSpec, then: AppSpec) -> Iterator[str]:
    """Messages of an undo about data that an older version lacks, or may be unable to read."""
    before = diffs.by_name(now)
    moved = notes_on_storage(now, then) if state.rules >= NOTES_RULES else {}
    for service in then.services:
        old = before.get(service.name)
        is_other = old is not None and old.task.container.image != service.task.container.image
        if service.name in moved:
            yield f"warning: {moved[service.name]}"
        elif is_other and service.is_stateful:
            yield f"{service.name}: its data is not undone, and stays as it is"


def notes_on_storage(now: AppSpec, then: AppSpec) -> dict[str, str]:
    """A message for each database that returns to another volume or folder, by its name."""
    has = diffs.by_name(now)
    return {
        one.name: f"{one.name} returns to {found[1]}, which may lack its writes to {found[0]}"
        for one in then.services
        if one.name in has and (found := exchanged_storage(has[one.name].task, one.task))
    }


def is_safe_to_start(state: State, then: Release, name: str) -> bool:
    """Whether the service, as it was *then*, can neither repeat work nor write to data that another
    service now has."""
    task = diffs.by_name(then.spec)[name].task
    return not (data_of(task) or task.container.volumes_from or would_repeat(state, then, name))


def warnings_of_scale(state: State, before: Release, scaled: AppSpec) -> Iterator[str]:
    """A warning if a service stops while one that may be its successor does not serve, or can still
    be rolled back. Only a person knows whether it is one. If both are scaled at once, they return
    together."""
    if state.rules >= NOTES_RULES:
        early = [*_of_unfinished_release(state, before, scaled)]
        yield from early or _of_failed_successors(state, before, scaled)
        yield from _of_doubled_databases(before.spec, scaled)


def _of_doubled_databases(before: AppSpec, scaled: AppSpec) -> Iterator[str]:
    """As `apply` does, if a database starts on the data of one that has replaced it."""
    known = {(one.coming.name, one.staying.name) for one in doubled_databases(before)}
    for second, first, data in doubled_databases(scaled):
        if (second.name, first.name) not in known:
            yield (
                f"warning: {first.name} and {second.name} run the same program on {data}: two "
                "database servers can destroy its data. Scale one of them to 0"
            )


def _of_failed_successors(state: State, before: Release, scaled: AppSpec) -> Iterator[str]:
    """A warning if a service stops while another one is down, or was just rolled back."""
    gains = counts.changes(before.spec, scaled)
    stopped = [
        name for name in stopped_since(before.spec, scaled) if _serves(state, before.app, name)
    ]
    if not stopped or any(gain > 0 for gain in gains.values()):
        return
    failed = state.releases[before.app].get(before.number - 1) if before.automatic else None
    gone = sorted(_servers(failed.spec) - _servers(before.spec)) if failed else []
    needed = {one.service for name in stopped for one in diffs.by_name(scaled)[name].depends_on}
    down = sorted(name for name in _servers(scaled) - needed if _is_down(state, before.app, name))
    if gone or down:
        why = (
            f"the release of {_listed(gone)} was rolled back"
            if gone
            else f"{_listed(down)} has no ready replica"
        )
        yield f"warning: {why}, so it cannot take over from {_listed(stopped)}"


def _serves(state: State, app: AppKey, name: str) -> bool:
    return any(task.wanted and task.ready for task in _tasks(state, ServiceKey(*app, name)))


def _is_down(state: State, app: AppKey, name: str) -> bool:
    """Whether the service should have replicas, and none is ready or has completed."""
    service = state.services.get(ServiceKey(*app, name))
    if service is None or _serves(state, app, name):
        return False
    if not (service.spec.replicas or service.spec.is_global):
        return False  # a person or autoscaling has stopped it
    return not any(is_good_end(service.spec, task) for task in _tasks(state, service.key))


def _tasks(state: State, key: ServiceKey) -> Iterator[Task]:
    return (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))


def _of_unfinished_release(state: State, before: Release, scaled: AppSpec) -> Iterator[str]:
    if before.status is ReleaseStatus.DONE or (good := good_before(state, before)) is None:
        return
    ran, gains = _servers(good.spec), counts.changes(before.spec, scaled)
    stopped = [name for name in stopped_since(before.spec, scaled) if name in ran]
    new = _listed(sorted(name for name in _servers(scaled) - ran if gains.get(name, 0) <= 0))
    if stopped and new:
        old = _listed(stopped)
        is_safe = all(is_safe_to_start(state, before, name) for name in stopped)
        advice = f"; if one of them must serve, scale {old} up again until it is done"
        yield (
            f"warning: the release of {new} is not done, and a rollback may leave {old} at 0 "
            f"replicas{advice if is_safe else ''}"
        )


def _servers(spec: AppSpec) -> set[str]:
    return {
        one.name for one in spec.services if not (is_off(one) or one.is_job or is_periodic(one))
    }


def _listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if names[NAMES_MAX:] else ""
    return ", ".join(names[:NAMES_MAX]) + more
