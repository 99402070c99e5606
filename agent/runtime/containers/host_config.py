"""Builds the engine's `HostConfig`: resources, devices and ports of a container."""

import ipaddress
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.cgroups import weighed_milli_cpus
from agent.runtime.containers.attachments import Attachment
from agent.runtime.containers.engine import ANNOTATIONS, at_least
from agent.runtime.containers.mounts import OwnVolumes, binds, mount_bodies
from orb.container import BlockIo, Device, DeviceRate, Kernel, Logging, Security
from orb.logs import Logger
from orb.resources import Resources
from orb.routes import PROTOCOLS
from orb.spec import ContainerSpec, Port, Protocol, PublishMode, TaskSpec
from orb.work import Assignment, BoundPort

LOG_DRIVER: Final = "json-file"
LOG_BYTES_MAX: Final = "10m"
"""Docker starts a new log file at this size, and keeps LOG_FILES_MAX of them."""
LOG_FILES_MAX: Final = "3"
CPU_PERIOD_MICROSECONDS: Final = 100_000
CPU_QUOTA_MICROSECONDS_MIN: Final = 1_000
"""The kernel rejects a smaller quota."""
CPU_SHARES_MIN: Final = 2
GPU_KINDS: Final = frozenset({"gpu", "nvidia.com/gpu"})
UNMASKED: Final = "systempaths=unconfined"
"""The option that makes all of /proc and /sys visible; the engine has no name for it."""

log = Logger("docker")

PORTS: Final = range(1, 65_536)

ENGINE_MAX: Final = 20
"""Ports of a container that the engine publishes: it needs 50 ms for each, and often a process."""


def host_config(
    api_version: str,
    volumes: OwnVolumes,
    assignment: Assignment,
    address: str,
    attachments: tuple[Attachment, ...],
) -> Mapping[str, object]:
    """`HostConfig` of a task. Raises RuntimeFailure."""
    spec = assignment.spec
    container = spec.container
    mode = container.networking.mode
    body: dict[str, object] = {
        "NetworkMode": attachments[0].reference(api_version) if attachments else mode,
        "RestartPolicy": {"Name": "no"},
        "PortBindings": {} if mode in {"host", "none"} else bindings(spec.ports, address),
        "Binds": binds(api_version, container.mounts),
        "Mounts": mount_bodies(api_version, container.mounts, volumes),
        "Tmpfs": dict(container.tmpfs),
        "Init": container.init,
        "ReadonlyRootfs": container.read_only,
        "LogConfig": _log_config(container.logging),
        **_names(container),
        **_rights(container.security),
        **_cpu(spec),
        **_memory(spec),
        **_kernel(container.kernel),
    }
    requests = _device_requests(spec.reservations, container.security)
    if requests:
        body["DeviceRequests"] = requests
    if container.annotations and at_least(api_version, ANNOTATIONS):
        body["Annotations"] = dict(container.annotations)
    elif container.annotations:
        log.warning(
            "annotations have no effect: the Docker Engine is too old",
            replica=assignment.replica.name,
            needs_api=ANNOTATIONS,
        )
    return body


def _log_config(logging_spec: Logging) -> Mapping[str, object]:
    """The size of log files is limited unless the manifest sets other options."""
    driver = logging_spec.driver or LOG_DRIVER
    options = dict(logging_spec.options)
    if driver == LOG_DRIVER and "max-size" not in options:
        options = {"max-file": LOG_FILES_MAX, **options, "max-size": LOG_BYTES_MAX}
    return {"Type": driver, "Config": options}


def _names(container: ContainerSpec) -> dict[str, object]:
    networking = container.networking
    return _set_values(
        {
            "Dns": list(networking.dns),
            "DnsSearch": list(networking.dns_search),
            "DnsOptions": list(networking.dns_opt),
            "ExtraHosts": list(networking.extra_hosts),
        }
    )


