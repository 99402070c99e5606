"""The settings of a container besides its image: privileges, limits, logs, networks.

Names are those of Compose where it has one. The engine decides about settings with the default
value.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

DEFAULT_NETWORK: Final = "default"
"""The network of an app for services that name no other."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """A device of the node that the container may use."""

    source: str
    """Its path on the node, or its CDI name: `vendor.com/class=name`."""
    target: str = ""
    permissions: str = ""
    """A combination of `r`, `w` and `m`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceRequest:
    """Devices provided by a driver of the engine, if more than their count is given."""

    driver: str = ""
    count: int = 0
    """-1 for all devices of the node; 0 with *device_ids*."""
    device_ids: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()
    """All are required; the first one is the kind."""
    options: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Security:
    """Additional or reduced privileges of the container."""

    privileged: bool = False
    cap_add: tuple[str, ...] = ()
    """Capabilities in capitals, without `CAP_`."""
    cap_drop: tuple[str, ...] = ()
    security_opt: tuple[str, ...] = ()
    """In the engine's format; with the content of a seccomp profile, not its path."""
    devices: tuple[Device, ...] = ()
    device_requests: tuple[DeviceRequest, ...] = ()
    """Empty: the reserved devices, by their count."""
    device_cgroup_rules: tuple[str, ...] = ()
    group_add: tuple[str, ...] = ()
    ipc: str = ""
    """The namespaces: empty for the engine's default, `host` for that of the node."""
    pid: str = ""
    uts: str = ""
    userns_mode: str = ""
    cgroup: str = ""
    runtime: str = ""
    """The engine's name for the container runtime: `runc`, `runsc`, `nvidia`."""

    @property
    def may_change_routes(self) -> bool:
        """Whether the container may set up a tunnel or a firewall, as a VPN client does."""
        return self.privileged or not {"NET_ADMIN", "ALL"}.isdisjoint(self.cap_add)


@dataclass(frozen=True, slots=True, kw_only=True)
class Ulimit:
    """A resource limit of processes; -1 for none."""

    name: str
    soft: int
    hard: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceRate:
    """The limit of a block device: a weight, or bytes or operations per second."""

    path: str
    rate: int


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockIo:
    """`blkio_config`: how the container shares block devices; 0 for no weight."""

    weight: int = 0
    weight_device: tuple[DeviceRate, ...] = ()
    device_read_bps: tuple[DeviceRate, ...] = ()
    device_write_bps: tuple[DeviceRate, ...] = ()
    device_read_iops: tuple[DeviceRate, ...] = ()
    device_write_iops: tuple[DeviceRate, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Kernel:
    """Kernel limits of the container besides CPU and memory."""

    ulimits: tuple[Ulimit, ...] = ()
    """Sorted by name."""
    sysctls: Mapping[str, str] = field(default_factory=dict)
    shm_size_bytes: int = 0
    pids_limit: int = 0
    """The most processes; 0 and -1 for no limit."""
    memswap_limit_bytes: int = 0
    """Memory and swap together; -1 for no limit."""
    mem_swappiness: int | None = None
    oom_kill_disable: bool = False
    oom_score_adj: int = 0
    cpuset: str = ""
    cpu_shares: int = 0
    """0: derived from the reserved CPU."""
    cpu_period_us: int = 0
    cpu_quota_us: int = 0
    cpu_rt_period_us: int = 0
    cpu_rt_runtime_us: int = 0
    cgroup_parent: str = ""
    storage_opt: Mapping[str, str] = field(default_factory=dict)
    blkio: BlockIo = field(default_factory=BlockIo)


@dataclass(frozen=True, slots=True, kw_only=True)
class Logging:
    """The logging driver and its options. Empty: log files on the node, within the agent's
    limits."""

    driver: str = ""
    options: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class IpamPool:
    """A range of addresses of a network."""

    subnet: str = ""
    gateway: str = ""
    ip_range: str = ""
    aux_addresses: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Ipam:
    """The IPAM driver of a network, and its address ranges."""

    driver: str = ""
    options: Mapping[str, str] = field(default_factory=dict)
    pools: tuple[IpamPool, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkSpec:
    """A network of an app, as declared: each node that needs it creates its own."""

    name: str
    outside_name: str = ""
    """The name in the engine; empty: Orb derives it from the app."""
    external: bool = False
    """It already exists on the node, and is never created or removed."""
    driver: str = ""
    driver_opts: Mapping[str, str] = field(default_factory=dict)
    internal: bool = False
    """Its containers cannot reach anything outside."""
    attachable: bool = False
    enable_ipv6: bool = False
    labels: Mapping[str, str] = field(default_factory=dict)
    ipam: Ipam = field(default_factory=Ipam)

    @property
    def outside(self) -> str:
        """The common name of a network that several apps can share; empty if it belongs to the app
        only."""
        return self.outside_name or (self.name if self.external else "")


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """A container's settings on one of its networks."""

    network: str
    aliases: tuple[str, ...] = ()
    ipv4_address: str = ""
    ipv6_address: str = ""
    link_local_ips: tuple[str, ...] = ()
    mac_address: str = ""
    driver_opts: Mapping[str, str] = field(default_factory=dict)
    priority: int = 0
    """The network with the highest value is the container's main one."""
    gw_priority: int = 0
    """The network with the highest value has the default route."""
    interface_name: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Networking:
    """The network settings of a container besides the names of its networks."""

    mode: str = ""
    """Empty: the networks of the app. Else `none`, `host`, or `bridge`, the engine's default
    network."""
    endpoints: tuple[Endpoint, ...] = ()
    """Sorted by network name; only networks with settings."""
    networks: tuple[NetworkSpec, ...] = ()
    """The definitions of the container's networks that have settings, by name."""
    dns: tuple[str, ...] = ()
    dns_search: tuple[str, ...] = ()
    dns_opt: tuple[str, ...] = ()
    extra_hosts: tuple[str, ...] = ()
    """`name:address`, or `name:host-gateway`."""
    domainname: str = ""
    mac_address: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hook:
    """A command that runs inside the container after its start or before its stop."""

    command: tuple[str, ...]
    user: str = ""
    privileged: bool = False
    working_dir: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
