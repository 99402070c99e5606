"""Finds sidecars whose move after scaling does not end (controlplane.reconcilers.scaled_leaders).

The old task stays ready, so the numbers of the service show nothing wrong.
"""

from controlplane.api.look import Look, option_for
from controlplane.reconcilers.hopeless_tasks import HOPELESS_AFTER_MS
from controlplane.reconcilers.replica_tasks import starts_within_ms
from controlplane.state import colocation
from controlplane.state.tables import Task
from orb.ids import ServiceKey


def why_unmoved(look: Look, key: ServiceKey) -> str:
    """The first replica whose new task has not been ready for long, while its old one serves in
    the wrong container; empty if none."""
    state, ties = look.state, look.state.ties.get(key.owner)
    if ties is None or key.service not in ties.follows:
        return ""
    late = look.now - max(HOPELESS_AFTER_MS, starts_within_ms(state.services[key]))
    for replica in state.replicas_in(key):
        tasks = [task for task in state.tasks_in(replica.key) if task.wanted]
        if len(tasks) < 2 or tasks[-1].ready or tasks[-1].created_at > late:
            continue
        old, new = tasks[0], tasks[-1]
        is_move = old.revision == new.revision and not colocation.joins_other_replica(state, new)
        if is_move and old.ready and colocation.joins_other_replica(state, old):
            return _words(look, new)
    return ""


def _words(look: Look, new: Task) -> str:
    name, said = new.replica.name, look.pending.get(new.id) or new.message
    leaders = ", ".join(each.name for each in colocation.leaders(look.state, new.replica))
    what = f"on {new.node} is not ready" if new.node else "has no node"
    logs = f"orbctl logs {new.replica.app}.{name}{option_for(look.state, new.replica.environment)}"
    return (
        f"{name} stays in the container of another replica, because its new task for {leaders} "
        f"{what}: {said or f'see `{logs}`'}"
    )
