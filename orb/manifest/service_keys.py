"""Tables of the supported keys of a service."""

from typing import Final

from orb.manifest.keys import Table, harmless, honoured, ignored, partly, refused, table

_LATER: Final = "A later version will support it; remove the key to run without it."

SERVICE: Final[Table] = table(
    honoured(
        "annotations",
        "annotations for the container runtime; needs Docker Engine 24; some need permission",
    ),
    harmless("attach", "`orbctl logs` shows the output of all services"),
    honoured("blkio_config", "the container's share of block devices"),
    honoured("build", "`orbctl apply --build` builds the image and copies it to the nodes"),
    honoured("cap_add", "additional capabilities; dangerous ones need permission"),
    honoured("cap_drop", "removed capabilities"),
    honoured("cgroup", "`private`, or `host`, which needs permission"),
    honoured("cgroup_parent", "the parent of the container's control group; needs permission"),
    honoured("command", "replaces the image's command; text is split into words as by a shell"),
    honoured("configs", "read-only files in the container; a changed file updates the service"),
    honoured(
        "container_name",
        "an additional name in its networks; two services share its calls,"
        " unless both are databases or have different data: that is refused",
    ),
    ignored("cpu_count", "it is for Windows", "Use `cpus`."),
    ignored("cpu_percent", "it is for Windows", "Use `cpus`."),
    honoured("cpu_period", "the period of `cpu_quota`"),
    honoured("cpu_quota", "the maximum CPU time per period; `cpus` is simpler"),
    honoured("cpu_rt_period", "the period of `cpu_rt_runtime`"),
    honoured("cpu_rt_runtime", "real-time CPU time, if the kernel supports it; needs permission"),
    honoured(
        "cpu_shares", "the relative CPU weight; default: 1024 for each reserved CPU, else 102"
    ),
    honoured("cpus", "the maximum number of CPU cores per replica"),
    honoured("cpuset", "the permitted CPU cores"),
    refused("credential_spec", "it is for Windows containers"),
    honoured(
        "depends_on",
        "the order at the first start and at each release, not when a replica is replaced",
    ),
    honoured("deploy", "the number of replicas, their nodes, and how they are updated"),
    harmless("develop", "`docker compose watch` uses it"),
    honoured("device_cgroup_rules", "access to devices that appear later; needs permission"),
    honoured("devices", "devices of the node, by path or CDI name; needs permission"),
    honoured("dns", "DNS servers for names outside of the app"),
    honoured("dns_opt", "options of the DNS resolver"),
    honoured("dns_search", "search domains"),
    honoured("domainname", "the domain of the container's host name"),
    honoured("entrypoint", "replaces the image's entrypoint"),
    honoured("env_file", "files with variables, relative to the manifest; read by `apply`"),
    honoured("environment", "variables of the container"),
    honoured(
        "expose",
        "ports that are reachable inside the cluster only; leave it out for a program that listens "
        "on none, or set a `healthcheck`: otherwise a replica is ready once the first port answers",
    ),
    honoured("extends", "starts from another service, in this file or another one"),
    partly(
        "external_links",
        "containers of other apps, by their own names, on a network with a `name` that both use",
    ),
    honoured("extra_hosts", "additional host names; `host-gateway` is the node"),
    honoured(
        "gpus", "GPUs; needs permission. A count reserves as many; `all` reserves one and shows all"
    ),
    honoured("group_add", "additional groups of the process"),
    honoured(
        "healthcheck",
        "a replica gets requests once it is healthy, and is replaced if it becomes unhealthy",
    ),
    honoured(
        "hostname",
        "the host name in the container; `{{.Task.Slot}}` is the number of the replica. Without "
        "it, a replica with a volume has a [lasting one](moving.md#data-under-a-host-name)",
    ),
    honoured("image", "the image"),
    honoured("init", "runs a small init process first"),
    honoured("ipc", "`private`, `shareable`, `none` or `service:NAME`; `host` needs permission"),
    ignored("isolation", "it is for Windows"),
    honoured("label_file", "files with labels, relative to the manifest; read by `apply`"),
    honoured("labels", "labels of the containers; Orb does not read labels for other proxies"),
    honoured(
        "links",
        "starts after the linked service. That also gets the other name, and is replaced for it",
    ),
    honoured("logging", "driver and options; default: 3 files of 10M. Other files need permission"),
    honoured("mac_address", "the MAC address"),
    honoured("mem_limit", "the maximum memory per replica"),
    honoured("mem_reservation", "the reserved memory per replica"),
    honoured("mem_swappiness", "0 to 100"),
    honoured("memswap_limit", "the maximum of memory and swap together; -1: no limit"),
    refused("models", "the service would not have its models", _LATER),
    honoured("network_mode", "`none`, `bridge` or `service:NAME`; `host` needs permission"),
    honoured("networks", "services find each other by name only on a common network"),
    honoured(
        "oom_kill_disable",
        "without memory, the container waits instead of being killed; needs permission",
    ),
    honoured("oom_score_adj", "the preference of the OOM killer; values below 0 need permission"),
    honoured("pid", "`service:NAME`, or `host`, which needs permission"),
    honoured("pids_limit", "the maximum number of processes; -1: no limit"),
    honoured("platform", "the operating system and architecture of suitable nodes"),
    honoured("ports", "published on every node; with `mode: host` only on the node of the replica"),
    honoured(
        "post_start",
        "commands in the container before the replica is ready. Unlike in Compose, they also run "
        "after a crash, and their failure stops the program",
    ),
    honoured("pre_start", "each step runs first, as a job of its own: `web-pre_start-1`"),
    honoured(
        "pre_stop", "commands in the container before the stop signal, for at most the grace period"
    ),
    honoured("privileged", "all rights on the node; needs permission"),
    honoured(
        "profiles",
        "the service starts only with one of these profiles; without them it stays as it runs",
    ),
    refused("provider", "nothing would run", _LATER),
    honoured(
        "pull_policy",
        "where `apply` looks up the image. `missing` keeps the one that runs; without a policy, "
        "the registry decides each time. `daily`, `weekly` and the like mean `always`",
    ),
    ignored("pull_refresh_after", "an existing image is not pulled again"),
    honoured("read_only", "the root file system is read-only"),
    honoured("restart", "when a replica that ended is replaced"),
    honoured("runtime", "the engine's name for the container runtime; some need permission"),
    honoured("scale", "the same as `deploy.replicas`"),
    honoured("secrets", "like `configs`; nodes keep them in memory only"),
    honoured(
        "security_opt", "a seccomp profile is sent with the app; weaker isolation needs permission"
    ),
    honoured("shm_size", "shared memory; default 64M"),
    honoured("stdin_open", "keeps the standard input open"),
    honoured(
        "stop_grace_period",
        "the time between the stop signal and SIGKILL; 10 s, or 30 s with `ports`. A change "
        "applies to new containers only",
    ),
    honoured("stop_signal", "the stop signal; default: that of the image"),
    honoured("storage_opt", "options of the engine's storage driver"),
    honoured("sysctls", "kernel settings; those of the whole node need permission"),
    honoured("tmpfs", "file systems in memory, with their options"),
    honoured("tty", "a terminal"),
    honoured("ulimits", "limits of the processes"),
    refused("use_api_socket", "containers do not get access to the engine"),
    honoured("user", "the user of the process"),
    honoured("userns_mode", "`host`, which needs permission"),
    honoured("uts", "`host`, which needs permission"),
    honoured("volumes", "named volumes, and paths of the node, which need permission"),
    honoured(
        "volumes_from",
        "the mounts of another service; both run on the same node. Unlike under Compose, that "
        "includes its secrets and configs from `environment` or `content`",
    ),
    honoured("working_dir", "the working directory"),
    partly("x-orb", "settings of Orb"),
)

