"""Refuses to keep a service beside the one that takes over its data, as in a rename."""

from dataclasses import replace
from typing import TYPE_CHECKING

import click

from cli.screen import note
from orb.combined_specs import missing
from orb.errors import InvalidInput
from orb.second_writers import is_likely_renamed, may_be_renamed, second_writers
from orb.spec import AppSpec

if TYPE_CHECKING:
    from collections.abc import Collection

    from orb.manifest import Loaded

share_data_option = click.option(
    "--share-data",
    is_flag=True,
    help="Let a service write to the data of one that stays although the manifest lacks it.",
)


def refuse_second_writers(
    spec: AppSpec, now: AppSpec, loaded: "Loaded", ended: "Collection[str]", *, keep: bool
) -> None:
    """Check the services that *spec* leaves as they are *now*, unless they have *ended*. With
    *keep* they may be those of another manifest, so only a likely rename is refused, and a
    possible one gets a warning. Raises InvalidInput."""
    whole = loaded.whole or loaded
    declared = _with_replicas(whole.app)
    idle = {one.name for one in missing(whole.app.services, declared.services)}
    turns = second_writers(spec, _with_replicas(now), declared)
    takes_turn = [one for one in turns if one.staying.name in idle]
    for found in (*second_writers(spec, now, whole.app), *takes_turn):
        new, old, data = found
        if old.name in whole.unselected or old.name in ended:
            continue
        if not keep or is_likely_renamed(found):
            raise InvalidInput(
                f"{new.name} takes over {data} from {old.name}, which would keep running: "
                "both would write to it",
                remedy=f"apply the whole manifest without --keep, which stops "
                f"{old.name} first; if they are meant to share it, add --share-data once",
            )
        if may_be_renamed(found):
            note(
                f"warning: {new.name} will write to {data} beside {old.name}, which --keep keeps\n"
                f"  → if {new.name} is its new name, apply the manifest without --keep"
            )


def _with_replicas(spec: AppSpec) -> AppSpec:
    running = (one for one in spec.services if one.replicas or one.is_global or one.autoscale)
    return replace(spec, services=tuple(running))
