"""Refuses to keep a service beside the one that takes over its data, as in a rename."""

from typing import TYPE_CHECKING

import click

from cli.kept_services import finished_services
from cli.screen import note
from orb.combined_specs import missing
from orb.errors import InvalidInput
from orb.second_writers import (
    SecondWriter,
    are_databases,
    differ_only_in_flags,
    is_likely_renamed,
    may_be_renamed,
    run_same_program,
    runs_server,
    second_writers,
    with_replicas,
)
from orb.spec import AppSpec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from orb.cluster import ServiceView
    from orb.manifest import Loaded

share_data_option = click.option(
    "--share-data",
    is_flag=True,
    help="Let a service write to the data of one that stays although the manifest lacks it.",
)


class Ended:
    """The services that write no more."""

    def __init__(self, now: AppSpec, views: Sequence[ServiceView]) -> None:
        self._finished = finished_services(now, views)
        self._completed = {view.name for view in views if view.completed}

    def has(self, found: SecondWriter) -> bool:
        """Whether the one that stays is among them. A database with `restart: "no"` is only
        if it has completed: it may be restarting, and after a crash Orb advises to restart it."""
        name = found.staying.name
        may_return = are_databases(found) and (
            runs_server(found.staying) or run_same_program(found) or differ_only_in_flags(found)
        )
        return name in self._finished and (name in self._completed or not may_return)


def refuse_second_writers(
    spec: AppSpec, now: AppSpec, loaded: Loaded, ended: Ended, *, keep: bool
) -> None:
    """Check the services that *spec* leaves as they are *now*, unless they have *ended*. With
    *keep* they may be those of another manifest, so only a likely rename is refused, and a
    possible one gets a warning. Raises InvalidInput."""
    whole = loaded.whole or loaded
    declared = with_replicas(whole.app)
    idle = {one.name for one in missing(whole.app.services, declared.services)}
    turns = second_writers(spec, with_replicas(now), declared)
    takes_turn = [one for one in turns if one.staying.name in idle or _is_same_database(one)]
    for found in (*second_writers(spec, now, whole.app), *takes_turn):
        new, old, data = found
        if old.name in whole.unselected or ended.has(found):
            continue
        if not keep or is_likely_renamed(found):
            how = f"apply the whole manifest without --keep, which stops {old.name} first"
            raise _refusal(found, how)
        if may_be_renamed(found):
            note(
                f"warning: {new.name} will write to {data} beside {old.name}, which --keep keeps\n"
                f"  → if {new.name} is its new name, apply the manifest without --keep"
            )


def refuse_beside_unselected(spec: AppSpec, now: AppSpec, loaded: Loaded, ended: Ended) -> None:
    """Check the databases that stay as they are *now* because no enabled profile selects them: one
    may have been moved into a profile to retire it. Raises InvalidInput."""
    whole = loaded.whole or loaded
    for found in second_writers(spec, with_replicas(now), whole.app):
        old = found.staying.name
        stays = old in whole.unselected and not ended.has(found)
        if stays and _is_same_database(found):
            how = "remove it from the manifest" if found.staying.is_global else "scale it to 0"
            raise _refusal(found, f"no enabled profile selects {old}: {how} first")


def _is_same_database(found: SecondWriter) -> bool:
    return are_databases(found) and is_likely_renamed(found)


def _refusal(found: SecondWriter, remedy: str) -> InvalidInput:
    new, old, data = found
    return InvalidInput(
        f"{new.name} takes over {data} from {old.name}, which would keep running: "
        "both would write to it",
        remedy=f"{remedy}; if they are meant to share it, add --share-data once",
    )
