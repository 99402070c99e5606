"""Keeps `orbctl config | orbctl apply -f -` from taking a value of `.env` that was overridden.

The output has only the variable of a secret, and COMPOSE_PROJECT_NAME wins over its `name`. So the
second command reads both again, but without the options and variables of the first.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from orb.manifest.build_spec import BuildSpec
from orb.manifest.contents import Given
from orb.manifest.context import Context
from orb.manifest.diagnostics import Problems
from orb.manifest.files import Files
from orb.manifest.variable_files import read_variables

_NAME: Final = "COMPOSE_PROJECT_NAME"
_FILES: Final = "COMPOSE_ENV_FILES"


def overridden(
    app: str,
    given: Given,
    builds: Iterable[BuildSpec],
    environment: Mapping[str, str],
    target_environment: str,
) -> list[str]:
    """The variables that are read again, and have another value in `.env` of the current folder."""
    used = {_NAME: app}
    for key, source in given.sources.items():
        if source.variable:
            used[source.variable] = given.contents[given.digests[key]].decode(
                errors="surrogateescape"
            )
    secrets = (secret for build in builds for secret in build.secrets)
    used |= {one.variable: one.value for one in secrets if one.variable and one.value is not None}
    others = {name: one for name, one in environment.items() if name not in {*used, _FILES}}
    problems = Problems()
    usual = read_variables((Path(),), target_environment, others, Files(problems), problems)
    if not usual.get(_NAME):
        del used[_NAME]
    return sorted(name for name, value in used.items() if usual.get(name, value) != value)


def refuse_other_values(
    context: Context, environment: Mapping[str, str], *, keeps_name: bool
) -> None:
    """Add an error for each such variable that comes from that `.env` now. *keeps_name*: the
    app has the written name, or that of an option."""
    for name, (folder, place) in context.overridden.items():
        if name in environment or environment.get(_FILES) or (name == _NAME and keeps_name):
            continue
        if name in context.variables and _is_same(folder, context.folder):
            option = "-p or --env-file" if name == _NAME else "--env-file"
            context.problems.error(
                place,
                f"{name} would come from `.env`, but `config` has overridden that value",
                f"Give this command the same variable, or the same {option}.",
            )


def _is_same(one: str, other: Path) -> bool:
    with suppress(OSError, ValueError):
        return other.samefile(one)
    return False
