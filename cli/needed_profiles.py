"""The profiles that a command with named services must enable."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from cli.build import bases_of
from orb.colocation import joined_by
from orb.spec import ServiceSpec

if TYPE_CHECKING:
    from orb.manifest import Loaded


def needed_profiles(whole: Loaded, wanted: Iterable[str], named: Iterable[str]) -> tuple[str, ...]:
    """The *wanted* profiles, and one for each service that an enabled one requires. *whole* is the
    manifest with all profiles. Optional dependencies enable none: they may overwrite data."""
    enabled = list(wanted)
    names = list(named)
    sizes = Counter(one for its in whole.profiles.values() for one in its)
    while missing := next(_missing(whole, set(enabled) or {""}, names), None):
        enabled = [*(enabled or [""]), min(whole.profiles[missing], key=sizes.__getitem__)]
    return tuple(enabled)


def _missing(whole: Loaded, enabled: set[str], named: list[str]) -> Iterator[str]:
    """The services without an enabled profile that enabled ones require, or the *named* need."""
    off = {name for name, its in whole.profiles.items() if its and enabled.isdisjoint(its)}
    yield from (name for name in _built_for(whole, off, named) if name in off)
    for service in whole.app.services:
        if service.name not in off:
            yield from (name for name in _required_by(service) if name in off)


def _built_for(whole: Loaded, off: set[str], named: Iterable[str]) -> list[str]:
    """The *named* services, with those that are applied with them or that they are built from."""
    known, found = {one.name: one for one in whole.app.services}, list(named)
    for name in found:  # the list grows
        bases = bases_of(whole.builds[name]) if name in whole.builds else ()
        optional = (one.service for one in known[name].depends_on if one.service not in off)
        needed = {*_required_by(known[name]), *optional, *bases}
        found += sorted(needed.intersection(known).difference(found))
    return found


def _required_by(service: ServiceSpec) -> Iterator[str]:
    yield from (one.service for one in service.depends_on if one.required)
    yield from joined_by(service.task.container)
