"""Tells upgraded connections, such as WebSockets, from requests. They do not end by themselves."""

import re
from collections.abc import Collection, Iterator
from typing import Final

from agent.network.proxy.busy_servers import Key
from agent.network.proxy.open_requests import STREAMS_MAX
from agent.network.proxy.socket import MasterSocket

_STREAM: Final = re.compile(
    r"^0x\w+: .*? be=(\S+) srv=(\S+) .*? rq\[f=([0-9a-f]+)h[^\]]*?an=([0-9a-f]+)h"
    r".*? rp\[[^\]]*?an=([0-9a-f]+)h",
    re.MULTILINE,
)
"""A line of `show sess`, with the analysers of both directions. A tunnel has none left."""
_HAS_ENDED: Final = 0x40000000
"""The request's flag `CF_EOI`. Before version 2.8, a response without a length is a tunnel too, but
its request has ended. Later versions do not use this bit."""


async def only_tunnels(master: MasterSocket, worker: int, servers: Collection[Key]) -> set[Key]:
    """Those of these HTTP *servers* that have upgraded connections in the worker and no other
    requests. None if the worker has too many streams to list them. Raises ProxyFailure."""
    if not servers or sum((await master.sessions(worker)).values()) > STREAMS_MAX:
        return set()
    (answer,) = await master.ask([f"@!{worker} show sess"])
    streams = set(read_streams(answer))
    return {key for key in servers if (key, True) in streams and (key, False) not in streams}


def read_streams(answer: str) -> Iterator[tuple[Key, bool]]:
    """Parse the answer to `show sess`: the server of each stream, and whether it is a tunnel."""
    for backend, server, flags, *analysers in _STREAM.findall(answer):
        is_request = int(flags, 16) & _HAS_ENDED or any(int(one, 16) for one in analysers)
        yield (backend, server), not is_request
