"""Scrape targets for Prometheus in its `http_sd` format: the servers, or the tasks."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Final

import grpc

from controlplane.metrics.copying import channel_to
from controlplane.raft.peer_listener import is_loopback
from controlplane.state.indexes import spec_key
from controlplane.state.tables import SpecKey, State, Task
from orb.config_kinds import Address, parse_address
from orb.errors import Unavailable
from orb.ids import ServerName
from orb.passwords import hidden
from orb.tls import Credentials
from orb.v1 import server_pb2 as pb

ASK_S: Final = 2.0
"""The timeout for asking a server for the address of its metrics; it is then left out."""
METHOD: Final = "/orb.v1.Servers/FindMetrics"
TASKS_PER_PIECE: Final = 200
"""Tasks that are processed before other work gets a turn."""
EVERYWHERE: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - it is compared with

Find = Callable[[str], Awaitable[Address | None]]
"""Asks the server at an address where it serves its metrics; None if it does not, or is too old.
Raises Unavailable or OSError."""

_NO_LABEL: Final = re.compile(r"[^a-zA-Z0-9_]")
_LOGIN: Final = re.compile(r"(basic|digest)auth|authorization", re.IGNORECASE)
"""In the names of labels that give logins to proxies such as Traefik and Caddy."""


def find_with(credentials: Credentials) -> Find:
    """A function that asks over mutual TLS."""

    async def find(address: str) -> Address | None:
        async with channel_to(address, credentials) as channel:
            call = channel.unary_unary(
                METHOD, pb.FindMetricsRequest.SerializeToString, pb.MetricsAddress.FromString
            )
            try:
                found = await call(pb.FindMetricsRequest(), timeout=ASK_S)
            except grpc.aio.AioRpcError as error:
                if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                    return None
                raise Unavailable(f"{address}: {error.details()}") from None
            return Address(found.host, found.port) if found.port else None

    return find


async def servers(addresses: Mapping[ServerName, str], me: str, mine: Address, find: Find) -> str:
    """The servers whose metrics are reachable from where this server's are; asks the others."""

    async def target(name: ServerName, address: str) -> dict[str, object] | None:
        try:
            told = mine if name == me else await find(address)
            place = None if told is None else await asyncio.to_thread(reached_at, address, told)
        except Unavailable, OSError, ValueError:
            return None
        if place is None and name == me:  # only its own machine can have asked
            place = mine
        return None if place is None else _group(str(place), {"server": name})

    found = await asyncio.gather(*(target(*one) for one in sorted(addresses.items())))
    return json.dumps([one for one in found if one is not None])


def reached_at(known: str, told: Address) -> Address | None:
    """The address of the metrics of a server that is *known* at one address and listens at another.
    None if only its own machine, which is another one, can reach them. May resolve names. Raises
    ValueError for an invalid address."""
    host = parse_address(known).host
    if told.host in EVERYWHERE:
        return Address(host, told.port)
    if is_loopback(told.host) and not is_loopback(host):
        return None
    return told


def tasks(state: State) -> Iterator[str]:
    """Every TCP port of every ready task, in pieces. Prometheus drops labels that begin with `__`
    after relabelling."""
    yield "["
    comma = ""
    of_spec: dict[SpecKey, dict[str, str]] = {}  # looking for passwords takes time
    for count, number in enumerate(list(state.tasks)):
        if count % TASKS_PER_PIECE == 0:
            yield ""
        task = state.tasks.get(number)
        if task is not None and task.ready and task.wanted and task.ports:
            if (key := spec_key(task)) not in of_spec:  # it may be deleted between two pieces
                of_spec[key] = _labels(state.spec_of(task).container.labels)
                yield ""
            meta = of_spec[key] | _meta(task)
            for port, target in _targets(task).items():
                labels = {**meta, "__meta_orb_port": str(port)}
                yield comma + json.dumps(_group(str(target), labels))
                comma = ",\n"
    yield "]"


def _targets(task: Task) -> dict[int, Address]:
    """One address for each TCP port, however often it is published; loopback only if it has no
    other."""
    found: dict[int, Address] = {}
    for port in sorted(task.ports, key=lambda one: one.address.startswith(("127.", "::1"))):
        if port.protocol == "tcp":
            found.setdefault(port.container, Address(port.address, port.host))
    return found


def _labels(own: Mapping[str, str]) -> dict[str, str]:
    """The labels of a container without passwords: the reader needs no certificate."""
    named = {_NO_LABEL.sub("_", name): text for name, text in own.items()}
    return {
        f"__meta_orb_label_{name}": "***" if _LOGIN.search(name) else hidden(name, text)
        for name, text in named.items()
    }


def _meta(task: Task) -> dict[str, str]:
    key = task.replica
    return {
        "__meta_orb_environment": key.environment,
        "__meta_orb_app": key.app,
        "__meta_orb_service": key.service,
        "__meta_orb_replica": str(key.number),
        "__meta_orb_node": task.node or "",
    }


def _group(target: str, labels: Mapping[str, str]) -> dict[str, object]:
    return {"targets": [target], "labels": dict(labels)}