def _rights(security: Security) -> dict[str, object]:
    options = [option for option in security.security_opt if option != UNMASKED]
    body = _set_values(
        {
            "Privileged": security.privileged,
            "CapAdd": list(security.cap_add),
            "CapDrop": list(security.cap_drop),
            "SecurityOpt": options,
            "Devices": [_device(device) for device in security.devices if device.target],
            "DeviceCgroupRules": list(security.device_cgroup_rules),
            "GroupAdd": list(security.group_add),
            "IpcMode": security.ipc,
            "PidMode": security.pid,
            "UTSMode": security.uts,
            "UsernsMode": security.userns_mode,
            "CgroupnsMode": security.cgroup,
            "Runtime": security.runtime,
        }
    )
    if UNMASKED in security.security_opt:
        body |= {"MaskedPaths": [], "ReadonlyPaths": []}
    return body


def _device(device: Device) -> Mapping[str, str]:
    return {
        "PathOnHost": device.source,
        "PathInContainer": device.target,
        "CgroupPermissions": device.permissions or "rwm",
    }


def _device_requests(reserved: Resources, security: Security) -> list[Mapping[str, object]]:
    requests: list[Mapping[str, object]] = [
        {
            "Driver": request.driver,
            "Count": request.count,
            "DeviceIDs": list(request.device_ids),
            "Capabilities": [list(request.capabilities)],
            "Options": dict(request.options),
        }
        for request in security.device_requests
    ]
    named = [device.source for device in security.devices if not device.target]
    if named:
        requests.append({"Driver": "cdi", "DeviceIDs": named})
    asked = {request.capabilities[0] for request in security.device_requests}
    unknown = sorted(set(reserved.devices) - GPU_KINDS - asked)
    if unknown:
        raise RuntimeFailure(f"the Docker runtime cannot give the device {unknown[0]!r}")
    count = sum(number for kind, number in reserved.devices.items() if kind not in asked)
    if count:
        requests.append({"Count": count, "Capabilities": [["gpu"]]})
    return requests


def _cpu(spec: TaskSpec) -> dict[str, object]:
    kernel = spec.container.kernel
    quota = spec.limits.milli_cpus * CPU_PERIOD_MICROSECONDS // 1_000
    shares = weighed_milli_cpus(spec) * 1_024 // 1_000
    own = {"CpuPeriod": kernel.cpu_period_us, "CpuQuota": kernel.cpu_quota_us}
    ours = {
        "CpuPeriod": CPU_PERIOD_MICROSECONDS,
        "CpuQuota": max(quota, CPU_QUOTA_MICROSECONDS_MIN),
    }
    return _set_values(
        {
            **(ours if quota else own),
            "CpuShares": kernel.cpu_shares or (max(shares, CPU_SHARES_MIN) if shares else 0),
            "CpusetCpus": kernel.cpuset,
            "CpuRealtimePeriod": kernel.cpu_rt_period_us,
            "CpuRealtimeRuntime": kernel.cpu_rt_runtime_us,
        }
    )


def _memory(spec: TaskSpec) -> dict[str, object]:
    """The memory limits. The reservation is guaranteed under pressure; the engine requires it to be
    below the limit."""
    kernel = spec.container.kernel
    reserved, limit = spec.reservations.memory_bytes, spec.limits.memory_bytes
    body = _set_values(
        {
            "Memory": limit,
            "MemoryReservation": min(reserved, limit) if limit else reserved,
            "MemorySwap": kernel.memswap_limit_bytes,
            "OomKillDisable": kernel.oom_kill_disable,
            "OomScoreAdj": kernel.oom_score_adj,
            "ShmSize": kernel.shm_size_bytes,
        }
    )
    if kernel.mem_swappiness is not None:
        body["MemorySwappiness"] = kernel.mem_swappiness
    return body


def _kernel(kernel: Kernel) -> dict[str, object]:
    return _set_values(
        {
            "Ulimits": [
                {"Name": each.name, "Soft": each.soft, "Hard": each.hard} for each in kernel.ulimits
            ],
            "Sysctls": dict(kernel.sysctls),
            "PidsLimit": kernel.pids_limit,
            "CgroupParent": kernel.cgroup_parent,
            "StorageOpt": dict(kernel.storage_opt),
            **_block_io(kernel.blkio),
        }
    )


