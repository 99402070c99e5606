"""Tells the kernel's load balancer what to balance, and finds the connections that it has
balanced."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from agent.mesh.commands import Commands, MeshFailure
from agent.mesh.under_way import PROGRAM, under_way
from agent.network.base import ProxyFailure
from agent.network.kernel_services import HOLD_SECONDS, Leading
from agent.network.route_table import Table
from agent.runtime.zones import OnZone
from orb.clock import Clock
from orb.ids import ServiceKey, TaskId
from orb.routes import Route

TASKS_MAX: Final = 50_000
"""Tasks whose addresses are remembered; the oldest are dropped first."""


async def _is_so() -> str:
    return ""


class KernelWays:
    """The kernel's load balancer, configured by the plan of the container network."""

    def __init__(self, clock: Clock, commands: Commands) -> None:
        self._clock, self._commands = clock, commands
        self.in_force: Callable[[], Awaitable[str]] = _is_so
        """Waits until the firewall matches everything known. Returns an error if it does not."""
        self._last: dict[ServiceKey, Route] = {}
        """The newest route with a ready task."""
        self._left_at: dict[ServiceKey, float] = {}
        """When the last ready task left."""
        self._address_of: dict[TaskId, IPv4Address] = {}
        self._services = ""
        """The address range of services."""
        self.is_planned = False
        """By the last plan, also that of an earlier agent, it leads connections to tasks."""
        self.lacks_conntrack = False
        """The program was missing at the last plan."""
        self.is_unused = False
        """The last plan has failed, and the firewall has no rules of an earlier one."""

    @property
    def leads(self) -> bool:
        """Whether it leads connections to tasks, or is about to."""
        return self.is_planned and not self.is_unused

    def leading(
        self,
        routes: Table | None,
        direct: frozenset[str],
        running: Mapping[ServiceKey, Sequence[OnZone]],
    ) -> Leading:
        """The input of the next plan. *direct* are the blocks of other nodes that answer, *running*
        the containers of each service. Without *routes* the kernel balances nothing."""
        self.lacks_conntrack = not self._commands.has(PROGRAM)
        self.is_planned = routes is not None and not self.lacks_conntrack
        if routes is None or not self.is_planned:
            return Leading()
        now, self._services = self._clock.monotonic(), routes.network
        self._look(routes, now)
        return Leading(
            is_on=True,
            direct=direct,
            held=frozenset(key for key, at in self._left_at.items() if now - at < HOLD_SECONDS),
            running={key: self._staying(key, running[key]) for key in running},
        )

    async def follow(self) -> None:
        """Wait until the kernel uses the newest routes. Raises ProxyFailure."""
        why = await self.in_force() if self.leads else ""
        if why and self.leads:  # the attempt may have shown that there are no rules
            raise ProxyFailure(f"the firewall still leads to older tasks: {why}")

    async def busy(self, tasks: Collection[TaskId]) -> frozenset[TaskId]:
        """Those of *tasks* that have connections which the kernel has balanced. Raises
        ProxyFailure."""
        if not (self.leads and any(task in self._address_of for task in tasks)):
            return frozenset()
        try:
            found = await under_way(IPv4Network(self._services), self._commands)
        except MeshFailure as failure:
            raise ProxyFailure(str(failure)) from failure
        return frozenset(task for task in tasks if self._address_of.get(task) in found)

    def _look(self, table: Table, now: float) -> None:
        """Remember which tasks were ready."""
        for key in [key for key in self._last if key not in table.routes]:
            del self._last[key]
            self._left_at.pop(key, None)
        for key, route in table.routes.items():
            if not route.targets:
                if key in self._last:
                    self._left_at.setdefault(key, now)
            elif self._last.get(key) is not route:
                self._last[key] = route
                self._left_at.pop(key, None)
                self._remember(route)

    def _remember(self, route: Route) -> None:
        for target in route.targets:
            if target.ports and target.ports[0].direct:
                self._address_of.pop(target.task, None)
                self._address_of[target.task] = IPv4Address(target.ports[0].direct)
        while len(self._address_of) > TASKS_MAX:
            del self._address_of[next(iter(self._address_of))]

    def _staying(self, service: ServiceKey, running: Sequence[OnZone]) -> Sequence[str]:
        """The addresses of running containers, without those that were ready and are not any more:
        they may be stopping. A new container may have the address of an old one."""
        route = self._last.get(service)
        left = {target.task for target in route.targets} if route else ()
        return [one.address for one in running if one.task not in left]
