"""Gives tied global services the same number on a node.

If they become replicated, replicas with the same number must be on one node. Otherwise a sidecar
could not start, and users of one volume would go on with different copies.
"""

from collections.abc import Iterator

from controlplane.reconcilers.survey import Survey
from controlplane.state.last_uses import GLOBAL
from controlplane.state.tables import Node, Service, State
from orb.colocation import joined_by
from orb.ids import NodeName, ServiceKey


def numbers_of_tied(survey: Survey, service: Service) -> dict[NodeName, int]:
    """The numbers with which tied services have data on their nodes. Empty if one of these nodes
    does not suit the service: it might get none of the lowest numbers, which stay."""
    tied = _tied(survey.state, service)
    found: dict[NodeName, int] = {}
    for node in survey.state.nodes.values() if tied else ():
        for name, number in _numbers_on(node):
            if name in tied and survey.belongs_on(tied[name], node.name):
                found[node.name] = number
                break
    return found if all(survey.belongs_on(service, name) for name in found) else {}


def _numbers_on(node: Node) -> Iterator[tuple[str, int]]:
    """The recorded numbers with the full names of their services; the newest first."""
    keys = (use.key for use in reversed(node.used) if use.key.endswith(GLOBAL))
    parts = (key.removesuffix(GLOBAL).partition("/") for key in keys)
    return ((name, int(number)) for name, _, number in parts if number.isdecimal())


def _tied(state: State, service: Service) -> dict[str, Service]:
    """The other global services that containers or volumes connect with it, by full name."""
    app = service.key.owner
    users: dict[tuple[str, str], list[Service]] = {}
    for one in (state.services[ServiceKey(*app, name)] for name in state.services_of_app[app]):
        for part in _parts(one) if one.spec.is_global else ():
            users.setdefault(part, []).append(one)
    found: dict[str, Service] = {}
    waiting = _parts(service)
    while waiting:
        for one in users.pop(waiting.pop(), ()):
            if one.key != service.key and (name := ".".join(one.key)) not in found:
                found[name] = one
                waiting += _parts(one)
    return found


def _parts(service: Service) -> list[tuple[str, str]]:
    """What it can share with others."""
    spec = service.spec.task
    containers = [("container", one) for one in (service.key.service, *joined_by(spec.container))]
    return containers + [("volume", one) for one in spec.local_volumes]
