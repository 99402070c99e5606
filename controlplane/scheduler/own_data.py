"""Which replicas a higher priority spares, because they could run on no other node."""

from controlplane.state import colocation, homes
from controlplane.state.tables import State
from orb.ids import ServiceKey
from orb.spec import Priority


def needs_its_node(state: State, key: ServiceKey) -> bool:
    """Whether the service has local data, or must be with one that has."""
    ties = state.ties.get(key.owner)
    names = [key.service]
    if ties is not None and key.service in ties:
        names += ties.related_services(key.service)
    services = (state.services.get(ServiceKey(*key.owner, name)) for name in names)
    return any(each is not None and homes.has_local_data(state, each) for each in services)


def is_spared(state: State, key: ServiceKey, by: ServiceKey) -> bool:
    """Whether a service keeps its room against the higher priority of *by*: it needs its node, they
    are of one app, and nobody has declared it as `low`."""
    if key.owner != by.owner or key not in state.services:
        return False
    return colocation.priority(state, key) > Priority.LOW and needs_its_node(state, key)
