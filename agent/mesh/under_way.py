"""Finds the tasks with open connections that the kernel has balanced on this machine."""

from ipaddress import IPv4Address, IPv4Network
from typing import Final

from agent.mesh.commands import Commands
from agent.mesh.connections import open_connections

PROGRAM: Final = "conntrack"


async def under_way(services: IPv4Network, commands: Commands) -> frozenset[IPv4Address]:
    """The tasks with TCP connections to the address of a service. Raises MeshFailure."""
    listed = await commands.run(PROGRAM, "-L", "-p", "tcp", "--orig-dst", str(services))
    return frozenset(found.task for found in open_connections(listed))
