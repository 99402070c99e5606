"""What queries read: the replicated state and the data that only a running server has."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from controlplane.api.displaced import displaced_by_service
from controlplane.api.traffic import Proxies
from controlplane.api.waking import Waking
from controlplane.certificates.renewals import Renewals
from controlplane.clock_jumps import ClockJumps
from controlplane.dispatcher.answering_ports import Ports
from controlplane.dispatcher.cloned_machines import Twins
from controlplane.dispatcher.mesh import Mesh
from controlplane.dispatcher.registries import Refusal
from controlplane.metrics.advice import Advice
from controlplane.metrics.latest import Latest
from controlplane.raft.log import LogStatus
from controlplane.reconcilers.arrivals import Arrival, arrivals
from controlplane.reconcilers.drain import held_up
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.survey import look as survey_of
from controlplane.state.bound_paths import node_with_copies
from controlplane.state.tables import State
from controlplane.state.view import View
from orb.cluster import Amounts
from orb.ids import AppKey, Millis, NodeName, ReplicaKey, ServerName, ServiceKey, TaskId
from orb.logs import Logger
from orb.resources import Resources
from orb.spec import DEFAULT_ENVIRONMENT
from orb.work import Usage

log = Logger("api")


@dataclass(frozen=True, slots=True, kw_only=True)
class Look:
    """A snapshot of the cluster as one server sees it."""

    state: State
    agreement: LogStatus
    now: Millis
    pending: Mapping[TaskId, str] = field(default_factory=dict)
    """Why each task without a node waits; only the leader knows."""
    withheld: Mapping[NodeName, str] = field(default_factory=dict)
    """Why nodes do not get a task yet after a recovery; only the leader knows."""
    with_lost_containers: Collection[NodeName] = ()
    """Nodes that have returned, and may still run containers of lost tasks."""
    why_data_waits: str = ""
    """Why no task with data that several nodes reach may start after a recovery, if that is so."""
    usage: Mapping[NodeName, Usage] = field(default_factory=dict)
    clocks: Mapping[NodeName, int] = field(default_factory=dict)
    """How many milliseconds the clocks of nodes are ahead of this server's."""
    metrics: Latest = field(default_factory=Latest)
    """What agents measured recently."""
    advice: Advice = field(default_factory=Advice)
    heard: Mapping[NodeName, Millis] = field(default_factory=dict)
    ports: Mapping[TaskId, Ports] = field(default_factory=dict)
    """Which ports of the databases on silent nodes answer; only the leader knows."""
    watching_since: Millis = Millis(0)
    """Since when this leader has watched releases and moves itself."""
    jumps: ClockJumps = field(default_factory=ClockJumps)
    arrived_at: Millis = Millis(0)
    patience: int = 1
    """This and `arrived_at` are as in the leader's `View`."""
    follows_outage: bool = False
    """Whether this server leads, and has known no leader for some time before: tasks may have
    ended meanwhile. Not after an ordinary change of leader."""
    addresses: Mapping[ServerName, str] = field(default_factory=dict)
    """The addresses at which orbctl and agents reach each server."""
    proxies: Proxies = field(default_factory=Proxies)
    mesh: Mesh | None = None
    """The container network as nodes report it."""
    faults: tuple[str, ...] = ()
    """Reconcilers of the leader that fail because of a bug in Orb."""
    refusals: Sequence[tuple[NodeName, Refusal]] = ()
    """Registries that refuse images to nodes."""
    image_holders: Mapping[str, Collection[NodeName]] = field(default_factory=dict)
    """The nodes on which this leader has seen each image."""
    unknown_lags: Mapping[ServiceKey, str] = field(default_factory=dict)
    """Why autoscaling does not know how much work waits for a service."""
    of_others: Sequence[NodeName] = ()
    """Nodes that try to connect but belong to another cluster."""
    of_recovery: Sequence[NodeName] = ()
    """Nodes that try to connect but have obeyed a server that was recovered from this cluster."""
    ahead: Sequence[NodeName] = ()
    """Nodes that have obeyed changes that the servers have lost."""
    forgotten: Sequence[NodeName] = ()
    """Removed nodes whose agents still try to connect."""
    twins: Sequence[Twins] = ()
    """Machines that use the certificate of another machine."""
    ends: Mapping[str, Millis] = field(default_factory=dict)
    """When the certificates of nodes, people and this server expire, by names such as `node n1`."""
    renewals: Renewals = field(default_factory=Renewals)
    """When the ACME directory wants certificates renewed; only the leader knows."""
    age_ms: Millis | None = None
    """How long ago this server last heard from a leader; only in a stale look."""
    _surveys: dict[int, Survey] = field(default_factory=dict, init=False, compare=False, repr=False)
    _waking: dict[int, Waking] = field(default_factory=dict, init=False, compare=False, repr=False)
    _with_data: dict[int, dict[NodeName, list[ReplicaKey]]] = field(
        default_factory=dict, init=False, compare=False, repr=False
    )
    _arrivals: dict[int, dict[NodeName, list[Arrival]]] = field(
        default_factory=dict, init=False, compare=False, repr=False
    )
    _held_up: dict[int, dict[ServiceKey, Mapping[ReplicaKey, Place]]] = field(
        default_factory=dict, init=False, compare=False, repr=False
    )
    _displaced: dict[int, dict[ServiceKey, list[str]]] = field(
        default_factory=dict, init=False, compare=False, repr=False
    )

    @property
    def survey(self) -> Survey:
        """What reconcilers find in the state. All rows of an answer share it, as it may read all
        tasks. It is made again if the state changes while a long list is sent."""
        if self.state.index not in self._surveys:
            self._surveys.clear()
            view = View(state=self.state, watching_since=self.watching_since, jumps=self.jumps)
            self._surveys[self.state.index] = survey_of(view, self.now)
        return self._surveys[self.state.index]

    @property
    def waking(self) -> Waking:
        """Whether services that sleep could wake; shared like the survey."""
        if self.state.index not in self._waking:
            self._waking.clear()
            self._waking[self.state.index] = Waking(self.survey)
        return self._waking[self.state.index]

    def with_data_on(self, node: NodeName) -> list[ReplicaKey]:
        """The replicas with their home or their bound folders there, by name. All rows of an
        answer share one pass over the replicas."""
        if self.state.index not in self._with_data:
            self._with_data.clear()
            found = self._with_data[self.state.index] = {}
            for one in self.state.replicas.values():
                for name in filter(None, {one.home, one.bound, node_with_copies(self.state, one)}):
                    found.setdefault(name, []).append(one.key)
        return sorted(self._with_data[self.state.index].get(node, ()))

    def arrivals_from(self, node: NodeName) -> list[Arrival]:
        """The replicas that are down since they left a draining node, by name. All rows of an
        answer share one pass over the replicas."""
        if self.state.index not in self._arrivals:
            self._arrivals.clear()
            found = self._arrivals[self.state.index] = {}
            for one in arrivals(self.survey):
                found.setdefault(one.origin, []).append(one)
        return sorted(self._arrivals[self.state.index].get(node, ()))

    def displaced_by(self, key: ServiceKey) -> tuple[str, ...]:
        """The names of replicas that wait for a node since a service has taken their room. All rows
        of an answer share one pass over the waiting tasks."""
        if self.state.index not in self._displaced:
            self._displaced.clear()
            self._displaced[self.state.index] = displaced_by_service(self.state)
        return tuple(self._displaced[self.state.index].get(key, ()))

    def held_up_in(self, key: ServiceKey) -> Mapping[ReplicaKey, Place]:
        """The replicas of a service that do not move, each with one that takes too long to work.
        All rows of an answer share one pass over its replicas."""
        if self.state.index not in self._held_up:
            self._held_up.clear()
        found = self._held_up.setdefault(self.state.index, {})
        if key not in found:
            found[key] = held_up(self.survey, key)
        return found[key]


