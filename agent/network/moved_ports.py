"""Redirects high ports of services whose place at the proxy belongs to a low port.

The proxy listens at 40848 for port 8080 (`service_firewall`). If the service has port 40848 too,
the proxy listens at a spare port for it. So it does for all high ports of tasks in the node's
network, which could not listen otherwise, and for the UDP ports whose place the tunnel needs.
These rules are added after the shift of low ports, and so come before it.
"""

import asyncio
import socket
from collections.abc import Iterator
from typing import NamedTuple

from agent.network.route_ports import AT_TUNNEL, Ports, address_of
from agent.network.route_table import Table
from agent.network.service_firewall import SHIFT, chain_of, jumps_to
from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import Firewall
from agent.runtime.flows import Flow, forget_flows
from orb.logs import Logger
from orb.routes import PROTOCOLS

log = Logger("services")


class _Move(NamedTuple):
    """A port at the address of a service, and where the proxy listens for it."""

    address: str
    protocol: str
    port: int
    spare: int

    def rule(self, chain: str) -> str:
        """The redirection, in the format of `iptables-restore`."""
        match = f"-d {self.address}/32 -p {self.protocol} --dport {self.port}"
        return f"-A {chain} {match} -j DNAT --to-destination :{self.spare}"


class MovedPorts:
    """The redirections on this machine."""

    def __init__(self, firewall: Firewall) -> None:
        self._firewall = firewall
        self._table: Table | None = None
        self._in_force: tuple[str, ...] | None = None
        """The chain and its rules; None: unknown."""
        self._udp: set[_Move] = set()
        """The redirections that datagrams follow."""

    async def follow(self, table: Table, *, is_due: bool) -> None:
        """Apply the rules for *table*. *is_due*: other programs may have deleted them, or the last
        attempt has failed."""
        if table is self._table and not is_due:
            return
        self._table, chain = table, chain_of(table.network)
        moves = tuple(_moves(table))
        rules = tuple(move.rule(chain) for move in moves)
        if self._in_force == (chain, *rules) and not (rules and is_due):
            return
        try:
            if rules:
                await self._firewall.put("\n".join(["*nat", f":{chain} -", *rules, "COMMIT", ""]))
                for kind, start, jump in jumps_to(table.network):
                    await self._firewall.have(kind, start, *jump)
            else:
                await self._firewall.forget(chain)
        except RuntimeFailure as failure:
            log.warning("high ports of services may lead to other ports", why=failure)
            self._in_force = None
        else:
            self._in_force = (chain, *rules)
            udp = {move for move in moves if move.protocol == "udp"}
            if udp != self._udp:
                await self._lead_datagrams(udp)

    async def _lead_datagrams(self, moves: set[_Move]) -> None:
        """Let clients that keep sending follow the new *moves*. Other flows stay as they are."""
        now = {(move.address, move.port): move.spare for move in moves}
        places = now.keys() | {(move.address, move.port) for move in self._udp}

        def is_stale(flow: Flow) -> bool:
            if flow.protocol != socket.IPPROTO_UDP or flow.asked not in places:
                return False
            address, port = flow.reached  # another address: the kernel leads to a task
            return address == flow.asked[0] and port != now.get(flow.asked, flow.asked[1])

        self._udp = moves
        try:
            await asyncio.to_thread(forget_flows, is_stale)
        except OSError as error:
            log.warning("UDP clients of high ports may reach other ports", why=error)


def _moves(table: Table) -> Iterator[_Move]:
    for route in table.routes.values():
        ports = [one.target for one in route.listens] + [one.target for one in route.rules]
        if not route.place or all(port < SHIFT and port not in AT_TUNNEL for port in ports):
            continue
        address = address_of(table.network, route.place)
        for protocol in sorted(PROTOCOLS):
            for port, spare in Ports(route, protocol).moved.items():
                yield _Move(address, protocol, port, spare)
