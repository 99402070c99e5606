"""Entries of `ports` that Compose publishes only for IPv4, or only for IPv6."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from orb.manifest.diagnostics import Problems
from orb.manifest.identities import field_of, of_port
from orb.manifest.nodes import ListNode, MapNode, Node, Scalar
from orb.manifest.ports import is_all_of_ipv6

_ALL_OF_IPV4: Final = "0.0.0.0"  # noqa: S104 - only compared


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


def warn_of_ipv6(ports: Node, problems: Problems) -> None:
    """Warn of the first entry that asks the proxy for IPv4 only. The spec does not tell it from one
    without an address."""
    items = ports.items if isinstance(ports, ListNode) else ()
    if first := next(filter(_asks_proxy_for_ipv4, items), None):
        problems.warn(
            first.place,
            f"ports at `{_ALL_OF_IPV4}` also answer over IPv6, unlike in Compose",
            "If a firewall limits their clients, give it the same rules for IPv6. Then remove the "
            "address; that changes nothing else.",
        )


def _asks_proxy_for_ipv4(item: Node) -> bool:
    if isinstance(item, MapNode):
        return field_of(item, "host_ip") == _ALL_OF_IPV4 and field_of(item, "mode") != "host"
    return isinstance(item, Scalar) and item.text.startswith(f"{_ALL_OF_IPV4}:")
