"""Says what an undo does to databases, so that `orbctl` can ask first.

A restart or a changed secret leaves nothing to undo, so an undo can go further back than the person
expects. The newest data is also at risk if the current release itself has moved a database.
"""

from collections.abc import Iterator
from pathlib import PurePosixPath

from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Release, State
from controlplane.state.upgraded_databases import database_files, has_same_image, replaced_volumes
from orb.data_folders import database_mounts, exchanged_storage
from orb.same_storage import with_former_spelling
from orb.spec import AppSpec, ServiceSpec, TaskSpec


def risks_of_undo(state: State, now: Release, back: AppSpec) -> Iterator[str]:
    """A sentence for each running database that *back* moves, or changes more than *now* has."""
    last = None if now.automatic else state.releases[now.app].get(now.number - 1)
    gets, had = by_name(back), by_name((last or now).spec)
    has = by_name(now.spec)
    returning = [one for one in back.services if one.name not in has and database_mounts(one.task)]
    for one in now.spec.services:
        if is_off(one) or not database_files(state, now.app, one):
            continue
        then, before = gets.get(one.name), had.get(one.name)
        if then is not None and _moves(one.task, then.task):
            yield f"{one.name} returns to its former storage, which may lack its newer writes."
        elif then is None and returning and all(_moves(one.task, x.task) for x in returning):
            yield f"{one.name} stops, and {returning[0].name} returns with other storage."
        elif _stops(then) and not _stops(before):
            yield f"{one.name} stops: the earlier release did not run it."
        elif then and not any(has_same_image(then.task, x.task) for x in (one, before or one)):
            yield (
                f"{one.name} gets the image of an earlier release. The present one may have "
                "converted the data."
            )


def _stops(version: ServiceSpec | None) -> bool:
    return version is None or is_off(version)


def _moves(now: TaskSpec, then: TaskSpec) -> bool:
    """Also between a declared volume and that of the image."""
    then = with_former_spelling(now, then)
    is_other = exchanged_storage(now, then) or replaced_volumes(now, then)
    return bool(is_other) or _places(now) != _places(then)


def _places(task: TaskSpec) -> set[PurePosixPath]:
    """Where in its declared volumes and folders a database has its files."""
    pgdata = PurePosixPath(task.container.environment.get("PGDATA", ""))
    return {
        PurePosixPath(
            one.subpath, pgdata.relative_to(one.target) if pgdata.is_relative_to(one.target) else ""
        )
        for one in database_mounts(task)
    }
