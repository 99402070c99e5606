"""Simulated users who combine and change any features of services."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Final

from controlplane.api.fixed_homes import check_fixed_homes
from controlplane.api.renamed_volumes import with_known_keys
from controlplane.state.commands import (
    Applied,
    ApplyApp,
    DeleteApp,
    RemoveSecret,
    RestartServices,
    ScaleService,
    SetAvailability,
    SetSecret,
    Steering,
    SteerRollout,
    UndoRelease,
)
from controlplane.state.suitability import Suitability
from orb.errors import Conflict
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import Availability
from orb.resources import Resources
from orb.spec import AppSpec, ContainerSpec, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig
from tests.simulation.features import (
    ALONE,
    ENDING,
    OF_ALL_APPS,
    SECRET,
    TIED,
    Feature,
    kind_of,
    manifest,
    more_volumes,
    with_container,
    without_policy,
)
from tests.simulation.people import DELAY_MAX_MS, ENVIRONMENT, MONITOR_MS, People, as_declared

APPS: Final = ("shop", "blog")
NAMES: Final = ("a", "b", "c", "d", "e")
"""Services of an app. A later one may depend on an earlier one."""
FEATURES_MAX: Final = 4
"""The most features of a new service besides the usual ones: this soon covers each pair."""
REPLICAS_MAX: Final = 5
SHARING: Final = 0.5
"""The share of new services with a volume of all apps, where there are any."""
GIVING: Final = 0.25
"""The share of actions that change which services have several volumes, where there are any."""
RETURNING: Final = 0.15
"""The share of actions that undo the changes of some services only, where there are any."""
UNSAID: Final = 0.25
"""The share of new services without a restart policy."""

_MIB: Final = 1 << 20


@dataclass(slots=True)
class Combining(People):
    """Users who request anything that `orbctl apply` accepts. With *ties*, services also join
    containers and share volumes."""

    shares_with_apps: bool = False
    """Whether many services have volumes that all apps can use."""
    more: Random | None = None
    """Selects services with several volumes, and gives these to others; None: none."""
    parts: Random | None = None
    """Selects services that alone return to an earlier version; None: none."""
    unsaid: float = UNSAID
    lifts_limits: bool = False
    """Whether they finally drop a limit per node that a shared volume makes impossible."""

    refused: dict[str, None] = field(default_factory=dict)
    """Deleted apps that may not return, because another one uses their volume now."""

    def begin(self, replicas: int) -> None:
        """Declare two apps; each service has at most *replicas* replicas. One of the apps may be
        refused."""
        self._set_secret()
        while not self.wishes:
            for name in APPS:
                names = sorted(self.rng.sample(NAMES, self.rng.randint(1, 4)))
                self._put(name, [self._new(one, names, replicas) for one in names])

    def act(self) -> None:
        """Perform one random user action."""
        deeds: tuple[Callable[[], None], ...] = (
            self._update,
            self._update,
            self._break,
            self._change,
            self._change,
            self._change,
            self._scale,
            self._scale_to_zero_and_back,
            self._add,
            self._take_out,
            self._call_other,
            self._exchange_data,
            self._delete,
            self._undo,
            self._steer,
            self._restart,
            self._allow,
            self._allow,
            self._label,
            self._remove,
            self._set_secret,
            self._remove_secret,
        )
        if self.parts is not None and self.parts.random() < RETURNING:
            self._undo_services(self.parts)
        elif self.more is not None and self.more.random() < GIVING:
            self._give_volumes(self.more)
        else:
            self.rng.choice(deeds)()

    def rest(self) -> None:
        """Permit every node, make every image work, and approve whatever waits for a user."""
        for node in list(self.control.state.nodes):
            self.ask(SetAvailability(node=node, availability=Availability.ACTIVE))
        self._set_secret()
        for name, spec in list(self.wishes.items()):
            self._put(name, (self._healed(self._with_room(one, spec)) for one in spec.services))
            is_refused = not all(map(_works, self.wishes[name].services))
            if is_refused and AppKey(ENVIRONMENT, name) in self.control.state.apps:
                self._settle_for_release(name)

    # --- services ------------------------------------------------------------------------------
    def _new(self, name: str, names: Sequence[str], replicas: int) -> ServiceSpec:
        reservations = Resources(self.rng.choice([50, 100, 200]), self.rng.choice([32, 64]) * _MIB)
        container = ContainerSpec(image=self.image("app"))
        spec = ServiceSpec(
            name=name,
            replicas=self.rng.randint(1, replicas),
            task=TaskSpec(container=container, reservations=reservations),
            restart=RestartPolicy(delay_max_ms=DELAY_MAX_MS),
            update=UpdateConfig(monitor_ms=MONITOR_MS),
        )
        spec = without_policy(spec, self.rng) if self.rng.random() < self.unsaid else spec
        spec = self._with_features(spec, names, self.rng.randint(0, FEATURES_MAX))
        if self.shares_with_apps and self.rng.random() < SHARING:
            return self.rng.choice(OF_ALL_APPS)(spec, self.rng, ())
        return spec

    def _with_features(self, spec: ServiceSpec, names: Sequence[str], count: int) -> ServiceSpec:
        known: tuple[Feature, ...] = ALONE if self.ties is None else (*ALONE, *TIED)
        known = (*known, *OF_ALL_APPS) if self.shares_with_apps else known
        earlier = [name for name in names if name < spec.name]
        for feature in self.rng.sample(known, count):
            spec = feature(spec, self.rng, earlier)
        return spec

    def image(self, kind: str) -> str:
        """A new image with the behaviour of its kind."""
        self._version += 1
        return f"{kind}:v{self._version}"

    def _with_room(self, spec: ServiceSpec, app: AppSpec) -> ServiceSpec:
        """The service without its limit per node, if only the constraints of another one with the
        same volume leave too few nodes for it."""
        placement, nodes = spec.task.placement, self.control.state.nodes
        most, suits = placement.max_replicas_per_node, Suitability(nodes).suits
        own = [node for node in nodes if suits(placement, node)]
        if not self.lifts_limits or spec.replicas > most * len(own):
            return spec
        for other in app.services:
            shares = not {*spec.task.local_volumes}.isdisjoint(other.task.local_volumes)
            room = most * sum(suits(other.task.placement, node) for node in own)
            if shares and 0 < room < min(spec.replicas, other.replicas):
                free = replace(placement, max_replicas_per_node=0)
                return replace(spec, task=replace(spec.task, placement=free))
        return spec

    def _healed(self, spec: ServiceSpec) -> ServiceSpec:
        if spec.rollout is not None:
            spec = replace(spec, rollout=replace(spec.rollout, approve=False))
        return spec if _works(spec) else with_container(spec, image=self.image("app"))

    # --- apps ----------------------------------------------------------------------------------
    def apply(self, spec: AppSpec) -> None:
        """Declare the app; if that is refused, keep the previous one."""
        command = ApplyApp(environment=ENVIRONMENT, spec=spec)
        state, app = self.control.state, AppKey(ENVIRONMENT, spec.name)
        command = with_known_keys(state, command)
        try:
            check_fixed_homes(state, app, command.spec)
        except Conflict:  # after a rollback, this may be the wish itself
            self._settle_for_release(spec.name)
            return
        answer = self.ask(command)
        if isinstance(answer, Applied):
            self.wishes[spec.name] = command.spec
            self.refused.pop(spec.name, None)
        elif app not in state.apps:
            self.refused[spec.name] = None

    def _settle_for_release(self, name: str) -> None:
        state, app = self.control.state, AppKey(ENVIRONMENT, name)
        self.wishes[name] = as_declared(state.releases[app][state.apps[app].release].spec)

    def _put(self, name: str, services: Iterable[ServiceSpec]) -> None:
        spec = manifest(name, services)
        if spec is not None:
            self.apply(spec)

    def _exchange(self, change: Callable[[AppSpec, ServiceSpec], ServiceSpec | None]) -> None:
        """Replace a service of an app; None: remove it."""
        spec = self.rng.choice(list(self.wishes.values()))
        old = self.rng.choice(spec.services)
        new = change(spec, old)
        others = [one for one in spec.services if one is not old]
        self._put(spec.name, others if new is None else [*others, new])

    def _update(self) -> None:
        def update(_: AppSpec, old: ServiceSpec) -> ServiceSpec:
            kind = kind_of(old)
            return with_container(old, image=self.image(kind if kind in ENDING else "app"))

        self._exchange(update)

    def _break(self) -> None:
        kinds = ["app"] if self.is_kind else ["missing", "crash", "unready", "late"]
        image = self.image(self.rng.choice(kinds))
        self._exchange(lambda _, old: with_container(old, image=image))

    def _change(self) -> None:
        """Change one or two features of a service, including its mode."""

        def change(spec: AppSpec, old: ServiceSpec) -> ServiceSpec:
            names = [one.name for one in spec.services]
            return self._with_features(old, names, self.rng.randint(1, 2))

        self._exchange(change)

    def _take_out(self) -> None:
        """Remove a service, unless it is the last one."""
        self._exchange(lambda spec, old: None if len(spec.services) > 1 else old)

    def _call_other(self) -> None:
        """Rename a service without changing anything else, including its data."""

        def rename(spec: AppSpec, old: ServiceSpec) -> ServiceSpec:
            return replace(old, name=self.rng.choice([*_free_names(spec), old.name]))

        self._exchange(rename)

    def _exchange_data(self) -> None:
        """Give two services of an app what the other one has mounted."""
        spec = self.rng.choice(list(self.wishes.values()))
        if len(spec.services) < 2:
            return
        one, other = self.rng.sample(spec.services, 2)
        had, has = one.task.container.mounts, other.task.container.mounts
        changed = [with_container(one, mounts=has), with_container(other, mounts=had)]
        others = [each for each in spec.services if each.name not in {one.name, other.name}]
        self._put(spec.name, [*others, *changed])

    def _give_volumes(self, rng: Random) -> None:
        """Change the further volumes of some services of an app."""
        spec = rng.choice(list(self.wishes.values()))
        volumes = NAMES[:3]
        services = (
            more_volumes(one, rng, volumes) if rng.random() < 0.6 else one for one in spec.services
        )
        self._put(spec.name, services)

    def _undo_services(self, rng: Random) -> None:
        """Return some services of an app to their previous version, or to that of a release."""
        spec = rng.choice(list(self.wishes.values()))
        app = AppKey(ENVIRONMENT, spec.name)
        kept = list(self.control.state.releases.get(app, {}))
        names = sorted(rng.sample(NAMES, rng.randint(1, 2)))
        to = rng.choice([None, None, *kept])
        answer = self.ask(UndoRelease(app=app, to=to, services=tuple(names)))
        if isinstance(answer, Applied) and answer.changed:
            made = self.control.state.releases[app][answer.number]
            self.wishes[spec.name] = as_declared(made.spec)

    def _add(self) -> None:
        spec = self.rng.choice(list(self.wishes.values()))
        if free := _free_names(spec):
            names = [one.name for one in spec.services]
            new = self._new(self.rng.choice(free), names, REPLICAS_MAX - 1)
            self._put(spec.name, [*spec.services, new])

    def _scale(self) -> None:
        self._scale_to(self.rng.randint(0, REPLICAS_MAX))

    def _scale_to_zero_and_back(self) -> None:
        """Scale a service to 0, and back while its tasks may still be stopping."""
        key = self._scale_to(0)
        if key is not None:
            back = self.rng.randint(1, REPLICAS_MAX)
            self._scale_service(key, back)

    def _scale_to(self, count: int) -> ServiceKey | None:
        spec = self.rng.choice(list(self.wishes.values()))
        chosen = self.rng.choice(spec.services)
        if chosen.is_global:
            return None
        key = ServiceKey(ENVIRONMENT, spec.name, chosen.name)
        self._scale_service(key, count)
        return key

    def _scale_service(self, key: ServiceKey, count: int) -> None:
        if isinstance(self.ask(ScaleService(service=key, replicas=count)), Applied):
            spec = self.wishes[key.app]
            services = (
                replace(one, replicas=count) if one.name == key.service else one
                for one in spec.services
            )
            self.wishes[key.app] = replace(spec, services=tuple(services))

    def _delete(self) -> None:
        """Delete an app and declare it again while its tasks are still stopping."""
        spec = self.rng.choice(list(self.wishes.values()))
        self._set_secret()
        self.ask(DeleteApp(app=AppKey(ENVIRONMENT, spec.name)))
        self.apply(spec)

    def _allow(self) -> None:
        """Permit or refuse tasks on a node; a drain may stop jobs after some seconds."""
        wish = self.rng.choice(list(Availability))
        limit = Millis(5_000) if wish is Availability.DRAINING and self.rng.random() < 0.5 else None
        node = self.rng.choice(self.nodes)
        self.ask(SetAvailability(node=node, availability=wish, job_timeout_ms=limit))

    def _steer(self) -> None:
        app = AppKey(ENVIRONMENT, self.rng.choice(list(self.wishes)))
        self.ask(SteerRollout(app=app, wish=self.rng.choice(list(Steering))))

    def _restart(self) -> None:
        spec = self.rng.choice(list(self.wishes.values()))
        names = self.rng.choice([(), (self.rng.choice(spec.services).name,)])
        self.ask(RestartServices(app=AppKey(ENVIRONMENT, spec.name), services=names))

    def _set_secret(self) -> None:
        self._version += 1
        content = f"secret {self._version}".encode()
        self.ask(SetSecret(environment=ENVIRONMENT, name=SECRET, content=content))

    def _remove_secret(self) -> None:
        self.ask(RemoveSecret(environment=ENVIRONMENT, name=SECRET))

    def _any_app(self) -> AppSpec | None:
        return self.rng.choice(list(self.wishes.values()))


def _free_names(spec: AppSpec) -> list[str]:
    taken = {one.name for one in spec.services}
    return [name for name in NAMES if name not in taken]


def _works(spec: ServiceSpec) -> bool:
    return kind_of(spec) in {"app", *ENDING}
