"""The names that a service may call, as far as its manifest shows them."""

import re
from collections.abc import Iterator
from typing import Final

from orb.spec import ServiceSpec

_WORD: Final = re.compile(r"[\w.-]+")


def mentioned(service: ServiceSpec) -> Iterator[str]:
    """Its dependencies, and the words of its variables and its command."""
    container = service.task.container
    yield from (one.service for one in service.depends_on)
    arguments = (*(container.entrypoint or ()), *(container.command or ()))
    for text in (*container.environment.values(), *arguments):
        yield from _WORD.findall(text)
