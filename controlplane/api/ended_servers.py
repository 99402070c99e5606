"""Finds servers that have ended with exit code 0 and are not started again.

Their replicas count as completed and so as ready: the numbers of the service show nothing wrong.
"""

from controlplane.api.look import Look, option_for
from controlplane.state.last_tasks import runs_once
from controlplane.state.lost_work import is_awaited
from orb.cluster import ServiceView
from orb.ids import ServiceKey
from orb.spec import RestartCondition


def why_ended(look: Look, key: ServiceKey, view: ServiceView) -> str:
    """How many replicas of a service with a published port or a host name are down for this reason;
    empty if none. Work that is declared to run once may have ports too, and is left out."""
    service = look.state.services.get(key)
    ended = min(view.completed, view.desired - view.running)
    if service is None or ended <= 0 or runs_once(service.spec):
        return ""
    is_restarted = service.spec.restart.condition is not RestartCondition.ON_FAILURE
    if is_restarted or is_awaited(look.state, service):
        return ""
    restart = f"orbctl rollout restart {key.app}.{key.service}"
    return (
        f"{ended} of {view.desired} ended with exit code 0, after which `restart: on-failure` "
        f"starts no other task; `{restart}{option_for(look.state, key.environment)}` does. Give "
        'it `restart: always` if it must keep running, or `restart: "no"` if it runs once'
    )
