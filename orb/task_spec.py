"""The spec of a task: its container, resources, ports, health check and placement.

Names are those of Compose where it has one. Times are in milliseconds, amounts of memory in bytes.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Final

from orb.container import Hook, Kernel, Logging, Networking, Security
from orb.contents import Grant
from orb.ids import Millis
from orb.resources import Resources
from orb.volumes import is_on_one_node

DEFAULT_STOP_SIGNAL: Final = "SIGTERM"
DEFAULT_RESERVATION: Final = Resources(milli_cpus=100, memory_bytes=64 * 1024 * 1024)
"""The assumed needs of an unknown service, on which autoscaling is based."""


class Protocol(IntEnum):
    """The transport of a port."""

    TCP = 1
    UDP = 2


class PublishMode(IntEnum):
    """Where a published port answers."""

    INGRESS = 1
    """On every node, through the proxy."""
    HOST = 2
    """On the node of the task only."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Port:
    """A port of the container. *published* is None for one that is only exposed inside."""

    target: int
    protocol: Protocol = Protocol.TCP
    published: int | None = None
    """The port outside of the container; 0: the machine chooses one."""
    mode: PublishMode = PublishMode.INGRESS
    host_ip: str = ""
    name: str = ""
    proxy_protocol: bool = False
    """The task receives the client's address by the PROXY protocol."""
    http2: bool = False
    """The task receives requests by HTTP/2, as gRPC requires; else by HTTP/1.1."""
    application: str = ""
    """The protocol of clients: `http`, or `tcp` for any other. Empty: not known."""
    ipv6: bool = False
    """In host mode without a `host_ip`: it also answers at the IPv6 addresses of the node."""


class MountKind(IntEnum):
    """Where the content of a mount comes from."""

    VOLUME = 1
    """A named volume of the app. The replica returns to the node that has it."""
    BIND = 2
    """A path of the node: the service runs only on nodes that have it."""
    TMPFS = 3
    ANONYMOUS = 4
    """An anonymous volume, one for each replica (orb.volumes)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeSpec:
    """A named volume of an app."""

    name: str
    external: bool = False
    """It already exists on the node, and is never created or removed."""
    labels: Mapping[str, str] = field(default_factory=dict)
    outside_name: str = ""
    """The name in the engine; empty: its own for external volumes, else derived from the app."""
    driver: str = ""
    """Empty: `local`."""
    driver_opts: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Mount:
    """Something mounted into the container at *target*."""

    kind: MountKind
    target: str
    source: str = ""
    """The volume's name in the app, or the absolute path on the node."""
    read_only: bool = False
    size_bytes: int = 0
    """For tmpfs: the size limit, 0 for none."""
    mode: int = 0
    """For tmpfs: its permissions, 0 for the engine's 1777."""
    volume: VolumeSpec | None = None
    """The declaration of the volume in the app; None: there is none."""
    no_copy: bool = False
    """A new volume stays empty, instead of getting the image's files at this path."""
    subpath: str = ""
    """The folder of the volume to mount, instead of all of it."""
    propagation: str = ""
    """For binds: whether later mounts are visible on the other side; empty: `rprivate`."""
    create_host_path: bool = False
    """For binds: a missing path is created as an empty folder."""
    selinux: str = ""
    """Of a bind: `z` labels it for all containers, `Z` for this one."""
    recursive: str = ""
    """For binds, mounts below it: `disabled`, `writable`, `readonly`; empty: like the bind."""
    content: str = ""
    """For read-only binds of small files, if the user's machine is the only node: the digest of
    their content, so that a change makes a release. Empty: not computed."""

    @property
    def is_local(self) -> bool:
        """Whether it is a named volume whose data is on one node, as far as its driver shows."""
        volume = self.volume or VolumeSpec(name=self.source)
        return self.kind is MountKind.VOLUME and is_on_one_node(volume.driver, volume.driver_opts)

    @property
    def is_of_plugin(self) -> bool:
        """Whether it is a named volume of a plugin. Only nodes know who reaches its data."""
        driver = self.volume.driver if self.volume else ""
        return self.kind is MountKind.VOLUME and driver not in {"", "local"}

    @property
    def own_name(self) -> str:
        """The name of its volume in the engine, if that does not depend on the app; else empty."""
        volume = self.volume or VolumeSpec(name=self.source)
        return volume.outside_name or (volume.name if volume.external else "")


