"""The error for images that neither this machine, a registry nor a node has."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from cli.queries import ImageQuestion
from orb.errors import NotFound
from orb.images import host_of

if TYPE_CHECKING:
    from orb.manifest import Loaded


def refuse_missing(
    missing: Mapping[ImageQuestion, str],
    services: Mapping[ImageQuestion, Iterable[str]],
    loaded: Loaded,
) -> None:
    """Raises NotFound for all missing images."""
    if not missing:
        return
    found = [(loaded.image_places[name], name, each) for each in missing for name in services[each]]
    found.sort(key=lambda one: (one[0].file, one[0].line, one[0].column))
    lines = [
        (f"{place}: the image {question.image} of {name} is not available: {missing[question]}")
        for place, name, question in found
    ]
    remedies = dict.fromkeys(_remedy(question, name, loaded) for _, name, question in found)
    raise NotFound("\n".join(lines), remedy="; ".join(remedies))


def _remedy(question: ImageQuestion, service: str, loaded: Loaded) -> str:
    if service in loaded.builds:
        return "add `--build` to your `apply` to build it"
    if question.pull_policy == "never":  # nodes pull by digest, which gives an image no name
        return "check its name; `docker load` it on this machine, or remove `pull_policy: never`"
    host = host_of(question.image)
    return (
        f"check its name; `docker load` it on this machine, or `orbctl registry login {host}`"
        " if it is private"
    )
