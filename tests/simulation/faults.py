"""The faults of a simulated cluster: random, each with a limited duration.

Faults of engines, disks, agents and clocks are for simulations that combine features.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Final

from agent.agent import SILENT_AFTER_MS
from orb.ids import Millis, NodeName
from orb.resources import Resources
from tests.simulation.agents import Agent
from tests.simulation.clockwork import Clockwork, Trace
from tests.simulation.control import Control

SHORT_MS: Final = (200, 2_500)
"""A fault too short for any verdict about a node."""
LONG_MS: Final = (3_000, 25_000)
"""A fault that makes a node suspect or down."""
NO_LEADER_MS: Final = (200, 4_000)
"""From the loss of a leader to the next term."""

AWAY_MS: Final = (200, 6_000)
"""The restart of an agent: with its reconnect shorter than the time that rollouts wait for its
proxy."""
BACK_MS: Final = (3_000, 8_000)
"""How long all agents work in between: long enough to reconnect."""

RETURNS: Final = 0.7
"""The chance that a machine which is off at the start of the quiet period is switched on again."""

LOSS: Final = 0.5
"""The chance that one more machine is lost for good at that time, which the cluster must repair
itself."""

EVERY_MS: Final = (500, 6_000)
ENGINE_MS: Final = (500, 30_000)
"""How long an engine hangs or refuses requests."""
RESTART_MS: Final = (10, 800)
"""From the end of an agent to its restart: between any two steps of its tasks."""
LATE: Final = (5, 40)
"""The factor by which a machine is slower."""
CLOCK_MS: Final = (-3_600_000, 3_600_000)
"""The error of a server's clock."""
REIGN_MS: Final = (1_000, 30_000)
"""How long a server with a wrong clock is the leader."""


