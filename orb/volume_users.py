"""Tells a service that goes on sharing data from one that takes it over.

A web server and its worker use one volume side by side. So do a database and an idle spare, until
a release makes the spare the database. The mounts are the same in both cases.
"""

import re
from collections.abc import Callable
from itertools import takewhile
from typing import Final

from orb.data_folders import has_database, is_database_image
from orb.images import full_name
from orb.spec import Mount, MountKind, TaskSpec
from orb.volumes import binds_data, keeps_data

_SCRIPT: Final = re.compile(r"(?<=sh) -\w*c ")
"""The flag in `sh -c`, after which the program follows."""


def changes_role(now: TaskSpec, had: TaskSpec, other: TaskSpec) -> bool:
    """Whether a service is a new user of the data that it *had* beside an *other* task: it gets
    another image, or what may be the program of the other, or the variables of the other.

    A wrong yes keeps a web server down while its worker stops. So only for a known database is any
    other program enough, or one of the variables."""
    if full_name(now.container.image) != full_name(had.container.image):
        return True
    is_database = any(has_database(now, one.source, one.target) for one in now.container.mounts)
    if _program(now) != _program(had):
        return is_database or _may_run_the_same(now, other)
    if _command(now) != _command(other):
        return False
    new, old, its = (one.container.environment for one in (now, had, other))
    gets_variable = any(old.get(name) != its.get(name) == new.get(name) for name in {*old, *its})
    is_alike = is_database or its.items() <= new.items()
    return (gets_variable and is_alike) or _command(had) != _command(other)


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


def _may_run_the_same(spec: TaskSpec, other: TaskSpec) -> bool:
    """Whether their commands are alike up to the first flag: a built image has the name of its
    service. The default command of a common image, from any registry, can be anything."""
    mine, its = _words(spec), _words(other)
    names = {full_name(one.container.image).rpartition("/")[2] for one in (spec, other)}
    return mine == its or (len(names) == 1 and not (mine and its))


def _program(spec: TaskSpec) -> tuple[object, ...]:
    return full_name(spec.container.image), spec.container.entrypoint, _words(spec)


def _words(spec: TaskSpec) -> tuple[str, ...]:
    """The command up to its first flag."""
    words = _SCRIPT.sub(" ", " ".join(spec.container.command or ())).split()
    return tuple(takewhile(lambda word: not word.startswith("-"), words))


def _command(spec: TaskSpec) -> tuple[str, tuple[str, ...] | None, tuple[str, ...] | None]:
    """A known database is the same program from any registry."""
    container, name = spec.container, full_name(spec.container.image)
    image = name.rpartition("/")[2] if is_database_image(name) else name
    return image, container.entrypoint, container.command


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
