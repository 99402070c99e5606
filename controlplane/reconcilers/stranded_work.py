"""Lets a rollback start a service that is down, although its migration waits for a removed node."""

from collections.abc import Iterator

from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import data_of, has_been_good
from controlplane.state.tables import Service, State, Task
from orb.ids import ServiceKey
from orb.spec import Condition


def returns_without(survey: Survey, service: Service, work: Service) -> bool:
    """Whether the service need not wait for the *work* to complete. It has been good in this
    version, and would get it without the work at the deadline too."""
    state = survey.state
    release = state.releases[service.key.owner].get(service.revision)
    if not state.removed_nodes or release is None or not release.automatic:
        return False
    if any(task.wanted and task.ready for task in _tasks(state, service)):
        return False
    chain, data = _with_earlier_work(state, work), {*data_of(service.spec.task)}
    if any(data.intersection(data_of(one.spec.task)) for one in chain):
        return False  # the work may have to prepare it
    tasks = [task for one in chain for task in _tasks(state, one) if not task.ended]
    is_stranded = bool(tasks) and all(_waits_for_removed_node(survey, task) for task in tasks)
    return is_stranded and has_been_good(state, service.key, service.spec)


def _with_earlier_work(state: State, work: Service) -> list[Service]:
    """The work, and all that must complete before it begins."""
    found, waiting = {work.key: work}, [work]
    while waiting:
        one = waiting.pop()
        for need in () if one.is_open else one.spec.depends_on:
            other = state.services.get(ServiceKey(*one.key.owner, need.service))
            if other and need.condition is Condition.COMPLETED and other.key not in found:
                found[other.key] = other
                waiting.append(other)
    return list(found.values())


def _waits_for_removed_node(survey: Survey, task: Task) -> bool:
    home = survey.data_home(task.replica)
    return task.node is None and home is not None and home not in survey.state.nodes


def _tasks(state: State, service: Service) -> Iterator[Task]:
    for replica in state.replicas_in(service.key):
        yield from state.tasks_in(replica.key)
