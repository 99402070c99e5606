"""Explains why replicas stay on a draining node while another one has its turn."""

from controlplane.reconcilers.drain_turns import flaps
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey


def why_they_stay(survey: Survey, late: Place, names: str) -> str:
    """What the replicas with these *names* wait for."""
    key, ready = late.replica.key, [task for task in late.wanted if task.ready]
    remedy = ""
    if any(map(survey.is_leaving, ready)):
        how = "has not moved yet"
    elif task := next(filter(flaps, late.wanted), None):
        how = f"does not stay ready on {task.node}"
        remedy = (
            ": see why its health check fails there; if that is normal, apply a `monitor` in "
            "`update_config` that is shorter than the time for which it stays ready"
        )
    else:
        how = "has not served for long enough since its move" if ready else "does not serve again"
    return f"{key.app}.{key.name} {how}, so Orb does not stop {names}{remedy}"
