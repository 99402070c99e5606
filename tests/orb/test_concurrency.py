"""Work that runs to its end although its caller is cancelled."""

import asyncio
import gc

from orb.concurrency import run_to_its_end
from tests.virtual_time import run


def test_its_error_is_not_logged_after_a_second_cancellation() -> None:
    logged: list[object] = []

    async def fail() -> None:
        await asyncio.sleep(3)
        raise ConnectionError

    async def story() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: logged.append(context["message"]))
        caller = asyncio.ensure_future(run_to_its_end(fail()))
        for seconds in (1, 2):
            loop.call_later(seconds, caller.cancel)
        await asyncio.gather(caller, return_exceptions=True)
        del caller
        await asyncio.sleep(5)
        gc.collect()

    run(story())
    assert logged == []
