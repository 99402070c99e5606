"""Gives suggested commands the `--context` and `-e` of the command that prints them.

Without these, a copied `orbctl undo shop` would undo the app of another cluster or environment.
"""

import re
import shlex
from typing import Final

import click

OPTIONS: Final = "orb.options"
"""The key of the values of `--context` and `-e` in the data of a command."""
_SUGGESTION: Final = re.compile(r"`orbctl ((\S+?)(?: [^`\n]*)?)`")
_OF_ENVIRONMENT: Final = frozenset(
    {"apply", "delete", "describe", "logs", "registry", "restart", "rollout", "scale", "undo"}
    | {"events", "get", "plan", "secret", "wait"}
)
"""Commands whose meaning depends on the environment."""
_OF_CLUSTER: Final = _OF_ENVIRONMENT | {"drain", "env", "forget", "server", "status", "uncordon"}


def suggest_environment(environment: str | None) -> None:
    """Replace the `-e` that suggestions get from now on. None is for a command about all
    environments: there the servers name them."""
    command = click.get_current_context(silent=True)
    if command is not None and OPTIONS in command.meta:
        command.meta[OPTIONS] = command.meta[OPTIONS][0], environment


def in_scope(text: str) -> str:
    """The text with the options of the present command in each suggested one."""
    command = click.get_current_context(silent=True)
    if command is None or OPTIONS not in command.meta:
        return text
    context, environment = command.meta[OPTIONS]

    def completed(found: re.Match[str]) -> str:
        words, name = found[1].split(), found[2]
        options = []
        if context and name in _OF_CLUSTER and "--context" not in words:
            options.append(f"--context {shlex.quote(context)}")
        if environment and name in _OF_ENVIRONMENT and "-e" not in words:
            options.append(f"-e {environment}")
        return f"`{' '.join(('orbctl', *options, found[1]))}`"

    return _SUGGESTION.sub(completed, text)
