"""Finds the parts in which two copies of a large table differ, without sending either.

The key of an entry selects one of `GROUPS` groups. The checksum of a group is the XOR of the hashes
of its entries, so their order does not matter, and a change costs one hash. Servers and agents of
different releases compare these: `group_of` must stay as it is. Other hashes only cost traffic.
"""

from hashlib import blake2b
from struct import Struct
from typing import Final
from zlib import crc32

GROUPS: Final = 1_024
_PACKED: Final = Struct(f"<{GROUPS}Q")


def group_of(key: str) -> int:
    """The group of the entries with this key."""
    return crc32(key.encode()) % GROUPS


def hash_of(*parts: bytes) -> int:
    """The hash of an entry that consists of these parts, in 64 bits."""
    joined = b"".join(b"%d:%b" % (len(part), part) for part in parts)
    return int.from_bytes(blake2b(joined, digest_size=8).digest())


def usable(packed: bytes) -> bytes:
    """Checksums from the other side; empty unless they have this format."""
    return packed if len(packed) == _PACKED.size else b""


class Checksums:
    """The checksums of all groups of a table."""

    def __init__(self) -> None:
        self.sums: dict[int, int] = {}
        """The checksums of the groups that have entries."""

    def __bool__(self) -> bool:
        return bool(self.sums)

    def toggle(self, group: int, hashed: int) -> None:
        """Add an entry, or remove one that was added."""
        if now := self.sums.pop(group, 0) ^ hashed:
            self.sums[group] = now

    def include(self, other: "Checksums") -> None:
        """Add the entries of another table."""
        sums = self.sums
        for group, hashed in other.sums.items():
            sums[group] = sums.get(group, 0) ^ hashed

    def packed(self) -> bytes:
        """The checksums for the other side."""
        return _PACKED.pack(*(self.sums.get(group, 0) for group in range(GROUPS)))

    def differing(self, packed: bytes) -> list[int]:
        """The groups in which the other side has other entries. Its checksums must be `usable`."""
        own = self.sums.get
        return [group for group, its in enumerate(_PACKED.unpack(packed)) if own(group, 0) != its]
