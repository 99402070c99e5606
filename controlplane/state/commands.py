"""The commands that change the state. Each is refused if its precondition no longer holds."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from controlplane.state.choices import ChooseReplicas
from controlplane.state.own_commands import (
    AdvanceRollout,
    AssignTasks,
    CertificateCommand,
    CorrectTimes,
    CreateTasks,
    EndTrial,
    GiveBlocks,
    HandOverCopy,
    Happened,
    LoseTasks,
    MarkAnswered,
    MarkWorkers,
    NameCluster,
    NoteRecovery,
    ReapReplicas,
    ReapTasks,
    RemovePredecessors,
    SetBrake,
    SetContainerNetwork,
    SetNetwork,
    SetRules,
    StopTasks,
)
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus
from orb.spec import AppSpec
from orb.work import NodeFacts, Report

__all__ = [
    "AdvanceRollout",
    "AssignTasks",
    "CreateTasks",
    "LoseTasks",
    "ReapReplicas",
    "ReapTasks",
    "StopTasks",
]

COMMANDS_PER_BATCH_MAX: Final = 20_000
"""Commands in one batch; with more, the proposer makes several batches."""
TASKS_PER_COMMAND_MAX: Final = 20_000
"""Tasks in one command; with more, the proposer makes several commands."""
COPIES_MAX: Final = 3
"""Wanted tasks of one revision in a replica: the normal one, a stand-in, and one for a drain."""


# --- people -----------------------------------------------------------------------------------
@dataclass(frozen=True, slots=True, kw_only=True)
class ApplyApp:
    """Create or update an app to match *spec*: one release for all services, or no change at all.

    Services that are missing in the spec are removed. An unchanged spec creates no release.
    """

    environment: str
    spec: AppSpec
    reason: str = ""
    expected_release: int | None = None
    """Refused unless this is the current release; 0 if the app must be new, None for any."""
    contents: tuple[bytes, ...] = field(default=(), repr=False)
    """The contents of its configs and secrets, in any order, except those of kept releases."""
    origin: str = ""
    """The project after which the app is named; empty if a person named it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ScaleService:
    """Change the number of replicas of a service, and of *others* by name, in one release."""

    service: ServiceKey
    replicas: int
    reason: str = ""
    others: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class UndoRelease:
    """Restore an app to a kept release. This creates a release that can be undone too."""

    app: AppKey
    to: int | None = None
    """The release; None for the newest earlier one that has not failed and differs."""
    reason: str = ""
    expected_release: int | None = None
    """Refused unless this is the current release."""
    with_secrets: bool = False
    """Whether to restore stored secrets too; else they keep their current content."""
    services: tuple[str, ...] = ()
    """The services to restore, by default each to its previous version; empty for all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartServices:
    """Replace all tasks of these services like an update: a release with the same spec."""

    app: AppKey
    services: tuple[str, ...] = ()
    """Empty for all services but jobs."""
    reason: str = ""


class Steering(IntEnum):
    """A person's request for the rollout of an app."""

    PAUSE = 1
    """Stop replacing tasks."""
    RESUME = 2
    """Continue, and retry what failed."""
    PROMOTE = 3
    """Accept the current step."""
    FINISH = 4
    """Accept all remaining steps."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SteerRollout:
    """Pause, resume or promote the rollout of the current release of an app."""

    app: AppKey
    wish: Steering
    expected_release: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteApp:
    """Stop and delete the app and all its services. Named volumes are kept."""

    app: AppKey


@dataclass(frozen=True, slots=True, kw_only=True)
class SetSecret:
    """Store a secret in an environment; services that use it are updated by a release."""

    environment: str
    name: str
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveSecret:
    """Delete a stored secret. Refused while an app uses it."""

    environment: str
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTrust:
    """Allow or deny the apps of an environment access to their nodes, for future changes."""

    environment: str
    allow: tuple[str, ...] = ()
    deny: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SetAvailability:
    """Cordon, drain or uncordon a node."""

    node: NodeName
    availability: Availability
    job_timeout_ms: Millis | None = None
    """How long a drain waits for running jobs; None waits until they have ended. Since rules 2."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetLabels:
    """Add and remove labels of a node."""

    node: NodeName
    labels: Mapping[str, str] = field(default_factory=dict)
    remove: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveNode:
    """Remove a node that is down, or suspect: under the brake no node becomes down, but a person
    may know better. Its tasks are lost."""

    node: NodeName
    unlisted: bool = False
    """Whether the cluster does not have the node, so that only its certificates are withdrawn."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RenameNode:
    """Give a silent node another name. Since rules 3."""

    node: NodeName
    name: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetUser:
    """Refuse all certificates of a user that exist now. Since rules 3."""

    user: str


# --- agents -----------------------------------------------------------------------------------
@dataclass(frozen=True, slots=True, kw_only=True)
class RegisterNode:
    """A node has joined or returned, or its facts have changed. It becomes READY."""

    facts: NodeFacts
    certified_at: Millis | None = None
    """When the certificate of its agent was created; None if unknown. Since rules 3."""
    certificate_ends: Millis | None = None
    """When that certificate expires; None if unknown. Since rules 3."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportTasks:
    """The reports of an agent. Those about tasks of other nodes or earlier states are ignored."""

    node: NodeName
    reports: tuple[Report, ...]


