"""Keeps `orbctl config | orbctl apply -f -` from taking a value of `.env` that was overridden.

The output has only the variable of a secret, and COMPOSE_PROJECT_NAME wins over its `name`. So the
second command reads both again, but without the options and variables of the first.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from orb.contents import FileKind
from orb.manifest.build_spec import BuildSpec
from orb.manifest.contents import Given
from orb.manifest.context import Context
from orb.manifest.diagnostics import Problems
from orb.manifest.files import Files
from orb.manifest.variable_files import read_variables

_NAME: Final = "COMPOSE_PROJECT_NAME"
_FILES: Final = "COMPOSE_ENV_FILES"


def read_again(app: str, given: Given, builds: Iterable[BuildSpec]) -> dict[str, str]:
    """The variables that loading the output reads, with their present values."""
    used = {
        source.variable: given.contents[given.digests[key]].decode(errors="surrogateescape")
        for key, source in given.sources.items()
        if source.variable and key[0] is FileKind.SECRET
    }
    secrets = (secret for build in builds for secret in build.secrets)
    used |= {one.variable: one.value for one in secrets if one.variable and one.value is not None}
    return {**used, _NAME: app}


def overridden(
    used: Mapping[str, str],
    folders: Iterable[Path],
    environment: Mapping[str, str],
    target_environment: str,
) -> dict[str, list[str]]:
    """The variables for which `.env` alone gives other values than those *used*, each with the
    folders of these files."""
    found: dict[str, list[str]] = {}
    for folder in dict.fromkeys(one.resolve() for one in folders):
        for name in sorted({*_overridden_in(folder, used, environment, target_environment)}):
            found.setdefault(name, []).append(str(folder))
    return found


def _overridden_in(
    folder: Path, used: Mapping[str, str], environment: Mapping[str, str], target_environment: str
) -> Iterator[str]:
    """Also the variables of the process from which `.env` builds a secret."""
    files = Files(problems := Problems())

    def differing(variables: Mapping[str, str]) -> set[str]:
        usual = read_variables((folder,), target_environment, variables, files, problems)
        usual[_NAME] = usual.get(_NAME) or used[_NAME]
        return {name for name, value in used.items() if usual.get(name, value) != value}

    def without(name: str) -> dict[str, str]:
        return {key: one for key, one in environment.items() if key not in {name, _FILES}}

    direct = {name for name in used if name in differing(without(name))}
    alone = differing({})
    yield from direct | (alone & {_NAME})
    if built := alone - direct - {_NAME}:
        effects = {name: built & differing(without(name)) for name in environment}
        yield from (name for name, changed in effects.items() if changed)
        yield from built.difference(*effects.values()) & environment.keys()  # set with its parts


def refuse_other_values(
    context: Context, environment: Mapping[str, str], *, keeps_name: bool
) -> None:
    """Add an error for each such variable that only that `.env` decides now. *keeps_name*: the
    app has the written name, or that of an option."""
    for name, (folders, place) in context.overridden.items():
        is_chosen = keeps_name if name == _NAME else environment.get(_FILES)
        if is_chosen or name in environment:
            continue
        if any(_is_same(folder, context.folder) for folder in folders):
            remedy = "Give it the same variable or --env-file; `--env-file .env` accepts that file."
            context.problems.error(
                place,
                f"`config` has overridden {name}, but this command has only its files",
                "Name the app with -p." if name == _NAME else remedy,
            )


def _is_same(one: str, other: Path) -> bool:
    with suppress(OSError, ValueError):
        return other.samefile(one)
    return False