def _block_io(blkio: BlockIo) -> dict[str, object]:
    return {
        "BlkioWeight": blkio.weight,
        "BlkioWeightDevice": _rates("Weight", blkio.weight_device),
        "BlkioDeviceReadBps": _rates("Rate", blkio.device_read_bps),
        "BlkioDeviceWriteBps": _rates("Rate", blkio.device_write_bps),
        "BlkioDeviceReadIOps": _rates("Rate", blkio.device_read_iops),
        "BlkioDeviceWriteIOps": _rates("Rate", blkio.device_write_iops),
    }


def _rates(word: str, rates: tuple[DeviceRate, ...]) -> list[Mapping[str, object]]:
    return [{"Path": each.path, word: each.rate} for each in rates]


def _set_values(values: Mapping[str, object]) -> dict[str, object]:
    """Keep only set values: the engine chooses the rest."""
    return {key: value for key, value in values.items() if value}


def port_key(port: Port) -> str:
    """The port in the engine's notation."""
    return f"{port.target}/{'udp' if port.protocol is Protocol.UDP else 'tcp'}"


def bindings(ports: Sequence[Port], address: str) -> dict[str, list[Mapping[str, str]]]:
    """`PortBindings`: the engine chooses a port of the node for each, which the proxies of all
    nodes use; in host mode it is the requested one."""
    places: dict[str, dict[tuple[str, str], None]] = {}
    for port in ports:
        key = places.setdefault(port_key(port), {})
        if port.mode is PublishMode.HOST and port.published is not None:
            key[port.host_ip or address, str(port.published) if port.published else ""] = None
    for found in places.values():
        if not any(_includes(ip, address) for ip, _ in found):
            found[address, ""] = None
    return {
        key: [{"HostIp": ip, "HostPort": number} for ip, number in found]
        for key, found in places.items()
    }


def at_all_addresses(
    assignment: Assignment, free_at: Callable[[Port], Iterable[str]], address: str
) -> Assignment:
    """The task with its ports in host mode at all addresses of the node, as Docker publishes them:
    clients may come by another one than other nodes. Those where another program has the port are
    left out."""
    ports: list[Port] = []
    for port in assignment.spec.ports:
        is_everywhere = port.mode is PublishMode.HOST and port.published and not port.host_ip
        others = [each for each in free_at(port) if each != address] if is_everywhere else []
        if not any(_includes(each, address) for each in others):
            ports.append(port)
        ports += (replace(port, host_ip=each) for each in others)
    return replace(assignment, spec=replace(assignment.spec, ports=tuple(ports)))


def _includes(ip: str, address: str) -> bool:
    """Whether a port that is bound to *ip* answers at *address*."""
    return ip == address or (ip == "0.0.0.0" and "." in address)  # noqa: S104 - only compared


def by_engine(body: Mapping[str, Any]) -> dict[str, Any]:
    """The body of a new container. The engine publishes the first ENGINE_MAX ports and those that
    only it can publish; the agent's firewall redirects the others
    (`agent.runtime.containers.open_ports`)."""
    host = dict(body["HostConfig"])
    found = host["PortBindings"]
    others = frozenset(
        [key for key, places in found.items() if _is_plain(key, places)][ENGINE_MAX:]
    )
    host["PortBindings"] = {key: places for key, places in found.items() if key not in others}
    return {**body, "HostConfig": host}


def _is_plain(key: str, places: Sequence[Mapping[str, str]]) -> bool:
    """Whether any port of the node is acceptable, at an address that the firewall can redirect."""
    by_address = all("." in place["HostIp"] and not place["HostPort"] for place in places)
    return key.endswith("/tcp") and by_address


