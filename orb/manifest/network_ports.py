"""Warns of published ports that are closed or open against the expectation, because of the networks
of their service."""

from ipaddress import ip_address

from orb.container import DEFAULT_NETWORK
from orb.manifest.context import Context
from orb.manifest.fixed_addresses import TO_THE_LAN, is_on
from orb.spec import AppSpec


def warn_of_ports_on_networks(app: AppSpec, context: Context) -> None:
    """Add these warnings to the problems of the *context*."""
    _warn_of_ports_without_bridge(app, context)
    _warn_of_ports_of_internal(app, context)


def _warn_of_ports_without_bridge(app: AppSpec, context: Context) -> None:
    """Warn of services whose ports nothing leads to: a node reaches containers only on bridges."""
    for service in app.services:
        drivers = {spec.driver for name, spec in context.networks.items() if is_on(service, name)}
        is_published = any(one.published is not None for one in service.task.ports)
        if is_published and service.task.container.networking.mode == "none":
            context.problems.warn(
                context.place(("services", service.name, "network_mode")),
                f"published ports do not reach {service.name}: it has no network",
                "Remove `network_mode: none`, or the ports.",
            )
        elif (is_published or service.ingress) and drivers and drivers <= TO_THE_LAN:
            context.problems.warn(
                context.place(("services", service.name, "networks")),
                f"published ports and `ingress` do not reach {service.name}: it has only "
                "`macvlan` or `ipvlan` networks",
                "Add the network `default`, or let clients use its address on the LAN.",
            )


def _warn_of_ports_of_internal(app: AppSpec, context: Context) -> None:
    """Warn of ports that Docker would not publish, so that nobody may have noticed them."""
    for service in app.services:
        own = [spec for name, spec in context.networks.items() if is_on(service, name)]
        named = service.task.container.networks or (DEFAULT_NETWORK,)
        if len(own) < len(named) or not all(spec.internal for spec in own):
            continue
        for number, port in enumerate(service.task.ports):
            is_local = bool(port.host_ip) and ip_address(port.host_ip).is_loopback
            if port.published is not None and not is_local:
                context.problems.warn(
                    context.place(("services", service.name, "ports", number)),
                    f"other machines can reach the `ports` of {service.name}: Compose keeps them "
                    "closed, because it has only `internal` networks",
                    "Remove `ports`, or add a network that is not `internal`.",
                )
                break
