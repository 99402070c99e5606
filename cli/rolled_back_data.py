"""Says what the rollback of an `apply` means for the data of its databases."""

from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

from cli.apply_release import Seen, current_app
from cli.formatting import plain
from cli.older_servers import changed_parts, failed_replica
from cli.queries import Failed
from orb.data_folders import database_mounts, exchanged_storage
from orb.errors import OrbError
from orb.spec import ServiceSpec

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from cli.client import Client
    from cli.rollbacks import Declared


@asynccontextmanager
async def checking_rollbacks(
    client: Client, environment: str, declared: Declared, *, waits: bool
) -> AsyncIterator[None]:
    """Compare the app with the manifest after the wait for its release. Raises Failed."""
    try:
        yield
        if waits:
            await declared.check_after(client, environment)
    except Failed as error:
        found: list[str] = []
        with suppress(OrbError):  # the failure of the release stays the result
            found += _remedies(declared, await current_app(client, environment, declared.spec.name))
        if found:
            raise Failed(error.message, remedy="\n  → ".join(found)) from error
        raise


def _remedies(declared: Declared, now: Seen) -> Iterator[str]:
    """One for each database that a rollback has taken off its data, or has left unable to start."""
    back = next((view for view in now.releases if view.current and view.automatic), None)
    if back is None or back.number <= declared.release or now.spec is None:
        return
    restored = {one.name: one for one in now.spec.services if one.name in changed_parts(back)}
    failing = failed_replica(back).partition("/")[0]
    for new in declared.spec.services:
        old = restored.get(new.name)
        if old is None or not (new.replicas or new.is_global):
            continue
        if exchanged := exchanged_storage(new.task, old.task):
            left, former = map(plain, exchanged)
            yield (
                f"{new.name} returns to {former}. If it has run with {left}, each may have writes "
                "that the other lacks: compare them before you correct the cause and apply again"
            )
        elif database_mounts(old.task) and new.name == failing and _image(old) != _image(new):
            yield (
                f"{new.name} fails with its former image. If {plain(new.task.container.image)} has "
                "converted the data, keep that image, correct the cause and apply again, or "
                "restore a backup"
            )


def _image(service: ServiceSpec) -> str:
    return service.task.container.image_digest or service.task.container.image
