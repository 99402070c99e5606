"""Warns if a service gets gRPC calls through an HAProxy that loses early answers.

HAProxy 2 cancels a call that the service ends while the client may still send, and logs an error.
"""

from collections.abc import Iterator
from typing import Final

from controlplane.state.tables import State
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, ServiceSpec

_AFFECTED: Final = "haproxy 2."
"""How nodes name these versions."""


def notes_on_early_answers(state: State, app: AppKey, spec: AppSpec) -> Iterator[str]:
    """A warning for the services that get their first port for calls."""
    had = {one.name: state.services.get(ServiceKey(*app, one.name)) for one in spec.services}
    names = [
        one.name
        for one in filter(_has_calls, spec.services)
        if (old := had[one.name]) is None or not _has_calls(old.spec)
    ]
    nodes = (one.name for one in state.nodes.values() if one.facts.proxy.startswith(_AFFECTED))
    if names and (node := min(nodes, default="")):
        yield (
            f"warning: {node} has HAProxy 2, which cancels a gRPC call if {', '.join(names)} "
            "ends it before the client has finished sending, and counts an error. For client "
            "streams and large calls, install HAProxy 3.2"
        )


def _has_calls(service: ServiceSpec) -> bool:
    return any(port.http2 for port in service.task.ports)
