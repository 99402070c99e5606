"""Ended connections between servers free their buffers at once.

Each has one of 256 KiB, and servers collect reference cycles rarely (`controlplane.main.tune`).
"""

import asyncio
import gc
import random
from asyncio.sslproto import SSLProtocol
from collections.abc import Iterator

import pytest

from controlplane.raft.links import Link
from tests.raft.test_transport import Contexts, listening, until

TRIES = 20


class Pauses(random.Random):
    """None between the tries, and a long one after the last: asyncio can leave a socket open if it
    is cancelled while it connects."""

    made = 0

    def uniform(self, *_bounds):
        self.made += 1
        return 0.0 if self.made < TRIES else 3_600.0


@pytest.fixture(autouse=True)
def without_collection() -> Iterator[None]:
    gc.collect()
    gc.disable()
    yield
    gc.enable()


def buffers() -> int:
    return sum(isinstance(one, SSLProtocol) for one in gc.get_objects())


@pytest.mark.parametrize(
    ("caller", "expected", "is_dropped"),
    [
        pytest.param("s2", "s1", True, id="a member whose connection breaks"),
        pytest.param("s9", "s1", False, id="a removed server"),
        pytest.param("s2", "s3", False, id="another server at the address"),
        pytest.param("stranger", "s1", False, id="a server of another cluster"),
        pytest.param("node:s2", "s1", False, id="the certificate of a node"),
    ],
)
async def test_ended_connections_keep_no_buffers(
    contexts: Contexts, caller: str, expected: str, *, is_dropped: bool
) -> None:
    before, pauses = buffers(), Pauses()
    async with listening(contexts) as (port, _):
        link = Link(expected, [f"127.0.0.1:{port}"], contexts[caller][1], pauses)

        def changed() -> None:
            if is_dropped and link.connected:
                asyncio.get_running_loop().call_later(0.005, link.drop)

        keeping = asyncio.ensure_future(link.keep(changed))
        await until(lambda: pauses.made >= TRIES)
        kept = buffers() - before
        keeping.cancel()
        await asyncio.gather(keeping, return_exceptions=True)

    assert kept <= 4  # at most both ends of the last two connections
