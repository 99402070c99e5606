"""The tables and records of the replicated state. Tables change, records never do."""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from controlplane.state.choices import Choice
from controlplane.state.records import Rollout, SecretKey, StoredSecret, Task, Use
from orb.address_blocks import BLOCK_PREFIX
from orb.certificates import OWN, Account, Authority, Certificate
from orb.colocation import Ties
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from orb.resources import Resources
from orb.routes import SERVICE_NETWORK
from orb.spec import AppSpec, ServiceSpec, TaskSpec, UpdateOrder
from orb.work import NodeFacts

__all__ = ["Task"]  # also a table of State

RULES: Final = 3
"""The newest rules of `apply` that this Orb supports (controlplane.state.rules)."""
EVENTS_MAX: Final = 5_000
"""Events of the whole cluster; the oldest are dropped first."""
EVENTS_LASTING_MAX: Final = 1_000
"""Additional events about nodes, releases and the like, which a crash loop cannot push out."""
RELEASES_PER_APP_MAX: Final = 50
"""Releases of an app; the oldest are dropped first, but never the current one."""
ENDED_TASKS_PER_REPLICA_MAX: Final = 3
"""Ended tasks of a replica, for `describe` and `logs`; the oldest are dropped first."""
FAILURES_PER_REPLICA_MAX: Final = 20
"""Failure times of a replica, for its back-off; the oldest are dropped first."""
ATTEMPTS_COUNTED_MAX: Final = 1_000
"""Failure times if `max_attempts` needs more than those; a higher limit counts as this one."""
CLIENTS_MAX: Final = 10_000
"""Clients whose last answer is stored for retries; those idle for longest are dropped first."""

APPS_MAX: Final = 20_000
"""Apps in a cluster; one more is refused."""
SERVICES_MAX: Final = 50_000
"""Services in a cluster; a release that could exceed this is refused."""
BLOBS_BYTES_MAX: Final = 64 * 1024 * 1024
"""The size of all configs and secrets, including those of kept releases; more is refused."""
FORGOTTEN_MAX: Final = 100_000
"""Removed nodes and users whose old certificates are refused. At the limit, the node removed
first is dropped; a user only if there is no node."""
SECRETS_MAX: Final = 10_000
"""Secrets stored in all environments; one more is refused."""
TASKS_MAX: Final = 500_000
"""Tasks in a cluster, including ended ones; a command for more is refused."""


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
        order = self.spec.update.order
        return self.is_stateful or self.spec.is_job or order is UpdateOrder.STOP_FIRST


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
    squeezed: bool = False
    """Whether its machine now has less capacity than its tasks reserve."""
    left: tuple[str, ...] = ()
    """Data of deleted replicas (controlplane.state.homes); the oldest are dropped first."""
    used: tuple[Use, ...] = ()
    """Data that replicas last used here (controlplane.state.last_uses). Since rules 3."""
    blocks: tuple[str, ...] = ()
    """The address blocks of its containers: `10.216.0.0/26`."""
    certificate_ends: Millis | None = None
    """When the last certificate of its agent expires; None if unknown. Since rules 3."""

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


SpecKey = tuple[ServiceKey, int]
"""A service and a revision."""
PortKey = tuple[int, str]
"""A node port, and `tcp` or `udp`."""


