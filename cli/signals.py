"""Lets a command finish a step before SIGTERM or SIGHUP ends it."""

import contextlib
import signal
import threading
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterator

STOP_S: Final = 5.0
"""How long a signal waits for a thread to stop, in seconds."""


@contextlib.contextmanager
def postponed_end() -> Iterator[asyncio.Event]:
    """Hold these signals back until the `with` block ends; the event tells it to hurry. A signal
    that is ignored, as under `nohup`, stays so. An error of the block ends the command instead."""
    import asyncio

    loop, hurry, received = asyncio.get_running_loop(), asyncio.Event(), list[int]()

    def hold(number: int) -> None:
        received.append(number)
        hurry.set()

    is_main = threading.current_thread() is threading.main_thread()
    numbers = (signal.SIGTERM, signal.SIGHUP) if is_main else ()
    held = [number for number in numbers if signal.getsignal(number) is signal.SIG_DFL]
    for number in held:
        loop.add_signal_handler(number, hold, number)
    try:
        yield hurry
    finally:
        for number in held:
            loop.remove_signal_handler(number)
    if received:
        signal.raise_signal(received[0])


class _Ending:
    """A signal handler that runs steps and then lets the signal end the command."""

    def __init__(self, step: Callable[[], None], outer: object) -> None:
        self.steps: list[Callable[[], None]] = [step]
        if isinstance(outer, _Ending):
            self.steps += outer.steps

    def __call__(self, number: int, _frame: object) -> None:
        # `timeout` sends it twice: to the command and to its group. Programs would inherit SIG_IGN.
        signal.signal(number, lambda _number, _frame: None)
        try:
            for step in self.steps:
                step()
        finally:
            signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)


@contextlib.contextmanager
def before_end(step: Callable[[], None]) -> Iterator[None]:
    """Run *step* before a signal ends the command in this block, then the steps of the blocks
    around it. Needs no event loop."""
    is_main = threading.current_thread() is threading.main_thread()
    numbers = (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT) if is_main else ()
    taken = {
        number: outer
        for number in numbers
        if (outer := signal.getsignal(number)) is signal.SIG_DFL or isinstance(outer, _Ending)
    }
    for number, outer in taken.items():
        signal.signal(number, _Ending(step, outer))
    try:
        yield
    finally:
        for number, outer in taken.items():
            signal.signal(number, outer)


async def in_thread[T](work: Callable[[threading.Event], T]) -> T:
    """Run *work* in a thread. Its event tells it to stop: when this is cancelled, and before a
    signal ends the command."""
    import asyncio

    given_up, ended = threading.Event(), threading.Event()

    def run() -> T:
        try:
            return work(given_up)
        finally:
            ended.set()

    def stop() -> None:
        given_up.set()
        ended.wait(STOP_S)

    try:
        with before_end(stop):
            return await asyncio.to_thread(run)
    finally:
        given_up.set()
