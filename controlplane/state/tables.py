"""The tables of the replicated state, and their limits. Tables change, their rows never do."""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from controlplane.state.records import SecretKey, StoredSecret, Task, Use
from controlplane.state.rows import (
    App,
    Client,
    Environment,
    Event,
    Node,
    Release,
    RemovedNode,
    Replica,
    Service,
)
from orb.address_blocks import BLOCK_PREFIX
from orb.certificates import OWN, Account, Authority, Certificate
from orb.colocation import Ties
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.resources import Resources
from orb.routes import SERVICE_NETWORK
from orb.spec import TaskSpec
from orb.traffic import Ingress

__all__ = ["App", "Client", "Environment", "Event", "Node", "Release", "Replica", "Service", "Task"]
"""The rows, which are imported from here with their tables."""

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
    recoveries: tuple[str, ...] = ()
    """The identities of its recoveries, the oldest first (`orb.recoveries`)."""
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
    that were created earlier are refused, also after there is a new one. So is a single one that
    was dated in the future (`n1 END`). Since rules 3."""
    removed_nodes: dict[NodeName, RemovedNode] = field(default_factory=dict)
    """Those with data, the latest last (controlplane.state.removed_nodes). Since rules 3."""
    former_places: dict[ServiceKey, int] = field(default_factory=dict)
    """The places of removed services, the latest last. Since rules 3."""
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
    taken_on: dict[NodeName, dict[str, None]] = field(default_factory=dict)
    """The marks of taken copies in `Node.used`; no row for none."""
    nodes_with_volume: dict[str, int] = field(default_factory=dict)
    """How many nodes report each volume; no row for none."""
    assigned_at: dict[NodeName, int] = field(default_factory=dict)
    """The index of the last change of a node's assignments. A restore sets all to its own index."""
    places: dict[int, ServiceKey] = field(default_factory=dict)
    """The service at each place."""
    published: dict[PortKey, dict[ServiceKey, None]] = field(default_factory=dict)
    """The services that publish a node port in any mode; includes 80 and 443 for rules."""
    hosted: dict[str, dict[ServiceKey, tuple[Ingress, ...]]] = field(default_factory=dict)
    """The services for each host name, with their rules for it."""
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
