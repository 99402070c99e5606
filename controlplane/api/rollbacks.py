"""Explains how an app differs from the release to which it was rolled back."""

from controlplane.api.look import option_for
from controlplane.api.nodes import listed
from controlplane.api.spared_databases import spared_by
from controlplane.state.removed_work import note_of_rollback
from controlplane.state.rollback_notes import (
    is_safe_to_start,
    note_on_kept,
    note_on_stopped,
    notes_on_storage,
    stopped_since,
)
from controlplane.state.tables import Release, State
from controlplane.state.upgraded_databases import upgraded_in


def not_restored(state: State, back: Release) -> str:
    """The end of a message about the rollback *back*; empty if there is nothing to add."""
    then = state.releases[back.app].get(back.restores)
    if then is None:
        return ""
    option, spared = option_for(state, back.app.environment), listed([*spared_by(state, back)])
    kept = spared and f"; the rollback keeps {spared}, which release {then.number} did not run"
    kept += note_on_kept(upgraded_in(state, back))
    kept += storage_left(state, back)
    if stopped := note_on_stopped(state, then, back.spec):
        stopped += _how_to_start(state, then, back, option)
    return kept + stopped + note_of_rollback(state, then, back.spec, option)


def storage_left(state: State, back: Release) -> str:
    """The part of it about databases that return to former storage."""
    failed = state.releases[back.app].get(back.number - 1, back)
    return "".join(f"; {note}" for note in notes_on_storage(failed.spec, back.spec).values())


def _how_to_start(state: State, then: Release, back: Release, option: str) -> str:
    """Suggests nothing that could repeat work, or write to data that another service now has."""
    names = stopped_since(then.spec, back.spec)
    for one in then.spec.services:
        if one.name in names and one.replicas and is_safe_to_start(state, back, one.name):
            scale = f"orbctl scale {back.app.app}.{one.name}={one.replicas}{option}"
            return f" (`{scale}` starts {one.name} again)"
    return ""
