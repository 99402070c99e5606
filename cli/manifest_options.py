"""The options that say which manifest a command reads, and how."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click

_ENV_FILES: Final = "COMPOSE_ENV_FILES"
_EMPTY: Final = "it is empty: check whether a shell variable is unset"


class ManifestPath(click.Path):
    """A path that must not be empty: an empty one comes from an unset variable."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """The path. An empty one is a usage error."""
        if value == "":
            self.fail(_EMPTY, param, ctx)
        return super().convert(value, param, ctx)


def _not_empty(
    _context: click.Context, _parameter: click.Parameter, name: str | None
) -> str | None:
    """`-p "$PREVIEW"` must not change the main app if the variable is unset."""
    if name == "":
        raise click.BadParameter(_EMPTY)
    return name


def _use_env_files(
    context: click.Context, _parameter: click.Parameter, files: tuple[Path, ...]
) -> None:
    if files:
        context.with_resource(_naming(files))


@contextlib.contextmanager
def _naming(files: tuple[Path, ...]) -> Iterator[None]:
    """Name the files in COMPOSE_ENV_FILES until the command ends, one a line: a comma belongs to
    the path."""
    former = os.environ.get(_ENV_FILES)
    os.environ[_ENV_FILES] = "".join(f"{file}\n" for file in files)
    try:
        yield
    finally:
        del os.environ[_ENV_FILES]
        if former is not None:
            os.environ[_ENV_FILES] = former


file_option = click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    type=ManifestPath(path_type=Path),
    help="A manifest, a folder with one, or -; several are merged as Compose does.",
)
project_option = click.option(
    "-p", "--project", metavar="NAME", callback=_not_empty, help="Another name for the app."
)
profile_option = click.option(
    "--profile", "profiles", multiple=True, metavar="NAME", help="A Compose profile to enable."
)
env_files_option = click.option(
    "--env-file",
    "env_files",
    multiple=True,
    expose_value=False,
    callback=_use_env_files,
    type=ManifestPath(path_type=Path),
    metavar="FILE",
    help="A file of variables instead of .env; later ones override earlier ones.",
)
