"""Commands that the control plane creates: about the cluster, tasks and certificates."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from controlplane.state.records import Cause
from orb.address_blocks import BLOCK_PREFIX
from orb.certificates import Span
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServiceKey, TaskId


@dataclass(frozen=True, slots=True, kw_only=True)
class SetRules:
    """Make `apply` follow newer rules that every server supports (controlplane.state.rules)."""

    rules: int
    words: tuple[str, ...] = ()
    """Words that may be used from now on, besides earlier ones (controlplane.state.vocabulary)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NameCluster:
    """Give the cluster its identity, which agents remember (controlplane.state.identity)."""

    identity: str


@dataclass(frozen=True, slots=True, kw_only=True)
class NoteRecovery:
    """Record a run of `orb-server recover` (controlplane.state.identity)."""

    identity: str


@dataclass(frozen=True, slots=True, kw_only=True)
class CorrectTimes:
    """Replace times in the future by *to*: they came from a clock that was ahead."""

    to: Millis = Millis(0)
    """The start of the leader's term; 0 for the time of the entry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetNetwork:
    """Move the addresses of services to another network: `10.210.0.0/16`."""

    network: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SetContainerNetwork:
    """Take new address blocks for containers from another network: `10.216.0.0/13`."""

    network: str
    """The network; `off` if nodes get no more blocks."""
    block: int = BLOCK_PREFIX
    """The prefix length of a node's first block."""
    way: str = ""
    """The transport of packets between containers on different nodes: `wireguard`, `vxlan`,
    `routes`; empty for none, so that only proxies reach them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GiveBlocks:
    """Assign address blocks for containers to nodes."""

    blocks: Mapping[str, NodeName]


@dataclass(frozen=True, slots=True, kw_only=True)
class SetBrake:
    """Pause or resume evictions."""

    on: bool
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Happened:
    """An event that only the leader observed; it changes nothing else."""

    kind: str
    message: str
    environment: str = ""
    app: str = ""
    service: str = ""
    node: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateTasks:
    """Create one task in each of these replicas of a service, which are created if missing.

    *revision* is the service's newest or open one, or the older one that stays during a rollout
    (`retained_revision`). A replica that already has *copies* wanted tasks of it is skipped.
    """

    service: ServiceKey
    revision: int
    numbers: tuple[int, ...]
    reason: str
    copies: int = 1
    home: NodeName | None = None
    """For a global service: the node of the replica."""
    avoid: tuple[NodeName, ...] = ()
    is_restart: bool = False
    beside: tuple[TaskId, ...] = ()
    """The tasks whose containers the new one should join."""
    cause: Cause = Cause.UNKNOWN
    """The cause; *reason* is its text for people."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopTasks:
    """Stop these tasks; one in the state NEW ends at once. Ended ones are skipped."""

    tasks: tuple[TaskId, ...]
    reason: str
    successor: int = 0
    """The revision that replaces them; 0 if they stop for another reason."""
    makes_room_for: TaskId = TaskId(0)
    """The task that needs their room; 0 if there is none."""
    never_ready: bool = False
    """They are new tasks of a paused release, and their time to become ready is over."""
    drained: bool = False
    """They stop to leave their node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoseTasks:
    """Mark tasks as lost, because no node can report on them. Ended ones are skipped.

    A task that never got beyond ASSIGNED has no `started_at` and no `container_id`. From this and
    its node, a reconciler knows where not to try again.
    """

    tasks: tuple[TaskId, ...]
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReapTasks:
    """Delete these ended tasks; others are skipped."""

    tasks: tuple[TaskId, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReapReplicas:
    """Delete these replicas; those with tasks that have not ended are skipped."""

    replicas: tuple[ReplicaKey, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class HandOverCopy:
    """Make the copy of a volume that a task has taken from another replica its own."""

    task: TaskId
    ready_since: Millis
    """Nothing changes unless the task, and those that share the copy, were ready from then on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkWorkers:
    """Mark services without a restart policy as workers: their tasks are always started again.
    Services that are too new to be one are skipped (controlplane.state.finishing)."""

    services: tuple[ServiceKey, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class AdvanceRollout:
    """Advance the steps of a service by exactly one.

    With *reached*, all tasks of *step* are ready, and it gets its share of requests. Otherwise
    *step* starts, and *judged* says why the previous one was accepted. With *lacked_requests*, it
    had too few requests for its gate.
    """

    service: ServiceKey
    revision: int
    step: int
    reached: bool
    judged: str = ""
    lacked_requests: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkAnswered:
    """Record which revision answers the requests of a service, if its newest is still *revision*
    and has not answered yet."""

    service: ServiceKey
    revision: int
    by: int


@dataclass(frozen=True, slots=True, kw_only=True)
class EndTrial:
    """Accept the untried version of a service, or roll it back, if its app is still at *release*
    (controlplane.state.untried)."""

    service: ServiceKey
    release: int
    failure: str = ""
    """Why it is rolled back; empty if it has served."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovePredecessors:
    """Remove outgoing services before *release* is done, because their successors can start now
    (controlplane.state.predecessors)."""

    app: AppKey
    release: int
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class AssignTasks:
    """Assign each task to its node. A task that is not NEW, or finds no room, is skipped."""

    tasks: tuple[TaskId, ...]
    nodes: tuple[NodeName, ...]
    """The node for each of *tasks*."""
    why: str = ""
    """The scheduler's explanation for the whole group."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetIssuer:
    """Set the issuer of certificates: an ACME directory, or (empty) the cluster's own CA."""

    directory: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkCertificates:
    """Update which hosts need certificates. A host for which the rules disagree is skipped."""

    wanted: tuple[str, ...] = ()
    """Hosts that need a certificate now."""
    unwanted: tuple[str, ...] = ()
    """Hosts that no longer need one."""
    forget: tuple[str, ...] = ()
    """Hosts that have not needed one for long enough, or where a secret has taken its place."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PutAuthority:
    """Replace the cluster's own CA, if it is still the one in *replaces*."""

    replaces: str
    """The digest of the previous one; empty if there is none."""
    pem: bytes = field(repr=False)
    """The certificate and its key."""
    span: Span


@dataclass(frozen=True, slots=True, kw_only=True)
class PutAccount:
    """Store the cluster's account at the directory, if that is still the issuer."""

    directory: str
    url: str
    key: bytes = field(repr=False)
    thumbprint: str
    replaces: str = ""
    """The digest of the key of a closed account at the same directory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PutCertificate:
    """Store an issued certificate. Refused if the host is not in the table."""

    host: str
    source: str
    pem: bytes = field(repr=False)
    """The chain and its key."""
    span: Span


@dataclass(frozen=True, slots=True, kw_only=True)
class FailCertificate:
    """Record a failed certificate request; it is retried with growing delays."""

    host: str
    message: str
    after_ms: int = 0
    """The minimum delay that the directory asks for."""


CertificateCommand = (
    SetIssuer | MarkCertificates | PutAuthority | PutAccount | PutCertificate | FailCertificate
)
