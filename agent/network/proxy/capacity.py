"""Keeps one port of a service from taking all connections of the proxy, and reports full ones.

Connections pile up when one side has closed and the other does not, such as a replica that hangs.
They look like half-closed ones that are still in use, so they cannot be ended early. TCP keepalive
does not help: HAProxy no longer watches a socket whose end it has read.
"""

import contextlib
import csv
from collections.abc import Collection, Iterator
from typing import Final

from agent.network.base import ProxyFailure
from agent.network.layout import Backend, Layout, service_of
from agent.network.proxy.socket import MasterSocket
from orb.ids import ServiceKey
from orb.routes import Trouble

REPORTED_FROM: Final = 0.9
REPORTED_UNTIL: Final = 0.8
"""Parts of a limit. They differ because each change of a report is an event."""


def places_in(layout: Layout) -> int:
    """The number of listening sockets."""
    ports = sum(len(frontend.binds) for frontend in layout.frontends)
    return ports + sum(len(entrance.binds) for entrance in layout.entrances)


def total(layout: Layout, limit: int) -> int:
    """The most connections of the proxy, if one port may have *limit*. The reserve for the others
    comes from the spare third of the open files, as far as listening sockets leave it."""
    return limit + max(0, min(limit // 4, (limit - places_in(layout)) // 2))


def request_rules(backend: Backend, limit: int) -> Iterator[str]:
    """Limit the open requests of an HTTP backend, since all hosts share the ports of the ingress.
    Calls have no limit: many of them share a connection."""
    if not backend.has_calls:
        why = 'content-type text/plain string "The service has too many open requests.\\n"'
        why += " hdr Connection close"  # or refused clients would use up the reserve
        yield f"    http-request deny status 503 {why} if {{ be_conn ge {limit} }}"


async def overloads(
    master: MasterSocket, layout: Layout, limit: int, before: Collection[Trouble]
) -> tuple[Trouble, ...]:
    """The limits that the current worker has nearly reached; none if it does not answer."""
    answers: list[str] = []
    with contextlib.suppress(ProxyFailure):
        workers = (await master.processes()).workers[:1]
        answers = await master.ask([f"@!{pid} show stat -1 3 -1" for pid in workers])
    return troubles_in("".join(answers), layout, limit, before)


def troubles_in(
    answer: str, layout: Layout, limit: int, before: Collection[Trouble]
) -> tuple[Trouble, ...]:
    """The limits that are nearly reached, from the answer to `show stat`."""
    found = (
        trouble
        for trouble, part in _used_parts(answer, layout, limit)
        if part >= (REPORTED_UNTIL if trouble in before else REPORTED_FROM)
    )
    return tuple(dict.fromkeys(found))


def _used_parts(answer: str, layout: Layout, limit: int) -> Iterator[tuple[Trouble, float]]:
    limited = {frontend.name for frontend in layout.frontends}
    limited.update(name for name, one in layout.backends.items() if not one.has_calls)
    why = f"it is near or at its limit of {limit:,} connections, beyond which clients wait or fail"
    connections = 0
    for row in csv.DictReader(answer.removeprefix("# ").splitlines()):
        count = int(row.get("scur") or 0)
        connections += count if row.get("svname") == "FRONTEND" else 0
        if row.get("pxname") in limited:
            yield Trouble(service=service_of(row["pxname"]), message=why), count / limit
    why = "its proxy is near or at its limit of connections, beyond which clients of all apps wait"
    yield Trouble(service=ServiceKey("", "", ""), message=why), connections / total(layout, limit)
