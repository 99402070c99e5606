"""Finds releases that only start stopped services again, as after a backup.

Such a service may crash until its database answers. A rollback would switch it off for good.
"""

from typing import Final

from controlplane.state import counts
from controlplane.state.changed_work import is_server
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Release, State
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec

KEEPS_STARTING_RULES: Final = 3
"""Since these rules, such a release fails without a rollback."""


def only_starts_again(state: State, good: Release, now: Release, failed: str) -> bool:
    """Whether *now* only adds replicas to *good*, and the *failed* service is a server that had
    none there, but has run with the same version before."""
    if state.rules < KEEPS_STARTING_RULES or not counts.differ_only(good.spec, now.spec):
        return False
    gains = counts.changes(good.spec, now.spec)
    if failed not in gains or min(gains.values()) < 0:
        return False
    was, spec = by_name(good.spec)[failed], by_name(now.spec)[failed]
    return is_off(was) and is_server(spec) and _has_run(state, now, spec)


def _has_run(state: State, now: Release, spec: ServiceSpec) -> bool:
    done = (one for one in state.releases[now.app].values() if one.status is ReleaseStatus.DONE)
    former = (by_name(one.spec).get(spec.name) for one in done if one.number < now.number)
    return any(one and one.replicas and one.task.runs_as(spec.task) for one in former)
