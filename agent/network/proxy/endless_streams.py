"""Tells streams that do not end by themselves from requests: upgraded connections, such as
WebSockets, and feeds, such as server-sent events."""

import re
from collections import Counter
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

_FEEDS: Final = "feeds"
FEED_TABLE: Final = (
    "",
    f"backend {_FEEDS}",
    "    stick-table type string len 320 size 100k expire 1m store conn_cur",
)
"""Counts the open feeds by backend and server. An entry does not expire while one is open."""
_IS_FEED: Final = (
    "{ res.fhdr(content-type) -i -m beg text/event-stream multipart/x-mixed-replace } "
    "METH_GET !{ res.hdr(content-length) -m found }"
)
"""Events in answer to a POST end by themselves, like the answer of a language model."""
FEED_RULES: Final = (
    f"    http-response set-var(txn.feed) srv_name if {_IS_FEED}",
    (
        f"    http-response track-sc2 be_name,concat(/,txn.feed) table {_FEEDS} "
        "if { var(txn.feed) -m found }"
    ),
)
_FEED_COUNT: Final = re.compile(r"^0x\w+: key=(\S+)/(\S+) .*?conn_cur=(\d+)", re.MULTILINE)


async def only_endless(master: MasterSocket, worker: int, servers: Collection[Key]) -> set[Key]:
    """Those of these HTTP *servers* that have endless streams in the worker and no other requests.
    None if the worker has too many streams to list them. Raises ProxyFailure."""
    if not servers or sum((await master.sessions(worker)).values()) > STREAMS_MAX:
        return set()
    # In this order, a feed that ends in between cannot hide a request.
    listed, table = await master.ask([f"@!{worker} show sess", f"@!{worker} show table {_FEEDS}"])
    streams, feeds = Counter(read_streams(listed)), read_feeds(table)
    return {
        key
        for key in servers
        if streams[key, False] <= feeds[key] and (streams[key, True] or streams[key, False])
    }


def read_streams(answer: str) -> Iterator[tuple[Key, bool]]:
    """Parse the answer to `show sess`: the server of each stream, and whether it is a tunnel."""
    for backend, server, flags, *analysers in _STREAM.findall(answer):
        is_request = int(flags, 16) & _HAS_ENDED or any(int(one, 16) for one in analysers)
        yield (backend, server), not is_request


def read_feeds(answer: str) -> Counter[Key]:
    """Parse the answer to `show table`. The worker of an older agent has no such table."""
    return Counter({(name, server): int(n) for name, server, n in _FEED_COUNT.findall(answer)})
