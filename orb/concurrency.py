"""Runs several coroutines concurrently; none outlives the call, even if the caller is cancelled.

Unlike a TaskGroup, it raises errors unwrapped.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any

Work = Coroutine[object, object, object]


async def run_until_set(event: asyncio.Event, work: Work) -> bool:
    """Run *work*, but cancel it when *event* is set. Returns whether it completed."""
    doing, waiting = asyncio.ensure_future(work), asyncio.ensure_future(event.wait())
    try:
        await _wait({doing, waiting}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await _cancel((doing, waiting))
    if doing.cancelled():
        return False
    doing.result()
    return True


async def run_until_first_ends(*works: Work) -> None:
    """Run all *works* until the first one ends or fails, then cancel the others."""
    doing = [asyncio.ensure_future(work) for work in works]
    try:
        await _wait(doing, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await _cancel(doing)
    _raise_first(doing)


async def run_beside[T](work: Awaitable[T], side: Work) -> T:
    """The result of *work*. The *side* work runs meanwhile, and is cancelled then."""
    doing = [asyncio.ensure_future(side)]
    try:
        result = await work
    finally:
        await _cancel(doing)
    _raise_first(doing)
    return result


async def run_all(*works: Work) -> None:
    """Run all *works* to their end; if one fails, cancel the others."""
    if not works:
        return
    doing = [asyncio.ensure_future(work) for work in works]
    try:
        await _wait(doing, return_when=asyncio.FIRST_EXCEPTION)
    finally:
        await _cancel(doing)
    _raise_first(doing)


async def run_until_received(
    sending: Work, receiving: Work, linger_seconds: float | None = None
) -> None:
    """Run both until *receiving* ends. After the end of *sending*, *receiving* gets this much more
    time; None: as long as it takes."""
    doing, listening = asyncio.ensure_future(sending), asyncio.ensure_future(receiving)
    try:
        await _wait({doing, listening}, return_when=asyncio.FIRST_COMPLETED)
        if doing.done() and not doing.cancelled() and doing.exception() is None:
            await _wait({listening}, seconds=linger_seconds)
    finally:
        await _cancel((doing, listening))
    _raise_first([doing, listening])


async def run_to_its_end[T](
    work: Coroutine[object, object, T], on_cancel: Callable[[], None] = lambda: None
) -> T:
    """Run *work* to its end, even if the caller is cancelled meanwhile. Then *on_cancel* may tell
    it to end early."""
    doing = asyncio.ensure_future(work)
    try:
        await _wait({doing})  # `shield` would log its error
    except asyncio.CancelledError:
        on_cancel()
        # Nobody needs its error, and asyncio would log it; also after a second cancellation.
        doing.add_done_callback(lambda done: done.cancelled() or done.exception())
        await _wait({doing})
        raise
    return doing.result()


def one_at_a_time[T](
    write: Callable[[T], Awaitable[object]],
) -> Callable[[T], Coroutine[object, object, None]]:
    """*write* for a stream that several coroutines write to. gRPC fails a write while another one
    is under way, even if that was cancelled. So each waits for its turn and runs to its end."""
    turn = asyncio.Lock()

    async def whole(message: T) -> None:
        await write(message)

    async def in_turn(message: T) -> None:
        async with turn:
            await run_to_its_end(whole(message))

    return in_turn


async def _wait(
    works: Iterable[asyncio.Future[Any]],
    return_when: str = asyncio.ALL_COMPLETED,
    seconds: float | None = None,
) -> None:
    """`asyncio.wait`, whose frame refers to the current task. In the traceback of a cancellation,
    it would keep all that the task holds, such as a connection, until the garbage is collected."""
    try:
        await asyncio.wait(works, timeout=seconds, return_when=return_when)
    except asyncio.CancelledError as cancelled:
        cancelled.__traceback__ = None
        raise


async def _cancel(works: Iterable[asyncio.Future[Any]]) -> None:
    for work in works:
        work.cancel()
    await asyncio.gather(*works, return_exceptions=True)


def _raise_first(works: list[asyncio.Task[object]]) -> None:
    """Empties *works*. Otherwise the error would refer to its own task through its traceback, and
    all that its frames hold, such as a connection, would stay until the garbage is collected."""
    failed = [work for work in works if not work.cancelled() and work.exception() is not None][:1]
    works.clear()
    if failed:
        failed.pop().result()


def first_error(errors: BaseExceptionGroup[BaseException]) -> BaseException:
    """The first error of a group, at any depth."""
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


async def until_heard(sending: Work, hearing: Work, linger_seconds: float) -> None:
    """`run_until_received` with its former names, for other programs."""
    await run_until_received(sending, hearing, linger_seconds)


unless, until_first, all_of, first_of = run_until_set, run_until_first_ends, run_all, first_error
"""The former names, for other programs."""
