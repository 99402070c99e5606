"""The version with which a sidecar follows its service to another node during a release.

The scheduler places a task together with the oldest waiting task of each sidecar. If no node suits
that one, the service stays down.
"""

from collections.abc import Iterator

from controlplane.reconcilers.replica_tasks import Place, place_of
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.cordons import takes
from controlplane.state.tables import Node, Task


def could_follow(survey: Survey, task: Task, node: Node, *, is_update: bool) -> bool:
    """Whether the replica of a sidecar's *task* would get a next one that suits the node.
    *is_update* says that a release moves the service, so that a rollback would move it back."""
    state, service = survey.state, survey.state.services[task.replica.owner]
    present, suits_newest = state.spec_of(task), survey.could_run(service.spec.task, node)
    if not suits_newest and not survey.could_run(present, node):
        return False  # first, because it may be asked for each node in each pass
    place = place_of(state, service, task.replica)
    if place is None:
        return True
    kept = state.specs.get((service.key, next(survey.parts(place)).revision), present)
    if survey.could_run(kept, node):
        return True
    if not suits_newest:
        return False
    if is_update and (service.stops_first or not survey.is_leaving(task)):
        return True  # no drain gives it an old task; its update may depend on that of the service
    if not service.is_open or survey.is_held(service):
        return False
    are_new = [one.revision == service.revision for one in place.wanted if one.node is None]
    # In steps, an old task that waits is not stopped for the new one.
    return service.stops_first or any(are_new[:1] if survey.has_both(service) else are_new)


def keeping_leaders_down(survey: Survey, place: Place) -> Iterator[Task]:
    """The waiting old tasks of a sidecar that suit no node of its waiting service, if a waiting
    task of the newest revision does. Only for a release that is neither held nor in steps."""
    state, revision = survey.state, place.service.revision
    waiting = [task for task in place.wanted if task.node is None]
    old = [task for task in waiting if task.revision != revision]
    if not old or len(old) == len(waiting):
        return
    firsts = colocation.firsts(state, place.replica.key)
    leaders = [task for key in firsts for task in state.tasks_in(key) if task.wanted]
    if not leaders or any(task.node for task in leaders):
        return

    def has_node(task: Task) -> bool:
        specs = [state.spec_of(each) for each in (task, *leaders)]
        nodes = (node for node in state.nodes.values() if takes(state, node, task.replica))
        return any(all(survey.could_run(spec, node) for spec in specs) for node in nodes)

    if has_node(next(task for task in waiting if task not in old)):
        yield from (task for task in old if not has_node(task))
