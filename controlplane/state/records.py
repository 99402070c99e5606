"""Records of the state that commands contain too: tasks, rollout progress, stored secrets."""

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import RUN, TERMINAL, Desired, TaskState
from orb.volumes import nameless
from orb.work import BoundPort

SecretKey = tuple[str, str]
"""An environment and the name of a secret in it."""


class Cause(IntEnum):
    """Why a task was created. Its `reason` is the text for people, with names."""

    UNKNOWN = 0
    NEW = 1
    """The service needs another replica, or the replica had no task."""
    RESTART = 2
    """The previous task ended by itself, or was lost with its node."""
    UPDATE = 3
    """The previous task has another revision."""
    STAND_IN = 4
    """The node of the other task does not answer."""
    DRAIN = 5
    """The other task must leave its node."""
    REBALANCE = 6
    """It spreads the service more evenly than the other task."""
    FOLLOW = 7
    """The tasks whose containers the other one had joined were replaced."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """One run of a replica on one node."""

    id: TaskId
    replica: ReplicaKey
    revision: int
    """With the service, the key of its TaskSpec in `specs`."""
    priority: int
    """A `Priority`; 0 if its service is outgoing, so that all others can preempt it."""
    desired: Desired
    state: TaskState
    since: Millis
    """When it entered *state*."""
    created_at: Millis
    node: NodeName | None = None
    avoid: tuple[NodeName, ...] = ()
    """Nodes that the scheduler must avoid: it failed there, or was not acknowledged."""
    reason: str = ""
    """Why it was created, for people: `new`, `stand-in for n3`, `drain of n2`, …"""
    cause: Cause = Cause.UNKNOWN
    placed: str = ""
    """The scheduler's explanation for its node."""
    stop_reason: str = ""
    makes_room_for: TaskId = TaskId(0)
    """The task of a higher priority that preempted it; 0 if there is none."""
    ready: bool = False
    ready_since: Millis | None = None
    served_since: Millis | None = None
    """When it was ready for the first time."""
    unready_since: Millis | None = None
    """When it last stopped being ready without ending."""
    was_ready_since: Millis | None = None
    """When the longest of its past unbroken times of readiness began."""
    was_ready_ms: int = 0
    """How long that lasted."""
    message: str = ""
    exit_code: int | None = None
    oom_killed: bool = False
    image_missing: bool = False
    container_id: str = ""
    image_id: str = ""
    ports: tuple[BoundPort, ...] = ()
    started_at: Millis | None = None
    finished_at: Millis | None = None
    trace: str = ""
    beside: tuple[TaskId, ...] = ()
    """The tasks on its node whose containers it joins, or should join once it has a node."""
    successor: int = 0
    """The revision that replaces it, if a rollout stopped it; else 0."""
    needs: tuple[str, ...] = ()
    """The dependencies of its removed service: their tasks stop after this one."""
    finished: bool = False
    """It has finished its work although no restart policy says that it may end
    (controlplane.state.finishing)."""
    abandoned: bool = False
    """It counts as failed because it was lost, and its work must not be repeated
    (controlplane.state.lost_work)."""
    never_ready: bool = False
    """A paused release has stopped it at its deadline, so its service counts as failed."""
    drained: bool = False
    """A drain has stopped it, so that its replica leaves the node."""
    place: int = 0
    """That of its removed service: others still reach it at this address while they stop."""
    was_global: bool = False
    """Its removed service was global, and has not returned as a replicated one."""
    had_peers: bool = False
    """Its database has run on other nodes too (controlplane.state.lone_databases)."""
    ports_unused: bool = False
    """Only its image names its ports, and it listens at none."""
    fails_as: str = ""
    """Why it counts as failed when it ends: it is being preempted, and its work must not be
    repeated (controlplane.state.lost_work). Empty for all others."""

    @property
    def ended(self) -> bool:
        """Whether it has ended, so that it holds no resources and never changes again."""
        return self.state in TERMINAL

    @property
    def wanted(self) -> bool:
        """Whether it has not ended and is not to stop."""
        return self.desired is RUN and self.state not in TERMINAL


@dataclass(frozen=True, slots=True, kw_only=True)
class Rollout:
    """The progress of a service's newest revision in the steps of `x-orb.rollout`."""

    step: int = 0
    """The current step, from 0; equal to the number of steps when all are done."""
    began_at: Millis = Millis(0)
    """When that step started, or the revision was opened."""
    reached_at: Millis | None = None
    """When all tasks of the step were ready; it then gets its share of requests."""
    approved: int = 0
    """Steps below this one end as soon as they are reached, because a person approved them."""
    judged: str = ""
    """Why the last step was accepted."""
    unjudged: tuple[int, ...] = ()
    """The steps, from 1, that were accepted with too few requests for their gate."""
    withdrawn: tuple[int, ...] = ()
    """Earlier revisions that were replaced before they had passed their steps."""
    answered_by: int = 0
    """An older revision that answered requests when the rollout began, or the newest one once it
    has taken some; 0 if neither is known. A new leader has no earlier counts."""
    inherits_steps: bool = False
    """Whether it only restarts a revision that still needed an approval, or has its new secrets."""
    fallback: int = 0
    """The revision that stays during the steps if no good one does; 0 if there is none."""
    has_failed: bool = False
    """The steps have failed the release, and have not been tried again since."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredSecret:
    """A secret stored in an environment, for apps that declare it as external."""

    key: SecretKey
    digest: str
    changed_at: Millis
    author: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """Data that a replica has last used on a node (controlplane.state.last_uses)."""

    key: str
    """A volume: `default.shop.data/1`; an unnamed one: `default.shop.db/1 /data`; the list of those
    that an image declares: `default.shop.db/1 image`; a replica's own copy of a shared volume:
    `default.shop.data/2 of web`; the number of a global replica: `default.shop.db/2 global`;
    a mark of `found_key`, or of controlplane.state.taken_copies."""
    image: str = ""
    """That image."""
    folders: tuple[str, ...] = ()
    """The folders of its volumes."""
    resumed_by: tuple[str, ...] | None = None
    """The services that have used the volume since its removed node joined again; None if this
    record was never set aside (controlplane.state.removed_nodes)."""

    def resumed(self, service: str) -> Use:
        """This record once the service has used the volume again."""
        if self.resumed_by is None or service in self.resumed_by:
            return self
        return replace(self, resumed_by=(*self.resumed_by, service))


TAKEN: Final = " taken"
"""Ends the marks of controlplane.state.taken_copies."""


def volume_of(key: str) -> str:
    """The name under which nodes report the volume of a `Use.key`; empty for other records."""
    word, _, rest = key.partition(" ")
    owner, _, number = word.rpartition("/")
    if not rest.startswith("/"):
        return owner if not rest or rest.startswith("name:") else ""
    replica = ReplicaKey(*ServiceKey(*owner.split(".", 2)), int(number))
    return f"{replica.environment}.{replica.app}.{nameless(replica, rest)}"


def found_key(key: ReplicaKey) -> str:
    """The `Use.key` for volumes from under lost servers (controlplane.state.found_volumes)."""
    return f"{'.'.join(key.owner)}/{key.number} found"


@dataclass(frozen=True, slots=True, kw_only=True)
class UnusedFolder:
    """A bound folder with the files of a database that its app no longer uses."""

    environment: str
    app: str
    path: str
    """Or the `Use.key` of a volume that another node has replaced while this one was removed."""
