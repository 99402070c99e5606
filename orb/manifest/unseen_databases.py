"""Warns of databases whose port Orb cannot find, and so cannot try when their agent fails."""

from collections.abc import Iterable

from orb.data_folders import database_mounts, may_be_shared
from orb.manifest.context import Context
from orb.manifest.fixed_addresses import pinned_to
from orb.spec import Protocol, ServiceSpec


def warn_of_unseen_databases(services: Iterable[ServiceSpec], context: Context) -> None:
    """Warn of each one in the node's network that names no port, and that another node could run on
    the same files. In that network, agents know only the ports of the manifest and the image."""
    if context.here:
        return
    for service in services:
        task = service.task
        has_port = any(port.protocol is Protocol.TCP for port in task.ports)
        is_unseen = task.container.networking.mode == "host" and not has_port
        if not is_unseen or service.is_global or service.is_job or pinned_to(service):
            continue
        if any(map(may_be_shared, database_mounts(task))):
            context.problems.warn(
                context.place(("services", service.name)),
                f"with `network_mode: host`, Orb knows only the ports that the image of "
                f"{service.name} exposes: if it listens at another one and its agent fails, a "
                "second database can start on files that nodes share",
                "Name its port in `expose`, or its node in `deploy.placement.constraints`.",
            )
