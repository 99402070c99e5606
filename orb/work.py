"""The exchange between servers and nodes: assignments in one direction, facts and reports in the
other."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from orb.data_folders import share_database
from orb.fillers import Filler
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.resources import Resources
from orb.spec import Mount, MountKind, Port, TaskSpec
from orb.volume_users import changes_role
from orb.volumes import binds_data

HEARTBEAT_EVERY_MS: Final = 1_000
HEARTBEAT_EVERY_MS_MAX: Final = 8_000
"""The longest time between heartbeats that an overloaded leader asks for."""
MESSAGE_CHARACTERS_MAX: Final = 1_000
"""The longest message in a report; the agent shortens it in the middle."""
REPORT_PORTS_MAX: Final = 1_000
"""Ports in a report; the agent omits further ones, and a server refuses them."""
REPORT_FOLDERS_MAX: Final = 1_000
"""Folders with data in a report, as above."""
REPORTS_PER_MESSAGE_MAX: Final = 500
"""Reports in one message of an agent; the rest goes into the next."""
TRIED_ENDPOINTS_MAX: Final = 256
"""Endpoints of tasks on silent nodes that an agent tries at once; more wait for the next round."""
IPS_MAX: Final = 16
"""Addresses of one machine in its facts."""
UNCONNECTED_MAX: Final = 256
"""Addresses on LANs, and containers on closed bridges, in a heartbeat; `status` misses others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """One task that a node must have, and its desired state."""

    task: TaskId
    replica: ReplicaKey
    release: int
    """The release of the app that this spec belongs to."""
    desired: Desired
    spec: TaskSpec
    trace: str = ""
    """The W3C traceparent of the command that created the task; empty for none."""
    beside: Mapping[str, TaskId] = field(default_factory=dict)
    """For each service whose container it joins, the task of that service on this node."""
    make_paths: bool = False
    """Create missing bound paths, if the mount permits it, because no other node has them."""
    paths_to_make: tuple[str, ...] | None = None
    """The same for each path; it overrides *make_paths*. None: the server does not send them."""
    allowed: tuple[str, ...] | None = None
    """The permissions of its environment, see `orb.trust`, for a task with mounts. None: the server
    does not send them."""
    keep_unhealthy: bool = False
    """If its health check gives it up, keep it running and report it as unhealthy until this is
    false: the servers know whether other tasks fail too."""
    reserved: tuple[str, ...] = ()
    """Fixed addresses of the app's services on networks with their own ranges."""
    started: bool = False
    """The servers know that it has started. An agent that has nothing of it does not start it
    again: the servers may have been restored from a copy."""
    ingress_port: int = 0
    """The port of an ingress, or the first one; 0: none. Without a health check, it delays the
    start."""
    ingress_answers: bool = False
    """The task replaces one that answers there, so the delay has no time limit. With a health
    check, it is delayed while it listens at the wrong address."""
    starting: bool = False
    """The servers know that its start has begun, but not that it has finished."""
    has_few_attempts: bool = False
    """For a task with mounts: a missing path would use up one of a limited number of attempts."""
    database_on: str = ""
    """Another node that has the files of its database: it must not start on an empty folder."""
    fillers: tuple[Filler, ...] = ()
    """Other services whose images may fill its new volumes before it starts, in this order."""
    fillers_own: bool = False
    """Whether they also give an empty volume its owner, because this is only a setup step."""

    def may_make(self, path: str) -> bool:
        """Whether the servers let this node create the bound path."""
        return self.make_paths if self.paths_to_make is None else path in self.paths_to_make