HEALTHCHECK: Final[Table] = table(
    honoured("disable", "disables all health checks, also that of the image"),
    honoured("interval", "the time between two checks; default 30s"),
    honoured("retries", "unhealthy after this many failures in a row; default 3"),
    honoured("start_interval", "the time between two checks during `start_period`; default 5s"),
    honoured("start_period", "failures do not count during this time; default 0s"),
    honoured(
        "test",
        "the command that runs in the container. Without it, the image's check runs, and its "
        "numbers are the defaults. With it, they only give a check and the start more time: a "
        "replica that was healthy has the `interval` and `retries` of this table",
    ),
    honoured("timeout", "the time limit of a check; default 30s"),
)

GRANT: Final[Table] = table(
    honoured("gid", "the group of the file; default 0, also if `uid` or `user` is set"),
    honoured(
        "mode",
        "the permissions; unlike in Compose, also of a `file`. Default: 0444, "
        "and for a `file` 0644 or, if it is executable, 0755",
    ),
    honoured("source", "the name of the config or secret"),
    honoured(
        "target", "the path in the container; default: `/NAME`, for secrets `/run/secrets/NAME`"
    ),
    honoured("uid", "the user of the file; default 0"),
)
"""The keys of a config or secret in a service."""

EXTENDS: Final[Table] = table(
    honoured("file", "the file with the other service; default: this file"),
    honoured("service", "the other service"),
)

