"""Says when the exit code 0 of a server is a failure, as docs/releases.md does."""

from collections.abc import Iterator

from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.reconcilers.updated import watch_ms
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.lost_work import is_awaited
from controlplane.state.tables import Service, State, Task
from orb.lifecycle import ReleaseStatus
from orb.spec import RestartCondition
from tests.simulation.features import ENDING, kind_of


def ended_tasks(state: State, service: Service) -> list[Task]:
    """The last tasks that have ended with 0, of a service with requests and `on-failure`. None if
    it is a job or others wait for it."""
    spec = service.spec
    is_server = (
        bool(spec.task.ports or spec.ingress)
        and spec.restart.condition is RestartCondition.ON_FAILURE
        and not (spec.is_job or spec.restart.ends_if_lost or is_awaited(state, service))
    )
    return list(filter(has_succeeded, _last_tasks(state, service))) if is_server else []


def has_paused_by_ending(state: State, service: Service) -> bool:
    """Whether the release is paused because the new program of a server has ended while it was
    watched, although that of a good release kept running."""
    app, name = state.apps[service.key.owner], service.spec.name
    releases = state.releases[app.key]
    release = releases[app.release]
    is_at_fault = (release.failed_replica or "").startswith(f"{name}/")
    if release.status is not ReleaseStatus.PAUSED or not is_at_fault:
        return False
    good = (one.spec.services for one in releases.values() if one.status is ReleaseStatus.DONE)
    ran_on = any(one.name == name and kind_of(one) not in ENDING for specs in good for one in specs)
    is_early = any(
        task.since - (task.served_since or task.since) <= max(watch_ms(service), PROVE_MS)
        for task in ended_tasks(state, service)
    )
    return ran_on and is_early and kind_of(service.spec) in ENDING


def _last_tasks(state: State, service: Service) -> Iterator[Task]:
    for replica in state.replicas_in(service.key):
        if service.spec.is_global or replica.key.number <= service.spec.replicas:
            yield from state.tasks_in(replica.key)[-1:]
