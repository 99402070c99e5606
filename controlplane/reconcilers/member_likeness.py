"""Tells which services of an app are members of one database cluster.

No manifest says so. Members run the same program, each has data of its own at the same path, and
the later ones need earlier ones healthy. A member that is missed can cost the majority; a client
that is taken for one only delays a release.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from controlplane.state.diffs import by_name
from orb.images import full_name
from orb.spec import AppSpec, Condition, MountKind, ServiceSpec, TaskSpec
from orb.work import written_paths

MAJORITY_FROM: Final = 3
"""The smallest cluster that keeps its majority without one member."""

Links = Mapping[str, Iterable[str]]


def member_links(good: AppSpec, present: Iterable[ServiceSpec]) -> dict[str, list[str]]:
    """For each *present* service that needs other members healthy: their names. The versions of
    the last *good* release tell what they are, because a new one may be a mistake."""
    specs = {name: one.task for name, one in by_name(good).items() if data_by_path(one.task)}
    checks = Counter(map(_check, specs.values()))

    def are_members(one: str, other: str) -> bool:
        if other not in specs or not _have_own_data(specs[one], specs[other]):
            return False
        if _repository(specs[one]) == _repository(specs[other]):
            return _have_the_same_role(specs[one], specs[other])
        check = _check(specs[one])
        if not check or check != _check(specs[other]):
            return False
        # A client may use the health check of its store, so the check alone does not tell of two.
        families = {_family(good.name, name, specs[name]) for name in (one, other)}
        return checks[check] >= MAJORITY_FROM or len(families) == 1

    needs = ((one.name, needed_healthy(one)) for one in present if one.name in specs)
    found = {name: [one for one in others if are_members(name, one)] for name, others in needs}
    return {name: others for name, others in found.items() if others}


def later_members(links: Links, first: str) -> list[str]:
    """The members that need the *first* one healthy, perhaps through other members."""
    found = {first: None}
    while more := {
        name: None
        for name, needed in links.items()
        if name not in found and any(one in found for one in needed)
    }:
        found |= more
    return list(found)[1:]


def clusters(links: Links) -> list[list[str]]:
    """The sorted members of each cluster."""
    found: list[set[str]] = []
    for name, needed in links.items():
        names = {name, *needed}
        apart = [one for one in found if one.isdisjoint(names)]
        found = [*apart, names.union(*(one for one in found if not one.isdisjoint(names)))]
    return sorted(map(sorted, found))


def look_like_an_app(specs: Sequence[TaskSpec]) -> bool:
    """Whether each has another command and no health check, as an app and its workers may. That
    is enough to let them take turns, but not to tell a person of a majority."""
    return not any(map(_check, specs)) and len({*map(_program, specs)}) == len(specs)


def data_by_path(spec: TaskSpec) -> dict[str, str]:
    """The volumes and the writable bound folders of a task, by their paths in the container."""
    folders = written_paths(spec)
    return {
        mount.target: mount.source
        for mount in spec.container.mounts
        if mount.kind is MountKind.VOLUME or (mount.source in folders and not mount.read_only)
    }


def needed_healthy(spec: ServiceSpec) -> list[str]:
    """The services that it requires with `service_healthy`."""
    required = (one for one in spec.depends_on if one.required)
    return [one.service for one in required if one.condition is Condition.HEALTHY]


def _have_own_data(one: TaskSpec, other: TaskSpec) -> bool:
    """Workers share their app's data. One folder is not shared by those on different nodes."""
    mine, its = data_by_path(one), data_by_path(other)
    where, other_where = one.placement.constraints, other.placement.constraints
    are_apart = bool(where and other_where) and where != other_where
    return any(are_apart or mine[path] != its[path] for path in mine.keys() & its.keys())


def _have_the_same_role(one: TaskSpec, other: TaskSpec) -> bool:
    """The image alone does not tell: an app and its worker may each have a folder for logs."""
    if (_check(one) and _check(one) == _check(other)) or _program(one) == _program(other):
        return True
    is_shared = {*one.named_volumes} == {*other.named_volumes}
    return _volume_paths(one) == _volume_paths(other) and not is_shared


def _family(app: str, service: str, spec: TaskSpec) -> str:
    """The name of an image without what tells one member from another: a number, or the name of
    its service, as `build` without `image` adds it."""
    name = _repository(spec)
    if name.endswith(f"{app}-{service}"):
        return name.removesuffix(service)
    return re.sub(r"\d", "", name)


def _repository(spec: TaskSpec) -> str:
    return full_name(spec.container.image)


def _check(spec: TaskSpec) -> tuple[str, ...]:
    return spec.healthcheck.test if spec.healthcheck else ()


def _program(spec: TaskSpec) -> tuple[str, ...]:
    """Its command up to the first long flag; a short one may name the program, as in `sh -c`."""
    words = (*(spec.container.entrypoint or ()), *(spec.container.command or ()))
    return tuple(takewhile(lambda word: not word.startswith("--"), words))


def _volume_paths(spec: TaskSpec) -> set[str]:
    return {mount.target for mount in spec.container.mounts if mount.kind is MountKind.VOLUME}
