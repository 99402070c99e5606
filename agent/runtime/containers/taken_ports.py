"""Repeats a start that has failed because the engine chose a port of the node that is in use.

The engine assigns ports in turn, from 32768 on, and gives up after ten that it cannot bind. The
proxy may have hundreds in a row there, such as the published range of an FTP or TURN server.
Passing them ten at a time would take up to minutes, so the next attempt names free ports.
"""

import contextlib
import socket
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from agent.runtime.base import Running, RuntimeFailure
from orb.spec import PublishMode
from orb.work import Assignment

REPEATS_MAX: Final = 3
"""Another program may take a free port before the engine does. At the limit the task fails."""

Adjust = Callable[[Mapping[str, Any]], Mapping[str, Any]]
"""Changes the body of a new container."""


async def past_taken_ports(
    start: Callable[[Assignment, Adjust], Awaitable[Running]], assignment: Assignment
) -> Running:
    """The result of *start*, which must leave no container if it fails. Raises RuntimeFailure."""
    ports = assignment.spec.ports
    own = {port.published for port in ports if port.published and port.mode is PublishMode.HOST}
    adjust: Adjust = dict
    for _ in range(REPEATS_MAX):
        try:
            return await start(assignment, adjust)
        except RuntimeFailure as failure:
            taken = failure.taken_port
            if taken is None or taken in own or (own and not taken):
                raise
        adjust = with_free_ports
    return await start(assignment, adjust)


def with_free_ports(body: Mapping[str, Any]) -> Mapping[str, Any]:
    """The body with a free port of the node wherever the engine would choose one."""
    with contextlib.ExitStack() as held:  # so that the kernel names no port twice
        named = {
            key: [
                {**place, "HostPort": place["HostPort"] or _free(key, place["HostIp"], held)}
                for place in places
            ]
            for key, places in body["HostConfig"]["PortBindings"].items()
        }
    return {**body, "HostConfig": {**body["HostConfig"], "PortBindings": named}}


def _free(key: str, address: str, held: contextlib.ExitStack) -> str:
    """A free port for `80/tcp`; empty if there is none, or the agent does not have the address."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    kind = socket.SOCK_DGRAM if key.endswith("/udp") else socket.SOCK_STREAM
    try:
        probe = held.enter_context(socket.socket(family, kind))
        probe.bind((address, 0))
    except OSError:
        return ""
    return str(probe.getsockname()[1])
