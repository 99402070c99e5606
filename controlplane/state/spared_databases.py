"""Lets databases stay in a rollback if they have had no chance to start.

Their release has asked for them again, but waits for a former task on a silent node. The failure of
another service says nothing about them.
"""

from collections.abc import Collection, Mapping

from controlplane.state import diffs
from controlplane.state.commands import RollBack
from controlplane.state.former_revisions import data_of, is_off, outgoing
from controlplane.state.swapped_volumes import swaps
from controlplane.state.tables import Release, State
from orb.colocation import joined_by
from orb.combined_specs import needed_by, with_services
from orb.spec import AppSpec, ServiceSpec


def with_spared(now: AppSpec, back: AppSpec, command: RollBack) -> AppSpec | None:
    """The app *back* after a rollback, but with these databases and what they need as they are
    *now*. None if there are none, if they need the failed service, or if another one could not
    return beside them."""
    has, had = diffs.by_name(now), diffs.by_name(back)
    staying = frozenset(needed_by(command.spares, has))
    if not staying or command.service in staying:
        return None
    for old in (one for one in back.services if one.name not in staying and not is_off(one)):
        new = has.get(old.name)
        before = set() if new is None or is_off(new) else _ties(new, has, staying)
        if not _ties(old, has, staying) <= before:
            return None
    spared = with_services(now, back, {*has, *had} - staying)
    return None if any(swaps(spared, now, staying)) else spared


def runs_on(state: State, now: Release, good: Release, spared: AppSpec) -> bool:
    """Whether a service of the failed release *now*, or of another since the *good* one, would
    serve until the rollback to *spared* is done. With a silent node, this has no limit."""
    going = outgoing(state, now.app, now.number + 1, spared)
    has, had = diffs.by_name(now.spec), diffs.by_name(good.spec)
    return any(name in has or name not in had for name in going)


def note_on_spared(spared: AppSpec, back: AppSpec, command: RollBack) -> str:
    """Names the databases, and the services that keep a new version because these need them."""
    has, had = diffs.by_name(spared), diffs.by_name(back)
    needed = (name for name in needed_by(command.spares, has) if name not in command.spares)
    new = ", ".join(sorted(name for name in needed if has[name] != had.get(name)))
    needs = new and f" and needs {new}"
    return f", except {', '.join(command.spares)}, which could not start yet{needs}"


def _ties(one: ServiceSpec, has: Mapping[str, ServiceSpec], staying: Collection[str]) -> set[str]:
    """The services among *staying* that it waits for, and their data that it uses too."""
    needed = (*(each.service for each in one.depends_on), *joined_by(one.task.container))
    own = data_of(one.task)
    theirs = (data for name in staying for data in data_of(has[name].task))
    shared = (f"data {data}" for data in theirs if any(_overlap(data, each) for each in own))
    return {*(name for name in needed if name in staying), *shared}


def _overlap(one: str, other: str) -> bool:
    """Whether both are the same volume, or paths of which one contains the other."""
    short, long = sorted((f"{each.rstrip('/')}/" for each in (one, other)), key=len)
    return long.startswith(short)
