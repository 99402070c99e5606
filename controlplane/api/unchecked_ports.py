"""Warns if a host name gets another port, on which the service may not listen, or refuses that.

Such a change alone replaces no task, so no check of readiness would notice a wrong number.
"""

from collections.abc import Iterator

from controlplane.routing.entry_points import first_port
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, Protocol, ServiceSpec
from orb.traffic import Ingress


def check_default_ports(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a rule without `port` would leave a port that its service still has. A new
    port for administration would then be public."""
    for old, new in _changed(state, app, spec):
        for rule, former in _following_first_port(old, new):
            if former in _tcp_ports(new):
                raise Conflict(
                    f"requests for {rule.where} would go to port {first_port(new)} of {new.name} "
                    f"instead of {former}: an ingress without `port` takes the first one",
                    remedy=f"write `port: {former}` in that ingress, or name the other port there",
                )


def notes_on_unchecked_ports(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each such rule of the services that exist now."""
    return tuple(line for old, new in _changed(state, app, spec) for line in _unchecked(old, new))


def _changed(state: State, app: AppKey, spec: AppSpec) -> Iterator[tuple[ServiceSpec, ServiceSpec]]:
    for new in spec.services:
        if old := state.services.get(ServiceKey(*app, new.name)):
            yield old.spec, new


def _following_first_port(old: ServiceSpec, new: ServiceSpec) -> Iterator[tuple[Ingress, int]]:
    """The rules without `port` that get another one, each with the former."""
    had = {one.where: one.port or first_port(old) for one in old.ingress}
    for rule in new.ingress:
        if not rule.port and had.get(rule.where, 0) not in {0, first_port(new)}:
            yield rule, had[rule.where]


def _tcp_ports(spec: ServiceSpec) -> set[int]:
    return {one.target for one in spec.task.ports if one.protocol is Protocol.TCP}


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
    for rule, former in _following_first_port(old, new):
        if former in _tcp_ports(old) and first_port(new) in _tcp_ports(old):
            yield (
                f"warning: requests for {rule.where} go to port {first_port(new)} of {new.name} "
                f"from now on, which is its first one. `port: {former}` in the ingress keeps them"
            )
