"""The specs of apps and services: what users have declared. Orb never changes them, and compares
them by value. `orb.task_spec` has the tasks of a service; its names can be imported from here too.

Names are those of Compose where it has one. Times are in milliseconds, amounts of memory in bytes.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from orb.autoscale import Autoscale
from orb.contents import ConfigSpec, SecretSpec
from orb.ids import Millis
from orb.resources import Resources
from orb.task_spec import (
    DEFAULT_RESERVATION,
    DEFAULT_STOP_SIGNAL,
    ContainerSpec,
    Healthcheck,
    Mount,
    MountKind,
    Placement,
    Port,
    Protocol,
    PublishMode,
    TaskSpec,
    VolumeSpec,
)
from orb.traffic import Ingress, RolloutSpec

__all__ = [
    "DEFAULT_ENVIRONMENT",
    "DEFAULT_RESERVATION",
    "DEFAULT_STOP_SIGNAL",
    "IDLE_RESERVATION",
    "NAME_LENGTH_MAX",
    "REPLICAS_MAX",
    "SERVICES_PER_APP_MAX",
    "AppSpec",
    "Condition",
    "ContainerSpec",
    "Dependency",
    "FailureAction",
    "Healthcheck",
    "Mode",
    "Mount",
    "MountKind",
    "Placement",
    "Port",
    "Priority",
    "Protocol",
    "PublishMode",
    "RestartCondition",
    "RestartPolicy",
    "ServiceSpec",
    "TaskSpec",
    "UpdateConfig",
    "UpdateOrder",
    "VolumeSpec",
]

DEFAULT_ENVIRONMENT: Final = "default"
IDLE_RESERVATION: Final = Resources(milli_cpus=10, memory_bytes=64 * 1024 * 1024)
"""The reservation of a service that declares none: most of these are idle most of the time."""

NAME_LENGTH_MAX: Final = 63
"""The longest name of all kinds. Names of environments and nodes are DNS labels (RFC 1123); of apps
and services, Compose's names without a dot (`my_web`); of volumes, Docker's (`pg_data`)."""
REPLICAS_MAX: Final = 20_000
"""Replicas of one service; more is refused."""
SERVICES_PER_APP_MAX: Final = 500
"""Services in one app; more is refused."""


class Mode(IntEnum):
    """The number of replicas of a service, and whether they are expected to end."""

    REPLICATED = 1
    GLOBAL = 2
    """One on every suitable node."""
    REPLICATED_JOB = 3
    GLOBAL_JOB = 4


_GLOBAL: Final = frozenset({Mode.GLOBAL, Mode.GLOBAL_JOB})
_JOBS: Final = frozenset({Mode.REPLICATED_JOB, Mode.GLOBAL_JOB})


class RestartCondition(IntEnum):
    """When a task that ended is replaced."""

    NONE = 1
    ON_FAILURE = 2
    ANY = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartPolicy:
    """When and how soon a task that ended is replaced; the waits double up to *delay_max_ms*."""

    condition: RestartCondition = RestartCondition.ANY
    delay_ms: Millis = Millis(1_000)
    delay_max_ms: Millis = Millis(60_000)
    attempts_max: int = 0
    """The most attempts within *window_ms*; 0 for no limit."""
    window_ms: Millis = Millis(0)
    """0: all attempts count."""
    ends_if_lost: bool = False
    """A task that is lost with its node gets no successor, as with NONE: the default of a service
    that others wait for to complete (controlplane.state.lost_work)."""


class UpdateOrder(IntEnum):
    """The order of stop and start when a task is replaced."""

    START_FIRST = 1
    STOP_FIRST = 2


class FailureAction(IntEnum):
    """What a rollout does when its tasks fail."""

    ROLLBACK = 1
    PAUSE = 2
    CONTINUE = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateConfig:
    """The update settings: Compose's `update_config`, with Orb's defaults."""

    parallelism: int = 1
    """How many replicas change at once; 0 for all."""
    delay_ms: Millis = Millis(0)
    order: UpdateOrder = UpdateOrder.START_FIRST
    failure_action: FailureAction = FailureAction.ROLLBACK
    monitor_ms: Millis = Millis(30_000)
    max_failure_ratio: float = 0.0


class Condition(IntEnum):
    """The state that a dependency must have reached."""

    STARTED = 1
    HEALTHY = 2
    COMPLETED = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependency:
    """Another service of the app that must start first."""

    service: str
    condition: Condition = Condition.STARTED
    required: bool = True
    restart: bool = False
    """If a release replaces its tasks, those of this service are replaced afterwards."""


class Priority(IntEnum):
    """For preemption: tasks with a higher priority may replace those with a lower one."""

    LOW = 1
    NORMAL = 2
    HIGH = 3
    SYSTEM = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceSpec:
    """One service of an app, as declared."""

    name: str
    task: TaskSpec
    mode: Mode = Mode.REPLICATED
    replicas: int = 1
    restart: RestartPolicy = field(default_factory=RestartPolicy)
    update: UpdateConfig = field(default_factory=UpdateConfig)
    depends_on: tuple[Dependency, ...] = ()
    priority: Priority = Priority.NORMAL
    labels: Mapping[str, str] = field(default_factory=dict)
    """`deploy.labels`: of the service, not of its containers."""
    ingress: tuple[Ingress, ...] = ()
    rollout: RolloutSpec | None = None
    """None: only *update* applies to releases."""
    autoscale: Autoscale | None = None
    """None: users set *replicas*. Otherwise *replicas* is the initial number."""
    may_finish: bool = False
    """It declares no restart policy, port, host name, health check or autoscaling: if it is new and
    soon ends with exit code 0, it has finished (controlplane.state.finishing)."""

    @property
    def is_global(self) -> bool:
        """One replica on every suitable node."""
        return self.mode in _GLOBAL

    @property
    def is_job(self) -> bool:
        """Its tasks are meant to end with 0."""
        return self.mode in _JOBS

    @property
    def is_stateful(self) -> bool:
        """It has named volumes: no stand-ins, and it returns to the node of its data."""
        return bool(self.task.named_volumes)


@dataclass(frozen=True, slots=True, kw_only=True)
class AppSpec:
    """The app that one manifest describes."""

    name: str
    services: tuple[ServiceSpec, ...]
    """In the order of their names."""
    volumes: tuple[VolumeSpec, ...] = ()
    configs: tuple[ConfigSpec, ...] = ()
    """Those that a service uses, in the order of their names; so too the secrets."""
    secrets: tuple[SecretSpec, ...] = ()