def bound_ports(inspected: Mapping[str, Any], address: str) -> tuple[BoundPort, ...]:
    """The places where the ports of an inspected container answer, those that other nodes reach
    first. If the node has got another address, these are the places that were requested first."""
    bound, asked = inspected["NetworkSettings"]["Ports"] or {}, _requested(inspected)
    places = {
        (*_port(key), int(place["HostPort"]), _reached(place.get("HostIp", ""), address))
        for key, found in bound.items()
        for place in found or ()
        if place["HostPort"]  # on a `routed` network, the port is only at the container's address
    }
    if inspected["HostConfig"]["NetworkMode"] == "host":
        # A container in the node's network opens its ports on the node itself.
        exposed = exposed_ports(inspected["Config"])
        places = {(number, protocol, number, address) for number, protocol in exposed}
    near = {place[:3] for place in places if place[3] == address}

    def order(place: tuple[int, str, int, str]) -> tuple[object, ...]:
        container, protocol, _, where = place
        is_hidden = ipaddress.ip_address(where).is_loopback
        rank = asked.get((container, protocol, where), 0)
        return container, protocol, where != address, is_hidden, rank, place

    return tuple(
        BoundPort(container=container, host=host, address=where, protocol=protocol)
        for container, protocol, host, where in sorted(places, key=order)
        if protocol in PROTOCOLS and (where == address or (container, protocol, host) not in near)
    )


def remark_on_ipv6(inspected: Mapping[str, Any]) -> str:
    """A remark if the engine has not published a port of a running container at the IPv6 address
    that was requested. It reports no error."""
    bound = inspected["NetworkSettings"].get("Ports") or {}
    for key, places in (inspected["HostConfig"].get("PortBindings") or {}).items():
        asked = [one for one in places or () if ":" in one.get("HostIp", "") and one["HostPort"]]
        if asked and not any(":" in one.get("HostIp", "") for one in bound.get(key) or ()):
            return (
                f"the port {asked[0]['HostPort']} does not answer on IPv6: set `userland-proxy` to "
                "`true` in daemon.json, or remove `mode: host`"
            )
    return ""


def remark_on_routed(inspected: Mapping[str, Any]) -> str:
    """A remark if the node does not have a port because the network is `routed`, and the agent's
    firewall cannot make up for that."""
    asked = inspected["HostConfig"].get("PortBindings") or {}
    for key, places in (inspected["NetworkSettings"].get("Ports") or {}).items():
        for version in sorted({_version(one) for one in places or () if not one["HostPort"]}):
            alike = [one for one in asked.get(key) or () if _version(one) == version]
            if alike and not _is_plain(key, alike):
                return (
                    f"on IPv{version}, its port {key} answers only at the address of the "
                    f"container: its network has `gateway_mode_ipv{version}: routed`"
                )
    return ""


def _version(place: Mapping[str, str]) -> int:
    return 6 if ":" in place.get("HostIp", "") else 4


def _requested(inspected: Mapping[str, Any]) -> dict[tuple[int, str, str], int]:
    """The position of each address in the request for a port."""
    found = inspected["HostConfig"].get("PortBindings") or {}
    return {
        (*_port(key), place.get("HostIp", "")): position
        for key, places in found.items()
        for position, place in enumerate(places or ())
    }


def _port(key: str) -> tuple[int, str]:
    number, _, protocol = key.partition("/")
    return int(number), protocol


def exposed_ports(config: Mapping[str, Any]) -> list[tuple[int, str]]:
    """The ports in the configuration of a container or image. Some tools for building images write
    a range or a variable as one entry, `8000-8010/tcp`: such an entry is skipped, as the engine
    does."""
    keys = [key for key in config.get("ExposedPorts") or () if key.partition("/")[0].isdecimal()]
    found = ((number, kind.lower() or "tcp") for number, kind in map(_port, keys))
    return [port for port in found if port[0] in PORTS]


def _reached(ip: str, address: str) -> str:
    """The address at which a port bound to *ip* is reached: for all addresses, the node's own."""
    return address if not ip or ipaddress.ip_address(ip).is_unspecified else ip
