"""Entries of `ports` that Compose publishes only for IPv4, or only for IPv6."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from orb.errors import InvalidInput
from orb.manifest.diagnostics import Problems
from orb.manifest.identities import field_of, of_port
from orb.manifest.nodes import Entry, ListNode, MapNode, Node, Scalar
from orb.manifest.ports import is_all_of_ipv6, parse_short
from orb.spec import Port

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


def overridden(earlier: Node, later: Node) -> Node:
    """The later of two entries for one port. It keeps a `::` of the earlier one in place of
    `0.0.0.0`: both mean the same to the proxy, but IPv6 was asked for and needs no warning."""
    if _asks_proxy_for_ipv4(later) and _over_ipv6(earlier):
        if isinstance(later, Scalar):
            return replace(later, text=later.text.replace(_ALL_OF_IPV4, "[::]", 1))
        if isinstance(later, MapNode) and isinstance(node := later.entries["host_ip"].node, Scalar):
            address = Entry(later.entries["host_ip"].key_place, replace(node, text="::"))
            return replace(later, entries={**later.entries, "host_ip": address})
    return joined(earlier, later) or later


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
            found.append(item if place is None else overridden(found[place], item))
    return tuple(found)


def warn_of_ipv6(ports: Node, problems: Problems) -> None:
    """Warn of the first entry that asks the proxy for IPv4 only. The spec does not tell it from one
    without an address."""
    items = ports.items if isinstance(ports, ListNode) else ()
    wanted = {port for item in items for port in _over_ipv6(item)}
    unpaired = (one for one in filter(_asks_proxy_for_ipv4, items) if _ports(one) - wanted)
    if first := next(unpaired, None):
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


def _over_ipv6(item: Node) -> set[Port]:
    """The ports with a fixed number that an entry publishes at `::`."""
    text = item.text.rsplit(":", 2)[0].strip("[]") if isinstance(item, Scalar) else ""
    address = field_of(item, "host_ip") if isinstance(item, MapNode) else text
    return {port for port in _ports(item) if port.published} if is_all_of_ipv6(address) else set()


def _ports(item: Node) -> set[Port]:
    """The numbers and protocols of an entry; none if it is wrong."""
    text = item.text if isinstance(item, Scalar) else "/".join(of_port(item).rsplit(":", 1))
    try:
        return set(parse_short(text))
    except InvalidInput:
        return set()
