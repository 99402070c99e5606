"""Chooses the revision that stays during the steps of a service without a good one.

No release with the service may have been done, or the last one had scaled it to 0. Without such a
revision, each replica that crashes or moves would get the canary's version.
"""

from collections import Counter
from dataclasses import replace
from typing import Final

from controlplane.state.former_revisions import in_last_done, is_off
from controlplane.state.records import Rollout
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis
from orb.lifecycle import TaskState
from orb.spec import ServiceSpec

FALLBACK_RULES: Final = 3
"""Since these rules, a rollout with steps records that revision."""


def with_fallback(state: State, old: Service | None, spec: ServiceSpec, new: Rollout) -> Rollout:
    """The *new* rollout, in which *spec* replaces *old*, with that revision if it needs one."""
    if old is None or not (spec.rollout and spec.rollout.steps) or state.rules < FALLBACK_RULES:
        return new
    good = in_last_done(state, old)
    if good is not None and not is_off(good):
        return new
    found = (is_in_steps(old) and old.rollout.fallback) or _in_use(state, old, new)
    withdrawn = tuple(one for one in new.withdrawn if one != found)
    return replace(new, fallback=found, withdrawn=withdrawn)


def _in_use(state: State, old: Service, new: Rollout) -> int:
    """The revision with most tasks that work, as far as is known; 0 if there is none. If the
    service was just scaled up from 0, the one that was about to serve again."""
    replicas = state.replicas_in(old.key)
    tasks = [task for one in replicas for task in state.tasks_in(one.key)]
    wanted = [task for task in tasks if task.wanted]
    found = Counter(task.revision for task in wanted if _works(state, old, task, new.began_at))
    if not (wanted or is_off(old.spec) or any(one.failures for one in replicas)):
        found.update(t.revision for t in tasks if t.served_since and t.revision == old.opened)
    return next((one for one, _ in found.most_common() if one not in new.withdrawn), 0)


def _works(state: State, service: Service, task: Task, now: Millis) -> bool:
    """Whether its version has run in the replica and does not keep crashing. Before its first
    start, nobody knows whether its image declares a volume, so that it must not run twice."""
    replica = state.replicas[task.replica]
    tasks = (one for one in state.tasks_in(replica.key) if one.revision == task.revision)
    has_run = task.state is TaskState.RUNNING or any(one.served_since for one in tasks)
    since = task.ready_since
    has_lasted = since is not None and now - since >= service.spec.update.monitor_ms
    return has_run and (has_lasted or not replica.failures)
