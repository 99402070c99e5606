"""Tables of supported keys outside services, in `build` and in `deploy`."""

from typing import Final

from orb.manifest.keys import Table, harmless, honoured, ignored, partly, refused, table

_LATER: Final = "A later version will support it; remove the key to run without it."

TOP: Final[Table] = table(
    honoured("application", "the app's name in the short form; the same as `name`"),
    honoured("configs", "files that are sent with the app; at most 500K each and 2M together"),
    honoured("include", "other files, each with its own folder and variables"),
    ignored(
        "jobs",
        "no function runs",
        "Use a service with `deploy.mode: replicated-job`.",
    ),
    refused("models", "services would not have their models", _LATER),
    honoured("name", "the app's name"),
    honoured("networks", "services find each other by name on a common network, across all nodes"),
    honoured("secrets", "like `configs`, but never displayed"),
    honoured("services", "the services of the app"),
    harmless("version", "Compose no longer uses it"),
    honoured("volumes", "named volumes of the app"),
    partly("x-orb", "settings of Orb"),
)

INCLUDE: Final[Table] = table(
    honoured("env_file", "files with its variables, instead of `.env` in its folder"),
    honoured("path", "a file, or several that are merged"),
    honoured("project_directory", "the folder for its relative paths"),
)

SHORT_FORM: Final[Table] = table(
    honoured("application", "the name of the app and of its one service"),
    honoured("port", "a port that is published on every node: `8080` or `80:8080`"),
    honoured("replicas", "the number of replicas"),
)
"""The short form's own keys; it also accepts every key of a service."""

DEPLOY: Final[Table] = table(
    partly("endpoint_mode", "only `vip`, the default"),
    honoured("labels", "labels of the service, not of its containers"),
    honoured("mode", "`replicated`, `global`, `replicated-job` or `global-job`"),
    honoured("placement", "the nodes on which replicas may run"),
    honoured("replicas", "the number of replicas"),
    honoured("resources", "the reservations and limits of a replica"),
    honoured("restart_policy", "when a replica that ended is replaced; overrides `restart`"),
    ignored("rollback_config", "`update_config` also applies to rollbacks"),
    honoured("update_config", "how a release replaces replicas"),
)
RESOURCES: Final[Table] = table(
    honoured("limits", "the maximum use of a replica"),
    honoured(
        "reservations", "resources that the node keeps free for a replica; default 0.01 CPU and 64M"
    ),
)
LIMITS: Final[Table] = table(
    honoured("cpus", "cores"),
    honoured("memory", "bytes"),
    honoured("pids", "the maximum number of processes; -1: no limit"),
)
RESERVATIONS: Final[Table] = table(
    honoured("cpus", "cores"),
    honoured("devices", "devices by kind and count"),
    honoured("generic_resources", "devices by kind and count, as in Swarm"),
    honoured("memory", "bytes"),
)
DEVICE: Final[Table] = table(
    honoured("capabilities", "the first one is the kind of device: `gpu`"),
    honoured(
        "count",
        "the number of devices, or `all`. Orb only counts them: as in Compose, each task on a node "
        "gets the first ones, unless it has `device_ids`",
    ),
    honoured(
        "device_ids",
        "the devices by ID; as many are reserved, but two tasks with the same ID may share a node",
    ),
    honoured("driver", "the engine's driver for the devices"),
    honoured("options", "options of the driver"),
)
GENERIC_RESOURCE: Final[Table] = table(
    honoured("discrete_resource_spec", "a kind and a count"),
)
DISCRETE_RESOURCE: Final[Table] = table(
    honoured("kind", "the kind of device"),
    honoured("value", "the number of devices"),
)
PLACEMENT: Final[Table] = table(
    honoured("constraints", "conditions on nodes, with `==`, `!=`, `in` or `=~`"),
    honoured("max_replicas_per_node", "0: no limit"),
    honoured("preferences", "what replicas are spread over; default: zones, then nodes"),
)
PREFERENCE: Final[Table] = table(
    honoured("spread", "an attribute of nodes, such as `node.labels.rack`"),
)
RESTART_POLICY: Final[Table] = table(
    honoured("condition", "`none`, `on-failure` or `any`"),
    honoured(
        "delay",
        "the wait before a replacement; doubles up to one minute, except after 10 s of work "
        "and exit code 0; default 1s",
    ),
    honoured(
        "max_attempts",
        "the maximum number of attempts within `window`. Attempts without the image count, but "
        "only a job gives up after one: a migration that is no job starts when its image arrives, "
        "also in a paused release",
    ),
    honoured(
        "window",
        "the time in which attempts count; default: no limit. They return when a task ends that "
        "was ready for ten minutes, except for jobs and services that others wait for to complete",
    ),
)
UPDATE_CONFIG: Final[Table] = table(
    honoured("delay", "the wait between two steps"),
    honoured("failure_action", "`rollback` (default), `pause` or `continue`"),
    honoured("max_failure_ratio", "the share of replicas that may fail, from 0 to 1; default 0"),
    honoured(
        "monitor",
        "how long new replicas must stay ready; default 30s. A drain waits as long, but at most a "
        "minute, before it moves the last old ones",
    ),
    honoured(
        "order",
        "default `start-first`; with volumes, binds, host ports, fixed addresses or the host's "
        "network `stop-first`, also if others wait for the service to complete. A service with a "
        "named volume and a known database with a bound folder always stop first",
    ),
    honoured("parallelism", "the number of replicas that change at once; 0: all; default 1"),
)

