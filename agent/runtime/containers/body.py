"""Builds the Docker Engine's request for a new container from an assignment: names, labels,
body."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from msgspec import json

from agent.runtime.containers.attachments import Attachment, main_address
from agent.runtime.containers.engine import SEVERAL_NETWORKS, at_least
from agent.runtime.containers.host_config import host_config, port_key
from agent.runtime.containers.host_names import host_name
from agent.runtime.containers.mounts import OwnVolumes
from agent.runtime.placeholders import with_placeholders
from agent.runtime.task_ports import LABEL_HOST_PORTS, host_ports_label
from orb.ids import AppKey, ReplicaKey, TaskId
from orb.images import with_tag
from orb.logs import Logger
from orb.spec import ContainerSpec
from orb.work import Assignment

log = Logger("docker")

LABEL_OWNER: Final = "orb.owner"
"""`cluster/node`: the agent changes only objects with its own value."""
LABEL_TASK: Final = "orb.task"
LABEL_REPLICA: Final = "orb.replica"
LABEL_VOLUME: Final = "orb.volume"
LABEL_ONE_APP: Final = "orb.one-app"
"""On a volume that only one app has ever used. Agents before 0.2 do not set it; they let two apps
share a volume if the combined names were equal."""
LABEL_CLUSTER: Final = "orb.cluster"
LABEL_DNS: Final = "orb.dns"
"""The container's own `dns` servers, which the node asks for names that are not services."""
LABEL_SERVICES: Final = "orb.service-network"
"""The network of services in which the container asks the node's DNS. It cannot be changed."""
LABEL_PRE_STOP: Final = "orb.pre-stop"
"""The commands before the stop: an agent that stops the container may know only its labels."""

LABEL_ONLY_HERE: Final = "orb.only-here"
"""The folders of a container with data in volumes of plugins that other nodes do not reach."""
LABEL_DIFFERING: Final = "orb.differing-networks"
"""How networks of the container differ from the manifest."""
LABEL_RELEASE: Final = "orb.release"
DNS_LABEL_MAX: Final = 63
"""The characters between two dots of a name; a longer part loses its middle."""
FILE_NAME_MAX: Final = 255
"""The name of a volume is also that of a folder, and file systems limit its length."""
ENDS_KEPT: Final = 120
"""The characters kept from each end of a name that is too long: the end identifies anonymous
volumes."""
OWN_LABELS: Final = frozenset(
    {
        LABEL_OWNER,
        LABEL_TASK,
        LABEL_REPLICA,
        LABEL_VOLUME,
        LABEL_ONE_APP,
        LABEL_CLUSTER,
        LABEL_DNS,
        LABEL_SERVICES,
        LABEL_PRE_STOP,
        LABEL_ONLY_HERE,
        LABEL_DIFFERING,
        LABEL_RELEASE,
        LABEL_HOST_PORTS,
    }
)
"""The agent trusts these labels, so manifests must not set them."""
_SILENCED: Final = (LABEL_DNS, LABEL_SERVICES, LABEL_ONLY_HERE)
"""Labels that not every task has: the agent sets them empty, or the image's values would apply."""


@dataclass(frozen=True, slots=True)
class Owner:
    """The owner of containers: a node of a cluster (a short fingerprint of its CA)."""

    cluster: str
    node: str

    @property
    def label(self) -> str:
        """The value of LABEL_OWNER."""
        return f"{self.cluster}/{self.node}"

    def container(self, replica: ReplicaKey, task: TaskId) -> str:
        """A readable name for `docker ps`, unique for each task. The engine answers reverse lookups
        with it, and lets them time out if a part between dots is too long."""
        if len(name := self.former_container(replica, task)) <= DNS_LABEL_MAX:
            return name
        start = name.rpartition("-")[0]
        if len(start) > DNS_LABEL_MAX:
            half = DNS_LABEL_MAX // 2
            start = start[: DNS_LABEL_MAX - half] + start[-half:]
        return f"{start}.task-{task:x}"

    def former_container(self, replica: ReplicaKey, task: TaskId) -> str:
        """The name that agents of 0.1 give the container, however long it is."""
        env, app, service, number = replica
        return f"orb-{self.cluster[:6]}-{env}-{app}-{service}-{number}-{task:x}"

    def network(self, environment: str, app: str) -> str:
        """The app's default network on this engine; names of its other networks extend this one."""
        # `a-b` in `prod` and `b` in `prod-a` must not share a network.
        dash = ".." if "-" in environment else "-"
        return f"orb-{self.cluster[:6]}-{environment}{dash}{app}"

    def older_network(self, environment: str, app: str) -> str:
        """The name that agents before 0.2 used: another app's network may have the same one."""
        return f"orb-{self.cluster[:6]}-{environment}-{app}"

    def volume(self, environment: str, app: str, volume: str) -> str:
        """The name of a named volume on this node. Volumes of two apps may get the same one."""
        name = f"orb-{self.cluster[:6]}-{self.node}-{environment}-{app}-{volume}"
        if len(name) <= FILE_NAME_MAX:
            return name
        digest = hashlib.sha256(name.encode()).hexdigest()[:8]
        return f"{name[:ENDS_KEPT]}-{digest}-{name[-ENDS_KEPT:]}"

    def volume_apart(self, environment: str, app: str, volume: str) -> str:
        """A name that no volume of another app has; it ends like the usual one."""
        full = f"{self.node}.{environment}.{app}.{volume}"
        digest = hashlib.sha256(full.encode()).hexdigest()[:16]
        return f"orb-{self.cluster[:6]}-{digest}-{f'{environment}-{app}-{volume}'[-ENDS_KEPT:]}"


