"""The names that a service may call, as far as its manifest shows them."""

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
