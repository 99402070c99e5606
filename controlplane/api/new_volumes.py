"""Finds the volumes of a manifest in which Orb knows of no data."""

from collections.abc import Iterator

from controlplane.state import releases
from controlplane.state.tables import State
from orb.ids import AppKey
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec

Use = tuple[ServiceSpec, Mount]


def new_uses(state: State, app: AppKey, spec: AppSpec) -> Iterator[tuple[Use, str]]:
    """The uses of volumes in which Orb knows of no data, with the names that Compose gives them."""
    return (one for one in _added(state, app, spec) if not is_left(state, app, one[0]))


def returning_uses(state: State, app: AppKey, spec: AppSpec) -> Iterator[tuple[Use, str]]:
    """The same for volumes that return to data of Orb, as after `down`. One with a `name` counts
    only if its key leads to another node than that name."""
    for use, name in _added(state, app, spec):
        if is_left(state, app, use) and (not use[1].own_name or is_led_away(state, app, use[1])):
            yield use, name


def is_led_away(state: State, app: AppKey, mount: Mount) -> bool:
    """Whether data was left under the key of a volume, and under its `name` only elsewhere."""
    words = (f"{app.environment}.{app.app}.{mount.source}", f"name:{mount.own_name}")
    by_key, by_name = (state.left_on.get(f"{word}/1", {}) for word in words)
    return bool(by_key and by_name) and by_key.keys().isdisjoint(by_name)


def _added(state: State, app: AppKey, spec: AppSpec) -> Iterator[tuple[Use, str]]:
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
        if not (is_known or name in used):
            yield (service, mount), name


def is_left(state: State, app: AppKey, use: Use) -> bool:
    """Whether a replica returns to data that was left in the volume, as after `down`."""
    service, mount = use
    full = f"{app.environment}.{app.app}.{mount.source}"
    data = f"name:{mount.own_name}" if mount.own_name else full
    return any(f"{data}/{number + 1}" in state.left_on for number in range(service.replicas or 1))


def _volumes(spec: AppSpec) -> Iterator[Use]:
    for service in spec.services:
        mounts = service.task.container.mounts
        yield from ((service, one) for one in mounts if one.kind is MountKind.VOLUME)
