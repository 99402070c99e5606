"""Warns that a release starts a service on a drained node, where somebody may be at work."""

from typing import Final

from controlplane.state.cordons import cordoned_home
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import Availability
from orb.spec import AppSpec

WARNINGS_MAX: Final = 5


def notes_on_drained_returns(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each service that was scaled to 0, and returns to its data on such a node."""
    found: dict[str, None] = {}
    for wanted in spec.services:
        service = state.services.get(ServiceKey(*app, wanted.name))
        if service is None or not is_off(service.spec) or is_off(wanted):
            continue
        for replica in state.replicas_in(service.key):
            home = cordoned_home(state, replica.key)
            if home is not None and state.nodes[home].availability is Availability.DRAINING:
                why = "that node is drained, but has its data"
                found[f"warning: {wanted.name} was scaled to 0 and starts on {home}: {why}"] = None
    return tuple(found)[:WARNINGS_MAX]