@dataclass(slots=True)
class Faults:
    """Causes one fault after another, and ends each, until `stop`."""

    agents: Mapping[NodeName, Agent]
    control: Control
    clockwork: Clockwork
    trace: Trace
    rng: Random
    every_ms: tuple[int, int] = (300, 4_000)
    active: bool = True
    leaders_fall: bool = False
    """Whether leaders are lost to the end, also in the quiet period."""

    def begin(self) -> None:
        """Schedule the first fault."""
        self.clockwork.after(self.rng.randint(*self.every_ms), self._next)

    def fall_again_and_again(self, reign_ms: tuple[int, int]) -> None:
        """Lose each leader after this time, without any other fault."""
        self.leaders_fall = True

        def fall() -> None:
            if self.control.leads:
                self.control.fall()
                self.clockwork.after(self.rng.randint(*NO_LEADER_MS), self.control.lead)
            self.clockwork.after(NO_LEADER_MS[1] + self.rng.randint(*reign_ms), fall)

        self.clockwork.after(self.rng.randint(*reign_ms), fall)

    def restart_agents(self, until: Millis) -> None:
        """Kill and restart one agent after another, without any other fault."""
        if self.clockwork.now >= until:
            return
        agent = self._any()
        self._end_agent(agent)

        def back() -> None:
            agent.work_again(restarted=True)
            pause = self.rng.randint(*BACK_MS)
            self.clockwork.after(pause, lambda: self.restart_agents(until))

        self.clockwork.after(self.rng.randint(*AWAY_MS), back)

    def stop(self) -> None:
        """End all faults, except that some machines stay off."""
        self.trace.add("--- quiet ---")
        self.active = False
        may_stay_off = (len(self.agents) - 1) // 2  # with more, the brake would rightly stay on
        for agent in self.agents.values():
            agent.pulls_fail = agent.loses_next_message = False
            agent.slowness = 1
            agent.resize(agent.size)
            agent.hear()
            if not agent.up:
                if may_stay_off and self.rng.random() >= RETURNS:
                    may_stay_off -= 1
                else:
                    agent.boot()
            if not agent.works:
                agent.work_again(restarted=True)
            if not agent.reachable:
                agent.mend()
        if not self.control.leads:
            self.control.lead()
        if may_stay_off and self.rng.random() < LOSS:
            self._any().crash()

    def _next(self) -> None:
        if not self.active:
            return
        kinds: tuple[Callable[[], None], ...] = (
            self._container_exits,
            self._container_exits,
            self._container_exits,
            self._machine_crashes,
            self._network_is_cut,
            self._network_is_cut,
            self._agent_freezes,
            self._agent_restarts,
            self._machine_is_slow,
            self._message_is_lost,
            self._pulls_fail,
            self._leader_falls,
            self._server_is_restored,
            self._many_are_cut,
            self._machine_shrinks,
            self._agent_is_deaf,
        )
        self.rng.choice(kinds)()
        self.clockwork.after(self.rng.randint(*self.every_ms), self._next)

    # --- the faults ----------------------------------------------------------------------------
    def _container_exits(self) -> None:
        agent = self._any()
        running = [task for task, each in agent.containers.items() if each.running]
        if running:
            agent.exit_container(self.rng.choice(running), self.rng.choice([0, 1, 137]))

    def _machine_crashes(self) -> None:
        agent = self._any()
        if agent.up:
            agent.crash()
            self._later(LONG_MS, lambda: None if agent.up else agent.boot())

    def _network_is_cut(self) -> None:
        self._cut(self._any(), self._short_or_long())

    def _many_are_cut(self) -> None:
        """Disconnect many nodes at once, as when a switch fails: the brake may be needed."""
        names = self.rng.sample(list(self.agents), self.rng.randint(1, len(self.agents)))
        duration = self._short_or_long()
        for name in names:
            self._cut(self.agents[name], duration)

    def _cut(self, agent: Agent, duration: tuple[int, int]) -> None:
        if agent.reachable:
            agent.cut()
            self._later(duration, lambda: None if agent.reachable else agent.mend())

    def _agent_freezes(self) -> None:
        agent = self._any()
        if agent.works:
            agent.stop_working()
            self._later(self._short_or_long(), lambda: agent.work_again(restarted=False))

    def _agent_restarts(self) -> None:
        agent = self._any()
        if agent.works:
            self._end_agent(agent)
            self._later(self._short_or_long(), lambda: agent.work_again(restarted=True))

    def _end_agent(self, agent: Agent) -> None:
        agent.stop_working()
        self.control.hung_up(agent)

    def _machine_is_slow(self) -> None:
        agent = self._any()
        agent.slowness = self.rng.randint(2, 20)
        self.trace.add(f"{agent.name} is {agent.slowness} times slower")

        def well() -> None:
            agent.slowness = 1

        self._later(LONG_MS, well)

    def _machine_shrinks(self) -> None:
        """Reduce a machine's memory below what its tasks reserve."""
        agent = self._any()
        less = Resources(agent.size.milli_cpus // 4, agent.size.memory_bytes // 4)
        agent.resize(less)
        self._later(LONG_MS, lambda: agent.resize(agent.size))

    def _agent_is_deaf(self) -> None:
        """Let an agent run but accept no messages, as when its runtime hangs."""
        agent = self._any()
        agent.deaf = True
        self.trace.add(f"{agent.name} is deaf")
        self._later(LONG_MS, agent.hear)

    def _message_is_lost(self) -> None:
        self._any().loses_next_message = True

    def _pulls_fail(self) -> None:
        agent = self._any()
        agent.pulls_fail = True
        self.trace.add(f"{agent.name} can pull no image")

        def well() -> None:
            agent.pulls_fail = False

        self._later(LONG_MS, well)

    def _leader_falls(self) -> None:
        if self.control.leads:
            self.control.fall()
            self._later(NO_LEADER_MS, lambda: None if self.control.leads else self.control.lead())

    def _server_is_restored(self) -> None:
        self.control.restart_follower()

    # --- chance --------------------------------------------------------------------------------
    def _any(self) -> Agent:
        return self.agents[self.rng.choice(self._names())]

    def _names(self) -> Sequence[NodeName]:
        return list(self.agents)

    def _short_or_long(self) -> tuple[int, int]:
        return self.rng.choice([SHORT_MS, LONG_MS])

    def _later(self, between: tuple[int, int], deed: Callable[[], None]) -> None:
        def unless_over() -> None:
            if self.active:
                deed()

        self.clockwork.after(self.rng.randint(*between), unless_over)


@dataclass(slots=True)
class MachineFaults:
    """Causes one fault after another, and ends each, until `stop`."""

    agents: Mapping[NodeName, Agent]
    control: Control
    clockwork: Clockwork
    trace: Trace
    rng: Random
    clock_ms: tuple[int, int] = CLOCK_MS
    every_ms: tuple[int, int] = EVERY_MS
    jumps: Random | None = None
    """Decides whether the leader's own clock jumps; None: another server always takes over."""
    active: bool = False

    def begin(self) -> None:
        """Schedule the first fault."""
        self.active = True
        self._next_soon()

    def stop(self) -> None:
        """End all faults: engines respond, and clocks are right."""
        self.active = False
        for agent in self.agents.values():
            agent.engine.well()
            notice_engine(agent)
        if self.control.ahead_ms:
            self._change_leader(0)

    def _next_soon(self) -> None:
        self.clockwork.after(self.rng.randint(*self.every_ms), self._next)

    def _next(self) -> None:
        if not self.active:
            return
        faults: tuple[Callable[[Agent], None], ...] = (
            self._engine_hangs,
            self._engine_answers_with_errors,
            self._disk_is_full,
            self._engine_answers_late,
            self._agent_restarts,
            self._agent_restarts,
            self._clock_is_wrong,
        )
        agent = self.agents[self.rng.choice(list(self.agents))]
        self.rng.choice(faults)(agent)
        self._next_soon()

    def _engine_hangs(self, agent: Agent) -> None:
        self.trace.add(f"{agent.name} engine hangs")
        agent.engine.hangs = True
        self.clockwork.after(SILENT_AFTER_MS, lambda: notice_engine(agent))

        def well() -> None:
            agent.engine.well()
            notice_engine(agent)

        self._later(ENGINE_MS, well)

    def _engine_answers_with_errors(self, agent: Agent) -> None:
        self._refuse(agent, "the engine answers with an error")

    def _disk_is_full(self, agent: Agent) -> None:
        self._refuse(agent, "no space left on device")

    def _refuse(self, agent: Agent, why: str) -> None:
        self.trace.add(f"{agent.name}: {why}")
        agent.engine.refuses = why
        self._later(ENGINE_MS, agent.engine.well)

    def _engine_answers_late(self, agent: Agent) -> None:
        agent.slowness = self.rng.randint(*LATE)
        self.trace.add(f"{agent.name} is {agent.slowness} times slower")

        def well() -> None:
            agent.slowness = 1

        self._later(ENGINE_MS, well)

    def _agent_restarts(self, agent: Agent) -> None:
        """Restart an agent at any point of its work."""
        if agent.works:
            agent.stop_working()
            self.control.hung_up(agent)
            self._later(RESTART_MS, lambda: agent.work_again(restarted=True))

    def _clock_is_wrong(self, _: Agent) -> None:
        """Let a server with a wrong clock be the leader for a while."""
        if self.control.leads:
            self._set_clock(self.rng.randint(*self.clock_ms))
            self._later(REIGN_MS, lambda: self._set_clock(0))

    def _set_clock(self, ahead_ms: int) -> None:
        jump_ms = ahead_ms - self.control.ahead_ms
        if jump_ms and self.control.leads and self.jumps and self.jumps.random() < 0.5:
            self.trace.add(f"the leader's clock jumps by {jump_ms / 1000:.0f} s")
            self.control.jump(jump_ms)
        else:
            self._change_leader(ahead_ms)

    def _change_leader(self, ahead_ms: int) -> None:
        if self.control.leads:
            self.control.fall()
        self.trace.add(f"the next leader's clock is {ahead_ms / 1000:.0f} s ahead")
        self.control.ahead_ms = ahead_ms
        self.control.lead()

    def _later(self, between: tuple[int, int], deed: Callable[[], None]) -> None:
        def unless_over() -> None:
            if self.active:
                deed()

        self.clockwork.after(self.rng.randint(*between), unless_over)


def notice_engine(agent: Agent) -> None:
    """Let the agent report whether its engine hangs."""
    trouble = "the engine does not answer" if agent.engine.hangs else ""
    if trouble != agent.facts.trouble:
        agent.set_facts(replace(agent.facts, trouble=trouble))
