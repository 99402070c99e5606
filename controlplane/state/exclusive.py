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
        both = _needed_by_both(state, old, held, one)
        if both and (now is None or both - _needed_by_both(state, old, held, now)):
            yield one


def _needed_by_both(
    state: State, old: ServiceSpec, held: frozenset[Hashable], other: ServiceSpec
) -> frozenset[Hashable]:
    both = held & _exclusive(state, other)
    if state.rules < FOLDERS_RULES:
        return both
    one, two = old.task, other.task
    return both.union(databases_inside(one, two), databases_inside(two, one))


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
