"""Warns of configs and secrets that Compose would copy into a volume that another service reads.

Compose copies those without a `file` into the container. Orb mounts them, for that container only.
"""

from collections.abc import Iterator, Sequence

from orb.contents import Grant
from orb.manifest.context import Context
from orb.manifest.diagnostics import excerpt
from orb.spec import ContainerSpec, Mount, ServiceSpec


def warn_of_unshared_files(services: Sequence[ServiceSpec], context: Context) -> None:
    """Warn once of each such file, with the first service that misses it."""
    for service in services:
        for number, grant, mount in _copied(service.task.container, context):
            for name, target in _without(grant, mount, services):
                context.problems.warn(
                    context.place(("services", service.name, "files", number)),
                    f"{name} does not get the {grant.kind.word} {excerpt(grant.name)} through "
                    f"{excerpt(mount.source)}: unlike Compose, Orb does not copy it there, so the "
                    "file is empty or outdated",
                    f"If {name} reads it, add it to its `{grant.kind.word}s` with "
                    f"`target: {target}`.",
                )
                break


def _copied(container: ContainerSpec, context: Context) -> Iterator[tuple[int, Grant, Mount]]:
    for number, grant in enumerate(container.files):
        source = context.given.sources.get((grant.kind, grant.name))
        above = (one for one in container.mounts if grant.target.startswith(f"{one.target}/"))
        mount = max(above, key=lambda one: len(one.target), default=None)
        if source and not source.path and mount and mount.source:
            yield number, grant, mount


def _without(
    grant: Grant, mount: Mount, services: Sequence[ServiceSpec]
) -> Iterator[tuple[str, str]]:
    """The services with that volume and no file of their own at that place, and its path there."""
    for service in services:
        container = service.task.container
        for other in container.mounts:
            if (other.source, other.subpath) == (mount.source, mount.subpath):
                target = other.target + grant.target.removeprefix(mount.target)
                if all(one.target != target for one in container.files):
                    yield service.name, target
