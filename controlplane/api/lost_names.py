"""Warns if a release takes a name from a service that still calls it.

Such a caller keeps running and usually passes its health check, so the release succeeds.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from controlplane.api.nodes import listed
from controlplane.api.overlaps.names import shared_networks
from controlplane.routing.derive import networks_in
from controlplane.state import diffs, releases
from controlplane.state.tables import State
from orb.ids import AppKey
from orb.mentions import aliases_in, plain
from orb.spec import AppSpec, Condition, ServiceSpec

WARNINGS_MAX: Final = 10
_NAME: Final = r"([\w.-]{1,253}+)"
_HOST: Final = re.compile(
    rf"(?<!s3)(?<!gs)://(?:[^/@\s]{{0,500}}+@)?+{_NAME}|(?<![\w./-]){_NAME}:\d\d++(?![\w.@-])"
    rf"|(?:(?<!\S)-h |host(?:name)?[= ]){_NAME}",
    re.IGNORECASE,
)
"""A name in a URL, before a port, or after an option such as `--host`."""
_FOR_HOSTS: Final = re.compile(r"(?<!ALLOWED_)(HOST(NAME)?|ADDR(ESS)?|SERVER)S?$", re.IGNORECASE)
"""Variables whose whole value names hosts."""

_Holders = Mapping[str, list[ServiceSpec]]


def notes_on_lost_names(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each name that services of *spec* call, and reach only before the release."""
    if (now := releases.current(state, app)) is None:
        return ()
    before, after = diffs.by_name(now.spec), diffs.by_name(spec)
    if all(name in after and _place(one) == _place(after[name]) for name, one in before.items()):
        return ()
    had, has = _holders(now.spec), _holders(spec)
    callers: dict[str, list[str]] = {}
    for new in spec.services:
        old = before.get(new.name)
        if old is None or new.task.container.networking.mode in {"host", "none", "bridge"}:
            continue
        for name in _called_by(new, has):
            if _reaches(old, had.get(name, ())) and not _reaches(new, has.get(name, ())):
                callers.setdefault(name, []).append(new.name)
    first = sorted(callers.items())[:WARNINGS_MAX]
    return tuple(_warning(name, names, is_gone=name not in has) for name, names in first)


def _warning(name: str, callers: list[str], *, is_gone: bool) -> str:
    if is_gone:
        return (
            f"warning: no service has the name {name} any more, but the variables or the command "
            f"of {listed(callers)} still call it. Change these, or keep it as a network alias"
        )
    return (
        f"warning: {listed(callers)} can no longer reach {name}: they share no network after this "
        "release. Check their `networks`"
    )


def _names(service: ServiceSpec) -> set[str]:
    own = (service.name, service.task.container.hostname)
    return {*map(plain, own), *aliases_in(service)} - {""}


def _place(service: ServiceSpec) -> tuple[set[str], tuple[str, ...]]:
    return _names(service), networks_in(service)


def _holders(app: AppSpec) -> _Holders:
    found: dict[str, list[ServiceSpec]] = {}
    for one in app.services:
        for name in _names(one):
            found.setdefault(name, []).append(one)
    return found


def _reaches(caller: ServiceSpec, holders: Iterable[ServiceSpec]) -> bool:
    """A sidecar has no networks of its own, and counts as being on all."""
    own = set(networks_in(caller))
    return any(not (own and theirs) or own & {*theirs} for theirs in map(networks_in, holders))


def _called_by(service: ServiceSpec, holders: _Holders) -> set[str]:
    """Its hosts and the servers that it depends on, without names that may lead out of the app."""
    fixed = {plain(one.partition(":")[0]) for one in service.task.container.networking.extra_hosts}
    hosts = {plain(one) for one in _hosts(service)} - fixed
    is_open = bool(shared_networks(service))
    inner = {one for one in hosts if one in holders or not (is_open or "." in one)}
    needs = (one.service for one in service.depends_on if one.condition is not Condition.COMPLETED)
    return inner | {name for name in map(plain, needs) if name in holders}


def _hosts(service: ServiceSpec) -> Iterator[str]:
    container = service.task.container
    command = " ".join((*(container.entrypoint or ()), *(container.command or ())))
    for text in (command, *container.environment.values()):
        yield from (found[found.lastindex or 0] for found in _HOST.finditer(text))
    for name, text in container.environment.items():
        if _FOR_HOSTS.search(name):
            yield from text.replace(",", " ").split()
