"""Tells a service that goes on sharing data from one that takes it over.

A web server and its worker use one volume side by side. So do a database and an idle spare, until
a release makes the spare the database. The mounts are the same in both cases.
"""

import re
from collections.abc import Callable
from itertools import takewhile
from typing import Final

from orb.images import repository_of
from orb.spec import Mount, MountKind, TaskSpec
from orb.volumes import binds_data, keeps_data

_SCRIPT: Final = re.compile(r"(?<=sh) -\w*c ")
"""The flag in `sh -c`, after which the program follows."""


def changes_role(now: TaskSpec, had: TaskSpec, other: TaskSpec) -> bool:
    """Whether a service is a new user of the data that it *had* beside an *other* task: it runs
    another program, or it has the command of the other and becomes more like it."""
    if _program(now) != _program(had):
        return True
    if _command(now) != _command(other):
        return False
    new, old, its = (one.container.environment for one in (now, had, other))
    gets_variable = any(old.get(name) != its.get(name) == new.get(name) for name in {*old, *its})
    return gets_variable or _command(had) != _command(other)


def taken_over(now: TaskSpec, had: TaskSpec, other: TaskSpec) -> list[Mount]:
    """The mounts through which a service begins to write to data of an *other* writer."""
    both = written_by_both(now, other)
    if not both or changes_role(now, had, other):
        return both
    former = {_data(mount) for mount in _written(had)}
    return [mount for mount in both if _data(mount) not in former]


def role_left(old: TaskSpec, new: TaskSpec) -> Callable[[TaskSpec], bool] | None:
    """A test for the role that a service gives up with a *new* version; None if it keeps its role.
    If the program stays, the role is the whole command with all variables."""
    program, command, variables = _program(old), _command(old), old.container.environment
    if _program(new) != program:
        return lambda spec: _program(spec) == program

    def is_same(spec: TaskSpec) -> bool:
        return spec.container.environment == variables and _command(spec) == command

    return None if is_same(new) else is_same


def written_by_both(spec: TaskSpec, other: TaskSpec) -> list[Mount]:
    """The mounts of *spec* with data to which both write."""
    its = {_data(mount) for mount in _written(other)}
    return [mount for mount in _written(spec) if _data(mount) in its]


def _program(spec: TaskSpec) -> tuple[object, ...]:
    """The image without its tag, the entrypoint, and the command up to its first flag."""
    image, entrypoint, command = _command(spec)
    words = _SCRIPT.sub(" ", " ".join(command or ())).split()
    return image, entrypoint, *takewhile(lambda word: not word.startswith("-"), words)


def _command(spec: TaskSpec) -> tuple[str, tuple[str, ...] | None, tuple[str, ...] | None]:
    container = spec.container
    return repository_of(container.image), container.entrypoint, container.command


def _written(spec: TaskSpec) -> list[Mount]:
    return [
        one
        for one in spec.container.mounts
        if not one.read_only and keeps_data(one.target)
        if one.kind is MountKind.VOLUME
        or (one.kind is MountKind.BIND and binds_data(one.source, one.target))
    ]


def _data(mount: Mount) -> tuple[str, str]:
    return mount.own_name or mount.source, mount.subpath
