"""Finds the parts in which two copies of a large table differ, without sending either.

The key of an entry selects one of `GROUPS` groups. The checksum of a group is the XOR of the hashes
of its entries, so their order does not matter, and a change costs one hash. Servers and agents of
different releases compare these: `group_of` must stay as it is. Other hashes only cost traffic.
"""

from collections.abc import Iterable
from hashlib import blake2b
from itertools import compress
from struct import Struct
from typing import Final
from zlib import crc32

GROUPS: Final = 1_024
FEW_GROUPS: Final = 32
"""Tables with at most so many groups are not cached: there may be thousands."""
_PACKED: Final = Struct(f"<{GROUPS}Q")


def group_of(key: str) -> int:
    """The group of the entries with this key."""
    return crc32(key.encode()) % GROUPS


def hash_of(*parts: bytes) -> int:
    """The hash of an entry that consists of these parts, in 64 bits."""
    joined = b"".join(b"%d:%b" % (len(part), part) for part in parts)
    return int.from_bytes(blake2b(joined, digest_size=8).digest())


def checksum_of(words: Iterable[str]) -> int:
    """The checksum of a set of words that is compared as a whole."""
    return hash_of("\n".join(sorted(words)).encode())


def usable(packed: bytes) -> bytes:
    """Checksums from the other side; empty unless they have this format."""
    return packed if len(packed) == _PACKED.size else b""


class Checksums:
    """The checksums of all groups of a table."""

    def __init__(self) -> None:
        self.sums: dict[int, int] = {}
        """The checksums of the groups that have entries."""
        self._number: int | None = None

    def __bool__(self) -> bool:
        return bool(self.sums)

    def toggle(self, group: int, hashed: int) -> None:
        """Add an entry, or remove one that was added."""
        self._number = None
        if now := self.sums.pop(group, 0) ^ hashed:
            self.sums[group] = now

    def packed(self) -> bytes:
        """The checksums for the other side."""
        return _PACKED.pack(*(self.sums.get(group, 0) for group in range(GROUPS)))

    def differing(self, packed: bytes, more: Iterable[Checksums] = ()) -> list[int]:
        """The groups in which the other side has other entries than this and *more* tables have
        together. Its checksums must be `usable`."""
        tables, rest = (self, *more), int.from_bytes(packed)
        for large in (one for one in tables if len(one.sums) > FEW_GROUPS):
            rest ^= large.as_number()
        sums = list(_PACKED.unpack(rest.to_bytes(_PACKED.size)))
        for small in (one for one in tables if len(one.sums) <= FEW_GROUPS):
            for group, hashed in small.sums.items():
                sums[group] ^= hashed
        return list(compress(range(GROUPS), sums))

    def as_number(self) -> int:
        """The packed checksums, cached: a new leader compares them with those of each node."""
        if self._number is None:
            self._number = int.from_bytes(self.packed())
        return self._number