DEPENDENCY: Final[Table] = table(
    honoured(
        "condition", "`service_started`, `service_healthy` or `service_completed_successfully`"
    ),
    honoured("required", "`false`: starts also without that service"),
    honoured(
        "restart", "`true`: when a release replaces that service, this one is replaced afterwards"
    ),
)

PORT: Final[Table] = table(
    honoured(
        "app_protocol",
        "`http`: distributes requests; `grpc` or `h2c`: distributes requests by HTTP/2; `grpc+ws` "
        "or `h2c+ws`: the same, but WebSockets use HTTP/1.1; `proxy`: sends the client's address "
        "by the PROXY protocol; any other value, such as `tcp`: distributes connections and leaves "
        "their content unchanged",
    ),
    honoured(
        "host_ip",
        "the only address of the node that answers"
        "; services with `mode: host` need different ports even then. `0.0.0.0` and `::` both mean "
        "all addresses, but with `mode: host` only `::` includes those of IPv6",
    ),
    honoured("mode", "`ingress`: on every node; `host`: on the node of the replica"),
    honoured("name", "a name for the port"),
    honoured("protocol", "`tcp` or `udp`"),
    honoured("published", "the port of the node"),
    honoured("target", "the port of the container"),
)

MOUNT: Final[Table] = table(
    honoured("bind", "options of a bind"),
    harmless("consistency", "it is for macOS"),
    refused("image", "the container would not have these files", _LATER),
    honoured("read_only", "the container cannot write to it"),
    honoured("source", "the volume, or the path on the node"),
    honoured("target", "the path in the container"),
    honoured("tmpfs", "options of a tmpfs"),
    honoured("type", "`volume`, `bind` or `tmpfs`"),
    honoured("volume", "options of a volume"),
)
BIND: Final[Table] = table(
    honoured(
        "create_host_path",
        "creates the path if no node has it; `false`: runs only on nodes that have it",
    ),
    honoured("propagation", "whether later mounts are visible on the other side"),
    honoured(
        "recursive",
        "whether mounts below the path are included, and how; with it, Docker before 25.0.4 does "
        "not create a missing path",
    ),
    honoured("selinux", "`z` or `Z`: labels the path, so that containers may use it"),
)
VOLUME_OPTIONS: Final[Table] = table(
    ignored("labels", "the labels of the top-level `volumes` apply"),
    honoured("nocopy", "a new volume stays empty"),
    honoured("subpath", "the mounted folder of the volume; needs Docker Engine 26"),
)
TMPFS_OPTIONS: Final[Table] = table(
    honoured("mode", "the permissions; default 1777"),
    honoured("size", "the maximum size"),
)

