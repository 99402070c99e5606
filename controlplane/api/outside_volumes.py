"""Tells a new user of a volume about data that Compose, Swarm or a lost cluster has left on nodes.

Other volumes, sharers and sidecars also decide where a replica starts, so a rehearsal shows whether
it gets that data.
"""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.api.look import log
from controlplane.api.new_volumes import Use, is_led_away, is_left, new_uses, returning_uses
from controlplane.api.nodes import listed, natural
from controlplane.api.volume_copies import warnings_of_copies
from controlplane.rehearse.play import Course, play
from controlplane.state.commands import Applied, ApplyApp
from controlplane.state.other_apps import nodes_by_outside_volume
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import AppKey, Millis, NodeName, ReplicaKey
from orb.spec import AppSpec

REHEARSAL_S: Final = 1.5
"""How long `apply` waits for its rehearsal; then it warns without one. Clients wait for 5 s."""


def meets_outside_data(state: State, app: AppKey, spec: AppSpec) -> bool:
    """Whether there may be a warning, for which the change must be rehearsed."""
    return any(_with_data(state, app, spec)) or any(warnings_of_copies(state, app, spec))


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
    return (*found.values(), *warnings_of_copies(course.before, course.app, spec))


def _with_data(
    state: State, app: AppKey, spec: AppSpec
) -> Iterator[tuple[Use, str, Sequence[NodeName]]]:
    """The uses of new or returning volumes that have such data, with its name and nodes."""
    new = [*new_uses(state, app, spec), *returning_uses(state, app, spec)]
    nodes = nodes_by_outside_volume(state, {name for _, name in new})
    yield from ((use, name, nodes[name]) for use, name in new if name in nodes)


def _warning(course: Course, use: Use, name: str, nodes: Sequence[NodeName]) -> str:
    service, mount = use
    if not mount.own_name:
        return _suggestion(course, use, name)
    suitability = Suitability(course.before.nodes)
    suitable = [one for one in nodes if suitability.suits(service.task.placement, one)]
    if not suitable:
        return f"where the `placement` of {service.name} does not let it start"
    key = ReplicaKey(*course.app, service.name, 1)
    home = _home(course.after, key)
    if home in nodes and (mount.read_only or home == _home(course.before, key)):
        return ""
    if home and home not in nodes and is_led_away(course.before, course.app, mount):
        return (
            f"but {service.name} returns to {home}, where it ran before. To use that data, run "
            "`orbctl down` and give the volume another key with the same `name`"
        )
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


def _suggestion(course: Course, use: Use, name: str) -> str:
    """How a volume without a `name` gets the data of Compose."""
    service, mount = use
    own = "gets a volume of its own. To use that data"
    if is_left(course.before, course.app, use):
        own = "returns to its earlier data in Orb. If the data of Compose is the right one"
    return (
        f"as from Compose, but {service.name} {own}, "
        f"remove its containers and give the volume {mount.source} `name: {name}`"
    )


def _home(state: State, key: ReplicaKey) -> NodeName | None:
    replica = state.replicas.get(key)
    return None if replica is None else replica.home
