"""Finds servers that have ended and are not started again.

After exit code 0 their replicas count as completed and so as ready, and a surplus replica counts
for one that has failed: the numbers of the service show nothing wrong.
"""

from controlplane.api.look import Look, option_for
from controlplane.api.services import Count
from controlplane.reconcilers.replicas import kept_as_surplus
from controlplane.state.last_tasks import runs_once
from controlplane.state.lost_work import is_awaited, serves_without_port
from controlplane.state.replicas import HEALTHY_AFTER_MS
from controlplane.state.tables import Service, State
from orb.cluster import ServiceView
from orb.ids import ServiceKey
from orb.spec import RestartCondition


def why_ended(look: Look, key: ServiceKey, view: ServiceView | Count) -> str:
    """How many replicas of a server are down for this reason; empty if none. Work that is declared
    to run once may have ports too, and is left out."""
    service = look.state.services.get(key)
    ended = min(view.completed, view.desired - view.running)
    if service is None or ended <= 0:
        return ""
    is_restarted = service.spec.restart.condition is not RestartCondition.ON_FAILURE
    if is_restarted or is_awaited(look.state, service):
        return ""
    if runs_once(service.spec) and not _has_served_long(look.state, service):
        return ""
    return (
        f"{ended} of {view.desired} ended with exit code 0, after which `restart: on-failure` "
        f"starts no other task; {_restart(look, key)} does. Give "
        'it `restart: always` if it must keep running, or `restart: "no"` if it runs once'
    )


def _has_served_long(state: State, service: Service) -> bool:
    """Whether a service without a port was a server. A setup step can have a health check too."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    is_long = any(task.was_ready_ms >= HEALTHY_AFTER_MS for task in tasks)
    return is_long and serves_without_port(state, service)


def why_surplus_stays(look: Look, key: ServiceKey) -> str:
    """Why a server has more replicas than it was scaled to; empty if it has not."""
    service, numbers = look.state.services.get(key), look.state.replicas_of_service.get(key, ())
    if (
        service is None
        or service.spec.is_global
        or max(numbers, default=0) <= service.spec.replicas
    ):
        return ""  # the survey would read the tasks of all services
    kept = kept_as_surplus(look.survey, key)
    if not kept:
        return ""
    return (
        f"{min(kept.values()).name} has ended for good, so Orb keeps {len(kept)} surplus "
        f"replica{'s' if len(kept) > 1 else ''}: {_restart(look, key)} starts it again"
    )


def _restart(look: Look, key: ServiceKey) -> str:
    option = option_for(look.state, key.environment)
    return f"`orbctl rollout restart {key.app}.{key.service}{option}`"
