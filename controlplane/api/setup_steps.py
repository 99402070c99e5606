"""Warns if a setup step can call the old container of a service that it depends on.

A plain `depends_on` waits until the new container has started, but the old one gets all calls until
the new one is ready. Compose has stopped it by then.
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from controlplane.state.finishing import is_meant_to_end, may_still_finish
from controlplane.state.last_tasks import has_succeeded, runs_once
from controlplane.state.lost_work import is_awaited
from controlplane.state.tables import Service, State, Task
from orb.colocation import joined_by
from orb.ids import AppKey, ServiceKey
from orb.spec import Condition

WARNINGS_MAX: Final = 10
"""Beyond this, one line says that there are more."""


def warnings_of_early_steps(state: State, app: AppKey, release: int) -> Iterator[str]:
    """A warning for each such pair, in the *state* at the start of the *release*."""
    warnings = _warnings(state, app, release)
    yield from islice(warnings, WARNINGS_MAX)
    if any(warnings):
        yield "warning: more setup steps or dependencies have the same problem"


def _warnings(state: State, app: AppKey, release: int) -> Iterator[str]:
    found = (state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ()))
    active = {one.spec.name: one for one in found if one.spec.replicas or one.spec.is_global}
    renewed = {name: one for name, one in sorted(active.items()) if one.revision == release}
    for name, step in renewed.items():
        if not (step.spec.depends_on and _is_step(state, step)):
            continue
        safe = {*joined_by(step.spec.task.container), *_ready_before(step, renewed)}
        for other in (one.service for one in step.spec.depends_on):
            if other in active and other not in safe and _old_one_serves(state, active[other]):
                yield (
                    f"warning: {name} can call the old container of {other}, which serves until "
                    f"the new one is ready. If it must reach the new one, wait for {other} with "
                    f"`condition: service_healthy`, or give {other} `order: stop-first` in "
                    "`deploy.update_config`"
                )


def _is_step(state: State, service: Service) -> bool:
    """Whether it is known to end, or may end and is new. Workers have such restart policies too."""
    spec = service.spec
    if spec.is_job or is_awaited(state, service):
        return True
    if earlier := _earlier_tasks(state, service):
        return any(has_succeeded(task) and is_meant_to_end(spec, task) for task in earlier)
    return not (spec.task.ports or spec.ingress) and (runs_once(spec) or may_still_finish(service))


def _ready_before(step: Service, renewed: Mapping[str, Service]) -> Iterator[str]:
    """The services of which it awaits more than the start, also through others that start anew."""
    waiting, left = [step], dict(renewed)
    while waiting:
        for link in waiting.pop().spec.depends_on:
            if link.condition is not Condition.STARTED:
                yield link.service
            if link.service in left:
                waiting.append(left.pop(link.service))


def _old_one_serves(state: State, service: Service) -> bool:
    """Whether a task of another revision stays until the new one is ready."""
    earlier = _earlier_tasks(state, service)
    return not service.stops_first and any(task.wanted and task.ready for task in earlier)


def _earlier_tasks(state: State, service: Service) -> list[Task]:
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return [task for task in tasks if task.revision != service.revision]
