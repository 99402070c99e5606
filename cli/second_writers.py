"""Refuses to keep a service beside the one that takes over its data, as in a rename."""

from typing import TYPE_CHECKING

from orb.errors import InvalidInput
from orb.images import repository_of
from orb.second_writers import second_writers
from orb.spec import AppSpec, ServiceSpec

if TYPE_CHECKING:
    from collections.abc import Collection

    from orb.manifest import Loaded


def refuse_second_writers(
    spec: AppSpec, now: AppSpec, loaded: "Loaded", ended: "Collection[str]", *, keep: bool
) -> None:
    """Check the services that *spec* leaves as they are *now*, unless they have *ended*. With
    *keep* they may be those of another manifest, so only the same program counts. Raises
    InvalidInput."""
    whole = loaded.whole or loaded
    for new, old, data in second_writers(spec, now, whole.app):
        is_meant = old.name in whole.unselected or (keep and _program(old) != _program(new))
        if not is_meant and old.name not in ended:
            shared = "put both into the manifest" if keep else "add --keep"
            raise InvalidInput(
                f"{new.name} takes over {data} from {old.name}, which would keep running: "
                "both would write to it",
                remedy=f"apply the whole manifest without --keep, which stops {old.name} first; "
                f"if they are meant to share it, {shared}",
            )


def _program(service: ServiceSpec) -> object:
    container = service.task.container
    return repository_of(container.image), container.entrypoint, container.command
