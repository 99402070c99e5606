"""Simulated clients: they send requests through all proxies, and no user action may cause the loss
of one."""

from collections.abc import Mapping, Sequence
from itertools import chain
from random import Random
from typing import Final

from controlplane.dispatcher.connection_draining import Handover
from controlplane.state.tables import Task
from orb.ids import NodeName
from orb.routes import Target
from tests.simulation.agents import Agent
from tests.simulation.checks import Violated
from tests.simulation.clockwork import Clockwork
from tests.simulation.machines import Container
from tests.simulation.proxies import Proxy

EVERY_MS: Final = (2, 25)
"""The time between two requests."""
SELDOM_MS: Final = (20, 250)
"""The same, for simulations of many minutes."""
SHORT_MS: Final = (2, 400)
LONG_MS: Final = (1_000, 8_000)
"""The longest request, which is shorter than every grace period."""
LONG_SHARE: Final = 0.05
TRIES_MAX: Final = 3
"""The most targets that are tried for one request."""


class Requests:
    """All clients; each request goes through a random proxy to a random service."""

    def __init__(
        self,
        agents: Mapping[NodeName, Agent],
        proxies: Mapping[NodeName, Proxy],
        clockwork: Clockwork,
        rng: Random,
    ) -> None:
        self.sent = self.lost = self.refused = 0
        self.strict = False
        """Whether there are no faults, so that no request at all may be lost."""
        self.every_ms = EVERY_MS
        self._agents, self._proxies, self._clockwork, self._rng = agents, proxies, clockwork, rng
        self._entries: Sequence[Proxy] = list(proxies.values())

    def begin(self) -> None:
        """Send requests forever."""
        if self._entries:
            self._clockwork.after(self._rng.randint(*self.every_ms), self._next)

    def released(self, task: Task, handover: Handover, asked_at: int) -> None:
        """Check a task that is told to stop: no running proxy may send it requests or have open
        ones. Raises Violated."""
        now = self._clockwork.now
        for name, proxy in self._proxies.items():
            if not handover.waits_for(name, now) or not proxy.is_up:
                continue
            what = f"{task.replica.app}.{task.replica.name} (task {task.id}) is told to stop"
            if task.id in proxy.tasks:
                raise Violated(f"{what}, and the proxy of {name} still brings it requests")
            grace_ms = handover.grace_of(task)
            if proxy.under_way().get(task.id) and now - asked_at < grace_ms:
                raise Violated(f"{what}, and {name} has requests under way there")

    def _next(self) -> None:
        self._send()
        self._clockwork.after(self._rng.randint(*self.every_ms), self._next)

    def _send(self) -> None:
        proxy = self._rng.choice(self._entries)
        routes = [route for route in proxy.table.values() if route.targets]
        if not proxy.is_up or not routes:
            return
        self.sent += 1
        route = self._rng.choice(routes)
        chosen = self._rng.choices(
            route.targets, [max(1, target.weight) for target in route.targets], k=TRIES_MAX
        )
        for target in chain(chosen, route.targets):
            container = self._container(target)
            if container is not None and container.running:
                self._fly(proxy, target, container)
                return
        self.refused += 1
        if self.strict:
            name = f"{route.service.app}.{route.service.service}"
            raise Violated(f"the proxy of {proxy.agent.name} found nobody who serves {name}")

    def _container(self, target: Target) -> Container | None:
        agent = self._agents.get(target.node)  # it may have been renamed
        return agent.containers.get(target.task) if agent and agent.up else None

    def _fly(self, proxy: Proxy, target: Target, container: Container) -> None:
        span = LONG_MS if self._rng.random() < LONG_SHARE else SHORT_MS
        lives, boots = proxy.lives, proxy.agent.boots
        proxy.began(target.task)

        def end() -> None:
            if (proxy.lives, proxy.agent.boots) != (lives, boots):
                self.lost += 1
                return
            proxy.ended(target.task)
            if not container.running:
                self.lost += 1
                if self.strict:
                    raise Violated(f"a request to task {target.task} was cut off")

        self._clockwork.after(self._rng.randint(*span), end)
