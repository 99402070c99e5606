"""Warns of VPN clients. A container reaches services through its default route, which they take."""

from typing import Final

from orb.colocation import SERVICE_PREFIX, service_in
from orb.manifest.context import Context
from orb.spec import AppSpec, ServiceSpec

_TUN: Final = "/dev/net/tun"


def warn_of_tunnels(app: AppSpec, context: Context) -> None:
    """Warn of a service that may set up a tunnel or firewall for others that share its network. A
    VPN server has no such sidecars."""
    for service in app.services:
        container = service.task.container
        _warn_of_lookups(service, app, context)
        if not container.security.may_change_routes or container.networking.mode:
            continue
        mode = f"{SERVICE_PREFIX}{service.name}"
        inside = [one.name for one in app.services if one.task.container.networking.mode == mode]
        has_device = any(one.source == _TUN for one in container.security.devices)
        is_client = has_device or not container.security.privileged
        if inside and is_client and len(app.services) > len(inside) + 1:
            context.problems.warn(
                context.place(("services", service.name)),
                f"if {service.name} sends all traffic through a tunnel or has a kill switch, "
                f"{', '.join(inside)} cannot reach other services: they are outside of its subnet",
                "Exempt the cluster's `service-network` and `container-network`, and name the "
                "resolver of the VPN in `dns` (docs/moving.md).",
            )


def _warn_of_lookups(service: ServiceSpec, app: AppSpec, context: Context) -> None:
    """Warn if the node asks the `dns` servers of a container that may have a tunnel."""
    container, remedy = service.task.container, ""
    if not container.security.may_change_routes:
        return
    if container.networking.mode == "bridge" and container.networking.dns:
        remedy = "Remove `network_mode: bridge`."
    for other in (one for one in app.services if one.name == service_in(container.networking.mode)):
        joined = other.task.container
        if joined.networking.dns and not joined.security.may_change_routes:
            remedy = f"Give {other.name} `cap_add: [NET_ADMIN]` too."
    if remedy:
        context.problems.warn(
            context.place(("services", service.name, "network_mode")),
            f"if {service.name} has a tunnel, lookups do not use it to reach the `dns` servers",
            remedy,
        )
