"""Keeps a connection that gets no new requests open until those that use it have ended."""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Protocol


class Connection(Protocol):
    """A channel of gRPC."""

    async def close(self, grace: float | None, /) -> None:
        """Close it, and cancel its requests."""
        ...


class Users:
    """Counts the requests of each connection."""

    def __init__(self) -> None:
        self._counts = Counter[Connection]()
        self.retired = set[Connection]()
        """The connections that their last request will close."""

    @asynccontextmanager
    async def using(self, connection: Connection) -> AsyncIterator[None]:
        """Count one request."""
        self._counts[connection] += 1
        try:
            yield
        finally:
            self._counts -= Counter([connection])
            if connection in self.retired:
                await self.retire(connection)

    async def retire(self, connection: Connection) -> None:
        """Close a connection as soon as it is unused."""
        self.retired.add(connection)
        if not self._counts[connection]:
            self.retired.remove(connection)
            await connection.close(None)