# --- reconcilers ------------------------------------------------------------------------------
@dataclass(frozen=True, slots=True, kw_only=True)
class SetNodeStatus:
    """Change the status of a node, if it is still *old*."""

    node: NodeName
    old: NodeStatus
    new: NodeStatus
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenService:
    """Open a revision of a service whose dependencies are met."""

    service: ServiceKey
    revision: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SetReleaseStatus:
    """Set the status of a release that is still ROLLING, or that FAILED but is DONE after all or
    has another cause *in_steps*."""

    app: AppKey
    number: int
    status: ReleaseStatus
    message: str = ""
    failed_replica: str | None = None
    """The failed replica, such as `web/1`; empty if not a single one, None if unknown."""
    in_steps: str = ""
    """The service that fails the release, if it has steps to go."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RollBack:
    """Roll back a failed release to the last one that was done.

    Without such a release, it is only marked as failed. A release that was itself a rollback is
    paused.
    """

    app: AppKey
    number: int
    cause: str
    failed_replica: str | None = None
    """The failed replica, such as `web/1`; empty if not a single one, None if unknown."""
    service: str = ""
    """The failed service: it returns with what was changed together with it, while changes of other
    releases stay. Empty for the whole app."""
    spares: tuple[str, ...] = ()
    """Databases that stay if they can, because they could not start yet (`spared_databases`)."""
    upgraded: tuple[str, ...] = ()
    """Databases that keep their new version (`upgraded_databases`). Since rules 3."""


# --- all --------------------------------------------------------------------------------------
Single = (
    ApplyApp
    | ScaleService
    | UndoRelease
    | RestartServices
    | SteerRollout
    | DeleteApp
    | SetSecret
    | RemoveSecret
    | SetTrust
    | SetAvailability
    | SetLabels
    | RemoveNode
    | RenameNode
    | ForgetUser
    | RegisterNode
    | ReportTasks
    | SetNodeStatus
    | OpenService
    | ChooseReplicas
    | CreateTasks
    | StopTasks
    | LoseTasks
    | ReapTasks
    | ReapReplicas
    | MarkWorkers
    | HandOverCopy
    | SetReleaseStatus
    | RollBack
    | AdvanceRollout
    | MarkAnswered
    | EndTrial
    | RemovePredecessors
    | AssignTasks
    | Happened
    | CorrectTimes
    | NameCluster
    | NoteRecovery
    | SetBrake
    | SetNetwork
    | SetContainerNetwork
    | GiveBlocks
    | SetRules
    | CertificateCommand
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """Several commands in one entry, each with its own answer; the others ignore a refusal."""

    commands: tuple[Single, ...]


Command = Single | Batch


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A log entry: a command with the data of its proposer."""

    command: Command
    now: Millis
    author: str = ""
    """The author: the common name of a certificate, or `leader`."""
    trace: str = ""
    """The W3C traceparent; empty without one."""
    client: str = ""
    """With *sequence*, identifies a retry; empty without one."""
    sequence: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Applied:
    """The command was applied. The meaning of the fields depends on the command."""

    number: int = 0
    """The new or current release, or the number of changed objects."""
    changed: bool = True
    """False if there was nothing to change."""
    details: tuple[str, ...] = ()
    """For ApplyApp: the changes, one line each."""
    parts: tuple[Answer, ...] = ()
    """For a batch: the answers in the order of the commands."""


class Refusal(IntEnum):
    """The kind of a refusal."""

    RULE = 0
    """The state does not allow the command, or lacks an object that it names."""
    OUTDATED = 1
    """The app is at another release than the command expects."""
    INTERNAL = 2
    """`apply` has a bug."""


@dataclass(frozen=True, slots=True)
class Refused:
    """The command was refused, and nothing has changed."""

    why: str
    missing: bool = False
    """Whether an object in the command is missing; else the state does not allow it."""
    kind: Refusal = Refusal.RULE


Answer = Applied | Refused
