"""The features of a simulated service. Each function changes one of them at random.

Apps of such services are corrected until `orbctl apply` would accept them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Any, Final

from orb.autoscale import Autoscale
from orb.colocation import service_in
from orb.container import Networking
from orb.contents import FileKind, Grant, SecretSpec
from orb.ids import Millis
from orb.resources import Resources
from orb.spec import (
    AppSpec,
    Condition,
    ContainerSpec,
    Dependency,
    FailureAction,
    Healthcheck,
    Mode,
    Mount,
    MountKind,
    Port,
    Priority,
    PublishMode,
    RestartCondition,
    ServiceSpec,
    UpdateOrder,
    VolumeSpec,
)
from orb.traffic import TLS_AUTO, TLS_OFF, Ingress, RolloutSpec
from orb.validate import findings

SECRET: Final = "pass"  # noqa: S105 - the name of one
"""The secret that services of every app may have."""
HOST_PORTS: Final = (9100, 9101, 9102)
WORKING: Final = "app"
"""The behaviours of images that run until they are told to stop."""
ENDING: Final = ("job", "work")
"""The behaviours of images that exit with 0: at once, or after some seconds."""
HOLLOW: Final = "hollow"
"""The behaviour of images that become ready only when another container has joined theirs."""
BAKE_MS: Final = Millis(4_000)
HOSTS: Final = ("www", "shop", "blog", "api")
VOLUMES_OF_ALL: Final = {"pg": "pgdata", "database": "pgdata", "files": "uploads"}
"""Volumes with names that do not depend on the app, by their keys in it."""
PUBLISHED_PORTS: Final = (0, 9400, 9401, 9402)
"""Published on every node; 0: the servers choose one."""

Feature = Callable[[ServiceSpec, Random, Sequence[str]], ServiceSpec]
"""Changes a service; the names are those of its possible dependencies."""

Services = Mapping[str, ServiceSpec]


def mode(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Run once or for ever, in so many replicas or on every node."""
    return replace(spec, mode=rng.choice([Mode.REPLICATED, *Mode]))


def volume(spec: ServiceSpec, _: Random, __: Sequence[str]) -> ServiceSpec:
    """Have a volume of its own, or none any more."""
    return _with_volume(spec, "" if spec.task.container.mounts else spec.name)


def unnamed_volume(spec: ServiceSpec, _: Random, __: Sequence[str]) -> ServiceSpec:
    """Keep data in a volume without a name."""
    return with_container(spec, mounts=(Mount(kind=MountKind.ANONYMOUS, target="/data"),))


def folder(spec: ServiceSpec, _: Random, __: Sequence[str]) -> ServiceSpec:
    """Keep data in a folder of the node."""
    mount = Mount(kind=MountKind.BIND, target="/data", source=f"/srv/{spec.name}")
    return with_container(spec, mounts=(mount,))


def network_volume(spec: ServiceSpec, _: Random, __: Sequence[str]) -> ServiceSpec:
    """Have a volume that every node can reach."""
    name = f"nfs-{spec.name}"
    volume = VolumeSpec(name=name, driver_opts={"type": "nfs", "o": "addr=nas", "device": ":/x"})
    mount = Mount(kind=MountKind.VOLUME, target="/data", source=name, volume=volume)
    return with_container(spec, mounts=(mount,))


