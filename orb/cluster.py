"""The views of a cluster that the API returns and `-o json` prints.

Field names are the keys of the JSON, a versioned contract: add, never rename. Points in time are
milliseconds since the epoch here and RFC 3339 in the JSON.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from orb.environment_views import CertificateView, EnvironmentView, FileView
from orb.ids import Millis
from orb.server_views import ServerView
from orb.traffic_views import EndpointView, PublishedView, RuleView, TrafficView
from orb.work import BoundPort

__all__ = [  # views too
    "CertificateView",
    "EndpointView",
    "EnvironmentView",
    "FileView",
    "PublishedView",
    "RuleView",
    "ServerView",
    "TrafficView",
]

REASON_CHARACTERS_MAX: Final = 1_000
"""The longest reason of a release; servers refuse a longer one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Amounts:
    """Resources in readable units: CPUs as a fraction, bytes, devices by kind."""

    cpus: float = 0.0
    memory_bytes: int = 0
    devices: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshPeerView:
    """The connection from a node to another one. *handshake_seconds* is missing if there was no
    handshake yet, and *answers* if it is not known whether the other node is reached directly."""

    name: str
    handshake_seconds: int | None = None
    answers: bool | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshView:
    """How containers of a node reach others directly. *trouble* says why they do not."""

    way: str
    mtu: int = 0
    trouble: str = ""
    peers: tuple[MeshPeerView, ...] = ()
    lacks_conntrack: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeView:
    """A node. *state* is ready, suspect or down; *availability* active, cordoned or draining."""

    name: str
    state: str
    state_since: Millis | None = None
    availability: str
    address: str
    zone: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    resources: Amounts = field(default_factory=Amounts)
    reserved: Amounts = field(default_factory=Amounts)
    used: Amounts | None = None
    """The current usage, if the leader knows it."""
    tasks: int = 0
    """During a drain, a database with a bound folder counts until other nodes have tried it."""
    os: str = ""
    arch: str = ""
    runtime: str = ""
    runtime_version: str = ""
    agent_version: str = ""
    kernel: str = ""
    joined_at: Millis | None = None
    heard_at: Millis | None = None
    proxy: str = ""
    """Its version, such as `haproxy 2.6.12`; empty if the node has none and routes no requests."""
    proxy_late: bool = False
    """It has not applied the newest routes for so long that rollouts do not wait for it."""
    troubles: tuple[str, ...] = ()
    """Problems of its proxy."""
    jobs: tuple[str, ...] = ()
    """The jobs that its drain waits for: `shop.migrate/1`."""
    jobs_until: Millis | None = None
    """When these jobs are stopped; None: the drain waits until they end."""
    obstacles: tuple[str, ...] = ()
    """Why tasks cannot leave the node while it is drained."""
    blocks: tuple[str, ...] = ()
    """The address blocks of its containers: `10.216.0.0/26`."""
    without_blocks: str = ""
    """Why it has no block although it requested one: it then chooses addresses itself."""
    mesh: MeshView | None = None
    """None: the servers' option `mesh` is off, or the leader has no data yet."""
    tied_tasks: int = 0
    """While it is drained: the number of tasks that stay because of their data."""
    last_images: tuple[str, ...] = ()
    """While it is drained: idle services whose image no registry or staying node has."""
    idle_data: tuple[str, ...] = ()
    """While it is drained or silent: services and apps with data there that no replica uses."""
    databases: tuple[str, ...] = ()
    """While it is drained or silent: known databases whose replicas have their data there."""
    moving: tuple[str, ...] = ()
    """While it is drained: replicas that have stopped there, and not yet started elsewhere."""
    kept: tuple[str, ...] = ()
    """While it is down: databases that still accept connections there, and are not replaced."""
    stops_lost_tasks: bool = False
    """It has returned, and still stops the containers of tasks that were lost meanwhile."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceView:
    """A service. *mode* is replicated, global, replicated-job or global-job."""

    environment: str
    app: str
    name: str
    mode: str
    desired: int
    running: int
    ready: int
    release: int
    updated: int = 0
    """Replicas that run the newest revision."""
    completed: int = 0
    """Replicas that have completed their work and are not started again; they count as ready."""
    image: str = ""
    ports: tuple[PublishedView, ...] = ()
    message: str = ""
    """Why the service is not in the desired state; empty if it is."""
    address: str = ""
    """Its address, which is the same on every node for the life of the service."""
    names: tuple[str, ...] = ()
    """Additional names of the service in its app."""
    rules: tuple[RuleView, ...] = ()
    traffic: TrafficView | None = None
    """None: no recent traffic was counted."""
    endpoints: tuple[EndpointView, ...] = ()
    """Set only in the description of a single service."""
    troubles: tuple[str, ...] = ()
    """Problems of proxies with this service: `n2: it does not answer on :80: it is taken`."""
    keeps: tuple[str, ...] = ()
    """Folders in which its replicas keep data in anonymous volumes on their nodes."""
    failed: int = 0
    """Replicas that have failed, and whose restart policy allows no further attempt."""
    displaced: tuple[str, ...] = ()
    """Replicas that wait for a node because its higher priority has taken their room."""
    ran_before: bool = False
    """It is work that has completed and was then scaled to 0: a new replica does it again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaView:
    """A replica, described by its main task: the one ready for longest, else the newest."""

    environment: str
    app: str
    service: str
    replica: int
    name: str
    state: str
    """The state of the main task in lower case; `pending` while it has no node."""
    ready: bool
    node: str
    task: str
    container_id: str
    started_at: Millis | None = None
    restarts: int = 0
    release: int = 0
    message: str = ""
    ports: tuple[BoundPort, ...] = ()
    image: str = ""
    exit_code: int | None = None
    cause: str | None = None
    """*message* without times; empty if it describes a transient state; None: unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskView:
    """A task, for detail views."""

    task: str
    state: str
    desired: str
    ready: bool
    node: str
    release: int
    image: str = ""
    container_id: str = ""
    created_at: Millis | None = None
    started_at: Millis | None = None
    finished_at: Millis | None = None
    exit_code: int | None = None
    oom_killed: bool = False
    reason: str = ""
    placed: str = ""
    stop_reason: str = ""
    message: str = ""
    ports: tuple[BoundPort, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseView:
    """A release. *status* is rolling, done, failed, superseded or paused."""

    environment: str
    app: str
    number: int
    author: str
    time: Millis
    reason: str
    status: str
    message: str = ""
    current: bool = False
    changes: tuple[str, ...] = ()
    restores: int = 0
    """The release whose spec it restored; 0: none."""
    automatic: bool = False
    """Created automatically because the previous release had failed."""
    paused_by: str = ""
    """The person who paused it."""
    failed_replica: str | None = None
    """The replica that stopped it: `web/1`; empty: not a single one; None: none, or unknown."""
    scaled: bool | None = None
    """Whether it only changed numbers of replicas; None: unknown."""
    parts: tuple[str, ...] = ()
    """What it changed: `web`, `volume data`; empty also if that is not fully known."""
    spared: tuple[str, ...] = ()
    """For an automatic rollback: databases that it runs, although the restored release did not."""
    upgraded: tuple[str, ...] = ()
    """For an automatic rollback: databases that do not get the image of the restored release."""
    before_secrets: int = 0
    """For a current, paused one: the last good release, if only stored secrets and numbers of
    replicas have changed since."""
    only_restarts: bool = False
    """For the same: whether it only restarts tasks, so that an undo would revert a good release."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutView:
    """The progress of a service in the current release of its app."""

    environment: str
    app: str
    service: str
    release: int
    status: str
    """The status of the release: rolling, done, failed, superseded or paused."""
    phase: str
    """The current activity, or what the rollout waits for."""
    desired: int
    updated: int
    """Replicas that are served by the newest version."""
    old: int
    """Replicas that still have a task of an older version."""
    step: int = 0
    """The current step, from 1; 0: there are no steps, or all are complete."""
    steps: tuple[int, ...] = ()
    """The share of requests at each step, in percent."""
    weight: int = 100
    """The current share of the newest version."""
    since: Millis | None = None
    """When the step was reached."""
    message: str = ""
    """Why it failed or is paused; while rolling: what a new task waits for, or why one failed."""
    judged: str = ""
    """The measurements with which the last step passed its gate."""
    health: str = ""
    """healthy, watched (ready only recently), starting or failing; empty: unknown."""
    failure: str = ""
    watched: bool | None = None
    """The release monitors its updated replicas, or waits for a node to try it; None: unknown."""
    cause: str | None = None
    """*message* without the replica's name and the times in it; None: unknown."""
    unjudged_steps: tuple[int, ...] = ()
    """The steps of the newest version, from 1, that passed with too few requests for their gate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedReplica:
    """The planned action for a replica. *verb* is create, replace, move or remove."""

    name: str
    service: str
    verb: str
    node: str = ""
    """The planned node; empty: the replica is removed, or no node accepts it."""
    from_node: str = ""
    why: str = ""
    """Why no node accepts it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanView:
    """The predicted effects of a change, simulated on a copy of the state."""

    environment: str
    app: str
    release: int
    """The current release, on which the plan is based; 0: the app is new."""
    changed: bool
    changes: tuple[str, ...] = ()
    replicas: tuple[PlannedReplica, ...] = ()
    """The replicas that would change."""
    kept: int = 0
    """The number of unchanged replicas."""
    surge_tasks: int = 0
    """The highest number of additional tasks during the change."""
    surge: Amounts = field(default_factory=Amounts)
    """The resources that these tasks reserve."""
    lacking: tuple[str, ...] = ()
    """What would not fit on any node, and why."""
    down: tuple[str, ...] = ()
    """What would be unavailable, temporarily or for good, and why."""
    others: tuple[str, ...] = ()
    """The effects on other apps."""
    notes: tuple[str, ...] = ()
    next_release: int = 0
    """The release after the change; the current one if that is only tried again. 0: not known."""
    risks: tuple[str, ...] = ()
    """For an undo: a sentence for each database that it takes to former storage, or that it changes
    more than the current release has."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EventView:
    """An event of the cluster."""

    sequence: int
    time: Millis
    kind: str
    message: str
    environment: str = ""
    app: str = ""
    service: str = ""
    replica: int = 0
    node: str = ""
    author: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatusView:
    """The summary of the cluster. *problems* are sentences, worst first."""

    leader: str
    servers: tuple[ServerView, ...] = ()
    nodes: Mapping[str, int] = field(default_factory=dict)
    """Counts: total, ready, suspect, down, cordoned, draining."""
    services: Mapping[str, int] = field(default_factory=dict)
    """Counts: total, healthy, degraded, and replicas desired, running, ready."""
    problems: tuple[str, ...] = ()
    brake_since: Millis | None = None
    reserved: Amounts = field(default_factory=Amounts)
    resources: Amounts = field(default_factory=Amounts)
    index: int = 0
    """The index of the last applied entry."""
    age_ms: Millis | None = None
    """For a stale read: how long ago this server last heard from a leader."""
    rollouts: tuple[str, ...] = ()
    """Releases that are rolling, paused or undone: one sentence for each."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogLine:
    """One line of a task's output."""

    replica: str
    """`web/3`."""
    task: str
    node: str
    time: Millis
    stream: str
    """`stdout`, `stderr`, or `orb` for a message of Orb between the lines."""
    text: str
    environment: str = ""
    """Only set by a search."""
