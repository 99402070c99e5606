"""The share of requests for each revision of a service during a rollout with steps."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from controlplane.state.records import Rollout
from controlplane.state.tables import Service, State
from orb.ids import Millis, ReplicaKey
from orb.spec import ServiceSpec
from orb.traffic import WHOLE

WITHDRAWS_RULES: Final = 3
"""Since these rules, a service records the revisions that were replaced during their steps."""


def steps_of(service: Service) -> tuple[int, ...]:
    """The weights of the steps for its newest revision; empty without steps."""
    rollout = service.spec.rollout
    return () if rollout is None else rollout.steps


def step_count(service: Service) -> int:
    """The number of steps."""
    return len(steps_of(service))


def is_in_steps(service: Service) -> bool:
    """Whether the newest revision still has steps to go."""
    return service.rollout.step < len(steps_of(service))


def is_at_last_step(service: Service) -> bool:
    """Whether the newest revision is to get all requests."""
    return service.rollout.step + 1 >= len(steps_of(service))


def carried_over(old: Service, spec: ServiceSpec, now: Millis) -> Rollout:
    """The progress of a service whose tasks stay the same while its steps may change: the end if it
    was there, else the first step with at least the current share."""
    steps = () if spec.rollout is None else spec.rollout.steps
    if steps == steps_of(old):
        return old.rollout
    if not is_in_steps(old):
        return replace(old.rollout, step=len(steps), unjudged=())
    weight = steps_of(old)[old.rollout.step]
    step = sum(each < weight for each in steps)
    anew = replace(old.rollout, approved=0, judged="", unjudged=())
    return replace(anew, step=step, began_at=now, reached_at=None)


def withdrawn_with(state: State, old: Service | None, revision: int) -> tuple[int, ...]:
    """The stored revisions that have not passed their steps when *revision* replaces *old*."""
    if old is None or state.rules < WITHDRAWS_RULES:
        return ()
    found = {*old.rollout.withdrawn, *([old.revision] if is_in_steps(old) else ())} - {revision}
    return tuple(sorted(found.intersection(state.revisions_of_service.get(old.key, ()))))


def weight_of(service: Service) -> int:
    """The percentage of requests for the newest revision in its current step."""
    steps, rollout = steps_of(service), service.rollout
    if rollout.step >= len(steps):
        return WHOLE
    if rollout.reached_at is not None:
        return steps[rollout.step]
    return steps[rollout.step - 1] if rollout.step else 0


def weights(state: State, service: Service) -> Mapping[int, int]:
    """The percentage of requests for each revision with a ready task; the sum is WHOLE.

    Empty if all ready tasks have the same weight: without steps, and while only old or only new
    tasks are ready. A revision with 0 gets none.
    """
    if not is_in_steps(service) and not _hands_over(state, service):
        return {}
    ready: dict[int, int] = {}
    for number in state.replicas_of_service.get(service.key, ()):
        for task in state.tasks_in(ReplicaKey(*service.key, number)):
            if task.ready and task.wanted:
                ready[task.revision] = ready.get(task.revision, 0) + 1
    old = {revision: n for revision, n in sorted(ready.items()) if revision != service.revision}
    if not old or service.revision not in ready:
        return {}
    new = weight_of(service)
    if new < WHOLE:
        new = max(new, _share_of_replaced(state, service))
    return {**_shared(WHOLE - new, old), service.revision: new}


def _hands_over(state: State, service: Service) -> bool:
    """Whether the last step was accepted, and each ready old task has a ready successor. The old
    ones stop a moment later, and must not get requests again until then."""
    if not (service.rollout.judged and steps_of(service)):
        return False
    tasks = (state.tasks_in(replica.key) for replica in state.replicas_in(service.key))
    ready = ({task.revision for task in one if task.ready and task.wanted} for one in tasks)
    return all(service.revision in revisions for revisions in ready if revisions)


def _share_of_replaced(state: State, service: Service) -> int:
    """The percentage of replicas whose sidecars have moved to the newest revision, at most that of
    the step. The remaining old tasks must not get their requests too."""
    ties = state.ties.get(service.key.owner)
    if ties is None or service.key.service not in ties.followers or service.stops_first:
        return 0
    tasks = ([t for t in state.tasks_in(r.key) if t.wanted] for r in state.replicas_in(service.key))
    is_new = [all(t.revision == service.revision and t.ready for t in one) for one in tasks if one]
    return min(steps_of(service)[service.rollout.step], WHOLE * sum(is_new) // len(is_new))


def share_of(state: State, service: Service) -> int:
    """The actual percentage of requests for the newest revision: all if no older task is ready."""
    if not is_in_steps(service):
        return WHOLE
    shares = weights(state, service)
    if shares:
        return shares[service.revision]
    tasks = (task for each in state.replicas_in(service.key) for task in state.tasks_in(each.key))
    return WHOLE if any(t.ready and t.revision == service.revision for t in tasks) else 0


def _shared(whole: int, counts: Mapping[int, int]) -> dict[int, int]:
    """*whole* divided in proportion to the counts; the last one gets the rest from rounding."""
    total, left, shares = sum(counts.values()), whole, dict[int, int]()
    for revision, count in counts.items():
        shares[revision] = whole * count // total
        left -= shares[revision]
    last = next(reversed(counts))
    shares[last] += left
    return shares
