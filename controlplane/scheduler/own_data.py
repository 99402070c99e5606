"""Which services have data on their node, and which of them a higher priority spares."""

from controlplane.state import colocation, homes
from controlplane.state.tables import Service, State
from orb.ids import ServiceKey
from orb.spec import Priority
from orb.work import written_paths


def related(state: State, key: ServiceKey) -> list[Service]:
    """The service, and those that must be on a node with it."""
    ties = state.ties.get(key.owner)
    names = [key.service]
    if ties is not None and key.service in ties:
        names += ties.related_services(key.service)
    services = (state.services.get(ServiceKey(*key.owner, name)) for name in names)
    return [each for each in services if each is not None]


def needs_its_node(state: State, key: ServiceKey) -> bool:
    """Whether the service has local data, or must be with one that has."""
    return any(homes.has_local_data(state, each) for each in related(state, key))


def has_one_copy_per_node(service: Service) -> bool:
    """Whether two of its replicas on one node would have the same volume or bound folder."""
    return bool(service.spec.task.local_volumes or written_paths(service.spec.task))


def is_spared(state: State, key: ServiceKey, by: ServiceKey) -> bool:
    """Whether a service keeps its room against the higher priority of *by*: it needs its node, they
    are of one app, and nobody has declared it as `low`."""
    if key.owner != by.owner or key not in state.services:
        return False
    return colocation.priority(state, key) > Priority.LOW and needs_its_node(state, key)