def must_end_before(
    older: Assignment,
    wanted: Desired | None,
    younger: Assignment,
    keeps: Sequence[str] | None = None,
    shared: Sequence[str] = (),
    had: TaskSpec | None = None,
) -> bool:
    """Whether an older container must end before a younger one gets its volumes: it belongs to the
    same replica, or shares a volume and is not *wanted* any more. Wanted ones share volumes on
    purpose. Volumes with an explicit name are the same in all apps.

    If the older one *keeps* data in anonymous volumes, the younger one would start without them.
    The servers order the users of a bound path, but only those that they still know. The *shared*
    paths are those to which the service of the younger one wrote beside the older one, on purpose.
    So it is with the volumes of the spec that it *had* there: a web server waits for no worker.
    """
    volumes, is_to_go = younger.spec.named_volumes, wanted is not Desired.RUN
    is_of_one_service = older.replica.owner == younger.replica.owner
    if is_to_go and is_of_one_service and share_database(older.spec, younger.spec):
        return True  # a change of the mode can give the folder to another replica
    if wanted is None:
        paths = {*written_paths(older.spec)} & {*written_paths(younger.spec)}
        if paths if older.replica == younger.replica else paths.difference(shared):
            return True
    if older.replica == younger.replica:
        return bool(volumes or (is_to_go and keeps))
    if not is_to_go:
        return False
    former = had.container.mounts if had and not changes_role(younger.spec, had, older.spec) else ()
    new = [mount for mount in younger.spec.container.mounts if mount not in former]
    new_volumes = {mount.source for mount in new if mount.kind is MountKind.VOLUME}
    is_of_one_app = older.replica.owner.owner == younger.replica.owner.owner
    if is_of_one_app and not new_volumes.isdisjoint(older.spec.named_volumes):
        return True
    return not _written_names(new).isdisjoint(_written_names(older.spec.container.mounts))


def may_inherit(younger: Assignment, keeps: Sequence[str] | None) -> bool:
    """Whether a task may get one of the anonymous volumes that an older one *keeps* (None:
    unknown): not where it mounts something else."""
    container = younger.spec.container
    covered = {one.target for one in container.mounts if one.kind is not MountKind.ANONYMOUS}
    return keeps is None or not covered.union(container.tmpfs).issuperset(keeps)


def written_paths(spec: TaskSpec) -> tuple[str, ...]:
    """The node paths where a task may keep data; not those of the system."""
    return tuple(
        mount.source
        for mount in spec.container.mounts
        if mount.kind is MountKind.BIND
        and not mount.read_only
        and binds_data(mount.source, mount.target)
    )


def _written_names(mounts: Sequence[Mount]) -> frozenset[str]:
    """The volumes with explicit names to which a task may write."""
    return frozenset(mount.own_name for mount in mounts if mount.own_name and not mount.read_only)


