"""Tells a new user of a volume about data that Compose, Swarm or a lost cluster has left on nodes.

Other volumes, sharers and sidecars also decide where a replica starts, so a rehearsal shows whether
it gets that data.
"""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.api.look import log
from controlplane.api.nodes import listed, natural
from controlplane.rehearse.play import Course, play
from controlplane.state import releases
from controlplane.state.commands import Applied, ApplyApp
from controlplane.state.other_apps import nodes_by_outside_volume
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import AppKey, Millis, NodeName, ReplicaKey
from orb.lifecycle import Availability
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec

REHEARSAL_S: Final = 1.5
"""How long `apply` waits for its rehearsal; then it warns without one. Clients wait for 5 s."""
_Use = tuple[ServiceSpec, Mount]


def meets_outside_data(state: State, app: AppKey, spec: AppSpec) -> bool:
    """Whether there may be a warning, for which the change must be rehearsed."""
    return any(_with_data(state, app, spec)) or any(_of_several_copies(state, app, spec))


async def rehearsed_in_time(before: State, command: ApplyApp, app: AppKey, now: Millis) -> Course:
    """The course of a release that is accepted, so its answer must neither fail nor be late."""
    course = Course(app=app, before=before, after=before, answer=Applied(number=0), is_cut=True)
    late = threading.Event()
    try:
        async with asyncio.timeout(REHEARSAL_S):
            course = await asyncio.to_thread(play, before, command, app, now, late.is_set)
    except TimeoutError:
        log.info("the rehearsal of a release took too long", app=app.app)
    except Exception as error:  # noqa: BLE001 - the release is made in any case
        log.failure("the rehearsal of a release failed", error, app=app.app)
    finally:
        late.set()
    return course


def notes_on_outside_volumes(course: Course, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each volume that is new to the app and may start without such data."""
    found: dict[str, str] = {}
    for use, name, nodes in _with_data(course.before, course.app, spec):
        if name not in found and (why := _warning(course, use, name, nodes)):
            there = listed(sorted(nodes, key=natural))
            found[name] = f"warning: the volume {name} has data on {there}, {why}"
    return (*found.values(), *_of_several_copies(course.before, course.app, spec))


def _of_several_copies(state: State, app: AppKey, spec: AppSpec) -> Iterator[str]:
    """A warning for each new volume that Orb has made on more nodes than it has replicas, as before
    the loss of all servers. Nothing tells which copy is the newest."""
    uses: dict[str, list[_Use]] = {}
    for use, _ in _new(state, app, spec):
        if use[1].is_local and not use[1].own_name:
            uses.setdefault(use[1].source, []).append(use)
    for name, its in uses.items():
        full, users = f"{app.environment}.{app.app}.{name}", [service for service, _ in its]
        if state.nodes_with_volume.get(full, 0) <= 1 or any(one.is_global for one in users):
            continue
        suitability = Suitability(state.nodes)
        nodes = [
            node.name
            for node in state.nodes.values()
            if full in node.facts.volumes and node.availability is Availability.ACTIVE
            if all(suitability.suits(one.task.placement, node.name) for one in users)
        ]
        if len(nodes) > max(1, *(one.replicas for one in users)):
            yield (
                f"warning: the volume {name} is on {listed(sorted(nodes, key=natural))}, and Orb "
                f"cannot tell which copy is the newest: {users[0].name} may start on an outdated "
                "one. Cordon the wrong nodes before you apply, until it runs"
            )


def _with_data(
    state: State, app: AppKey, spec: AppSpec
) -> Iterator[tuple[_Use, str, Sequence[NodeName]]]:
    """The uses of new volumes that have such data, with its name and nodes."""
    new = list(_new(state, app, spec))
    nodes = nodes_by_outside_volume(state, {name for _, name in new})
    yield from ((use, name, nodes[name]) for use, name in new if name in nodes)


def _new(state: State, app: AppKey, spec: AppSpec) -> Iterator[tuple[_Use, str]]:
    """The uses of volumes in which Orb knows of no data, with the names that Compose gives them."""
    if not (uses := list(_volumes(spec))):
        return
    now = releases.current(state, app)
    had = {mount.source for _, mount in _volumes(now.spec) if not mount.own_name} if now else set()
    specs = (one.spec for one in state.services.values() if not one.spec.is_global)
    used = {mount.own_name for one in specs for mount in one.task.container.mounts}
    named = {mount.own_name for _, mount in uses}
    for service, mount in uses:
        name = mount.own_name or f"{app.app}_{mount.source}"
        is_known = service.is_global if mount.own_name else mount.source in had or name in named
        if not (is_known or name in used or _is_left(state, app, (service, mount))):
            yield (service, mount), name


def _is_left(state: State, app: AppKey, use: _Use) -> bool:
    """Whether a replica returns to data that was left in the volume, as after `down`."""
    service, mount = use
    full = f"{app.environment}.{app.app}.{mount.source}"
    data = f"name:{mount.own_name}" if mount.own_name else full
    return any(f"{data}/{number + 1}" in state.left_on for number in range(service.replicas or 1))


def _volumes(spec: AppSpec) -> Iterator[_Use]:
    for service in spec.services:
        mounts = service.task.container.mounts
        yield from ((service, one) for one in mounts if one.kind is MountKind.VOLUME)


def _warning(course: Course, use: _Use, name: str, nodes: Sequence[NodeName]) -> str:
    service, mount = use
    if not mount.own_name:
        return (
            f"as from Compose, but {service.name} gets a volume of its own. To use that data, "
            f"remove its containers and give the volume {mount.source} `name: {name}`"
        )
    suitability = Suitability(course.before.nodes)
    suitable = [one for one in nodes if suitability.suits(service.task.placement, one)]
    if not suitable:
        return f"where the `placement` of {service.name} does not let it start"
    key = ReplicaKey(*course.app, service.name, 1)
    home = _home(course.after, key)
    if home in nodes and (mount.read_only or home == _home(course.before, key)):
        return ""
    if len(suitable) > 1:
        which = "one" if service.replicas == 1 else "the right ones"
        return f"and {service.name} may start on any node: name {which} in `placement`"
    if course.is_cut and home not in nodes:
        return f"but it is not known whether {service.name} starts there: see `orbctl get replicas`"
    if home is None or home in nodes:
        return ""
    return (
        f"but {service.name} starts without it on {home}, because of other volumes or services. "
        "docs/moving.md says what helps"
    )


def _home(state: State, key: ReplicaKey) -> NodeName | None:
    replica = state.replicas.get(key)
    return None if replica is None else replica.home
