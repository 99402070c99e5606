"""Reads the variables of a project from `.env` and the files like it."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from orb.manifest.diagnostics import Place, Problems
from orb.manifest.dotenv import parse_dotenv
from orb.manifest.files import Files, is_current, is_file
from orb.spec import DEFAULT_ENVIRONMENT


def read_variables(
    folders: Sequence[Path],
    target_environment: str,
    environment: Mapping[str, str],
    files: Files,
    problems: Problems,
) -> dict[str, str]:
    """The variables, each source overriding the previous ones: `.env` in *folders* or the files of
    COMPOSE_ENV_FILES, `.env.<environment>` in these folders, and the environment of the process."""
    folders = folders[:1] if is_current(folders[0]) else folders
    named = environment.get("COMPOSE_ENV_FILES", "")
    # `--env-file` writes one path a line.
    listed = [Path(name) for name in named.split("\n" if "\n" in named else ",") if name]
    is_disabled = environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in {"1", "t", "true"}
    usual = [] if listed or is_disabled else [folder / ".env" for folder in folders]
    own = [folder / f".env.{target_environment}" for folder in folders]
    if target_environment == DEFAULT_ENVIRONMENT:  # `.env.default` is usually a template
        note_ignored(own, listed, "--env-file", problems)
        own = []
    there = [os.path.realpath(path) for path in own if is_file(path)] if listed else []
    if len(there) == 1 and there[0] in map(os.path.realpath, listed):
        own = []  # it counts where it was named
    found: dict[str, str] = {}
    for path in (*listed, *filter(files.has_variables, (*reversed(usual), *own))):
        # As in Compose, `.env` of the current folder also wins inside that of the manifest.
        first = {**found, **environment} if path in usual else environment
        if (text := files.read(path)) is not None:
            read = parse_dotenv(text, str(path), first, problems, found)
            found = {**read, **found} if path in usual else {**found, **read}
    return {**found, **environment}


def note_ignored(
    paths: Sequence[Path], named: Sequence[Path], option: str, problems: Problems
) -> None:
    """Note the files that the first release read in the default environment."""
    used = {path.absolute() for path in named}
    for path in paths:
        if is_file(path) and path.absolute() not in used:
            message = "this file is ignored, as in Compose"
            problems.note(Place(str(path)), message, f"Name it with {option}.")
