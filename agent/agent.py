"""The agent of one node, assembled from its parts. One process can hold thousands of agents."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from random import Random
from typing import Final, Protocol

from agent.cluster import Cluster, MemoryCluster
from agent.contents import Contents
from agent.files import Files, FileStore
from agent.images import DAYS_UNUSED, Images
from agent.link import Dial
from agent.log_forwarding import Tasks
from agent.metrics.gauge import Gauge, Newest, NoGauge, measure
from agent.named_servers import Prober
from agent.network.base import Network, NoNetwork
from agent.network.mesh_base import Meshing, NoMeshing
from agent.partials import Partials
from agent.reporter import Reporter
from agent.restarts import restart_on_failure
from agent.runtime.base import Facts, Runtime, RuntimeFailure
from agent.runtime.blocks import Blocks
from agent.runtime.former_volumes import FormerVolumes
from agent.runtime.task_ports import TaskPorts
from agent.session import Session
from agent.session_parts import SessionParts
from agent.store import Store
from agent.worker import Worker
from orb.clock import Clock
from orb.concurrency import run_beside, run_until_set
from orb.ids import ServiceKey
from orb.logs import Logger
from orb.routes import Route
from orb.server_names import ServerNames
from orb.work import MESSAGE_CHARACTERS_MAX, NodeFacts, Usage

FACTS_EVERY_MS: Final = 10_000
FACTS_RETRY_MS: Final = 1_000
RUNTIME_WAIT_MS: Final = 3_000
"""A starting agent waits this long for each first answer of its runtime. Then it connects with what
the last agent knew: servers replace the tasks of a node that is silent for 15 s."""
SILENT_AFTER_MS: Final = 15_000
"""A runtime that has not told its facts for so long counts as not answering."""

LastFacts = Callable[[], Awaitable[NodeFacts | None]]

log = Logger("agent")


class Meter(Protocol):
    """Measures what the machine uses."""

    def read(self, tasks: int) -> Usage:
        """Return the current usage; *tasks* run on this machine."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentParts:
    """The external components that an agent works with."""

    addresses: Sequence[str]
    """The servers, as `host:port`."""
    dial: Dial
    names: ServerNames | None = None
    clock: Clock
    chance: Random
    runtime: Runtime
    remark: Callable[[], str] = str
    """Returns a problem of the machine; empty: there is none."""
    store: Store
    files: FileStore
    facts: Facts
    last_facts: LastFacts | None = None
    """Returns the last known facts, for a start while the runtime does not answer; None: wait for
    the runtime."""
    meter: Meter
    image_folder: Path = Path("images")
    """The folder for images that arrive in parts, until they are complete."""
    image_days: int = DAYS_UNUSED
    """Images that no release needs are removed this many days after their last use."""
    network: Network = field(default_factory=NoNetwork)
    route_of: Callable[[ServiceKey], Route | None] = lambda _: None
    """Returns the route of a service, if this node knows it."""
    reporter: Reporter = field(default_factory=Reporter)
    cluster: Cluster = field(default_factory=MemoryCluster)
    former_volumes: FormerVolumes = field(default_factory=FormerVolumes)
    blocks: Blocks = field(default_factory=Blocks)
    meshing: Meshing = field(default_factory=NoMeshing)
    task_ports: TaskPorts = field(default_factory=TaskPorts)
    gauge: Gauge = field(default_factory=NoGauge)
    contents: Contents | None = None
    """Fetches the certificates of the network; None: it needs none."""
    forward: Callable[[Tasks], Awaitable[None]] | None = None
    """Forwards the output of these tasks until cancelled; None: forwarding is off."""


class Agent:
    """Runs on its machine what the servers assign to it."""

    def __init__(self, parts: AgentParts) -> None:
        self._parts = parts
        reporter = parts.reporter
        contents = parts.contents or Contents(reporter.wake.set)
        files = Files(parts.files, contents)
        self._images = Images(
            parts.runtime.images,
            Partials(parts.image_folder),
            reporter.wake.set,
            parts.clock,
            parts.image_days,
        )
        self._worker = Worker(
            parts.runtime, parts.clock, reporter, parts.store, files, self._images
        )
        self._worker.unreached.route_of = parts.route_of
        self._machine = _Machine(
            parts.facts,
            parts.meter,
            parts.clock,
            parts.network,
            lambda: "; also, ".join(filter(None, (parts.remark(), parts.runtime.trouble))),
            parts.blocks,
        )
        self._metrics = Newest(reporter.wake.set)
        self._session = Session(
            SessionParts(
                addresses=parts.addresses,
                dial=parts.dial,
                names=parts.names,
                probe=Prober(parts.names),
                clock=parts.clock,
                chance=parts.chance,
                machine=self._machine,
                reporter=reporter,
                contents=contents,
                runtime=parts.runtime,
                duties=self._worker,
                images=self._images,
                network=parts.network,
                cluster=parts.cluster,
                former_volumes=parts.former_volumes,
                blocks=parts.blocks,
                meshing=parts.meshing,
                task_ports=parts.task_ports,
                metrics=self._metrics,
                unreached=self._worker.unreached,
                knows_containers=self._worker.recovered.is_set,
            )
        )

    @property
    def is_in_session(self) -> bool:
        """Whether the agent has a session with a server."""
        return bool(self._session.server)

    @property
    def status(self) -> str:
        """The agent's state as one line of text."""
        server = self._session.server
        return (
            f"{self._worker.count} tasks, {f'connected to {server}' if server else 'not connected'}"
        )

    async def run(self) -> None:
        """Run until cancelled; the tasks keep running afterwards."""
        parts, network = self._parts, self._parts.network
        async with asyncio.TaskGroup() as group:

            def start(name: str, part: Callable[[], Awaitable[None]]) -> None:
                group.create_task(restart_on_failure(name, part, parts.clock), name=name)

            start("ports of tasks", partial(parts.task_ports.run, parts.clock))
            await network.find()
            parts.meshing.recall()  # the proxy must know which nodes it reaches directly
            group.create_task(network.run(), name="network")
            await self._machine.begin(parts.last_facts)
            start("facts", self._machine.refresh)
            group.create_task(self._images.run(), name="images")
            start("mesh", parts.meshing.run)
            group.create_task(self._worker.run(), name="worker")
            await self._worker.loaded.wait()
            if not self._machine.trouble:
                await run_until_set(
                    self._worker.recovered, parts.clock.sleep(RUNTIME_WAIT_MS / 1000)
                )
            start("session", self._session.run)
            await self._worker.recovered.wait()
            start("metrics", self._measure)
            if parts.forward is not None:
                start("forwarding", partial(parts.forward, lambda: self._worker.replicas))

    async def _measure(self) -> None:
        parts = self._parts
        await measure(
            parts.gauge, lambda: self._worker.measured, self._metrics, parts.clock, parts.chance
        )