_KILLS: Final = re.compile(
    r"(?<![\w.-])(p?kill|killall5?)(?![\w./-])"
    r"(?!(\s+-[\w-]+){0,4}\s+(-|-[sn]\s*|--signal[=\s])(SIG)?(0|HUP|USR[12]|WINCH|CONT)\b)"
)
"""The excluded signals ask whether a process exists, or tell it something."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Healthcheck:
    """The health check of a task. Defaults are those of Compose."""

    test: tuple[str, ...]
    """`("CMD", …)`, `("CMD-SHELL", line)`, or `("TCP", port)` for a connect."""
    interval_ms: Millis = Millis(30_000)
    timeout_ms: Millis = Millis(30_000)
    retries: int = 3
    start_period_ms: Millis = Millis(0)
    start_interval_ms: Millis = Millis(5_000)

    @property
    def kills(self) -> bool:
        """Whether the command ends a process, as `curl -f localhost || kill 1` does."""
        return _KILLS.search(" ".join(self.test)) is not None

    def timed(self, times: Healthcheck | None) -> Healthcheck:
        """The check with those numbers of *times* that are not 0."""
        if times is None:
            return self
        return Healthcheck(
            test=self.test,
            interval_ms=times.interval_ms or self.interval_ms,
            timeout_ms=times.timeout_ms or self.timeout_ms,
            retries=times.retries or self.retries,
            start_period_ms=times.start_period_ms or self.start_period_ms,
            start_interval_ms=times.start_interval_ms or self.start_interval_ms,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """The nodes on which tasks may run. Constraints are the user's own text, checked when the spec
    is created: `node.labels.zone == a`, `node.hostname != n1`, `node.platform.arch in amd64,arm64`,
    `node.labels.rack =~ r[0-9]+`."""

    constraints: tuple[str, ...] = ()
    spread: tuple[str, ...] = ()
    """Attributes to spread over, most important first: `node.labels.zone`."""
    max_replicas_per_node: int = 0
    """0 for no bound."""
    platform: str = ""
    """`os/arch`, or empty for any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerSpec:
    """The container to run: the part of the spec that the runtime reads."""

    image: str
    entrypoint: tuple[str, ...] | None = None
    """None: the image's own."""
    command: tuple[str, ...] | None = None
    """None: the image's own."""
    environment: Mapping[str, str] = field(default_factory=dict)
    user: str = ""
    working_dir: str = ""
    hostname: str = ""
    container_name: str = ""
    """The name that the user has chosen; only an alias, never an identity."""
    labels: Mapping[str, str] = field(default_factory=dict)
    mounts: tuple[Mount, ...] = ()
    stop_grace_period_ms: Millis = Millis(10_000)
    stop_signal: str = DEFAULT_STOP_SIGNAL
    """The default means the image's signal, see `declared_stop_signal`."""
    networks: tuple[str, ...] = ()
    """Sorted names; empty: the default network of the app."""
    init: bool = False
    tty: bool = False
    stdin_open: bool = False
    read_only: bool = False
    tmpfs: Mapping[str, str] = field(default_factory=dict)
    """File systems in memory: the options by path, in the format of `mount`."""
    pull_policy: str = ""
    """`missing` (as empty), `always` or `never`."""
    annotations: Mapping[str, str] = field(default_factory=dict)
    security: Security = field(default_factory=Security)
    kernel: Kernel = field(default_factory=Kernel)
    logging: Logging = field(default_factory=Logging)
    networking: Networking = field(default_factory=Networking)
    post_start: tuple[Hook, ...] = ()
    pre_stop: tuple[Hook, ...] = ()
    files: tuple[Grant, ...] = ()
    """The configs and secrets that the container can read."""
    image_digest: str = ""
    """The pin of *image*, set by `apply`: an engine's image ID (`sha256:…`), which nodes copy from
    each other, or a registry's digest (`name@sha256:…`). Empty: the image is not pinned."""
    volumes_from: tuple[str, ...] = ()
    """Services whose mounts it shares: `data`, or `data:ro`. Mounts with a name or a path are also
    in *mounts*; only the container knows the others."""
    sigterm_set: bool = False
    """The manifest explicitly sets `stop_signal: SIGTERM`, which overrides the signal of the
    image."""

    @property
    def stop_ms_max(self) -> Millis:
        """The longest time that a stop takes: the grace period applies to `pre_stop`, and again to
        the program after its signal."""
        return Millis(self.stop_grace_period_ms * (2 if self.pre_stop else 1))

    @property
    def declared_stop_signal(self) -> str:
        """The signal in the manifest; empty: that of the image, else SIGTERM."""
        is_default = self.stop_signal == DEFAULT_STOP_SIGNAL and not self.sigterm_set
        return "" if is_default else self.stop_signal


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSpec:
    """The settings of a task. Any change requires a new task, except as `runs_as` says."""

    container: ContainerSpec
    reservations: Resources = DEFAULT_RESERVATION
    limits: Resources = field(default_factory=Resources)
    """0 means no limit."""
    ports: tuple[Port, ...] = ()
    healthcheck: Healthcheck | None = None
    """None: the image's own, else a TCP connect to the first port, else none."""
    healthcheck_disabled: bool = False
    placement: Placement = field(default_factory=Placement)
    healthcheck_times: Healthcheck | None = None
    """Without *healthcheck*: the numbers for the image's own check. 0 keeps that of the image, and
    `test` is empty."""

    @property
    def named_volumes(self) -> tuple[str, ...]:
        """The tracked volumes, in the order of their mounts."""
        return tuple(m.source for m in self.container.mounts if m.kind is MountKind.VOLUME)

    @property
    def local_volumes(self) -> tuple[str, ...]:
        """The tracked volumes that exist on one node only, to which the replica returns."""
        return tuple(mount.source for mount in self.container.mounts if mount.is_local)

    def runs_as(self, other: TaskSpec) -> bool:
        """Whether a task of *other* need not be replaced. The publishing of ports and the stop
        signal can change while a task runs, and either spec may have fewer details of mounts."""
        mine, its = self.container, other.container
        if _usual_changes(mine) != _usual_changes(its):
            return False
        return self == other or _running(self, other) == _running(other, self)


def _usual_changes(container: ContainerSpec) -> tuple[object, ...]:
    """What most releases change. It compares much faster than the rest."""
    mounts = [(mount.source, mount.target) for mount in container.mounts]
    return container.image, container.files, container.environment, container.command, mounts


def _running(task: TaskSpec, other: TaskSpec) -> TaskSpec:
    """The task without settings that can change while it runs, and without details that *other*
    lacks."""
    own = [replace(port, application="") for port in task.ports]
    own = [p if p.mode is PublishMode.HOST else replace(p, published=None, host_ip="") for p in own]
    unsaid = {mount.target for mount in other.container.mounts if not mount.content}
    mounts = [replace(m, content="") if m.target in unsaid else m for m in task.container.mounts]
    container = replace(task.container, mounts=tuple(mounts), sigterm_set=False)
    return replace(task, ports=tuple(dict.fromkeys(own)), container=container)
