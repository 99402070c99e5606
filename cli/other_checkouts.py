"""Finds changes that may only come from another checkout or user, not from an edit."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cli.screen import note
from cli.unsent_folders import refuse_emptied_folders, warn_of_new_copies
from orb.combined_specs import by_name
from orb.contents import digest_of
from orb.spec import AppSpec, ContainerSpec

if TYPE_CHECKING:
    from orb.manifest import Loaded

NAMED_MAX: Final = 5
"""Variables and secrets that one warning names."""
PART_CHARACTERS_MIN: Final = 6
"""A shorter value of `.env`, such as `1`, is part of many others by chance: it only counts
under its own name."""
_ALL_READ: Final = 0o004


def check_checkout(now: AppSpec, spec: AppSpec, loaded: Loaded) -> None:
    """Compare the services that run *now* with those of *spec*, and warn. Raises InvalidInput if
    one would lose its files."""
    refuse_emptied_folders(now, spec, loaded.given.not_sent)
    warn_of_new_copies(now, spec)
    running, found = by_name(now.services), dict[str, None]()
    for service in (one for one in spec.services if one.name in running):
        old, new = running[service.name].task.container, service.task.container
        found |= dict.fromkeys(_from_usual_file(old, new, loaded))
        for path, owner in _closed_files(old, new):
            if all(path != stated for _, stated in loaded.stated_modes):  # also by `volumes_from`
                note(
                    f"warning: all users of {service.name} could read {path}, but now only user "
                    f"{owner} can: the file is private, and you do not own it, as with `sudo`"
                )
    if found:
        names = ", ".join([*found][:NAMED_MAX]) + (" and more" if len(found) > NAMED_MAX else "")
        note(
            f"warning: this changes {names} to the values in .env, because {loaded.lacks_file} "
            "does not exist here. Restore that file if this environment has its own values"
        )


def _from_usual_file(old: ContainerSpec, new: ContainerSpec, loaded: Loaded) -> Iterator[str]:
    """The variables and files that change to a value which the environment could override."""
    usual = loaded.usual_values
    parts = [one for one in usual.values() if len(one) >= PART_CHARACTERS_MIN]
    for name, value in new.environment.items():
        former = old.environment.get(name, value)
        gained = (part in value and part not in former for part in parts)
        if former != value and (usual.get(name) == value or any(gained)):
            yield name
    before = {one.target: one.digest for one in old.files}
    for one in (one for one in new.files if before.get(one.target, one.digest) != one.digest):
        contents = (value.encode(errors="surrogateescape") for value in usual.values())
        if one.digest in map(digest_of, contents):
            yield f"the {one.kind.word} {one.name}"


def _closed_files(old: ContainerSpec, new: ContainerSpec) -> Iterator[tuple[str, int]]:
    """The path and the owner of each file that others can no longer read."""
    were_open = {one.target for one in old.files if one.mode & _ALL_READ}
    for one in new.files:
        if one.target in were_open and not one.mode & _ALL_READ:
            yield one.target, one.uid
