"""Simulated users: they create, change, scale and delete apps, and drain nodes."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Final

from controlplane.state.codec import encode_entry
from controlplane.state.commands import (
    Answer,
    Applied,
    ApplyApp,
    DeleteApp,
    Entry,
    RemoveNode,
    RestartServices,
    ScaleService,
    SetAvailability,
    SetLabels,
    Single,
    Steering,
    SteerRollout,
    UndoRelease,
)
from orb.combined_specs import limited
from orb.container import Networking
from orb.contents import FileKind
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.lifecycle import Availability, NodeStatus
from orb.resources import Resources
from orb.spec import (
    AppSpec,
    Condition,
    ContainerSpec,
    Dependency,
    Healthcheck,
    Mode,
    Mount,
    MountKind,
    Placement,
    Port,
    Priority,
    PublishMode,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import Ingress, RolloutSpec
from tests.simulation.control import Control
from tests.simulation.features import may_end

ENVIRONMENT: Final = "default"
DELAY_MAX_MS: Final = Millis(8_000)
"""The longest back-off of simulated services, which keeps the quiet period short."""
ZONES: Final = ("a", "b", "c")
MONITOR_MS: Final = Millis(3_000)
STEPS: Final = RolloutSpec(steps=(20, 50, 100), bake_ms=Millis(4_000))
BLUE_GREEN: Final = RolloutSpec(steps=(100,), bake_ms=Millis(6_000))

_MIB: Final = 1024 * 1024
RENAMES: Final = 0.3
"""The share of actions that rename a service, if renaming is enabled."""


@dataclass(slots=True)
class People:
    """All users; their actions come from one *rng*."""

    control: Control
    rng: Random
    nodes: list[NodeName]
    wishes: dict[str, AppSpec] = field(default_factory=dict)
    """The desired state of each app, as far as the users know."""
    is_kind: bool = False
    """Whether they break nothing on purpose."""
    ties: Random | None = None
    """Selects services that must share a node with others; None: none."""
    names: Random | None = None
    """Selects the times at which services are renamed; None: never."""
    _version: int = 0

    def ask(self, command: Single) -> Answer:
        """Send a request and ignore its result."""
        return self.control.commit(command, "ann")

    def begin(self, replicas: int) -> None:
        """Declare two apps, with about this many replicas in all."""
        for name in ("shop", "blog"):
            self.apply(self._new_app(name, max(1, replicas // 8)))

    def apply(self, spec: AppSpec) -> None:
        """Declare the app."""
        self.wishes[spec.name] = spec
        self.ask(ApplyApp(environment=ENVIRONMENT, spec=spec))

    def act(self) -> None:
        """Perform one random user action."""
        deeds = (
            self._update,
            self._update,
            self._break,
            self._scale,
            self._scale,
            self._reshape,
            self._delete,
            self._allow,
            self._allow,
            self._label,
            self._remove,
            self._undo,
            self._steer,
        )
        if self.names is not None and self.names.random() < RENAMES:
            self._rename(self.names)
        else:
            self.rng.choice(deeds)()

    def rest(self) -> None:
        """Remove obstacles: make every image work, and activate every node."""
        for name in self.nodes:
            self.ask(SetAvailability(node=name, availability=Availability.ACTIVE))
        for spec in list(self.wishes.values()):
            self._version += 1
            services = tuple(self._healed(one) for one in spec.services)
            self.apply(replace(spec, services=services))

    # --- apps ----------------------------------------------------------------------------------
    def _update(self) -> None:
        self._version += 1
        self._with_image(f"app:v{self._version}")

    def _break(self) -> None:
        self._version += 1
        kinds = ["missing", "crash", "unready", "late"]
        kind = "app" if self.is_kind else self.rng.choice(kinds)
        self._with_image(f"{kind}:v{self._version}")

    def _with_image(self, image: str) -> None:
        spec = self._any_app()
        if spec is None:
            return
        chosen = self.rng.choice(spec.services)
        self.apply(_with(spec, _running(chosen, image)))

    def _rename(self, rng: Random) -> None:
        """Rename the service of a host, and sometimes change its version too."""
        spec = rng.choice([None, *self.wishes.values()])
        old = next((one for one in spec.services if one.ingress), None) if spec else None
        if spec is None or old is None:
            return
        new = replace(old, name="site" if old.name == "web" else "web")
        if rng.random() < 0.5:
            self._version += 1
            new = _running(new, f"app:v{self._version}")
        services = [new if one is old else one for one in spec.services]
        self.apply(replace(spec, services=tuple(sorted(services, key=lambda one: one.name))))

    def _scale(self) -> None:
        spec = self._any_app()
        if spec is None:
            return
        chosen = self.rng.choice(spec.services)
        count = max(0, chosen.replicas + self.rng.randint(-2, 3))
        if not chosen.is_global:
            self.wishes[spec.name] = _with(spec, replace(chosen, replicas=count))
            key = ServiceKey(ENVIRONMENT, spec.name, chosen.name)
            self.ask(ScaleService(service=key, replicas=count))

    def _reshape(self) -> None:
        spec = self._any_app()
        if spec is not None:
            self.apply(self._new_app(spec.name, 2))

    def _undo(self) -> None:
        """Undo to an earlier release: its manifest must return byte for byte, except that secrets
        keep their current content, and for the completed work that the answer names."""
        spec = self._any_app()
        if spec is None:
            return
        key = AppKey(ENVIRONMENT, spec.name)
        kept = dict(self.control.state.releases.get(key, {}))
        answer = self.ask(UndoRelease(app=key, to=self.rng.choice([None, *kept])))
        if isinstance(answer, Applied) and answer.changed:
            made = self.control.state.releases[key][answer.number]
            there = kept[made.restores].spec if made.restores in kept else made.spec
            if _encoded(made.spec) != _encoded(_without_work(there, answer.details)):
                raise AssertionError(f"release {made.number} is not what {made.restores} was")
            self.wishes[spec.name] = as_declared(made.spec)

    def _steer(self) -> None:
        spec = self._any_app()
        if spec is not None:
            key = AppKey(ENVIRONMENT, spec.name)
            wish = self.rng.choice(list(Steering))
            self.ask(
                SteerRollout(app=key, wish=wish)
                if self.rng.random() < 0.7
                else RestartServices(app=key)
            )

    def _delete(self) -> None:
        spec = self._any_app()
        if spec is not None:
            self.ask(DeleteApp(app=AppKey(ENVIRONMENT, spec.name)))
            if self.rng.random() < 0.5:
                self.apply(spec)
            else:
                del self.wishes[spec.name]

    def _any_app(self) -> AppSpec | None:
        if self.wishes and self.rng.random() < 0.9:
            return self.rng.choice(list(self.wishes.values()))
        self.apply(self._new_app(self.rng.choice(["shop", "blog", "mail"]), 2))
        return None

    def _healed(self, spec: ServiceSpec) -> ServiceSpec:
        kind = spec.task.container.image.partition(":")[0]
        if kind in {"app", "job"}:
            return spec
        return _running(spec, f"{'job' if spec.is_job else 'app'}:v{self._version}")

    def _new_app(self, name: str, replicas: int) -> AppSpec:
        makers = (self._web, self._db, self._everywhere, self._picky, self._job)
        chosen = [self._web, *self.rng.sample(makers, self.rng.randint(0, 3))]
        services = {one.name: one for one in (make(replicas) for make in chosen)}
        host = Ingress(host=f"{name}.example")
        services["web"] = replace(services["web"], ingress=(host,))
        if self.ties is not None:
            services.update((one.name, one) for one in self._tied(services, self.ties))
        return AppSpec(name=name, services=tuple(services[key] for key in sorted(services)))

    def _web(self, replicas: int) -> ServiceSpec:
        order = self.rng.choice([UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
        parallelism = self.rng.choice([0, 1, 1, 2])
        depends = Dependency(service="db", condition=Condition.HEALTHY, required=False)
        return ServiceSpec(
            name="web",
            task=self._task(
                healthcheck=Healthcheck(test=("CMD", "true")) if self.rng.random() < 0.5 else None,
                placement=Placement(spread=("node.labels.zone",)),
                ports=(Port(target=80),),
            ),
            replicas=self.rng.randint(1, 2 * replicas),
            restart=_policy(),
            update=UpdateConfig(parallelism=parallelism, order=order, monitor_ms=MONITOR_MS),
            rollout=self.rng.choice([None, None, RolloutSpec(), STEPS, BLUE_GREEN]),
            depends_on=(depends,) if self.rng.random() < 0.3 else (),
            priority=self.rng.choice([Priority.NORMAL, Priority.NORMAL, Priority.HIGH]),
        )

    def _db(self, replicas: int) -> ServiceSpec:
        volume = Mount(kind=MountKind.VOLUME, target="/data", source="data")
        return ServiceSpec(
            name="db",
            task=self._task(mounts=(volume,), ports=(Port(target=5432),)),
            replicas=self.rng.randint(1, max(1, replicas // 2)),
            restart=_policy(),
            update=UpdateConfig(order=UpdateOrder.STOP_FIRST),
        )

    def _tied(self, services: Mapping[str, ServiceSpec], rng: Random) -> Iterator[ServiceSpec]:
        """Services that join containers of others, or share their data."""
        web, order = services["web"], rng.choice(list(UpdateOrder))
        if rng.random() < 0.7:
            replicas = rng.choice([web.replicas, web.replicas, 1, rng.randint(1, 4)])
            yield _joining("side", "web", replicas, order)
            if rng.random() < 0.3:
                yield _joining("shell", "side", rng.choice([1, replicas]), order)
        if "db" in services and rng.random() < 0.7:
            yield replace(services["db"], name="backup", replicas=rng.randint(1, 3))
        if "db" in services and rng.random() < 0.3:
            yield _joining("proxy", "db", services["db"].replicas, order)

    def _everywhere(self, _: int) -> ServiceSpec:
        port = Port(target=80, published=9100, mode=PublishMode.HOST)
        task = self._task(ports=(port,))
        some = 1 + len(self.nodes) // 10  # nobody changes thousands of nodes one by one
        update = UpdateConfig(parallelism=some, order=UpdateOrder.STOP_FIRST, monitor_ms=MONITOR_MS)
        return ServiceSpec(
            name="probe", task=task, mode=Mode.GLOBAL, restart=_policy(), update=update
        )

    def _picky(self, replicas: int) -> ServiceSpec:
        zone = self.rng.choice(ZONES)
        placement = Placement(constraints=(f"node.labels.zone == {zone}",))
        return ServiceSpec(
            name="picky",
            task=self._task(placement=placement),
            replicas=self.rng.randint(1, replicas),
            restart=_policy(),
            update=UpdateConfig(monitor_ms=MONITOR_MS),
            priority=self.rng.choice([Priority.LOW, Priority.NORMAL]),
        )

    def _job(self, replicas: int) -> ServiceSpec:
        return ServiceSpec(
            name="job",
            task=self._task(image="job:v1"),
            mode=Mode.REPLICATED_JOB,
            replicas=self.rng.randint(1, replicas),
            restart=_policy(),
        )

    def _task(
        self,
        *,
        image: str = "",
        mounts: tuple[Mount, ...] = (),
        ports: tuple[Port, ...] = (),
        healthcheck: Healthcheck | None = None,
        placement: Placement | None = None,
    ) -> TaskSpec:
        self._version += 1
        name = image or f"app:v{self._version}"
        return TaskSpec(
            container=ContainerSpec(image=name, mounts=mounts),
            reservations=Resources(
                self.rng.choice([50, 100, 200]), self.rng.choice([32, 64, 256]) * _MIB
            ),
            ports=ports,
            healthcheck=healthcheck,
            placement=placement or Placement(),
        )

    # --- nodes ---------------------------------------------------------------------------------
    def _allow(self) -> None:
        availability = self.rng.choice(list(Availability))
        self.ask(SetAvailability(node=self.rng.choice(self.nodes), availability=availability))

    def _label(self) -> None:
        labels = {"zone": self.rng.choice(ZONES)}
        self.ask(SetLabels(node=self.rng.choice(self.nodes), labels=labels))

    def _remove(self) -> None:
        for node in self.control.state.nodes.values():
            if node.status is NodeStatus.DOWN:
                self.ask(RemoveNode(node=node.name))
                return


def _joining(name: str, leader: str, replicas: int, order: UpdateOrder) -> ServiceSpec:
    networking = Networking(mode=f"service:{leader}")
    return ServiceSpec(
        name=name,
        task=TaskSpec(
            container=ContainerSpec(image="app:v1", networking=networking),
            reservations=Resources(100, 64 * _MIB),
        ),
        replicas=replicas,
        restart=_policy(),
        update=UpdateConfig(order=order),
        depends_on=(Dependency(service=leader),),
    )


def _without_work(spec: AppSpec, notes: Sequence[str]) -> AppSpec:
    """The app without the services that can end and that the *notes* name as left out."""
    named = {note.partition(" is left out: ")[0] for note in notes}
    staying = [one for one in spec.services if one.name not in named or not may_end(one)]
    if len(staying) == len(spec.services):
        return spec
    return replace(limited(spec, staying), volumes=spec.volumes)


def _encoded(spec: AppSpec) -> bytes:
    command = ApplyApp(environment=ENVIRONMENT, spec=as_declared(spec))
    return encode_entry(Entry(command=command, now=Millis(0)))


def as_declared(spec: AppSpec) -> AppSpec:
    """The app without what the servers add: the current content of its secrets."""
    services = []
    for one in spec.services:
        held = one.task.container.files
        files = tuple(replace(f, digest="") if f.kind is FileKind.SECRET else f for f in held)
        container = replace(one.task.container, files=files)
        services.append(replace(one, task=replace(one.task, container=container)))
    secrets = tuple(replace(one, digest="") for one in spec.secrets)
    return replace(spec, services=tuple(services), secrets=secrets)


def _policy() -> RestartPolicy:
    return RestartPolicy(delay_max_ms=DELAY_MAX_MS)


def _with(spec: AppSpec, changed: ServiceSpec) -> AppSpec:
    services = tuple(changed if one.name == changed.name else one for one in spec.services)
    return replace(spec, services=services)


def _running(spec: ServiceSpec, image: str) -> ServiceSpec:
    if spec.is_job:
        image = f"job:{image}"
    container = replace(spec.task.container, image=image)
    return replace(spec, task=replace(spec.task, container=container))
