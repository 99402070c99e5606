"""Joins the two entries with which Compose publishes a port in host mode for IPv4 and for IPv6."""

from collections.abc import Iterable
from dataclasses import replace

from orb.manifest.identities import field_of, of_port
from orb.manifest.nodes import MapNode, Node
from orb.manifest.ports import is_all_of_ipv6


def joined(earlier: Node, later: Node) -> Node | None:
    """Of two entries for one port the later one, with the address `::` of either; None: they are no
    such pair."""
    if not (isinstance(earlier, MapNode) and isinstance(later, MapNode)):
        return None
    sixth = [one for one in (earlier, later) if is_all_of_ipv6(field_of(one, "host_ip"))]
    if len(sixth) != 1 or {field_of(one, "mode") for one in (earlier, later)} != {"host"}:
        return None
    return replace(later, entries={**later.entries, "host_ip": sixth[0].entries["host_ip"]})


def with_pairs_joined(items: Iterable[Node]) -> tuple[Node, ...]:
    """The entries of one list of `ports`, with one for each pair."""
    found: list[Node] = []
    places: dict[str, int] = {}
    for item in items:
        place = places.get(of_port(item))
        if place is not None and (both := joined(found[place], item)) is not None:
            found[place] = both
        else:
            places[of_port(item)] = len(found)
            found.append(item)
    return tuple(found)
