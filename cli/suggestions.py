"""Gives suggested commands the `--context`, `-e` and `--dir` of the command that prints them.

Without these, a copied `orbctl undo shop` would undo the app of another cluster or environment.
"""

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from itertools import pairwise, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

import click

from cli.queries import Query
from orb.spec import DEFAULT_ENVIRONMENT

if TYPE_CHECKING:
    from cli.client import Client
    from orb.cluster import EnvironmentView

OPTIONS: Final = "orb.options"
"""The key of the values of `--context` and `-e` in the data of a command."""
_IMPLIED: Final = "orb.implied"
"""The key of the environment that the context gives to a command without `-e`."""
_DIRECTORY: Final = "orb.directory"
"""The key of the `--dir` of `orbctl dev`."""
_VARIABLES: Final = "orb.variables"
"""The key of the variables that have chosen the cluster, as written before a command."""

_SUGGESTION: Final = re.compile(r"`orbctl ((?:(?:--context|-e) \S+ )*(\S+?)(?: [^`\n]*)?)`")
_QUOTED: Final = re.compile(r"'[^']*'")
_VALUES: Final = {"--context": "[a-zA-Z0-9][a-zA-Z0-9._-]*", "-e": "[a-z0-9][a-z0-9-]*"}
"""What the options take. `-e DEBUG` is a variable for a container."""
_WITH_PROGRAM: Final = frozenset({"create", "exec", "run"})
"""Commands that end with the command line of a container."""
_WITHOUT_CLUSTER: Final = frozenset(
    {"--version", "completion", "context", "dev", "init", "new", "schema"}
)
_WITHOUT_ENVIRONMENT: Final = _WITHOUT_CLUSTER | (
    {"certificate", "cordon", "drain", "env", "forget", "label", "server", "status", "uncordon"}
)
"""Commands that need no `-e`. All others get it, so also new commands and aliases."""


def suggest_environment(environment: str | None) -> None:
    """Replace the `-e` that suggestions get from now on. None is for a command about all
    environments: there the servers name them."""
    if OPTIONS in (data := _data()):
        data[OPTIONS] = data[OPTIONS][0], environment


async def suggest_for_all(client: Client, *, stale: bool = False) -> None:
    """Prepare the suggestions of a command about all environments. The servers name none if only
    the default one has apps, but the context may choose another."""
    suggest_environment(None)
    if client.context.environment not in {"", DEFAULT_ENVIRONMENT}:
        found = await client.get(Query(kind="environments", stale=stale))
        views = cast("tuple[EnvironmentView, ...]", found)
        if {view.name for view in views if view.apps} == {DEFAULT_ENVIRONMENT}:
            suggest_environment(DEFAULT_ENVIRONMENT)


def imply_environment(environment: str) -> None:
    """Remember the environment of the context; empty for the default one."""
    _data()[_IMPLIED] = environment


def suggest_directory(directory: Path | None) -> None:
    """Give suggested `dev` commands that `--dir`, if there is one."""
    if directory is not None:
        _data()[_DIRECTORY] = str(directory)


def suggest_variables(servers: Sequence[str], certificates: Path) -> None:
    """Put ORB_SERVERS and ORB_CERTS before suggestions: they may be set for this command only."""
    listed, folder = shlex.quote(",".join(servers)), shlex.quote(str(certificates))
    _data()[_VARIABLES] = f"ORB_SERVERS={listed} ORB_CERTS={folder}"


def named_context(option: str | None) -> str | None:
    """The context that a suggestion must name. The variable may be set for this command only."""
    return option or os.environ.get("ORB_CONTEXT") or None


def in_scope(text: str) -> str:
    """The text with the options of the present command in each suggested one."""
    data = _data()
    context, environment = data.get(OPTIONS, (None, None))
    return _completed(text, context, environment, data.get(_DIRECTORY))


def in_scope_of(view: object, text: str) -> str:
    """Like `in_scope` for a text about one object of a list, which may have all environments."""
    if "`orbctl " not in text:
        return text
    data, own = _data(), getattr(view, "environment", "")
    context, named = data.get(OPTIONS, (None, None))
    is_clear = not named and {own, data.get(_IMPLIED, "")} <= {"", DEFAULT_ENVIRONMENT}
    return _completed(text, context, None if is_clear else own)


def as_typed(text: str, arguments: Sequence[str]) -> str:
    """Like `in_scope` for a command line that cannot be parsed."""
    found = {
        option: value
        for option, value in _options(arguments)
        if option in _VALUES and re.fullmatch(_VALUES[option], value)
    }
    return _completed(text, named_context(found.get("--context")), found.get("-e"))


def _options(arguments: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Each option with the word after it, but not those of `run web grep -e TEXT`."""
    parts = [part for word in takewhile("--".__ne__, arguments) for part in _split(word)]
    command = ""
    for before, word in pairwise(["", *parts]):
        if before.startswith("-"):
            yield "-e" if before == "--env" else before, word
        elif not word.startswith("-"):
            if command in _WITH_PROGRAM:
                return
            if command in {"", "compose", "service"}:
                command = word


def _split(word: str) -> Sequence[str]:
    if word.startswith("--"):
        return word.split("=", 1)
    return ("-e", word[2:]) if word.startswith("-e") and word[2:] else (word,)


def _completed(
    text: str, context: str | None, environment: str | None, directory: str | None = None
) -> str:
    variables = _data().get(_VARIABLES)
    if variables:  # a text can come here twice, and get its `-e` only the second time
        text = text.replace(f"`{variables} orbctl ", "`orbctl ")

    def completed(found: re.Match[str]) -> str:
        words, name = set(_QUOTED.sub("", found[1]).split()), found[2]
        parts = ["orbctl"]
        if name not in _WITHOUT_CLUSTER and "--context" not in words:
            if context:
                parts.append(f"--context {shlex.quote(context)}")
            elif variables:
                parts.insert(0, variables)
        if environment and name not in _WITHOUT_ENVIRONMENT and not words & {"-e", "--env"}:
            parts.append(f"-e {environment}")
        parts.append(found[1])
        if directory and name == "dev" and "--dir" not in words:
            parts.append(f"--dir {shlex.quote(directory)}")
        return f"`{' '.join(parts)}`"

    return _SUGGESTION.sub(completed, text)


def _data() -> dict[str, Any]:
    command = click.get_current_context(silent=True)
    return {} if command is None else command.meta
