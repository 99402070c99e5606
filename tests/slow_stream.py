"""A stream that fails like one of gRPC if a write begins before the former one has ended."""

import asyncio
from typing import Any


class SlowStream:
    """Each write takes a second, also if its caller is cancelled."""

    def __init__(self) -> None:
        self.written: list[Any] = []
        self._busy_until = 0.0

    async def write(self, message: Any) -> None:
        now = asyncio.get_running_loop().time()
        if now < self._busy_until:
            raise AssertionError("GRPC_CALL_ERROR_TOO_MANY_OPERATIONS")
        self._busy_until = now + 0.999
        await asyncio.sleep(1)
        self.written.append(message)
