"""Resolves two more names that the Docker Engine knows under Compose. Pure.

The short ID of a container is its default host name, which programs tell others for calls back. The
engine knows only the IDs of its own machine. `web.shop_default` is `web` on that network, to which
Orb gives another name.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from agent.network.dns_packet import Answer, Kind, Question
from agent.network.mesh_plan import MeshTable
from agent.network.names import Names
from agent.runtime.zones import SHORT_ID_LENGTH, Zone
from orb.ids import ServiceKey
from orb.routes import Route

_SHORT_ID: Final = re.compile(f"[0-9a-f]{{{SHORT_ID_LENGTH}}}")
_OF_ADDRESSES: Final = frozenset({Kind.A, Kind.AAAA})

ById = Callable[[str, ServiceKey], str]
"""Returns the address at which a service reaches the container with a short ID; empty: none."""


def no_ids(_: str, __: ServiceKey) -> str:
    """For nodes whose containers reach those of other nodes only through proxies."""
    return ""


class ContainerIds:
    """The containers of other nodes by their IDs. In a release, a replica can have two."""

    def __init__(self, table: MeshTable, here: Callable[[], Sequence[Zone]]) -> None:
        self._table, self._here = table, here
        self._nodes: Mapping[str, object] | None = None
        self._addresses: Mapping[tuple[str, str], str] = {}
        """By network and ID."""

    def __call__(self, name: str, asker: ServiceKey) -> str:
        """The address on the first network that it shares with *asker*; empty: none."""
        if not _SHORT_ID.fullmatch(name):
            return ""
        if self._table.nodes is not self._nodes:  # each message replaces `nodes`
            self._nodes = self._table.nodes
            self._addresses = {
                (network.name, one.short_id): one.address
                for _, network in self._table.networks()
                for one in network.containers
            }
        for zone in self._here():
            address = self._addresses.get((zone.name, name))
            if address and any(one.replica.owner == asker for one in zone.containers):
                return address
        return ""


class EngineNames(Names):
    """The names of services, and after them those of the engine."""

    by_id: ById = staticmethod(no_ids)

    def answer(self, question: Question, asker: ServiceKey | None) -> Answer | None:
        """The answer to a question; None: other resolvers must be asked."""
        answer = super().answer(question, asker)
        if answer is not None or asker is None or question.kind not in _OF_ADDRESSES:
            return answer
        if address := self.by_id(question.name, asker):
            return Answer(addresses=(address,) if question.kind == Kind.A else ())
        return self._said(self._on_network(question.name, asker), question.kind, asker)

    def _on_network(self, name: str, asker: ServiceKey) -> Iterator[tuple[str, Route]]:
        """Find by a name that ends with Compose's name for a network of the asking service.
        It needs a `_`, which no top-level domain has: a network may be called `com` or `lan`."""
        if "_" not in name.rpartition(".")[2]:
            return
        for network in self._networks(asker):
            is_shared = network.startswith("/")
            end = (f".{network[1:]}" if is_shared else f".{asker.app}_{network}").lower()
            if not name.endswith(end):
                continue
            short = name.removesuffix(end)
            if is_shared:
                keys = self._shared.get((asker.environment, network, short), [])
            else:
                keys = self._services.get((*asker.owner, short), [])
            for key in keys or self._by_container_name(short, asker):
                route = self._table.routes[key]
                is_on_it = network in self._limited.get((key, short), route.networks)
                if is_on_it and (is_shared or key.owner == asker.owner):
                    yield "", route

    def _by_container_name(self, name: str, asker: ServiceKey) -> Iterator[ServiceKey]:
        """The services for which Compose would give this name to a container: `shop-web-1`."""
        for _, route in self._relative(name, asker):
            key = route.service
            if name.rpartition("-")[0] == f"{key.app}-{key.service}".lower():
                yield key
