"""Computes the difference between the servers that a proxy worker has and those it should have.
Pure.

An unwanted server gets no new requests, and is deleted once it is idle.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from agent.network.parts import Layout, Place, Server
from agent.network.proxy import sticky_sessions as sticky

SLOW_START: Final = "slowstart 5s"
CHANCES: Final = 3
CHECK: Final = (
    f"check fall {CHANCES} rise 1 fastinter 700 downinter 500 "
    f"on-marked-down shutdown-sessions {SLOW_START}"
)
"""The health check settings of a server. After three failures its requests are ended, and
repeatable ones go elsewhere. A dead machine is detected after 4.4 s at the earliest: by then its
tasks have left the routes (3 s) and pending connects have moved to other servers (1 s); otherwise
these would be ended too. A new server gets its full share after five seconds."""

CLOSED: Final = "Proxy is disabled."
"""What a former worker reports for a backend that it has released: it gets no new requests."""


@dataclass(frozen=True, slots=True)
class Known:
    """A server as a worker reports it."""

    place: Place
    weight: int
    is_draining: bool = False
    """It gets no new requests."""
    is_off: bool = False
    """Neither checked nor used: the state after it was added and before it is deleted."""


Servers = Mapping[tuple[str, str], Known]
"""Servers by the names of backend and server."""


@dataclass(frozen=True, slots=True)
class Worker:
    """The state of one proxy worker."""

    backends: frozenset[str]
    servers: Servers

    @property
    def leaving(self) -> list[tuple[str, str]]:
        """The servers that get no new requests."""
        return [key for key, one in self.servers.items() if one.is_draining or one.is_off]


@dataclass(frozen=True, slots=True)
class Order:
    """One command to a worker, built from checked parts only."""

    text: str
    expects: str = ""
    """The prefix of a successful answer; most commands answer nothing."""
    any_answer: bool = False
    """The answer does not show whether the command succeeded."""

    def objection(self, answer: str) -> str:
        """The error in an answer; empty if the command succeeded."""
        well = answer.startswith(self.expects) if self.expects else not answer
        return "" if well or self.any_answer or answer == CLOSED else f"{self.text}: {answer}"


def orders(worker: Worker, layout: Layout, *, spares_gone: bool = False) -> Iterator[Order]:
    """The commands that change a worker's servers to those of *layout*.

    New servers come first, so that a backend is never empty. Backends that the worker lacks are
    skipped: it is a former worker, or needs a reload. With *spares_gone*, backends without servers
    in *layout* keep theirs, which serve the port until another backend has it.
    """
    wanted = {name: one for name, one in layout.backends.items() if name in worker.backends}
    for name, backend in wanted.items():
        for server in backend.servers.values():
            there = worker.servers.get((name, server.name))
            if there is None:
                yield from _added(name, server, layout)
            else:
                yield from _changed(name, server, there)
            # The mark outlasts the deletion of a server.
            if backend.is_sticky and (there is None or there.is_draining or there.is_off):
                yield Order(sticky.is_back(server.name), any_answer=True)
    for (name, server_name), there in worker.servers.items():
        is_wanted = name in wanted and server_name in wanted[name].servers
        is_spared = spares_gone and _is_gone(name, layout)
        if not (is_wanted or is_spared or there.is_draining or there.is_off):
            if name in wanted and wanted[name].is_sticky:
                yield Order(sticky.leaves(server_name), any_answer=True)
            yield Order(f"set server {name}/{server_name} state drain")


def told(server: Server, layout: Layout) -> str:
    """The connection options of a server."""
    words = " proto h2" if server.http2 else ""
    words += " ws h1" if server.http1_websockets else ""
    words += f" {layout.pool} var(txn.fresh)" if layout.pool and server.has_fresh else ""
    return words + (" send-proxy-v2 check-send-proxy" if server.proxy_protocol else "")


def after(worker: Worker, layout: Layout, *, spares_gone: bool = False) -> Worker:
    """The state of a worker after these commands."""
    servers = {
        (name, server.name): Known(server.place, server.weight)
        for name, backend in layout.backends.items()
        if name in worker.backends
        for server in backend.servers.values()
    }
    for key, there in worker.servers.items():
        if key not in servers:
            is_spared = spares_gone and _is_gone(key[0], layout)
            servers[key] = there if is_spared else replace(there, is_draining=True)
    return Worker(worker.backends, servers)


def of_file(layout: Layout) -> Worker:
    """The state of a worker that was started with the file of *layout*."""
    return after(Worker(frozenset(layout.backends), {}), layout)


def unchecked(key: tuple[str, str]) -> Order:
    """End the health checks of a server that is drained."""
    return Order(f"disable health {'/'.join(key)}", any_answer=True)


def deletion(key: tuple[str, str]) -> tuple[Order, Order]:
    """Delete an idle server; HAProxy refuses while it keeps a connection open for reuse."""
    name = "/".join(key)
    return (
        Order(f"set server {name} state maint"),
        Order(f"del server {name}", expects="Server deleted"),
    )


def deleted(
    worker: Worker, keys: Sequence[tuple[str, str]], refused: Sequence[tuple[str, str]]
) -> Worker:
    """The state of a worker after the deletion of *keys*, of which some were *refused*."""
    servers = {key: there for key, there in worker.servers.items() if key not in keys}
    for key in refused:
        servers[key] = replace(worker.servers[key], is_off=True)
    return Worker(worker.backends, servers)


def _is_gone(backend: str, layout: Layout) -> bool:
    """Whether a backend has no servers any more: another one may have taken its port."""
    return backend not in layout.backends or not layout.backends[backend].servers


def _added(backend: str, server: Server, layout: Layout) -> Iterator[Order]:
    name = f"{backend}/{server.name}"
    where = f"{server.place.joined} weight {server.weight}{told(server, layout)}"
    checked = f"inter {layout.check_every_ms} {CHECK}" if server.is_checked else SLOW_START
    yield Order(f"add server {name} {where} {checked}", expects="New server registered")
    if server.is_checked:
        yield Order(f"enable health {name}")
    yield Order(f"set server {name} state ready")
    if server.is_checked:
        yield _trusted(name)


def after_start(layout: Layout, healthy: Collection[tuple[str, str]]) -> Iterator[Order]:
    """The commands for a new worker. Servers get three checks at once if they were *healthy* in the
    former one, or have no alternative. It should soon leave out the others, which may be dead."""
    for name, backend in layout.backends.items():
        for one in backend.servers.values():
            if one.is_checked and (len(backend.servers) == 1 or (name, one.name) in healthy):
                yield _trusted(f"{name}/{one.name}")


def _trusted(name: str) -> Order:
    """A new server is down after one failed check, not three. Waiting requests can fill its backlog
    before that check, and HAProxy would end them all."""
    return Order(f"set server {name} health up", any_answer=True)


def _changed(backend: str, server: Server, there: Known) -> Iterator[Order]:
    name = f"{backend}/{server.name}"
    if there.place != server.place:
        where = f"{server.place.address} port {server.place.port}"
        yield Order(f"set server {name} addr {where}", any_answer=True)
        if server.is_checked:
            yield Order(f"enable health {name}", any_answer=True)
        else:
            yield from _without_checks(name)
    if there.weight != server.weight:
        yield Order(f"set server {name} weight {server.weight}")
    if there.is_off or there.is_draining:
        if server.is_checked:
            yield Order(f"enable health {name}")
        else:
            yield from _without_checks(name)
        yield Order(f"set server {name} state ready")


def _without_checks(name: str) -> Iterator[Order]:
    """End the health checks of a server that is in use. If they have failed, it would stay down."""
    yield Order(f"disable health {name}", any_answer=True)
    yield Order(f"set server {name} health up", any_answer=True)