VOLUME: Final[Table] = table(
    honoured("driver", "the engine's driver; default `local`"),
    honoured(
        "driver_opts",
        "options of the driver, such as NFS or a size; paths and disks need permission. A change "
        "leads to another local volume, without the former data; one with a `name` keeps them if "
        "you remove them all, or if Orb has not created it. Change its `name` too: `external` and "
        "`docker volume` still find the former data under that",
    ),
    honoured("external", "it exists on the node; Orb neither creates nor removes it"),
    honoured("labels", "labels of a new volume"),
    honoured("name", "the name in the engine; default: derived from the app"),
    partly("x-orb", "settings of Orb"),
)
EXTERNAL: Final[Table] = table(
    honoured("name", "the name outside of the app"),
)

NETWORK: Final[Table] = table(
    honoured("attachable", "other containers may join it"),
    honoured("driver", "the engine's driver; default `bridge`"),
    honoured("driver_opts", "options of the driver"),
    partly("enable_ipv4", "only `true`, the default"),
    honoured("enable_ipv6", "containers also get IPv6 addresses"),
    honoured("external", "it exists on the node; Orb neither creates nor removes it"),
    honoured(
        "internal",
        "containers cannot reach anything outside of the cluster, nor look up its names; with a "
        "`name`, they reach other nodes only by direct connections. It does not apply to IPv6",
    ),
    honoured("ipam", "the address ranges and their driver"),
    honoured("labels", "labels of the network"),
    honoured(
        "name",
        "a name by which apps share it; in the engine it may be longer. Change it with any other "
        "setting: an engine cannot change a network",
    ),
)
IPAM: Final[Table] = table(
    honoured("config", "the address ranges"),
    honoured("driver", "the engine's IPAM driver"),
    honoured("options", "options of the driver"),
)
IPAM_POOL: Final[Table] = table(
    honoured("aux_addresses", "reserved addresses, which containers do not get"),
    honoured("gateway", "the gateway"),
    honoured("ip_range", "the part of the subnet for containers"),
    honoured("subnet", "the subnet"),
)

_NO_TEMPLATES: Final = "templates would not be filled in"
_MOUNTED: Final = (
    "Compose copies this file, while Orb mounts it read-only: `chown` and `sed -i` fail, and "
    "other users of a volume do not get it"
)
CONFIG: Final[Table] = table(
    honoured("content", f"the text; variables are inserted. {_MOUNTED}"),
    honoured("environment", f"the variable with the content; read by `apply`. {_MOUNTED}"),
    refused("external", "only secrets are stored in a cluster", "Use `file` or `content`."),
    honoured("file", "a file, relative to the manifest; read by `apply`"),
    ignored("labels", "configs have no labels"),
    partly("name", "no effect: a config belongs to its app"),
    refused("template_driver", _NO_TEMPLATES, _LATER),
)
SECRET: Final[Table] = table(
    refused("driver", "the secret would come from elsewhere, which Orb cannot read", _LATER),
    refused("driver_opts", "the secret would come from elsewhere, which Orb cannot read", _LATER),
    honoured("environment", f"the variable with the content; read by `apply`. {_MOUNTED}"),
    honoured("external", "the secret is stored in the environment by `orbctl secret set`"),
    honoured("file", "a file, relative to the manifest; read by `apply`"),
    ignored("labels", "secrets have no labels"),
    partly("name", "the name of an external secret in the environment"),
    refused("template_driver", _NO_TEMPLATES, _LATER),
)

