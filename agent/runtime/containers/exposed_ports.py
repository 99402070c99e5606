"""Adds the ports that an image exposes to those of its task."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from agent.runtime.containers.host_config import port_key
from orb.spec import Port, Protocol
from orb.work import Assignment

EXPOSED_MAX: Final = 100
"""Exposed ports of an image that are published on the node, TCP first. The engine needs 50 ms for
each, and images of media servers expose thousands."""


def with_exposed(assignment: Assignment, exposed: Sequence[str]) -> Assignment:
    """The task with the ports that its image exposes."""
    ports = known_ports(assignment.spec.ports, exposed)
    return replace(assignment, spec=replace(assignment.spec, ports=ports))


def known_ports(ports: Sequence[Port], exposed: Sequence[str]) -> tuple[Port, ...]:
    """The ports that the service names, and those that its image exposes (`80/tcp`)."""
    named = {port_key(port) for port in ports}
    more = []
    for key in exposed:
        number, _, protocol = key.partition("/")
        if key not in named and number.isdigit() and protocol in {"tcp", "udp"}:
            kind = Protocol.UDP if protocol == "udp" else Protocol.TCP
            more.append(Port(target=int(number), protocol=kind))
    more.sort(key=lambda port: (port.protocol, port.target))
    return (*ports, *more[:EXPOSED_MAX])
