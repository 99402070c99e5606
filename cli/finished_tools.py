"""Finds the finished services of disabled profiles that a change would run again.

Such a tool may empty a database, and Compose would not touch it.
"""

from collections.abc import Collection, Iterable, Sequence

from cli.merging import as_declared
from orb.combined_specs import by_name, needed_by
from orb.spec import AppSpec, ServiceSpec


def repeated_tools(now: AppSpec, spec: AppSpec, tools: Collection[str]) -> set[str]:
    """Those of the *tools* that run again if *spec* replaces *now*, unless another service needs
    them. Tools that need one of these count too: they would stay completed when it returns."""
    services, changed = by_name(spec.services), _changed(now, spec)
    needed = set(needed_by((name for name in services if name not in tools), services))
    free = [name for name in services if name not in needed]
    again = (changed | followers(spec.services, changed)).intersection(free)
    return {name for name in free if not again.isdisjoint(needed_by([name], services))}


def run_again(now: AppSpec, spec: AppSpec) -> set[str]:
    """The services that get new tasks if *spec* replaces *now*, also without a change."""
    changed = _changed(now, spec)
    return (changed | followers(spec.services, changed)).intersection(by_name(now.services))


def _changed(now: AppSpec, spec: AppSpec) -> set[str]:
    """The services whose tasks change. Only the servers know the content of external secrets."""
    before = by_name(as_declared(now).services)
    services = (one for one in as_declared(spec).services if one.name in before)
    return {one.name for one in services if one.task != before[one.name].task}


def followers(services: Sequence[ServiceSpec], restarted: Iterable[str]) -> set[str]:
    """The services that start again with these because of `restart: true`, also through others."""
    after: dict[str, list[str]] = {}
    for one in services:
        for need in one.depends_on:
            if need.restart:
                after.setdefault(need.service, []).append(one.name)
    found: set[str] = set()
    waiting = list(restarted)
    while waiting:
        fresh = set(after.get(waiting.pop(), ())) - found
        found |= fresh
        waiting += fresh
    return found