X_ORB: Final[Table] = table(
    honoured(
        "autoscale", "sets the number of replicas by CPU, memory, requests, latency or backlog"
    ),
    ignored("budget", "`update_config` applies to drains and releases"),
    ignored("hold", "releases change the service immediately"),
    honoured("ingress", "host names and paths of the service, on ports 80 and 443 of every node"),
    ignored("owner", "no notification is sent"),
    honoured(
        "priority", "`low`, `normal`, `high` or `system`: a higher one may displace lower ones"
    ),
    ignored("ready", "only the health check decides"),
    honoured(
        "rollout", "gives a new version a growing share of requests, and checks errors and latency"
    ),
    refused("schedule", "it would run once, at `apply`, and never again", _LATER),
    ignored("slo", "Orb neither measures it nor sends alerts"),
    ignored("stateful", "the replica waits for its node; there is no failover"),
)
X_ORB_VOLUME: Final[Table] = table(
    ignored("backup", "Orb makes no backups"),
    ignored("class", "the node stores the volume in its usual place"),
    ignored("keep", "Orb makes no backups"),
    ignored("on_node_loss", "the replica waits for the node of its data"),
    ignored("size", "only the disk limits the size"),
)
X_ORB_TOP: Final[Table] = table(
    ignored("notify", "no notification is sent"),
    ignored("policy", "the permissions of the environment apply"),
    ignored("retention", "the limits of the cluster apply"),
    honoured("unselected", "services that the file omits and that stay in the cluster"),
    honoured("awaited", "services that an `unselected` one waits for to complete"),
    honoured("links", "the `links` of each `unselected` service: the names that they give stay"),
    honoured("origins", "the project of an app that was named after its folder"),
    honoured("not_sent", "bound paths that were relative: they may not replace sent files"),
    honoured("overridden", "variables that may not come from the `.env` of the given folders"),
)

NOT_ACTIVE_YET: Final = "not active yet"
"""The warning about a key of `x-orb` that only a later version supports."""

BUILD: Final[Table] = table(
    honoured("additional_contexts", "additional folders, images or services; needs BuildKit"),
    honoured("args", "build arguments; one without a value comes from the environment of `orbctl`"),
    honoured("cache_from", "images whose layers may be reused"),
    honoured("cache_to", "where to store the cache; needs BuildKit"),
    honoured("context", "the folder, or an address that the builder fetches"),
    honoured("dockerfile", "the Dockerfile; default `Dockerfile`"),
    honoured(
        "dockerfile_inline",
        "the Dockerfile itself. Without BuildKit, name `.dockerignore` in that file if there is "
        "one: otherwise `COPY .` gives another image each time",
    ),
    honoured("entitlements", "rights of the build; needs BuildKit"),
    honoured("extra_hosts", "additional host names for the build"),
    ignored("isolation", "it is for Windows"),
    honoured("labels", "labels of the image"),
    honoured("network", "the network of the build's steps"),
    honoured("no_cache", "builds without a cache"),
    ignored("no_cache_filter", "the cache of these stages is used", "Use `no_cache`."),
    partly("platforms", "only the first: nodes cannot copy images for several platforms"),
    ignored("privileged", "the builder runs no privileged steps", "Use `entitlements`."),
    honoured("provenance", "provenance attestation, off by default; needs BuildKit"),
    honoured("pull", "pulls the base images again, unless `additional_contexts` has a service"),
    honoured("sbom", "a list of the image's content (SBOM); needs BuildKit"),
    honoured(
        "secrets",
        "files or variables that steps may read; needs BuildKit. As in Compose, a new value "
        "repeats no step without `no_cache`",
    ),
    honoured("shm_size", "shared memory of the build's steps"),
    honoured("ssh", "keys that steps may use; needs BuildKit"),
    honoured("tags", "additional names of the image; `--push` pushes them too"),
    honoured("target", "the stage that is built"),
    honoured("ulimits", "limits of the build's processes"),
)
BUILD_SECRET: Final[Table] = table(
    ignored("gid", "the builder gives it to root"),
    ignored("mode", "the builder makes it readable"),
    honoured("source", "the secret"),
    honoured("target", "the name in the Dockerfile; default: that of the secret"),
    ignored("uid", "the builder gives it to root"),
)
