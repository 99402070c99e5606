"""What the session with the control plane works with."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from agent.cluster import Cluster, MemoryCluster
from agent.contents import Contents
from agent.images import Images
from agent.link import Dial
from agent.metrics.gauge import Newest
from agent.named_servers import Probe, Prober
from agent.network.base import Network
from agent.network.mesh_base import Meshing, NoMeshing
from agent.reporter import Reporter
from agent.runtime.base import Runtime
from agent.runtime.blocks import Blocks
from agent.runtime.former_volumes import FormerVolumes
from agent.runtime.task_ports import TaskPorts
from agent.unreached_tasks import UnreachedTasks
from orb.clock import Clock
from orb.ids import TaskId
from orb.server_names import ServerNames
from orb.work import Assignment, NodeFacts, Usage


class Duties(Protocol):
    """Receives the assignments of a session."""

    @property
    def count(self) -> int:
        """The number of tasks."""
        ...

    def take(self, assignments: Sequence[Assignment]) -> None:
        """Replace all assignments of the machine."""
        ...

    def change(self, assignments: Sequence[Assignment], removed: Sequence[TaskId]) -> None:
        """Add or change assignments, and remove others."""
        ...


class Machine(Protocol):
    """The facts and the usage of the machine."""

    @property
    def facts(self) -> NodeFacts:
        """The facts at the last reading."""
        ...

    def usage(self, tasks: int) -> Usage:
        """The current usage; *tasks* run on the machine."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionParts:
    """What a session works with."""

    addresses: Sequence[str]
    dial: Dial
    clock: Clock
    chance: Random
    machine: Machine
    reporter: Reporter
    contents: Contents
    images: Images
    runtime: Runtime
    duties: Duties
    network: Network
    probe: Probe = field(default_factory=Prober)
    names: ServerNames | None = None
    """The last addresses of the servers; None: *dial* always gets their names."""
    cluster: Cluster = field(default_factory=MemoryCluster)
    former_volumes: FormerVolumes = field(default_factory=FormerVolumes)
    blocks: Blocks = field(default_factory=Blocks)
    meshing: Meshing = field(default_factory=NoMeshing)
    task_ports: TaskPorts = field(default_factory=TaskPorts)
    metrics: Newest = field(default_factory=Newest)
    unreached: UnreachedTasks = field(default_factory=UnreachedTasks)
    knows_containers: Callable[[], bool] = lambda: True
    """Whether the runtime has listed its containers. Before, the servers keep what they know of
    this node's networks."""
