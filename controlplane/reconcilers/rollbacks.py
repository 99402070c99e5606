"""Makes the command for a rollback, with the databases that must keep their new image."""

from dataclasses import replace

from controlplane.reconcilers.failing import Failure
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.reconcilers.updated import watch_ms
from controlplane.state.commands import RollBack
from controlplane.state.diffs import by_name
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.rollouts import after_rollback
from controlplane.state.tables import Release, Service, Task
from controlplane.state.upgraded_databases import (
    KEEPS_UPGRADES_RULES,
    has_same_image,
    upgraded_since,
)
from orb.ids import ServiceKey
from orb.lifecycle import TaskState
from orb.spec import ServiceSpec


def rollback_for(survey: Survey, release: Release, service: Service, fault: Failure) -> RollBack:
    """The rollback of the *release* in which this *service* has failed."""
    state = survey.state
    rollback = RollBack(
        app=release.app,
        number=release.number,
        cause=fault.why,
        failed_replica=fault.replica,
        service=service.key.service,
    )
    if state.rules < KEEPS_UPGRADES_RULES:
        return rollback
    back = after_rollback(state, release, rollback)
    had, names = by_name(back), upgraded_since(state, release.app, back, release.spec)
    others = (name for name in names if name != rollback.service)
    staying = (name for name in others if _has_left(survey, release, had[name]))
    return replace(rollback, upgraded=tuple(staying))


def _has_left(survey: Survey, release: Release, old: ServiceSpec) -> bool:
    """Whether a replica has had another image since it last served with that of *old*."""
    state = survey.state
    for replica in state.replicas_in(ServiceKey(*release.app, old.name)):
        for task in sorted(state.tasks_in(replica.key), key=lambda one: -one.id):
            if not has_same_image(old.task, state.spec_of(task)):
                if _may_have_converted(survey, task):
                    return True
            elif task.served_since:
                break
    return False


def _may_have_converted(survey: Survey, task: Task) -> bool:
    """Whether it has worked, or is a first attempt, which may be converting the data now. An image
    that only crashes has probably refused the data, and is the cause of the failure."""
    state = survey.state
    if task.served_since is not None:
        served = (task.since if task.ended else survey.now) - task.served_since
        watched = watch_ms(state.services[task.replica.owner]) if ended_by_itself(task) else 0
        if served > max(PROVE_MS, watched):
            return True
    is_active = task.state >= TaskState.STARTING and not task.ended
    return is_active and not state.replicas[task.replica].failures
