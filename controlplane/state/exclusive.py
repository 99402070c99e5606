"""What only one task on a node can have, and which services take it over from another one."""

from collections.abc import Hashable, Iterator, Mapping
from typing import Final

from controlplane.state.tables import State
from orb.data_folders import databases_inside, runs_alone
from orb.spec import AppSpec, PublishMode, ServiceSpec
from orb.work import written_paths

FOLDERS_RULES: Final = 3
"""Since these rules, folders of a node count as data, like named volumes."""


def successors(
    state: State, old: ServiceSpec, beside: Mapping[str, ServiceSpec], spec: AppSpec
) -> Iterator[ServiceSpec]:
    """The services of *spec* that need an exclusive resource of *old*, and did not share it when
    they were *beside* it."""
    held = _exclusive(state, old)
    for one in spec.services if held or old.task.container.mounts else ():
        now = beside.get(one.name)
        shared = frozenset() if now is None else _exclusive(state, now)
        reached = _reached(state, old, one)
        if reached and now is not None:
            reached -= _reached(state, old, now)
        if reached or held & _exclusive(state, one) - shared:
            yield one


def _reached(state: State, one: ServiceSpec, other: ServiceSpec) -> set[str]:
    """The folders of a database that the other service reaches through a bind above them."""
    if state.rules < FOLDERS_RULES:
        return set()
    return {*databases_inside(one.task, other.task), *databases_inside(other.task, one.task)}


def _exclusive(state: State, spec: ServiceSpec) -> frozenset[Hashable]:
    """What two tasks on one node cannot share: data, and ports of the node."""
    folders = folders_of(spec) if state.rules >= FOLDERS_RULES else ()
    ports = (
        (port.published, port.protocol)
        for port in spec.task.ports
        if port.published and port.mode is PublishMode.HOST
    )
    mode = spec.task.container.networking.mode
    modes = [mode] if mode == "host" else ()
    return frozenset((*spec.task.named_volumes, *folders, *ports, *modes))


def folders_of(spec: ServiceSpec) -> tuple[str, ...]:
    """The node paths that only one task may write to. Tasks that overlap share them on purpose."""
    return written_paths(spec.task) if runs_alone(spec) else ()
