"""Warns if a host name gets another port, on which the service may not listen.

Such a change alone replaces no task, so no check of readiness would notice a wrong number.
"""

from collections.abc import Iterator

from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, ServiceSpec


def notes_on_unchecked_ports(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each such rule of the services that exist now."""
    return tuple(
        line
        for new in spec.services
        if (old := state.services.get(ServiceKey(*app, new.name)))
        for line in _unchecked(old.spec, new)
    )


def _unchecked(old: ServiceSpec, new: ServiceSpec) -> Iterator[str]:
    declared = (one.target for one in (*old.task.ports, *new.task.ports))
    known = {0, *(one.port for one in old.ingress), *declared}
    served = {one.where for one in old.ingress}
    for rule in new.ingress:
        if rule.where in served and rule.port not in known:
            yield (
                f"warning: requests for {rule.where} go to port {rule.port} of {new.name} from now "
                "on, which is not in its `ports` or `expose`. They fail if nothing listens there"
            )
