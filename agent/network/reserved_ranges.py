"""Which addresses a node reserves of a container network that contains machines. Pure."""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Network

from orb.address_blocks import Span, networks_of, span_of


def without_machines(
    ranges: Iterable[str], *, machines: Iterable[str], blocks: Sequence[str]
) -> Iterator[str]:
    """The ranges, but only the parts with *blocks* of one that contains any of the addresses
    *machines*: the node and its containers would not reach the rest of that LAN any more. Raises
    ValueError."""
    addresses = sorted(span_of(one).first for one in networks_of(machines))
    for one in ranges:
        whole = span_of(one)
        if _has_any(whole, addresses):
            inside = (at for at in map(span_of, blocks) if whole.first <= at.first <= whole.last)
            yield from _parts(sorted(inside), addresses)
        else:
            yield one


def _parts(blocks: Sequence[Span], machines: Sequence[int]) -> Iterator[str]:
    """Few networks that contain all *blocks*, and no machine outside of these. Both are sorted.
    The gaps that removed nodes leave are included, because each range costs firewall rules."""
    if not blocks:
        return
    bits = (blocks[0].first ^ max(one.last for one in blocks)).bit_length()
    first, size = blocks[0].first >> bits << bits, 1 << bits
    whole = Span(first, first + size - 1)
    if whole in blocks or not _has_any(whole, machines):
        yield str(IPv4Network((first, 32 - bits)))
    else:
        half = bisect_left(blocks, first + size // 2, key=lambda one: one.first)
        yield from _parts(blocks[:half], machines)
        yield from _parts(blocks[half:], machines)


def _has_any(network: Span, addresses: Sequence[int]) -> bool:
    return bisect_left(addresses, network.first) < bisect_left(addresses, network.last + 1)
