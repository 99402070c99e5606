"""Remembers in which folders the versions of a service keep data that only one node has.

Agents report these folders: those of unnamed volumes, and those with volumes of plugins that other
nodes do not reach. A version that is not running yet has the folders of its last run, or else those
of the version before it.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from controlplane.state.former_revisions import in_last_done
from controlplane.state.tables import Service, State
from orb.spec import MountKind, ServiceSpec, TaskSpec

UNNAMED_VOLUMES_STAY_RULES: Final = 3
"""Since these rules, a new version keeps the data of an unnamed volume that its manifest mounts;
before, only that of volumes that the image declares."""
FORMER_KEPT_MAX: Final = 10
"""Former images and mounts of a service whose data is recorded; the oldest are dropped first."""


def with_former_folders(
    service: Service,
    spec: ServiceSpec,
    rules: int,
    *,
    was_good: bool = True,
    good: Sequence[str] = (),
) -> Service:
    """The service with the folders of unnamed volumes that it has under *spec*: those from the last
    time with that image and those mounts, else the present ones where *spec* mounts nothing else,
    and former ones that another mount no longer covers. Those of the same volumes of plugins
    stay. Unless the present version *was_good*, so do those that it has lost: its image may have
    been the wrong one. The records of the *good* contents are dropped last, and the final one of
    these never."""
    before, after = (contents_of(one.task, rules) for one in (service.spec, spec))
    if before == after:
        return _with_mounted_again(service, spec, rules)
    if not (service.keeps or service.kept):
        return service
    kept = {key: folders for key, folders in service.kept.items() if key != before}
    if service.keeps:
        kept[before] = service.keeps
    mounted = covered(spec.task, rules)
    if rules >= UNNAMED_VOLUMES_STAY_RULES:
        mounted |= _other_plugins(service.spec.task, spec.task)
    again = _mounted_again(service.kept.values(), spec.task, rules)
    is_lost = not was_good and rules >= UNNAMED_VOLUMES_STAY_RULES
    had = service.keeps or (service.kept.get(before, ()) if is_lost else ())
    known = dict.fromkeys((*had, *_replaced(service, rules), *again))
    free = [folder for folder in known if folder not in mounted]
    free = [*dict.fromkeys((*free, *_used_again(kept, spec.task)))]
    staying = sorted(kept, key=lambda key: (key in good, key in good[-1:]))[-FORMER_KEPT_MAX:]
    kept = {key: folders for key, folders in kept.items() if key in staying}
    return replace(service, keeps=kept.get(after, tuple(free)), kept=kept)


def has_good_contents(state: State, service: Service) -> bool:
    """Whether the service has the image and the mounts of the last good release. Its other settings
    do not decide which unnamed volumes it has."""
    good, present = in_last_done(state, service), contents_of(service.spec.task, state.rules)
    return good is not None and contents_of(good.task, state.rules) == present


def _with_mounted_again(service: Service, spec: ServiceSpec, rules: int) -> Service:
    """The service with its former unnamed volumes that *spec* mounts, though the last version with
    the same image left them out."""
    former = service.kept.get(contents_of(spec.task, rules), ())
    again = _mounted_again([former], spec.task, rules)
    return replace(service, keeps=(*dict.fromkeys((*service.keeps, *again)),)) if again else service


def _mounted_again(kept: Iterable[tuple[str, ...]], spec: TaskSpec, rules: int) -> Collection[str]:
    """The folders with former unnamed volumes that *spec* mounts."""
    if rules < UNNAMED_VOLUMES_STAY_RULES:
        return ()
    unnamed = [m.target for m in spec.container.mounts if m.kind is MountKind.ANONYMOUS]
    return [folder for folders in kept for folder in folders if folder in unnamed]


def _replaced(service: Service, rules: int) -> list[str]:
    """The folders with former unnamed volumes that other mounts of the service replace now."""
    mounted = covered(service.spec.task, rules) if rules >= UNNAMED_VOLUMES_STAY_RULES else ()
    return [folder for each in service.kept.values() for folder in each if folder in mounted]


def covered(spec: TaskSpec, rules: int) -> set[str]:
    """The folders where other mounts replace an unnamed volume. Volumes of plugins do not count:
    their folders are reported in the same way."""
    container = spec.container
    if rules < UNNAMED_VOLUMES_STAY_RULES:
        return {mount.target for mount in container.mounts}
    reported = {m.target for m in container.mounts if m.kind is MountKind.ANONYMOUS}
    mounted = {m.target for m in container.mounts} - reported - {*volumes_of_plugins(spec)}
    return mounted.union(container.tmpfs)


def not_replaced(state: State, spec: TaskSpec, folders: Sequence[str]) -> list[str]:
    """The folders where *spec* mounts no other kind of volume."""
    replaced = covered(spec, state.rules).union(volumes_of_plugins(spec)) if folders else ()
    return [folder for folder in folders if folder not in replaced]


def contents_of(spec: TaskSpec, rules: int) -> str:
    """What determines the folders with unnamed volumes: the image and the other mounts."""
    container = spec.container
    mounted = sorted((*(mount.target for mount in container.mounts), *container.tmpfs))
    if rules >= UNNAMED_VOLUMES_STAY_RULES:
        plugins = (" ".join(each) for each in volumes_of_plugins(spec).items())
        mounted = sorted((*covered(spec, rules), *plugins))
    image = container.image_digest or container.image
    return " ".join((image, *mounted, *container.volumes_from))


def image_of(spec: TaskSpec) -> str:
    """The image, with the services whose volumes may appear as its own."""
    container = spec.container
    return " ".join((container.image_digest or container.image, *container.volumes_from))


def volumes_of_plugins(spec: TaskSpec) -> Mapping[str, str]:
    """The volume of a plugin, with the plugin, in each folder that has one."""
    return {
        mount.target: f"{mount.volume.driver}/{mount.own_name or mount.source}"
        for mount in spec.container.mounts
        if mount.volume is not None and mount.is_of_plugin
    }


def _other_plugins(before: TaskSpec, after: TaskSpec) -> set[str]:
    """The folders that get, lose or exchange a volume of a plugin."""
    changed = {*volumes_of_plugins(before).items()} ^ {*volumes_of_plugins(after).items()}
    return {folder for folder, _ in changed}


def _used_again(kept: Mapping[str, tuple[str, ...]], spec: TaskSpec) -> tuple[str, ...]:
    """The folders with volumes of plugins that had data on one node in an earlier version, and that
    the last one left out."""
    return tuple(
        folder
        for folder, volume in volumes_of_plugins(spec).items()
        if any(folder in has and f" {folder} {volume} " in f"{key} " for key, has in kept.items())
    )


def unnamed(service: Service) -> tuple[str, ...]:
    """The folders of a service with data in unnamed volumes."""
    plugins = volumes_of_plugins(service.spec.task)
    return tuple(folder for folder in service.keeps if folder not in plugins)


def without_name(service: Service) -> tuple[str, ...]:
    """Those of `unnamed` to tell users about. Agents know such a volume by the form of its name, so
    they also report one that the manifest has taken over by that name."""
    mounts = service.spec.task.container.mounts
    named = {mount.target for mount in mounts if mount.kind is MountKind.VOLUME}
    return tuple(folder for folder in unnamed(service) if folder not in named)


def unnamed_in(service: Service, spec: TaskSpec, rules: int) -> tuple[str, ...]:
    """The folders of a service with data in unnamed volumes that another version with *spec* has
    too: its manifest mounts them, or the same image declares them."""
    container, mounted = spec.container, covered(spec, rules)
    declared = {m.target for m in container.mounts if m.kind is MountKind.ANONYMOUS}
    if container.image == service.spec.task.container.image:
        declared.update(folder for folder in service.keeps if folder not in mounted)
    return tuple(folder for folder in unnamed(service) if folder in declared)
