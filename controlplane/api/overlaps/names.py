"""Names that lead to the containers of another app on a shared network.

The engine answers for a `hostname` and for `1.db` before Orb is asked. It knows no apps or
environments, so it gives every such container that is on the network and on the node.
"""

import re
from collections.abc import Iterator
from typing import Final

from controlplane.api.overlaps.sides import Overlap, Side, named
from controlplane.state.suitability import Suitability
from controlplane.state.written_volumes import may_share_node
from orb.ids import AppKey
from orb.mentions import mentioned
from orb.spec import ServiceSpec

_NO_HOST: Final = re.compile("POSTGRES_DB$|_DATABASE$|(DB|USER)_?NAME$|USER$|PASS(WORD)?$")
"""Variables whose value is often the name of the app, but no host."""
_APART: Final = "`constraints` that keep them on separate nodes"
_Call = tuple[AppKey, str, str]
"""The calling app, the name, and the service of the other app that has it."""


def shared_networks(service: ServiceSpec) -> set[str]:
    """Its external networks, and those with a `name`."""
    networking = service.task.container.networking
    return set() if networking.mode else {one.outside for one in networking.networks} - {""}


def crossing_names(nodes: Suitability, now: Side, then: Side, other: Side) -> Iterator[Overlap]:
    """The names of either app that begin to lead to the other. A new call to a name that does so
    *now* only gets a warning."""
    if found := dict((*_calls(nodes, then, other), *_calls(nodes, other, then))):
        had = dict((*_calls(nodes, now, other), *_calls(nodes, other, now)))
        for call, one in found.items():
            if call not in had:
                yield one
            elif one.is_refused and not had[call].is_refused:
                yield one._replace(is_refused=False)


def _calls(nodes: Suitability, calling: Side, called: Side) -> Iterator[tuple[_Call, Overlap]]:
    own = {name.lower() for one in calling.services for name in _names(one)}
    holders = [one for one in called.services if shared_networks(one)]
    holders = [one for one in holders if not own.isdisjoint((_hostname(one), one.name.lower()))]
    words = {one.name: _called_by(one) for one in calling.services} if holders else {}
    numbered = {f"1.{name}" for name in own} & set().union(*words.values())
    for holder in holders:
        names = ({_hostname(holder)} & own) | ({f"1.{holder.name.lower()}"} & numbered)
        callers = [
            (one, min(both))
            for one in (calling.services if names else ())
            if (both := shared_networks(one) & shared_networks(holder))
            and may_share_node(nodes, one.task, holder.task)
        ]
        for name in sorted(names):
            seen = [each for each in callers if name in words[each[0].name]]
            if seen or (name in own and callers):
                network = (seen or callers)[0][1]
                found = _overlap(name, network, calling, called, holder, is_called=bool(seen))
                yield (calling.key, name, holder.name), found


def _overlap(
    name: str, network: str, calling: Side, called: Side, holder: ServiceSpec, *, is_called: bool
) -> Overlap:
    is_copy = calling.key.app == called.key.app
    own_network = f"the network {network} another `name` in each environment, or use "
    instead = f"call {name}.{calling.key.app}"
    if name == _hostname(holder):
        instead = "replace that `hostname` with a network alias, unless data is kept under it"
    return Overlap(
        f"calls of {calling.key.app} in {calling.key.environment} to {name} can reach "
        f"{named(called.key, holder.name)}: they share the network {network}",
        f"{instead}. Or {f'give {own_network}' if is_copy else 'use '}{_APART}",
        is_refused=is_copy and is_called,
    )


def _hostname(service: ServiceSpec) -> str:
    """Empty if it has placeholders, which usually name the task or its node."""
    name = service.task.container.hostname
    return "" if "{{" in name else name.lower()


def _names(service: ServiceSpec) -> Iterator[str]:
    container = service.task.container
    yield from filter(None, (service.name, container.container_name, _hostname(service)))
    yield from (alias for one in container.networking.endpoints for alias in one.aliases)


def _called_by(service: ServiceSpec) -> set[str]:
    """Each replica counts as `1.db`. Its own host name leads to itself."""
    parts = (word.lower().partition(".") for word in mentioned(service, _NO_HOST))
    words = {
        f"1.{rest}" if first.isdigit() and rest else first + dot + rest
        for first, dot, rest in parts
    }
    return words - {_hostname(service)}
