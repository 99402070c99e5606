"""The requests and answers of orbctl as plain records: no gRPC, fast to import."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from orb.cluster import (
    CertificateView,
    EnvironmentView,
    EventView,
    FileView,
    NodeView,
    ReleaseView,
    ReplicaView,
    RolloutView,
    ServiceView,
    StatusView,
    TaskView,
)
from orb.errors import OrbError
from orb.spec import AppSpec
from orb.usage_views import NodeUseView, ReplicaUseView, ServiceUseView

View = (
    NodeView
    | ServiceView
    | ReplicaView
    | ReleaseView
    | RolloutView
    | EventView
    | FileView
    | EnvironmentView
    | CertificateView
)

KINDS: Final[Mapping[str, type]] = {
    "status": StatusView,
    "nodes": NodeView,
    "services": ServiceView,
    "replicas": ReplicaView,
    "releases": ReleaseView,
    "rollouts": RolloutView,
    "events": EventView,
    "configs": FileView,
    "secrets": FileView,
    "environments": EnvironmentView,
    "certificates": CertificateView,
}
"""The record type of each kind that `get` can list."""

UseView = NodeUseView | ServiceUseView | ReplicaUseView
USES: Final[Mapping[str, type[UseView]]] = {
    "nodes": NodeUseView,
    "services": ServiceUseView,
    "replicas": ReplicaUseView,
}
"""The record type of each kind that `top` can show."""


class Project(NamedTuple):
    """The project of an app, as sent to the servers."""

    origin: str = ""
    """Where the project comes from; empty if a person named the app."""
    takes_over: bool = False
    """Whether the app may replace that of another project."""


NAMED: Final = Project()


class StillGoing(OrbError):
    """The timeout has expired, but the cluster continues: exit code 3."""


class Paused(StillGoing):
    """A person has paused the release: exit code 3."""


class Failed(OrbError):
    """The requested change failed in the cluster: exit code 1."""


class PlanFailed(OrbError):
    """A plan could not be made: exit code 2, unlike that for changes."""


class Declined(OrbError):
    """The user declined, or there was no terminal to ask on: nothing was done."""


class Unsupported(OrbError):
    """The servers are too old for the request."""


class Unreachable(OrbError):
    """No server answered; nothing was done, unless the message says that an answer was lost."""


KEPT_MAX: Final = 5_000
"""More than the kept releases of any app, to request all of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """Selects objects. Empty fields match all."""

    kind: str
    environment: str = ""
    app: str = ""
    service: str = ""
    name: str = ""
    node: str = ""
    stale: bool = False
    after: int = 0
    """For events: only those after this sequence number."""
    limit: int = 0
    at: str = ""
    """Show earlier specs: at the number of a release, or at `@` and a time in milliseconds."""
    unreached: bool = False
    """For nodes: only those that are down and may still run containers of the app. Older servers
    return all nodes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AppliedRelease:
    """The result of an apply or scale. *changed* is False if there was nothing to change."""

    app: str
    release: int
    changed: bool
    changes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Description:
    """The full description of an object. *kind* is service, replica, node or app."""

    kind: str
    nodes: tuple[NodeView, ...] = ()
    services: tuple[ServiceView, ...] = ()
    replicas: tuple[ReplicaView, ...] = ()
    tasks: tuple[TaskView, ...] = ()
    releases: tuple[ReleaseView, ...] = ()
    events: tuple[EventView, ...] = ()
    spec: AppSpec | None = None
    explanation: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class LogQuery:
    """Selects log lines. *since* is in milliseconds since the epoch."""

    environment: str
    name: str
    tail: int | None = None
    since: int | None = None
    follow: bool = False
    task: str = ""
    """Only the output of this task, which may have ended."""
    previous: bool = False
    """Only the output of the last ended task of each replica."""
    of_app: bool = False
    """The name is that of an app, also if one of its services has it too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecQuery:
    """A command to run in a replica. *rows* and *columns* are the size of the user's terminal."""

    environment: str
    name: str
    command: tuple[str, ...]
    tty: bool = False
    stdin: bool = False
    rows: int = 0
    columns: int = 0
    user: str = ""
    working_dir: str = ""
    variables: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelChange:
    """Labels to add to a node, and keys to remove."""

    labels: Mapping[str, str] = field(default_factory=dict)
    remove: tuple[str, ...] = ()
    keep_databases: bool = False
    """Change nothing, and only warn, if a database would leave its bound folder."""


class ImageQuestion(NamedTuple):
    """An image name to resolve."""

    image: str
    platform: str
    """`os/arch`, or empty for any."""
    pull_policy: str


class ImageAnswer(NamedTuple):
    """The resolved image."""

    pin: str
    """The digest that identifies the image; empty if no node or registry has it."""
    platform: str
    """The platform of an image that only nodes have."""
    why: str
    """Which nodes and registries were asked, and their answers."""
    received: bool = False
    """Whether Orb has copied it to all nodes that have it; false if a person put it on one."""
