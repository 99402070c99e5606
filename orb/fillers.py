"""A service whose image may fill the new volumes of another one."""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field, replace
from typing import Self

from orb.spec import ContainerSpec, Placement, TaskSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Filler:
    """The image of a service, and where that service mounts volumes."""

    service: str
    image: str
    image_digest: str = ""
    pull_policy: str = ""
    platform: str = ""
    folders: Mapping[str, str] = field(default_factory=dict)
    """The folder of the image, by the name of the volume."""

    @classmethod
    def of(cls, service: str, spec: TaskSpec) -> list[Self]:
        """Those of a service, with the local volumes that the engine would fill for it. It has
        several if it mounts a volume more than once."""
        container, each = spec.container, list[dict[str, str]]()
        for mount in container.mounts:
            if mount.is_local and not (mount.no_copy or mount.subpath):
                if all(mount.source in folders for folders in each):
                    each.append({})
                next(one for one in each if mount.source not in one)[mount.source] = mount.target
        first = cls(
            service=service,
            image=container.image,
            image_digest=container.image_digest,
            pull_policy=container.pull_policy,
            platform=spec.placement.platform,
        )
        return [replace(first, folders=folders) for folders in each]

    def only(self, volumes: Container[str]) -> Self:
        """The same for these volumes only."""
        return replace(
            self, folders={name: at for name, at in self.folders.items() if name in volumes}
        )

    @property
    def spec(self) -> TaskSpec:
        """A spec that names only the image."""
        container = ContainerSpec(
            image=self.image, image_digest=self.image_digest, pull_policy=self.pull_policy
        )
        return TaskSpec(container=container, placement=Placement(platform=self.platform))
