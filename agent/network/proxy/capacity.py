"""Keeps one port of a service from taking all connections of the proxy, and reports full ones.

Connections pile up when one side has closed and the other does not, such as a replica that hangs.
They look like half-closed ones that are still in use, so they cannot be ended early. TCP keepalive
does not help: HAProxy no longer watches a socket whose end it has read.
"""

from collections.abc import Collection, Iterator
from typing import Final

from agent.network.base import ProxyFailure
from agent.network.layout import Layout, service_of
from agent.network.proxy.former_workers import surplus_among
from agent.network.proxy.half_closed import REOPENED
from agent.network.proxy.socket import MasterSocket
from orb.ids import ServiceKey
from orb.routes import Trouble

REPORTED_FROM: Final = 0.9
REPORTED_UNTIL: Final = 0.8
"""Parts of a limit. They differ because each change of a report is an event."""
_HALF_CLOSED: Final = f"{REOPENED}.in"
"""Each request in this frontend takes two more connections of the proxy. They count for all HTTP
backends, since HAProxy cannot tell whose they are. That leaves each a third of its limit."""
_REFUSAL: Final = (
    'deny status 503 content-type text/plain string "The service has too many open requests.\\n" '
    "hdr Connection close"  # or refused clients would use up the reserve
)


def places_in(layout: Layout) -> int:
    """The number of listening sockets."""
    ports = sum(len(frontend.binds) for frontend in layout.frontends)
    return ports + sum(len(entrance.binds) for entrance in layout.entrances)


def total(layout: Layout, limit: int) -> int:
    """The most connections of the proxy, if one port may have *limit*. The reserve for the others
    comes from the spare third of the open files, as far as listening sockets leave it."""
    return limit + max(0, min(limit // 4, (limit - places_in(layout)) // 2))


def request_rules(layout: Layout, limit: int, *, can_hold: bool) -> dict[str, list[str]]:
    """The rules that limit the open requests of each HTTP backend, since all hosts share the ports
    of the ingress. Calls have no limit: many of them share a connection.

    A port must fill before requests are refused, or its last connection would refuse all waiting
    clients. So a backend gets up to half of the reserve for its other requests as its port fills.
    A queue is no alternative: requests in it keep their connections."""
    spare = (total(layout, limit) - limit) // 2
    ports = {frontend.http: frontend.name for frontend in layout.frontends}
    found: dict[str, list[str]] = {}
    for name, backend in layout.backends.items():
        if backend.is_http and not backend.has_calls:
            rules, used = list[str](), "be_conn"  # includes this request
            if can_hold:
                rules.append(f"    http-request set-var(txn.inner) fe_conn({_HALF_CLOSED}),mul(2)")
                used += ",add(txn.inner)"
            if name in ports:
                share = f"fe_conn({ports[name]}),mul({spare}),div({limit})"
                rules.append(f"    http-request set-var(txn.spare) {share}")
                used += ",sub(txn.spare)"
            found[name] = [*rules, f"    http-request {_REFUSAL} if {{ {used} gt {limit} }}"]
    return found


async def overloads(
    master: MasterSocket, layout: Layout, limit: int, before: Collection[Trouble]
) -> tuple[Trouble, ...]:
    """The limits that the current worker has nearly reached; *before* if it does not answer."""
    try:
        workers = (await master.processes()).workers[:1]
        answers = await master.ask([f"@!{pid} show stat -1 3 -1" for pid in workers])
    except ProxyFailure:
        return tuple(before)
    return troubles_in("".join(answers), layout, limit, before)


async def needs_new_worker(master: MasterSocket, limit: int) -> bool:
    """Whether departing tasks hold many connections of the current worker. They may keep them for
    minutes, and shut out the clients of their successors. A new worker counts from zero and has
    no departing tasks. It is not worth the end of a former one, which may have the connections of
    other apps. Raises ProxyFailure."""
    held, processes = 0, await master.processes()
    if surplus_among(processes.all_workers):
        return False
    for pid in processes.workers[:1]:
        leaving = (await master.worker(pid)).leaving
        sessions = await master.sessions(pid, sorted({name for name, _ in leaving}))
        held = sum(sessions.get(key, 0) for key in leaving)
    return held >= limit // 4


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
    """The whole proxy comes first: `status` shows only one problem of each node."""
    header, _, rest = answer.partition("\n")
    if "scur" not in (columns := header.split(",")):
        return
    at = columns.index("scur")
    rows = (line.split(",", at + 1) for line in rest.splitlines())  # of 200 columns
    counts = {(row[0], row[1]): int(row[at] or 0) for row in rows if len(row) > at}
    connections = sum(count for (_, kind), count in counts.items() if kind == "FRONTEND")
    why = "its proxy is near or at its limit of connections, beyond which clients of all apps wait"
    yield _trouble(ServiceKey("", "", ""), why), connections / total(layout, limit)
    inner = 2 * counts.get((_HALF_CLOSED, "FRONTEND"), 0)
    more = {frontend.name: 0 for frontend in layout.frontends}
    more |= {one.name: inner * one.is_http for one in layout.backends.values() if not one.has_calls}
    why = f"it is near or at its limit of {limit:,} connections, beyond which clients wait or fail"
    for (name, _), count in counts.items():
        if count and name in more:
            own = min(more[name], 2 * count)  # the rest belongs to other services
            yield _trouble(service_of(name), why), (count + own) / limit


def _trouble(service: ServiceKey, why: str) -> Trouble:
    remedy = "`orbctl restart` a service that hangs, or spread the clients over more nodes"
    return Trouble(service=service, message=f"{why}; {remedy}")
