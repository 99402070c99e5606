"""The names that a service may call, as far as its manifest shows them, and its own aliases."""

import re
from collections.abc import Iterator
from typing import Final

from orb.spec import ServiceSpec

_WORD: Final = re.compile(r"[\w.-]+")


def mentioned(service: ServiceSpec, skipped: re.Pattern[str] | None = None) -> Iterator[str]:
    """Its dependencies, and the words of its command and of the variables whose names are not
    *skipped*, or that have a URL."""
    container = service.task.container
    yield from (one.service for one in service.depends_on)
    arguments = (*(container.entrypoint or ()), *(container.command or ()))
    variables = container.environment.items()
    values = (
        text for name, text in variables if "://" in text or not (skipped and skipped.search(name))
    )
    for text in (*values, *arguments):
        yield from _WORD.findall(text)


def plain(name: str) -> str:
    """A name as it is looked up: a trailing dot only marks a fully qualified name."""
    return name.lower().rstrip(".")


def aliases_in(spec: ServiceSpec) -> set[str]:
    """Its network aliases and its `container_name`, as they are looked up."""
    container = spec.task.container
    aliases = (alias for each in container.networking.endpoints for alias in each.aliases)
    return set(map(plain, (*aliases, container.container_name))) - {""}
