"""The profiles that a command with named services must enable."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from cli.build import bases_of
from orb.colocation import joined_by

if TYPE_CHECKING:
    from orb.manifest import Loaded


def needed_profiles(whole: "Loaded", wanted: Iterable[str]) -> tuple[str, ...]:
    """The *wanted* profiles, and one for each service that an enabled one requires. *whole* is the
    manifest with all profiles. Optional dependencies enable none: they may overwrite data."""
    enabled = list(wanted)
    sizes = Counter(one for its in whole.profiles.values() for one in its)
    while missing := next(_missing(whole, set(enabled) or {""}), None):
        enabled = [*(enabled or [""]), min(whole.profiles[missing], key=sizes.__getitem__)]
    return tuple(enabled)


def _missing(whole: "Loaded", enabled: set[str]) -> Iterator[str]:
    """The services without an enabled profile that enabled ones require."""
    off = {name for name, its in whole.profiles.items() if its and enabled.isdisjoint(its)}
    for service in whole.app.services:
        if service.name not in off:
            required = (one.service for one in service.depends_on if one.required)
            build = whole.builds.get(service.name)
            bases = () if build is None else sorted(bases_of(build))
            joined = joined_by(service.task.container)
            yield from (one for one in (*required, *joined, *bases) if one in off)