class _Machine:
    """The cached facts and the current usage, which a session reads without waiting."""

    def __init__(
        self,
        facts: Facts,
        meter: Meter,
        clock: Clock,
        network: Network | None = None,
        remark: Callable[[], str] = str,
        blocks: Blocks | None = None,
    ) -> None:
        """*remark* returns a problem of a runtime that does answer."""
        self._source = facts
        self._meter = meter
        self._clock = clock
        self._network = network or NoNetwork()
        self._remark = remark
        self._blocks = blocks or Blocks()
        self._facts: NodeFacts | None = None
        self.trouble = ""
        """Why the runtime does not answer; empty if it does."""
        self._published_at = -FACTS_EVERY_MS / 1000
        """When the facts about the runtime last changed."""

    @property
    def facts(self) -> NodeFacts:
        """The facts of the machine. `begin` or `read` must have been awaited before."""
        if self._facts is None:
            raise RuntimeError("the facts were not read yet")
        blocks = self._blocks
        return replace(
            self._facts,
            blocks=blocks.wanted,
            routed=blocks.routed,
            container_network=blocks.network,
        )

    def usage(self, tasks: int) -> Usage:
        """The current usage of the machine."""
        return replace(
            self._meter.read(tasks),
            trouble=self.trouble or self._remark(),
            lan_addresses=self._blocks.zones.lan_addresses,
            shut_in=self._blocks.zones.shut_in,
        )

    async def begin(self, last_facts: LastFacts | None) -> None:
        """Read the facts. If the runtime does not answer, take the last known ones; without them,
        wait."""
        last = None if last_facts is None else await last_facts()
        if last is None:
            await self.read()
            return
        try:
            async with asyncio.timeout(RUNTIME_WAIT_MS / 1000):
                facts = await self._source.read()
        except (RuntimeFailure, TimeoutError) as failure:
            why = str(failure) or _no_answer(RUNTIME_WAIT_MS)
            self._note_trouble(why[:MESSAGE_CHARACTERS_MAX])
            facts = last
        self._update(facts)

    async def read(self) -> None:
        """Read the facts; wait until the runtime answers."""
        while True:
            try:
                facts = await run_beside(self._source.read(), self._notice_silence())
            except RuntimeFailure as failure:
                self._tell_trouble(str(failure)[:MESSAGE_CHARACTERS_MAX])
                await self._clock.sleep(FACTS_RETRY_MS / 1000)
            else:
                self._note_trouble("")
                self._update(facts)
                return

    async def _notice_silence(self) -> None:
        """A call to a frozen engine fails only after a minute."""
        await self._clock.sleep(SILENT_AFTER_MS / 1000)
        self._tell_trouble(self.trouble or _no_answer(SILENT_AFTER_MS))

    def _tell_trouble(self, trouble: str) -> None:
        self._note_trouble(trouble)
        if self._facts is not None:
            self._facts = self._publish(self._facts)

    def _update(self, facts: NodeFacts) -> None:
        """Replace the facts, and add what only the agent knows."""
        told = "" if self._facts is None else self._facts.trouble
        network = self._network
        facts = replace(facts, trouble=told, proxy=network.proxy, can_hold=network.can_hold)
        self._facts = self._publish(facts)

    def _publish(self, facts: NodeFacts) -> NodeFacts:
        """Publish a change of the runtime, at most once in 10 s: each change is a Raft entry, and a
        flapping engine must not keep the servers busy."""
        now = self._clock.monotonic()
        is_news = bool(facts.trouble) != bool(self.trouble)
        if not is_news or now - self._published_at < FACTS_EVERY_MS / 1000:
            return facts
        self._published_at = now
        return replace(facts, trouble=self.trouble)

    def _note_trouble(self, trouble: str) -> None:
        """Remember whether the runtime answers, and log each change once."""
        if trouble and trouble != self.trouble:
            log.warning("the runtime does not answer", why=trouble)
        elif self.trouble and not trouble:
            log.info("the runtime answers again")
        self.trouble = trouble

    async def refresh(self) -> None:
        """Read the facts periodically; at once if the runtime has not answered yet."""
        while True:
            await self._clock.sleep((FACTS_RETRY_MS if self.trouble else FACTS_EVERY_MS) / 1000)
            await self.read()


def _no_answer(ms: int) -> str:
    return f"the engine does not answer within {ms / 1000:g} s"
