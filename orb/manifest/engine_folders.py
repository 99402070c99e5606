"""Warns of services that look for the data of volumes in the engine's folder, as backups do."""

from collections.abc import Iterable
from pathlib import PurePosixPath
from typing import Final

from orb.manifest.context import Context
from orb.spec import MountKind, ServiceSpec

_OF_ENGINE: Final = PurePosixPath("/var/lib/docker/volumes")
_OF_ORB: Final = _OF_ENGINE.with_name("orb-volumes")


def warn_of_missed_volumes(services: Iterable[ServiceSpec], context: Context) -> None:
    """Warn of each service that binds that folder, and does not see that of Orb."""
    for service in services:
        mounts = enumerate(service.task.container.mounts)
        bound = {PurePosixPath(one.source): at for at, one in mounts if one.kind is MountKind.BIND}
        if _OF_ENGINE in bound and bound.keys().isdisjoint((_OF_ORB, *_OF_ORB.parents)):
            context.problems.warn(
                context.place(("services", service.name, "volumes", bound[_OF_ENGINE])),
                f"volumes that Orb has created look empty in {_OF_ENGINE} while no container "
                "uses them",
                f"For a backup or a restore, also bind {_OF_ORB}: it has their data.",
            )
