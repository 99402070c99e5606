"""Warns of fixed addresses that work on one machine, but not on several: each node has its own
bridge with the subnet of a network."""

from contextlib import suppress
from typing import Final

from orb import constraints
from orb.container import DEFAULT_NETWORK
from orb.errors import InvalidInput
from orb.manifest.context import Context
from orb.manifest.pre_start import is_step_of
from orb.spec import AppSpec, ServiceSpec

_NODE_NAMES: Final = ("node.name", "node.hostname")


def warn_of_fixed_addresses(app: AppSpec, context: Context) -> None:
    """Warn where replicas would share an address, and where other services may not reach one."""
    for service in app.services:
        for endpoint in service.task.container.networking.endpoints:
            address = endpoint.ipv4_address or endpoint.ipv6_address
            if not address or service.is_global or service.is_job:
                continue
            place = context.place(("services", service.name, "networks", endpoint.network))
            if _may_meet(service):
                context.problems.warn(
                    place,
                    f"all replicas of {service.name} have the address {address}: a second one on "
                    "a node fails to start",
                    "Run one replica, or remove the address and use the name of the service.",
                )
            if _is_apart(service, endpoint.network, app, context):
                context.problems.warn(
                    place,
                    f"services on other nodes do not reach {service.name} at {address}",
                    f"Let them use the name {service.name}, or give all services of the network "
                    "the same constraint, such as `node.name == n1`.",
                )


def _may_meet(service: ServiceSpec) -> bool:
    """Whether two of its replicas may be placed on one node."""
    autoscale = service.autoscale
    most = service.replicas if autoscale is None else autoscale.bounded(2)
    return most > 1 and service.task.placement.max_replicas_per_node != 1


def _is_apart(service: ServiceSpec, network: str, app: AppSpec, context: Context) -> bool:
    """Whether another service may be on the bridge of another node. External networks and other
    drivers may span nodes."""
    spec = context.networks[network]
    if context.here or spec.external or spec.driver or not spec.ipam.pools:
        return False
    home = _pinned_to(service)
    return any(
        not home & _pinned_to(other)
        for other in app.services
        if other is not service
        and not is_step_of(other.name, service.name)
        and not other.task.container.networking.mode
        and network in (other.task.container.networks or (DEFAULT_NETWORK,))
    )


def _pinned_to(service: ServiceSpec) -> set[str]:
    """The node that its constraints name, if any."""
    found: set[str] = set()
    for text in service.task.placement.constraints:
        with suppress(InvalidInput):  # reported elsewhere
            one = constraints.parse(text)
            if one.attribute in _NODE_NAMES and one.op is constraints.Operator.EQUAL:
                found.add(one.values[0].casefold())
    return found
