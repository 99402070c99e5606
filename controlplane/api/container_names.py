"""Refuses a second service with data under one `container_name`, as after a service was copied.

Each would get a part of the writes. Compose refuses all such names; here, services without data
may share one while they take turns.
"""

from collections.abc import Iterator

from controlplane.state.former_revisions import data_of, is_off
from controlplane.state.tables import State
from orb.container import DEFAULT_NETWORK
from orb.data_folders import is_database_image
from orb.errors import Conflict
from orb.ids import AppKey
from orb.mentions import plain
from orb.spec import AppSpec, TaskSpec


def check_container_names(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if such a name leads to a service that has shared it in no kept release."""
    found = list(_shared(spec))
    kept = state.releases.get(app, {}).values() if found else ()
    known = {(name, one) for each in kept for name, *both in _shared(each.spec) for one in both}
    for name, first, second in found:
        if not {(name, first), (name, second)} <= known:
            raise Conflict(
                f"{first} and {second} have the container_name {name}: each would get a part of "
                "the data that is written to it",
                remedy="give each a `container_name` of its own, or scale one of them to 0",
            )


def _shared(spec: AppSpec) -> Iterator[tuple[str, str, str]]:
    """Each name with two services that would split the data."""
    holders: dict[tuple[str, str], tuple[str, TaskSpec]] = {}
    for one in sorted(spec.services, key=lambda each: each.name):
        container = one.task.container
        name, has_data = plain(container.container_name), _is_database(one.task) or one.is_stateful
        if not name or not has_data or is_off(one) or container.networking.mode:
            continue
        outside = {each.name: each.outside for each in container.networking.networks}
        for key in container.networks or (DEFAULT_NETWORK,):
            network = f"name: {outside[key]}" if outside.get(key) else key
            first, task = holders.setdefault((name, network), (one.name, one.task))
            is_split = _is_database(task) or set(data_of(task)) != set(data_of(one.task))
            if first != one.name and is_split:
                yield name, first, one.name


def _is_database(task: TaskSpec) -> bool:
    """Its image may have a volume that the manifest does not name."""
    return is_database_image(task.container.image)
