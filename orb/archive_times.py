"""Removes the times from a tar stream, so that two exports of one image are equal.

Docker 26 writes the time of the export into some headers. Engines do not use these times.
"""

import tarfile
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

_BLOCK: Final = tarfile.BLOCKSIZE
_TIME: Final = slice(136, 148)
_CHECKSUM: Final = slice(148, 156)
_WITHOUT_CONTENT: Final = (tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE)


async def without_times(archive: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    """The same bytes, with the time 0 in each header. From the first header of another kind than a
    file, folder or link, nothing is changed: it may redefine the size of the next entry."""
    header, content_left = b"", 0
    async with aclosing(archive):
        async for block in archive:
            parts, at = list[bytes](), 0
            while at < len(block):
                if content_left:
                    end = len(block) if content_left < 0 else min(len(block), at + content_left)
                    parts.append(block[at:end])
                    content_left -= end - at
                else:
                    end = min(len(block), at + _BLOCK - len(header))
                    header += block[at:end]
                    if len(header) == _BLOCK:
                        changed, content_left = _changed(header)
                        parts.append(changed)
                        header = b""
                at = end
            if parts:
                yield b"".join(parts)
    if header:
        yield header


def _changed(header: bytes) -> tuple[bytes, int]:
    """The new header and the bytes until the next one; negative if that is unknown."""
    try:
        entry = tarfile.TarInfo.frombuf(header, "utf-8", "surrogateescape")
    except tarfile.HeaderError:
        return header, -1
    if entry.type not in {tarfile.REGTYPE, *_WITHOUT_CONTENT} or entry.size < 0:
        return header, -1
    changed = bytearray(header)
    changed[_TIME], changed[_CHECKSUM] = b"%011o\0" % 0, b" " * 8
    changed[_CHECKSUM] = b"%06o\0 " % sum(changed)
    size = entry.size if entry.type == tarfile.REGTYPE else 0
    return bytes(changed), -(-size // _BLOCK) * _BLOCK