@dataclass(frozen=True, slots=True, kw_only=True)
class BoundPort:
    """The place at which a port of a running task answers on its node."""

    container: int
    host: int
    address: str
    protocol: str = "tcp"
    direct: str = ""
    """The container's address, for nodes that reach it directly; empty: none does."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """An agent's report about one task: its complete state, not a difference."""

    task: TaskId
    state: TaskState
    ready: bool = False
    message: str = ""
    """Why it failed, or what it waits for."""
    exit_code: int | None = None
    oom_killed: bool = False
    image_missing: bool = False
    """It failed because its image is not available."""
    path_missing: bool = False
    """It failed because a bound path does not exist on this node, or the node has no room."""
    has_paths: bool = False
    """The node has no room, but all bound paths, with content: none may be created empty
    elsewhere."""
    made_paths: tuple[str, ...] = ()
    """The bound folders that its start has created."""
    missing_paths: tuple[str, ...] = ()
    """With *path_missing*: the bound paths that the node lacks and must not create."""
    found_paths: tuple[str, ...] = ()
    """With *path_missing*: the bound paths that it has, with content."""
    starts_empty: bool = False
    """All bound folders to which it writes were there, and empty, before its start."""
    unseen: bool = False
    """It did not end by itself, as far as known: its machine probably failed, or someone stopped or
    removed its container. It is not at fault. Also true if it was told to stop: servers that were
    recovered with older data do not remember that."""
    gone: bool = False
    """It had started, but its node has nothing of it. Its end is unknown, so it counts as lost."""
    told_to_stop: bool = False
    """It has ended on an order. Servers that do not know that order count it as lost."""
    keeps: tuple[str, ...] | None = None
    """Folders with data that only its node has: in anonymous volumes and those of some plugins.
    None: unknown to its runtime."""
    unhealthy: bool = False
    """Its health check has given it up; its assignment may keep it running. Only the leader's
    memory has this, not the log."""
    container_id: str = ""
    image_id: str = ""
    ports: tuple[BoundPort, ...] = ()
    ports_unused: bool = False
    """Only its image names its *ports*, and it listens at none. False also if that is unknown."""
    started_at: Millis | None = None
    finished_at: Millis | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeFacts:
    """The facts that an agent reports about its machine."""

    name: NodeName
    address: str
    """The address at which other machines reach the tasks of this node: host or IP, without a
    port."""
    os: str
    arch: str
    """As Docker and Go spell it: amd64, arm64."""
    capacity: Resources
    disk_bytes: int = 0
    labels: Mapping[str, str] = field(default_factory=dict)
    """From the agent's configuration; `zone` is used for spreading."""
    runtime: str = "docker"
    runtime_version: str = ""
    agent_version: str = ""
    kernel: str = ""
    volumes: tuple[str, ...] = ()
    """The tracked volumes on this machine: `environment.app.volume`, sorted."""
    trouble: str = ""
    """Why it cannot start any task (its engine does not answer); else empty. Updated slowly."""
    proxy: str = ""
    """The proxy of the machine: `haproxy 2.6.12`; empty: none."""
    machine: str = ""
    """Distinguishes this agent from one on a clone of its machine: `boot-folder`, in hexadecimal
    digits. Empty: the agent is older."""
    can_hold: bool = False
    """Its proxy can hold requests until the first task of a service is ready, and reports them."""
    blocks: int = 0
    """The number of address blocks that its networks need; 0: it uses none."""
    routed: tuple[str, ...] = ()
    """The networks that it reached when it last requested a block: `10.0.0.0/24`."""
    disk_full: bool = False
    """A disk that new tasks need has no room. Running tasks are not stopped for a successor there,
    which could not start. `Usage.trouble` names it, unless it is that of containers or agent."""
    container_network: str = ""
    """The network of the cluster's address blocks, as the node was last told; empty: none. Servers
    that have lost their data return to it."""
    disk_read_only: bool = False
    """The reason for *disk_full* is a file system that has turned read-only."""
    outside_volumes: tuple[str, ...] = ()
    """The names of volumes with data that others have created, such as Compose; sorted."""
    ips: tuple[str, ...] = ()
    """The IP addresses from which the machine may connect to other nodes, at most IPS_MAX."""
    only_other_disk_full: bool = False
    """The disks of containers and agent are not the reason for *disk_full*."""

    @property
    def disk_fault(self) -> str:
        """What is wrong with the disk if *disk_full* is set, for people."""
        return "read-only" if self.disk_read_only else "full"


@dataclass(frozen=True, slots=True, kw_only=True)
class LanAddress:
    """An address of a running container on a `macvlan` or `ipvlan` network."""

    replica: ReplicaKey
    network: str
    """The name on the engine."""
    address: str
    lacks_bridge: bool = False
    """The container has only such networks."""
    is_cut_off: bool = False
    """It lacks a bridge, and no other route leads from its node to it."""


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class ShutIn:
    """A running container on a bridge that the engine closes: it leads to no other node."""

    replica: ReplicaKey
    network: str
    """The name on the engine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """The current usage of a machine; the leader keeps it in memory, never in the log."""

    milli_cpus: int = 0
    memory_bytes: int = 0
    disk_bytes: int = 0
    tasks: int = 0
    trouble: str = ""
    """Why this machine currently cannot work (its engine does not answer); else empty."""
    lan_addresses: tuple[LanAddress, ...] = ()
    shut_in: tuple[ShutIn, ...] = ()


def first_tcp_port(ports: tuple[Port, ...]) -> int | None:
    """The port for the default health check of a service."""
    return next((port.target for port in ports if port.protocol.name == "TCP"), None)