@dataclass(frozen=True, slots=True, kw_only=True)
class Filter:
    """Selects objects by name. An empty filter selects all."""

    environment: str = ""
    app: str = ""
    service: str = ""
    name: str = ""
    node: str = ""
    after: int = 0
    limit: int = 0
    unreached: bool = False

    def takes(self, environment: str, app: str, service: str = "") -> bool:
        """Whether the filter selects objects of that service."""
        return (
            (not self.environment or self.environment == environment)
            and (not self.app or self.app == app)
            and (self.service in {"", service} or self._names(app))
        )

    def _names(self, app: str) -> bool:
        """A single word without a number may name an app or a service."""
        return not self.app and not self.name and self.service == app

    def services(self, state: State) -> list[ServiceKey]:
        """The selected services, by name."""
        return sorted(key for key in state.services if self.takes(*key))

    def apps(self, state: State) -> list[AppKey]:
        """The selected apps, by name."""
        return sorted(key for key in state.apps if self.takes(*key, self.service))


def amounts(resources: Resources) -> Amounts:
    """Converts resources to the units that people read."""
    return Amounts(
        cpus=resources.milli_cpus / 1000,
        memory_bytes=resources.memory_bytes,
        devices=dict(resources.devices),
    )


def option_for(state: State, environment: str) -> str:
    """What a suggested command needs to act on that environment, such as ` -e staging`. Beside
    others the default one is named too: the reader's context may choose another."""
    is_clear = environment == DEFAULT_ENVIRONMENT and all(
        app.environment == environment for app in state.apps
    )
    return "" if is_clear else f" -e {environment}"


def reported(error: Exception, what: str) -> str:
    """Log the error with its traceback, and return the message to show instead of the record."""
    log.failure("a record cannot be shown", error, what=what)
    return f"it cannot be shown ({type(error).__name__}: {error}): please report it"