def named_volume(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Have a volume that other apps can have too."""
    key = rng.choice(list(VOLUMES_OF_ALL))
    volume = VolumeSpec(name=key, outside_name=VOLUMES_OF_ALL[key])
    mount = Mount(kind=MountKind.VOLUME, target="/data", source=key, volume=volume)
    return with_container(spec, mounts=(mount,))


def external_volume(spec: ServiceSpec, _: Random, __: Sequence[str]) -> ServiceSpec:
    """Have a volume that users have made on every node, for all apps."""
    volume = VolumeSpec(name="archive", external=True)
    mount = Mount(kind=MountKind.VOLUME, target="/data", source="archive", volume=volume)
    return with_container(spec, mounts=(mount,))


def needs(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Reserve more or less."""
    chosen = Resources(rng.choice([10, 100, 300]), rng.choice([16, 128]) << 20)
    return replace(spec, task=replace(spec.task, reservations=chosen))


def spread(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Be spread over the zones, or only over the nodes."""
    return _placed(spec, spread=rng.choice([(), ("node.labels.zone",)]))


def shared_volume(spec: ServiceSpec, rng: Random, earlier: Sequence[str]) -> ServiceSpec:
    """Use the volume of another service."""
    return _with_volume(spec, rng.choice(earlier)) if earlier else spec


def joined_network(spec: ServiceSpec, rng: Random, earlier: Sequence[str]) -> ServiceSpec:
    """Have the network of another service, or an own one again."""
    joins = earlier and not spec.task.container.networking.mode
    networking = Networking(mode=f"service:{rng.choice(earlier)}" if joins else "")
    return with_container(spec, networking=networking)


def others_mounts(spec: ServiceSpec, rng: Random, earlier: Sequence[str]) -> ServiceSpec:
    """Have the mounts of another service, as a backup has, or none any more."""
    has_some = not earlier or spec.task.container.volumes_from
    froms = () if has_some else (rng.choice(earlier) + rng.choice(["", ":ro"]),)
    return with_container(spec, volumes_from=froms, mounts=())


def dependencies(spec: ServiceSpec, rng: Random, earlier: Sequence[str]) -> ServiceSpec:
    """Depend on none, one or two others."""
    chosen = rng.sample(earlier, min(len(earlier), rng.randint(0, 2)))
    depends = (
        Dependency(
            service=name,
            condition=rng.choice(list(Condition)),
            required=rng.random() < 0.7,
            restart=rng.random() < 0.3,
        )
        for name in sorted(chosen)
    )
    return replace(spec, depends_on=tuple(depends))


def update_order(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Start the new task before or after the end of the old one."""
    return replace(spec, update=replace(spec.update, order=rng.choice(list(UpdateOrder))))


def update_pace(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Update one, two or all at once, and do something else about failures."""
    update = replace(
        spec.update,
        parallelism=rng.choice([0, 1, 2]),
        delay_ms=Millis(rng.choice([0, 0, 2_000])),
        failure_action=rng.choice(list(FailureAction)),
        max_failure_ratio=rng.choice([0.0, 0.0, 0.34, 1.0]),
    )
    return replace(spec, update=update)


def steps(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Roll out in steps, or without."""
    shares = rng.choice([(), (50, 100), (20, 50, 100), (100,)])
    rollout = RolloutSpec(
        steps=shares,
        bake_ms=BAKE_MS,
        approve=rng.random() < 0.15,
        deadline_ms=Millis(rng.choice([0, 0, 20_000])),
    )
    return replace(spec, rollout=rollout if shares else None)


def restart_policy(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Restart always, after failures or never, and give up after some; end by itself or not."""
    condition = rng.choice(list(RestartCondition))
    tries = 0 if condition is RestartCondition.NONE else rng.choice([0, 2, 5, 25])
    window = Millis(rng.choice([0, 10_000]))
    policy = replace(spec.restart, condition=condition, attempts_max=tries, window_ms=window)
    return with_kind(replace(spec, restart=policy, may_finish=False), rng.choice(["app", *ENDING]))


def without_policy(spec: ServiceSpec, rng: Random) -> ServiceSpec:
    """A new service that names no restart policy, and runs or ends by itself. An existing one would
    be a worker."""
    return with_kind(replace(spec, may_finish=True), rng.choice(["app", *ENDING]))


def replicas_per_node(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Have a limit on each node, or none."""
    return _placed(spec, max_replicas_per_node=rng.choice([0, 1, 2]))


def constraint(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Run on some nodes only, or on all."""
    choices = ("node.labels.zone == a", "node.labels.zone != b", "node.hostname != n1")
    return _placed(spec, constraints=rng.choice([(), *((one,) for one in choices)]))


def ports(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Have a port of the node, one of all nodes, a port that is not published, or none."""
    on_host = Port(target=80, published=rng.choice(HOST_PORTS), mode=PublishMode.HOST)
    on_all = Port(target=80, published=rng.choice(PUBLISHED_PORTS))
    chosen = rng.choice([(), (Port(target=80),), (on_host,), (on_all,)])
    return replace(spec, task=replace(spec.task, ports=chosen))


def host_name(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Answer requests to a host name, or not any more."""
    host, tls = f"{rng.choice(HOSTS)}.example", rng.choice([TLS_AUTO, TLS_OFF])
    return replace(spec, ingress=() if spec.ingress else (Ingress(host=host, port=80, tls=tls),))


def autoscale(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Choose the number of replicas itself, between any bounds, or not."""
    chosen = Autoscale(least=rng.choice([0, 1, 2]), most=rng.choice([2, 5]), requests=50.0)
    return replace(spec, autoscale=rng.choice([None, chosen]))


def priority(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Be worth more or less than others."""
    return replace(spec, priority=rng.choice(list(Priority)))


def health(spec: ServiceSpec, rng: Random, _: Sequence[str]) -> ServiceSpec:
    """Be asked for its health, or not."""
    check = rng.choice([None, Healthcheck(test=("CMD", "true"))])
    return replace(spec, task=replace(spec.task, healthcheck=check))


def secret(spec: ServiceSpec, _: Random, __: Sequence[str]) -> ServiceSpec:
    """See the secret, or not any more."""
    grant = Grant(kind=FileKind.SECRET, name=SECRET, digest="", target=f"/run/secrets/{SECRET}")
    return with_container(spec, files=() if spec.task.container.files else (grant,))


ALONE: Final[tuple[Feature, ...]] = (
    mode,
    volume,
    update_order,
    update_pace,
    steps,
    restart_policy,
    replicas_per_node,
    constraint,
    ports,
    host_name,
    priority,
    health,
    secret,
    autoscale,
    dependencies,
    unnamed_volume,
    folder,
    network_volume,
    needs,
    spread,
)

TIED: Final[tuple[Feature, ...]] = (shared_volume, joined_network, others_mounts)
"""Those that bind a service to the node of another one."""

OF_ALL_APPS: Final[tuple[Feature, ...]] = (named_volume, named_volume, external_volume)
"""Those by which apps can share data."""


def more_volumes(spec: ServiceSpec, rng: Random, names: Sequence[str]) -> ServiceSpec:
    """Have one or two more volumes, which any service of the app may have too, or none any more."""
    mounts = [one for one in spec.task.container.mounts if not one.target.startswith("/more")]
    mounts += [
        Mount(kind=MountKind.VOLUME, target=f"/more/{name}", source=f"more-{name}")
        for name in rng.sample(names, rng.randint(0, min(2, len(names))))
    ]
    return with_container(spec, mounts=tuple(mounts))


def unnamed_volumes(container: ContainerSpec) -> tuple[str, ...]:
    """The folders of its volumes without a name."""
    return tuple(one.target for one in container.mounts if one.kind is MountKind.ANONYMOUS)


def with_container(spec: ServiceSpec, **changes: Any) -> ServiceSpec:
    """The service with something else about its container."""
    container = replace(spec.task.container, **changes)
    return replace(spec, task=replace(spec.task, container=container))


def kind_of(spec: ServiceSpec) -> str:
    """What its image does: `app` serves, those of ENDING end well, others fail."""
    return spec.task.container.image.partition(":")[0]


def with_kind(spec: ServiceSpec, kind: str) -> ServiceSpec:
    """The service with an image that does something else, in the same version."""
    version = spec.task.container.image.partition(":")[2]
    return with_container(spec, image=f"{kind}:{version}")


def _with_volume(spec: ServiceSpec, owner: str) -> ServiceSpec:
    mount = Mount(kind=MountKind.VOLUME, target="/data", source=f"data-{owner}")
    return with_container(spec, mounts=(mount,) if owner else ())


def _placed(spec: ServiceSpec, **changes: Any) -> ServiceSpec:
    placement = replace(spec.task.placement, **changes)
    return replace(spec, task=replace(spec.task, placement=placement))


def manifest(name: str, services: Iterable[ServiceSpec]) -> AppSpec | None:
    """The app of these services; None if it would be refused for a reason that nobody corrects."""
    known = {one.name: _lasting(one) for one in sorted(services, key=lambda each: each.name)}
    for one in known.values():  # it refers to earlier ones only
        known[one.name] = _related(one, known)
    corrected = tuple(_as_migration(one, known) for one in known.values())
    has_secret = any(one.task.container.files for one in corrected)
    secrets = (SecretSpec(name=SECRET, external=True),) if has_secret else ()
    mounts = {
        mount.source: mount.volume or VolumeSpec(name=mount.source)
        for one in corrected
        for mount in one.task.container.mounts
        if mount.kind is MountKind.VOLUME
    }
    volumes = tuple(mounts[source] for source in sorted(mounts))
    app = AppSpec(name=name, services=corrected, volumes=volumes, secrets=secrets)
    return None if any(findings(app)) else app


def may_end(spec: ServiceSpec) -> bool:
    """Whether it is not started again when it has ended well. No simulated world lasts so long that
    a service without a policy becomes a worker."""
    return spec.is_job or spec.restart.condition is not RestartCondition.ANY or spec.may_finish


def _lasting(spec: ServiceSpec) -> ServiceSpec:
    """Jobs end, without steps, and what is restarted for ever does not end by itself. A service
    with a port, host name or health check is restarted, also without a policy."""
    is_server = spec.task.ports or spec.ingress or spec.task.healthcheck
    spec = replace(spec, may_finish=spec.may_finish and not (is_server or spec.is_job))
    if spec.is_job:
        spec = replace(spec, rollout=None)
        return with_kind(spec, "job") if kind_of(spec) == "app" else spec
    return with_kind(spec, "app") if kind_of(spec) in ENDING and not may_end(spec) else spec


def _as_migration(spec: ServiceSpec, known: Services) -> ServiceSpec:
    """If others wait for it to complete, `on-failure` without limits stands for no named policy."""
    needs = (each for one in known.values() for each in one.depends_on)
    awaited = {each.service for each in needs if each.condition is Condition.COMPLETED}
    policy = spec.restart
    is_usual = policy.condition is RestartCondition.ON_FAILURE and not policy.attempts_max
    ends = is_usual and spec.name in awaited and not spec.is_global
    return replace(spec, restart=replace(policy, ends_if_lost=ends))


def _related(spec: ServiceSpec, known: Services) -> ServiceSpec:
    """It depends on, and joins, only what is there and can be waited for."""
    leader = service_in(spec.task.container.networking.mode)
    if leader and not _may_join(spec, known.get(leader)):
        spec, leader = with_container(spec, networking=Networking()), ""
    depends = {each.service: each for each in _dependencies(spec, known)}
    for owner in (text.partition(":")[0] for text in spec.task.container.volumes_from):
        if _may_join(spec, known.get(owner)):
            depends.setdefault(owner, Dependency(service=owner))
            held = known[owner].task.container.mounts
            spec = with_container(spec, mounts=tuple(m for m in held if m.source))
        else:
            spec = with_container(spec, volumes_from=(), mounts=())
    if leader:
        depends.setdefault(leader, Dependency(service=leader))
        spec = replace(spec, task=replace(spec.task, ports=()), ingress=())
    return replace(spec, depends_on=tuple(depends[name] for name in sorted(depends)))


def _dependencies(spec: ServiceSpec, known: Services) -> Iterator[Dependency]:
    for each in spec.depends_on:
        other = known.get(each.service)
        if other is None or other.name >= spec.name:
            continue
        ends = kind_of(other) in ENDING
        is_endless = each.condition is Condition.COMPLETED and not ends
        yield replace(each, condition=Condition.STARTED) if is_endless else each


def _may_join(spec: ServiceSpec, leader: ServiceSpec | None) -> bool:
    if leader is None or leader.name >= spec.name or leader.is_job:
        return False
    return leader.is_global == spec.is_global
