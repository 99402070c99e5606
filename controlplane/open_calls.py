"""Ends the calls of a gRPC server before the event loop ends.

gRPC's `stop` returns while the methods of cancelled calls still run. If the loop ends then, gRPC
prints a traceback for each of them.
"""

import asyncio
from typing import TYPE_CHECKING, Final

import grpc

from controlplane.edge import Call, Handler

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

GRACE_S: Final = 1.0
"""The grace period for calls when the server stops, in seconds; then they are cancelled."""
END_WITHIN_S: Final = 10.0
"""The time for cancelled calls to end, in seconds; then the server stops without them. A change of
the members or a plan first finishes what it has begun."""


class OpenCalls(grpc.aio.ServerInterceptor):
    """Knows the task of each call until it ends."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[object]] = set()

    async def intercept_service[In, Out](
        self,
        continuation: Callable[[Call], Awaitable[Handler[In, Out] | None]],
        handler_call_details: Call,
    ) -> Handler[In, Out] | None:
        """Note the call: gRPC runs its method in the same task."""
        if task := asyncio.current_task():
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        return await continuation(handler_call_details)

    async def stop(self, service: grpc.aio.Server, grace_s: float = GRACE_S) -> None:
        """Stop *service*, and wait until the methods of its calls have ended."""
        await service.stop(grace_s)
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=END_WITHIN_S)