@dataclass(slots=True)
class State:
    """The replicated state. Only `apply` changes it.

    A deleted service is removed at once, with its replicas. Its tasks are told to stop and stay,
    with their specs, until they are reaped. So a task may have no service (`services.get`), or no
    replica if an app with that name was created again; such a task is never `wanted`.

    The tables above the line are in snapshots. Those below are derived: updated by the other
    modules of this package, rebuilt after a restore, and compared with a rebuilt copy by
    `invariants.check`.
    """

    index: int = 0
    """The index of the last applied entry."""
    rules: int = RULES
    """The version of `apply`'s rules (controlplane.state.rules); a log starts with the first."""
    words: frozenset[str] | None = None
    """Words beyond the first release that all servers know (`state.vocabulary`); None for all."""
    cluster: str = ""
    """The identity of the cluster, by which agents recognize it; empty if it has none yet."""
    latest: Millis = field(default=Millis(0), compare=False)
    """The newest timestamp of an entry (controlplane.state.times)."""
    newest_task: TaskId = TaskId(0)
    """The id of the newest task, which may be deleted. Since rules 3."""
    events_seen: int = 0
    """The number of all events so far; the next one's sequence is one more."""
    brake_since: Millis | None = None
    """Since when evictions are paused because too many nodes fell silent together."""
    network: str = SERVICE_NETWORK
    """The network with the addresses of services, each at its place."""
    container_network: str = ""
    """The network with the address blocks of nodes; empty if not yet chosen."""
    container_block: int = BLOCK_PREFIX
    container_way: str = ""
    """The transport of packets between containers on different nodes; empty for none."""
    last_place: int = 1
    """The last assigned place. Places are assigned in turn, so that none is soon reused."""
    issuer: str = OWN
    """The issuer of certificates for host names with `tls: auto`: an ACME directory, or OWN."""
    authority: Authority | None = None
    account: Account | None = None
    """The account at *issuer*, or at the previous one."""
    certificates: dict[str, Certificate] = field(default_factory=dict)
    """The certificates by host."""
    environments: dict[str, Environment] = field(default_factory=dict)
    apps: dict[AppKey, App] = field(default_factory=dict)
    releases: dict[AppKey, dict[int, Release]] = field(default_factory=dict)
    services: dict[ServiceKey, Service] = field(default_factory=dict)
    specs: dict[SpecKey, TaskSpec] = field(default_factory=dict)
    replicas: dict[ReplicaKey, Replica] = field(default_factory=dict)
    tasks: dict[TaskId, Task] = field(default_factory=dict)
    nodes: dict[NodeName, Node] = field(default_factory=dict)
    forgotten: dict[str, Millis] = field(default_factory=dict)
    """When a person removed each node, and each user (`user:ann`), the latest last. Certificates
    that were created earlier are refused, also after there is a new one. Since rules 3."""
    events: deque[Event] = field(default_factory=lambda: deque(maxlen=EVENTS_MAX))
    lasting: deque[Event] = field(default_factory=lambda: deque(maxlen=EVENTS_LASTING_MAX))
    """Older events than those in *events*."""
    clients: dict[str, Client] = field(default_factory=dict)
    secrets: dict[SecretKey, StoredSecret] = field(default_factory=dict)
    blobs: dict[str, bytes] = field(default_factory=dict, repr=False)
    """The contents of configs, secrets and certificates by digest."""
    # --- derived ------------------------------------------------------------------------------
    tasks_of_replica: dict[ReplicaKey, dict[TaskId, None]] = field(default_factory=dict)
    tasks_on_node: dict[NodeName, dict[TaskId, None]] = field(default_factory=dict)
    """The tasks on each node that have not ended."""
    replicas_of_service: dict[ServiceKey, dict[int, None]] = field(default_factory=dict)
    services_of_app: dict[AppKey, dict[str, None]] = field(default_factory=dict)
    unplaced: dict[TaskId, None] = field(default_factory=dict)
    """The tasks in the state NEW, oldest first."""
    reserved: dict[NodeName, Resources] = field(default_factory=dict)
    """The reservations of all tasks on a node that have not ended; each node has a row."""
    tasks_of_spec: dict[SpecKey, int] = field(default_factory=dict)
    """The number of tasks with each spec, including ended ones; no row for none."""
    revisions_of_service: dict[ServiceKey, dict[int, None]] = field(default_factory=dict)
    """The revisions in `specs`, including those of deleted services."""
    blob_uses: dict[str, int] = field(default_factory=dict)
    """How many releases, specs, secrets and certificates refer to each digest; no row for none."""
    ties: dict[AppKey, Ties] = field(default_factory=dict)
    """The ties between the services of an app; no row if there are none."""
    left_on: dict[str, dict[NodeName, None]] = field(default_factory=dict)
    """The nodes with data of deleted replicas, by the first word of `Node.left`."""
    used_on: dict[str, tuple[NodeName, Use]] = field(default_factory=dict)
    """Each entry of `Node.used` by its key, with the node."""
    assigned_at: dict[NodeName, int] = field(default_factory=dict)
    """The index of the last change of a node's assignments. A restore sets all to its own index."""
    places: dict[int, ServiceKey] = field(default_factory=dict)
    """The service at each place."""
    published: dict[PortKey, dict[ServiceKey, None]] = field(default_factory=dict)
    """The services that publish a node port in any mode; includes 80 and 443 for rules."""
    hosted: dict[str, dict[ServiceKey, None]] = field(default_factory=dict)
    """The services for each host name."""
    routed_at: dict[ServiceKey, int] = field(default_factory=dict)
    """The index of the last change of a service's route, newest last; includes some deleted
    services. A restore sets all to its own index."""
    routed_whole: tuple[int, AppKey] | None = field(default=None, compare=False)
    """The index that last changed all routes of an app, with that app: a release changes its
    services one by one, and the others need not be marked each time."""
    routes_forgotten_at: int = 0
    """Readers that last saw an earlier index have missed deleted services."""
    secret_forgotten_at: int = field(default=0, compare=False)
    """The index of the last deletion of a secret's content: a server's log up to it may contain
    secrets. A restore sets it to its own index."""

    def spec_of(self, task: Task) -> TaskSpec:
        """The spec of the task."""
        return self.specs[task.replica.owner, task.revision]

    def tasks_in(self, replica: ReplicaKey) -> list[Task]:
        """The tasks of a replica, including ended ones, oldest first."""
        return [self.tasks[task] for task in self.tasks_of_replica.get(replica, ())]

    def tasks_at(self, node: NodeName) -> list[Task]:
        """The tasks on a node that have not ended, oldest first."""
        return [self.tasks[task] for task in sorted(self.tasks_on_node.get(node, ()))]

    def replicas_in(self, service: ServiceKey) -> list[Replica]:
        """The replicas of a service by number."""
        numbers = sorted(self.replicas_of_service.get(service, ()))
        return [self.replicas[ReplicaKey(*service, number)] for number in numbers]