NETWORK_OF_SERVICE: Final[Table] = table(
    honoured("aliases", "additional names on this network"),
    honoured("driver_opts", "driver options for this container"),
    honoured(
        "gw_priority",
        "the network with the highest value has the default route; needs Docker Engine 28",
    ),
    honoured(
        "interface_name", "the name of the interface in the container; needs Docker Engine 28"
    ),
    honoured(
        "ipv4_address", "a fixed address for one replica; on a bridge, only its node reaches it"
    ),
    honoured(
        "ipv6_address", "a fixed address for one replica; on a bridge, only its node reaches it"
    ),
    honoured("link_local_ips", "additional link-local addresses"),
    honoured("mac_address", "the MAC address; before Docker Engine 25, only on the first network"),
    honoured("priority", "the container joins the network with the highest value first"),
)

ULIMIT: Final[Table] = table(
    honoured("hard", "the hard limit; -1: no limit"),
    honoured("soft", "the soft limit"),
)
DEVICE_PATH: Final[Table] = table(
    honoured("permissions", "a combination of `r`, `w` and `m`; default: all"),
    honoured("source", "the path on the node"),
    honoured("target", "the path in the container; default: the same path"),
)
HOOK: Final[Table] = table(
    honoured("command", "the command"),
    honoured("environment", "additional variables"),
    honoured("privileged", "runs with all rights; needs permission"),
    honoured("user", "the user; default: the user of the container"),
    honoured("working_dir", "the working directory"),
)
OF_CONTAINER: Final = (
    "annotations", "blkio_config", "cap_add", "cap_drop", "cgroup", "cgroup_parent", "command",
    "configs", "cpu_count", "cpu_percent", "cpu_period", "cpu_quota", "cpu_rt_period",
    "cpu_rt_runtime", "cpu_shares", "cpus", "cpuset", "credential_spec", "device_cgroup_rules",
    "devices", "dns", "dns_opt", "dns_search", "domainname", "entrypoint", "env_file",
    "environment", "extra_hosts", "gpus", "group_add", "hostname", "image", "init", "ipc",
    "isolation", "label_file", "labels", "logging", "mac_address", "mem_limit", "mem_reservation",
    "mem_swappiness", "memswap_limit", "models", "network_mode", "networks", "oom_kill_disable",
    "oom_score_adj", "pid", "pids_limit", "platform", "privileged", "pull_policy",
    "pull_refresh_after", "read_only", "runtime", "secrets", "security_opt", "shm_size",
    "stop_grace_period", "stop_signal", "storage_opt", "sysctls", "tmpfs", "ulimits",
    "use_api_socket", "user", "userns_mode", "uts", "volumes", "volumes_from", "working_dir",
)  # fmt: skip
"""The keys of a service that describe its container, not its deployment."""
PRE_START: Final[Table] = {
    **{name: SERVICE[name] for name in OF_CONTAINER},
    **table(
        partly("per_replica", "only `false`, the default: a step runs once, not for each replica")
    ),
}
"""The keys of a step; it inherits others from its service."""
LOGGING: Final[Table] = table(
    honoured("driver", "the engine's log driver; default `json-file`"),
    honoured("options", "options of the driver"),
)
BLKIO: Final[Table] = table(
    honoured("device_read_bps", "bytes per second"),
    honoured("device_read_iops", "operations per second"),
    honoured("device_write_bps", "bytes per second"),
    honoured("device_write_iops", "operations per second"),
    honoured("weight", "10 to 1000"),
    honoured("weight_device", "weights of single devices"),
)
DEVICE_RATE: Final[Table] = table(
    honoured("path", "the device on the node"),
    honoured("rate", "the limit"),
)
DEVICE_WEIGHT: Final[Table] = table(
    honoured("path", "the device on the node"),
    honoured("weight", "10 to 1000"),
)

ENV_FILE: Final[Table] = table(
    honoured("format", "`raw`: uses values unchanged, without quotes and variables"),
    honoured("path", "the path, relative to the manifest"),
    honoured("required", "`false`: the file may be missing"),
)
