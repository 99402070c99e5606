"""Finds services that would write to the volume of the same service in another app: two databases
on one volume destroy it.

Volumes with an explicit `name` are the same for all apps. `external: true` declares one as shared.
So are bound folders, but programs often share those on purpose: only that of a database counts.
"""

from collections.abc import Callable, Iterator, Mapping
from posixpath import normpath
from typing import Final, NamedTuple

from controlplane.state.former_revisions import is_off, is_outgoing, retained_revision
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State
from orb.constraints import contradiction, parse_stored
from orb.data_folders import has_database
from orb.errors import InvalidInput
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, Mount, MountKind, Placement, ServiceSpec, TaskSpec

CHECKS_VOLUMES_RULES: Final = 3
"""Since these rules, every release is checked, also a rollback and one of two at the same time."""


class Use(NamedTuple):
    """A volume that a service writes to, by the name that the engines of all nodes use."""

    volume: str
    service: str
    target: str

    @property
    def is_folder(self) -> bool:
        """Whether it is a bound folder, named by its path."""
        return self.volume.startswith("/")


Uses = Mapping[Use, TaskSpec]
_Holdings = Callable[[State, Service, Uses], Iterator[tuple[Use, TaskSpec]]]


class Conflict(NamedTuple):
    """A service that would write to the volume of another one."""

    use: Use
    holder: ServiceKey
    free_after: int = 0
    """The release in which the other service gives up the volume, until that is done; else 0."""

    @property
    def why(self) -> str:
        """The conflict as text."""
        key, kind = self.holder, "folder" if self.use.is_folder else "volume"
        return (
            f"{self.use.service} would write to the {kind} {self.use.volume} of {key.app}."
            f"{key.service} in the environment {key.environment}"
        )


def conflict(state: State, app: AppKey, spec: AppSpec) -> Conflict | None:
    """The first conflict of the app with services that run in others. Volumes that the app already
    uses are not checked."""
    return _first(state, app, spec, _held)


def conflict_at_zero(state: State, app: AppKey, spec: AppSpec) -> Conflict | None:
    """The same, also with services that were scaled to 0, as for a repair: their data is still
    there, and they could not start again."""
    return _first(state, app, spec, _kept)


def _first(state: State, app: AppKey, spec: AppSpec, held: _Holdings) -> Conflict | None:
    wanted = {use: one.task for one in spec.services for use in _uses(one, one.task)}
    if not wanted:
        return None
    mine = (state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ()))
    before = {use: task for one in mine for use, task in held(state, one, wanted)}
    nodes = Suitability(state.nodes)
    found = (
        Conflict(use, key, _free_after(state, service, use))
        for key, service in state.services.items()
        if key.owner != app
        for use, task in held(state, service, wanted)
        if _meet(nodes, use, wanted, task) and not _meet(nodes, use, before, task)
    )
    return min(found, key=lambda one: one.holder, default=None)


def objection(state: State, app: AppKey, spec: AppSpec) -> str | None:
    """The first conflict as text; None if there is none."""
    found = None if state.rules < CHECKS_VOLUMES_RULES else conflict(state, app, spec)
    return None if found is None else found.why


def _meet(nodes: Suitability, use: Use, mine: Uses, other: TaskSpec) -> bool:
    """Whether both would have the data. The same path is usual for databases that have separate
    nodes by different labels."""
    if use.is_folder and use in mine:
        return may_share_node(nodes, mine[use], other)
    return may_meet(mine.get(use), other)


def may_share_node(nodes: Suitability, one: TaskSpec, other: TaskSpec) -> bool:
    """Like `may_meet`, but also not if their labels select separate *nodes* now."""
    if not may_meet(one, other):
        return False
    first, second = one.placement, other.placement
    if not (nodes.count(first, 1) and nodes.count(second, 1)):
        return True
    return bool(nodes.count(Placement(constraints=(*first.constraints, *second.constraints)), 1))


def _held(state: State, service: Service, wanted: Uses) -> Iterator[tuple[Use, TaskSpec]]:
    """The *wanted* volumes of a service. An older revision counts while it runs or may return."""
    for revision in state.revisions_of_service.get(service.key, ()):
        task = state.specs[service.key, revision]
        uses = [use for use in _uses(service.spec, task) if use in wanted]
        if uses and (revision == service.revision or may_run(state, service, revision)):
            yield from ((use, task) for use in uses)


def _kept(state: State, service: Service, wanted: Uses) -> Iterator[tuple[Use, TaskSpec]]:
    """Those that it holds, or still declares and has had on a node before it was scaled to 0."""
    yield from _held(state, service, wanted)
    spec = service.spec
    for use in _declared(spec.name, spec.task) if is_off(spec) else ():
        replicas = state.replicas_in(service.key) if use in wanted else ()
        placed = (task for one in replicas for task in state.tasks_in(one.key) if task.node)
        if any(use in _declared(spec.name, state.spec_of(task)) for task in placed):
            yield use, spec.task


def may_run(state: State, service: Service, revision: int) -> bool:
    """Whether an older revision runs, or may return in a rollback."""
    if revision in {service.opened, retained_revision(state, service)}:
        return True
    replicas = (replica.key for replica in state.replicas_in(service.key))
    tasks = (task for key in replicas for task in state.tasks_in(key))
    return any(task.wanted and task.revision == revision for task in tasks)


def _free_after(state: State, service: Service, use: Use) -> int:
    is_declared = use in _declared(service.spec.name, service.spec.task)
    stays = is_declared and not is_outgoing(state, service.key)
    return 0 if stays else state.apps[service.key.owner].release


def _uses(service: ServiceSpec, task: TaskSpec) -> Iterator[Use]:
    if not is_off(service):
        yield from _declared(service.name, task)


def _declared(service: str, task: TaskSpec) -> Iterator[Use]:
    """Writable local volumes that a *task* of the service creates under an explicit name, and
    the bound folders of its database."""
    for mount in task.container.mounts:
        if (folder := _folder(mount)) and has_database(task, folder, mount.target):
            yield Use(folder, service, mount.target)
        volume = mount.volume
        if volume is None or not volume.outside_name or mount.read_only:
            continue
        if not (volume.external or volume.driver or volume.driver_opts):
            yield Use(volume.outside_name, service, mount.target)


def _folder(mount: Mount) -> str:
    """The folder of the node to which a bind, or a volume with a `device`, writes; else empty. A
    path with placeholders may be another one in each app."""
    path, volume = mount.source if mount.kind is MountKind.BIND else "", mount.volume
    if volume is not None and "bind" in volume.driver_opts.get("o", ""):
        path = normpath(f"{volume.driver_opts.get('device') or '.'}/{mount.subpath}")
    return path if path.startswith("/") and not (mount.read_only or "{{" in path) else ""


def may_meet(first: TaskSpec | None, second: TaskSpec) -> bool:
    """Whether the constraints of both tasks allow them on the same node."""
    if first is None:
        return False
    both = (*first.placement.constraints, *second.placement.constraints)
    try:
        return not contradiction(map(parse_stored, both))
    except InvalidInput:  # of an older release; no node suits it
        return False
