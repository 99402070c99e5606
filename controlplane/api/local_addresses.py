"""Finds nodes that announce an address at which other machines reach only themselves."""

from collections.abc import Iterator
from functools import lru_cache
from ipaddress import ip_address
from typing import Final

from controlplane.api.nodes import listed, natural
from controlplane.state.tables import State
from orb.lifecycle import NodeStatus

_ADDRESSES_CACHED: Final = 16_384


def problems(state: State) -> Iterator[str]:
    """Such nodes, unless all may be on one machine, as in `orbctl dev`."""
    alive = (node for node in state.nodes.values() if node.status is not NodeStatus.DOWN)
    addresses = {str(node.name): node.facts.address for node in alive if node.facts.address}
    local = sorted((name for name, at in addresses.items() if _is_local(at)), key=natural)
    is_one_machine = all(_is_local(at) and not _is_wildcard(at) for at in addresses.values())
    if local and len(addresses) > 1 and not is_one_machine:
        named = listed([f"{name} ({addresses[name]})" for name in local])
        yield (
            f"other machines cannot reach tasks at the address of {named}: set `address` of the "
            "agent to one that they reach, then `orbctl restart` the apps there"
        )


def _is_wildcard(address: str) -> bool:
    return address in {"0.0.0.0", "::"}  # noqa: S104 - nothing listens here


@lru_cache(maxsize=_ADDRESSES_CACHED)
def _is_local(address: str) -> bool:
    try:
        return _is_wildcard(address) or ip_address(address).is_loopback
    except ValueError:
        return address == "localhost"
