"""The rows of the tables of the state. They never change: a new row replaces the old one."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from controlplane.state.choices import Choice
from controlplane.state.records import Rollout, UnusedFolder, Use
from orb.data_folders import runs_alone
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from orb.resources import Resources
from orb.spec import AppSpec, ServiceSpec
from orb.work import NodeFacts


@dataclass(frozen=True, slots=True, kw_only=True)
class Environment:
    """A namespace of apps."""

    name: str
    created_at: Millis
    allowed: tuple[str, ...] | None = None
    """The permissions of its apps (`orb.trust`); None for the default of its name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class App:
    """What one manifest describes. *release* is the number of its current release."""

    key: AppKey
    release: int
    created_at: Millis
    outgoing: tuple[str, ...] = ()
    """Services that this release removes; they serve until it is done."""
    origin: str = ""
    """The project after which it is named: `deploy in github.com/a/b`; empty if unknown."""
    successors: Mapping[str, str] = field(default_factory=dict)
    """For outgoing services that serve only until a new one can start, the name of that one."""
    left_room: Mapping[str, Mapping[NodeName, Resources]] = field(default_factory=dict)
    """What services have reserved on each node when an unfinished release removed them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """One numbered, atomic change of an app's desired state."""

    app: AppKey
    number: int
    spec: AppSpec
    author: str
    at: Millis
    reason: str
    status: ReleaseStatus
    status_since: Millis
    message: str = ""
    """Why it failed or is paused."""
    paused_by: str = ""
    """The person who paused it; empty if none did, or if it is paused because it failed."""
    failed_replica: str | None = None
    """The replica at fault, as `web/1`; empty if no single one; None unless failed or paused."""
    changes: tuple[str, ...] = ()
    """Its changes, one line each: `web: image my-app:v1 -> my-app:v2`."""
    parts: tuple[str, ...] | None = None
    """The changed services and other parts: `web`, `volume data`; None in older releases."""
    restores: int = 0
    """The release whose spec it restored; 0 for a new spec."""
    automatic: bool = False
    """Whether it is an automatic rollback, which is never rolled back itself."""
    was_done: bool = False
    """Whether it had been done before it failed. Since rules 3."""
    braked_ms: int = 0
    """For how long the brake has held while it was rolling. Since rules 3."""
    braked_at: Millis = Millis(0)
    """When that last ended."""
    silent_ms: int = 0
    """For how long the nodes that have returned under the present brake were silent meanwhile."""
    removed_work: tuple[str, ...] = ()
    """The work that it has removed after it had completed or failed. Since rules 3."""
    changed_work: tuple[str, ...] = ()
    """The work that had completed when it changed or restarted it. Since rules 3."""
    served: tuple[str, ...] = ()
    """If it was replaced before it was done: the services whose new versions had passed their
    monitoring (controlplane.state.served). Since rules 3."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """A service and the progress of its rollout."""

    key: ServiceKey
    spec: ServiceSpec
    release: int
    """The release that last changed the spec."""
    revision: int
    """The release that last changed `spec.task`; tasks of other revisions are outdated. If a spec
    is restored while tasks of it still run, it gets their revision again."""
    opened: int = 0
    """The newest revision whose dependencies have been met once; restarts do not check them."""
    created_at: Millis
    trace: str = ""
    """The W3C traceparent of the command that created *release*, for the spans of its new tasks."""
    since: Millis = Millis(0)
    """When it got *revision*."""
    was_failing: bool = False
    """Whether tasks already failed before, so that later failures are not *revision*'s fault."""
    rollout: Rollout = field(default_factory=Rollout)
    place: int = 0
    """The permanent position of its address in the service network; 0 if it has none yet."""
    chosen: Mapping[str, int] = field(default_factory=dict)
    """The node ports that were chosen for ports published without a number, by `80/tcp`."""
    keeps: tuple[str, ...] = ()
    """Folders of its tasks with data that only their nodes have, as agents report them: in unnamed
    volumes and those of some plugins."""
    kept: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The same for former images and mounts, which may return; see `former_folders`."""
    borrows: tuple[str, ...] = ()
    """Folders where its tasks write to unnamed volumes of other services by `volumes_from`."""
    gets_data: bool = False
    """Whether its next task gets such volumes; see `lent_data`."""
    choice: Choice | None = None
    """The last choice of autoscaling; `spec.replicas` has the chosen, not the declared number."""
    may_finish: bool = False
    """Whether exit code 0 can mean that it has finished: it is new, and was never a worker
    (controlplane.state.finishing). Only counts if *spec* permits it too."""
    untried_after: int = 0
    """The release to which it returns if its version, which no node could try, fails; 0 if there is
    none (controlplane.state.untried). Since rules 3."""
    ran_before: bool = False
    """Whether it is work that had completed when it was once scaled to 0. Its tasks do not tell
    for long: they are deleted with their node. Since rules 3."""

    @property
    def would_run_again(self) -> bool:
        """Whether it is such work, and has no replicas now."""
        return self.ran_before and not (self.spec.replicas or self.spec.is_global)

    @property
    def is_open(self) -> bool:
        """Whether the dependencies of *revision* have been met, or there is nothing to start."""
        return self.opened == self.revision or not (self.spec.replicas or self.spec.is_global)

    @property
    def is_stateful(self) -> bool:
        """Whether its tasks keep data, so that only one task of a replica may run at a time."""
        return self.spec.is_stateful or self.gets_data or bool(self.keeps or self.borrows)

    @property
    def stops_first(self) -> bool:
        """Whether the old task of a replica must end before a new one starts."""
        return self.is_stateful or self.spec.is_job or runs_alone(self.spec)


@dataclass(frozen=True, slots=True, kw_only=True)
class Replica:
    """A numbered replica of a service, with the data for its restarts."""

    key: ReplicaKey
    home: NodeName | None = None
    """The only allowed node: for a global service, or because of its volumes."""
    restarts: int = 0
    """How many tasks have replaced an ended one in total."""
    failures: tuple[Millis, ...] = ()
    """When its tasks failed, newest last; cleared by ten good minutes or a new revision."""
    failed_on: tuple[NodeName, ...] = ()
    """The node of each entry in *failures*."""
    lacks: tuple[NodeName, ...] = ()
    """Nodes that lack a path of its tasks; cleared by a new revision."""
    bound: NodeName | None = None
    """The node where it ran with all paths that it binds."""
    home_since: TaskId = TaskId(0)
    """The task that is starting with the first data at *home*: if it never runs, there is none. 0
    if there is data. Since rules 3."""
    made_paths: tuple[tuple[NodeName, str], ...] = ()
    """The bound folders that were last created for it, each with its node. Since rules 3."""
    found_paths: tuple[tuple[NodeName, str], ...] = ()
    """The paths that nodes in *lacks* do have, with content. Since rules 3."""
    missing_paths: tuple[str, ...] = ()
    """The paths that the last node in *lacks* has reported as missing. Since rules 3."""
    local_paths: tuple[str, ...] = ()
    """Bound folders that were missing on the node of one replica while another replica had them: so
    nodes do not share their content. Other services of the app count if they created the folder.
    Since rules 3."""
    written_paths: tuple[str, ...] = ()
    """Those of *local_paths* to which it has written on the node *bound*. Since rules 3."""
    returns_to: NodeName | None = None
    """The node with its own copies, while an unfinished release has it run on others at *bound*
    (controlplane.state.moved_folders). Since rules 3."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """A machine that runs an agent."""

    name: NodeName
    facts: NodeFacts
    status: NodeStatus
    status_since: Millis
    availability: Availability = Availability.ACTIVE
    labels: Mapping[str, str] = field(default_factory=dict)
    """Labels set by people; they override those of the agent."""
    joined_at: Millis
    jobs_until: Millis | None = None
    """During a drain: when running jobs are stopped too; None for never."""
    job_timeout_ms: Millis | None = None
    """How long before *jobs_until* that limit was set. Since rules 3."""
    squeezed: bool = False
    """Whether its machine now has less capacity than its tasks reserve."""
    left: tuple[str, ...] = ()
    """Data of deleted replicas (controlplane.state.homes); the oldest are dropped first."""
    used: tuple[Use, ...] = ()
    """Data that replicas last used here (controlplane.state.last_uses). Since rules 3."""
    unused_folders: tuple[UnusedFolder, ...] = ()
    """Files of databases that replicas have left here; the oldest are dropped first. Since rules
    3."""
    blocks: tuple[str, ...] = ()
    """The address blocks of its containers: `10.216.0.0/26`."""
    certificate_ends: Millis | None = None
    """When the last certificate of its agent expires; None if unknown. Since rules 3."""
    former_names: tuple[str, ...] = ()
    """Its names before `orbctl rename`, the newest last. Since rules 3."""
    volumes_at_recovery: tuple[str, ...] = ()
    """Its named volumes in the data from which the servers were last recovered. Since rules 3."""

    @property
    def all_labels(self) -> dict[str, str]:
        """The labels of the agent, overridden by those that people set."""
        return {**self.facts.labels, **self.labels}

    @property
    def zone(self) -> str:
        """The zone for spreading; empty if there is none."""
        return self.all_labels.get("zone", "")

    @property
    def schedulable(self) -> bool:
        """Whether the node takes new tasks."""
        return (
            self.status is NodeStatus.READY
            and self.availability is Availability.ACTIVE
            and not self.facts.trouble
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedNode:
    """The records of data that a `Node` had when it was removed."""

    facts: NodeFacts
    left: tuple[str, ...] = ()
    used: tuple[Use, ...] = ()
    unused_folders: tuple[UnusedFolder, ...] = ()
    other_copies: tuple[tuple[NodeName, str], ...] = ()
    """The copies of its bound folders and explicitly named volumes that other nodes had then."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """An event for people."""

    sequence: int
    at: Millis
    kind: str
    """The stable kind of the event: `task.failed`, `node.suspect`, `release.done`, …"""
    message: str
    environment: str = ""
    app: str = ""
    service: str = ""
    replica: int = 0
    """The replica; 0 for none or several."""
    replicas: tuple[int, ...] = ()
    """Several replicas of a service; empty with more than `events.REPLICAS_PER_EVENT_MAX`."""
    node: str = ""
    nodes: tuple[str, ...] = ()
    """The nodes of several tasks; the first `events.NODES_PER_EVENT_MAX` of them."""
    author: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Client:
    """The last numbered request of a client and its encoded answer."""

    sequence: int
    answer: bytes
    used_at: Millis