def container_body(
    api_version: str,
    owner: Owner,
    assignment: Assignment,
    address: str,
    attachments: tuple[Attachment, ...],
    volumes: OwnVolumes | None = None,
) -> Mapping[str, object]:
    """The body of `POST /containers/create` for a task on these networks. Raises RuntimeFailure."""
    spec = assignment.spec
    container = spec.container
    volumes = volumes or own_volumes(owner, assignment.replica.owner.owner)
    body: dict[str, object] = {
        "Image": with_tag(container.image),
        "Env": [f"{name}={value}" for name, value in container.environment.items()],
        "Tty": container.tty,
        "OpenStdin": container.stdin_open,
        "StopTimeout": -(-container.stop_grace_period_ms // 1_000),
        "Labels": {
            **dict.fromkeys(_SILENCED, ""),
            **container.labels,
            **_labels(owner, assignment),
            LABEL_DIFFERING: "; ".join(each.difference for each in attachments if each.difference),
        },
        "ExposedPorts": {port_key(port): {} for port in spec.ports},
        # The agent runs the health checks itself; the image's test must not run a second time.
        "Healthcheck": {"Test": ["NONE"]},
        "HostConfig": host_config(api_version, volumes, assignment, address, attachments),
        **_set_values(container, host_name(assignment, [each.name for each in attachments])),
    }
    given = attachments if at_least(api_version, SEVERAL_NETWORKS) else attachments[:1]
    if given:
        body["NetworkingConfig"] = {
            "EndpointsConfig": {
                each.reference(api_version): each.settings(api_version) for each in given
            }
        }
    card = main_address(container.networking, attachments)
    if card and not at_least(api_version, SEVERAL_NETWORKS):
        body["MacAddress"] = card
    return body


def as_made(owner: Owner, assignment: Assignment) -> Assignment:
    """The task as its container is created: with placeholders filled in, without the agent's
    labels."""
    return with_placeholders(without_own_labels(assignment), owner.node)


def without_own_labels(assignment: Assignment) -> Assignment:
    """The task without labels that only the agent may set."""
    container = assignment.spec.container
    labels = {key: value for key, value in container.labels.items() if key not in OWN_LABELS}
    if len(labels) < len(container.labels):
        log.warning("labels of Orb in a manifest have no effect", replica=assignment.replica.name)
    spec = replace(assignment.spec, container=replace(container, labels=labels))
    return replace(assignment, spec=spec)


def _set_values(container: ContainerSpec, hostname: str) -> dict[str, object]:
    """Keep only set values: otherwise those of the image apply."""
    said: dict[str, object] = {
        "Cmd": None if container.command is None else list(container.command),
        "Entrypoint": None if container.entrypoint is None else list(container.entrypoint),
        "StopSignal": container.declared_stop_signal or None,
        "Hostname": hostname or None,
        "Domainname": container.networking.domainname or None,
        "User": container.user or None,
        "WorkingDir": container.working_dir or None,
    }
    return {key: value for key, value in said.items() if value is not None}


def _labels(owner: Owner, assignment: Assignment) -> dict[str, str]:
    replica = assignment.replica
    return {
        LABEL_OWNER: owner.label,
        LABEL_CLUSTER: owner.cluster,
        LABEL_TASK: str(assignment.task),
        LABEL_REPLICA: f"{replica.environment}/{replica.app}/{replica.name}",
        LABEL_RELEASE: str(assignment.release),
        LABEL_HOST_PORTS: host_ports_label(assignment.spec.ports),
        # Also without commands: an agent of 0.1 cannot stop a container with an empty value.
        LABEL_PRE_STOP: json.encode(assignment.spec.container.pre_stop).decode(),
    }


def aliases(assignment: Assignment) -> tuple[str, ...]:
    """The names that a task answers to on each of its networks, also the one that Docker Compose
    gives to its container."""
    replica, container = assignment.replica, assignment.spec.container
    of_compose = f"{replica.app}-{replica.service}-{replica.number}"
    names = [replica.service, replica_alias(assignment)]
    names += [name for name in (container.container_name, container.hostname) if name]
    return tuple(dict.fromkeys((*names, of_compose)))


def replica_alias(assignment: Assignment) -> str:
    """The DNS name of the replica within its app."""
    return f"{assignment.replica.number}.{assignment.replica.service}"


def own_volumes(owner: Owner, app: AppKey) -> OwnVolumes:
    """The usual names and labels of an app's volumes on this node."""
    return OwnVolumes(
        name=lambda volume: owner.volume(app.environment, app.app, volume),
        labels=lambda volume: volume_labels(owner, app.environment, app.app, volume),
    )


def volume_labels(owner: Owner, environment: str, app: str, volume: str) -> dict[str, str]:
    """The labels that mark a volume as Orb's and contain its full name."""
    return {
        LABEL_OWNER: owner.label,
        LABEL_CLUSTER: owner.cluster,
        LABEL_VOLUME: f"{environment}.{app}.{volume}",
        LABEL_ONE_APP: "true",
    }
