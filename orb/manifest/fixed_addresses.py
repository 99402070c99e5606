"""Warns of addresses that work on one machine, but not on several: each node has its own
bridge with the subnet of a network, and assigns the addresses of a LAN by itself."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from orb import constraints
from orb.container import DEFAULT_NETWORK, NetworkSpec
from orb.errors import InvalidInput
from orb.manifest.context import Context
from orb.manifest.pre_start import is_step_of
from orb.spec import AppSpec, ServiceSpec

_NODE_NAMES: Final = ("node.name", "node.hostname")
_NAMING: Final = (constraints.Operator.EQUAL, constraints.Operator.IN)
TO_THE_LAN: Final = frozenset({"macvlan", "ipvlan"})
_OWN_RANGES: Final = "use an external network that has another `--ip-range` on each node"


def warn_of_fixed_addresses(app: AppSpec, context: Context) -> None:
    """Warn where replicas would share an address, and where other services may not reach one."""
    for service in app.services:
        for endpoint in service.task.container.networking.endpoints:
            address = endpoint.ipv4_address or endpoint.ipv6_address
            if not address or service.is_job or not _most(service):
                continue
            place = context.place(("services", service.name, "networks", endpoint.network))
            if _is_lan(context.networks[endpoint.network], context) and _may_spread([service]):
                context.problems.warn(
                    place,
                    f"all replicas of {service.name} have the address {address}: those on "
                    "different nodes disturb each other on the LAN",
                    f"Run one replica, or {_OWN_RANGES}.",
                )
            elif service.is_global:
                continue
            elif _may_meet(service):
                context.problems.warn(
                    place,
                    f"all replicas of {service.name} have the address {address}: a second one on "
                    "a node fails to start",
                    "Run one replica, or remove the address and use the name of the service.",
                )
            if _is_apart(service, endpoint.network, app, context):
                is_unknown = context.networks[endpoint.network].external
                tell = context.problems.note if is_unknown else context.problems.warn
                start = f"if the network {endpoint.network} is a bridge, " if is_unknown else ""
                tell(
                    place,
                    f"{start}services on other nodes do not reach {service.name} at {address}",
                    f"Let them use the name {service.name}, or give all services of the network "
                    "the same constraint, such as `node.name == n1`.",
                )
    _warn_of_assigned_addresses(app, context)
    _note_hidden_addresses(app, context)


def _note_hidden_addresses(app: AppSpec, context: Context) -> None:
    """A fixed address is often there for an allow list, as in `pg_hba.conf`."""
    for name, spec in context.networks.items():
        on_it = [one for one in app.services if is_on(one, name)]
        fixed = next((one for one in on_it if _has_address(one, name)), None)
        if fixed and len(on_it) > 1 and spec.ipam.pools and spec.driver in {"", "bridge"}:
            other = next(one for one in on_it if one is not fixed)
            context.problems.note(
                context.place(("networks", name)),
                f"calls to the name of a service on {name} come from the gateway, not from the "
                "`ipv4_address` of the caller",
                f"For an allow list, call a fixed address or a replica, such as 1.{other.name}.",
            )


def _warn_of_assigned_addresses(app: AppSpec, context: Context) -> None:
    """Each engine starts at the first address of the range."""
    for name, spec in context.networks.items():
        if not _is_lan(spec, context) or spec.ipam.driver:
            continue
        on_it = [one for one in app.services if is_on(one, name) and not one.is_job]
        if _may_spread([one for one in on_it if not _has_address(one, name)]):
            context.problems.warn(
                context.place(("networks", name)),
                f"containers on different nodes may get the same address in the network {name}: "
                "each node assigns them by itself",
                f"Give each an `ipv4_address`, keep them on one node, or {_OWN_RANGES}.",
            )


def _is_lan(spec: NetworkSpec, context: Context) -> bool:
    """Whether the network may join the containers of several nodes on one link."""
    return not context.here and spec.driver in TO_THE_LAN and "parent" in spec.driver_opts


def is_on(service: ServiceSpec, network: str) -> bool:
    """Whether the service may have replicas on that network."""
    container = service.task.container
    is_named = network in (container.networks or (DEFAULT_NETWORK,))
    return is_named and not container.networking.mode and _most(service) > 0


def _has_address(service: ServiceSpec, network: str) -> bool:
    endpoints = service.task.container.networking.endpoints
    return any(one.network == network and one.ipv4_address for one in endpoints)


def _most(service: ServiceSpec) -> int:
    """How many replicas it may have, as far as none, one and several differ."""
    if service.is_global:
        return 2
    return service.replicas if service.autoscale is None else service.autoscale.bounded(2)


def _may_spread(services: Sequence[ServiceSpec]) -> bool:
    """Whether replicas of these services may run on two nodes."""
    return sum(map(_most, services)) > 1 and not set.intersection(*map(pinned_to, services))


def _may_meet(service: ServiceSpec) -> bool:
    """Whether two of its replicas may be placed on one node."""
    return _most(service) > 1 and service.task.placement.max_replicas_per_node != 1


def _is_apart(service: ServiceSpec, network: str, app: AppSpec, context: Context) -> bool:
    """Whether another service may be on the bridge of another node. Other drivers may span
    nodes."""
    spec = context.networks[network]
    if context.here or spec.driver or not (spec.external or spec.ipam.pools):
        return False
    home = pinned_to(service)
    return any(
        not home & pinned_to(other)
        for other in app.services
        if other is not service
        and not is_step_of(other.name, service.name)
        and is_on(other, network)
    )


def pinned_to(service: ServiceSpec) -> set[str]:
    """The node that its constraints name, if any."""
    found: set[str] = set()
    for text in service.task.placement.constraints:
        with suppress(InvalidInput):  # reported elsewhere
            one = constraints.parse(text)
            is_one = one.op in _NAMING and len(one.values) == 1
            if one.attribute in _NODE_NAMES and is_one:
                found.add(one.values[0].casefold())
    return found
