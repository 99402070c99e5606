"""Finds a stopped service that has failed to start while a later release changed other things.

A rollback usually keeps the numbers that were asked for meanwhile. It would then change nothing,
and the failure of that service would hide those of the others.
"""

from typing import Final

from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Release, State
from orb.spec import AppSpec

ENDS_STARTS_RULES: Final = 3
"""Since these rules, the whole app returns then, and that service to 0 replicas."""


def has_failed_to_start(
    state: State, good: Release, now: Release, back: AppSpec, name: str
) -> bool:
    """Whether the failed service was off in *good*, but would stay on and the same in *back*."""
    was, has, gets = (by_name(one).get(name) for one in (good.spec, now.spec, back))
    if state.rules < ENDS_STARTS_RULES or was is None or has is None or gets is None:
        return False
    return is_off(was) and not is_off(gets) and gets.task.runs_as(has.task)
