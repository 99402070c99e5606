"""Reads the configuration that an image gives to its containers.

With the containerd image store, Docker 28.2 to 29.1 shows none for a pulled image if it had one of
the layers before in another compression. Containers still get it, so it is read from one that is
never started. Otherwise the data in a `VOLUME` of the image would not reach the next task.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine

KNOWN_MAX: Final = 100
"""Configurations that are remembered; the oldest is dropped first."""


def lacks_content(image: Mapping[str, Any]) -> bool:
    """Whether the engine shows only the names of an inspected image. One without layers still has
    the type of its file system."""
    return image.get("RootFS") == {}


class ImageConfigs:
    """The configurations of the images of one engine."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._known: dict[str, Mapping[str, Any]] = {}
        """Those that were read from containers, by the ID of the image."""

    async def of(self, image: Mapping[str, Any]) -> Mapping[str, Any]:
        """That of an inspected image; OCI makes it optional. Raises RuntimeFailure."""
        if not lacks_content(image):
            return image.get("Config") or {}
        identity = image["Id"]
        if identity not in self._known:
            api = await self._engine.connect()
            with suppress(docker.errors.NotFound):  # the image has gone
                self._known[identity] = await self._engine.change(_of_container, api, identity)
            if len(self._known) > KNOWN_MAX:
                del self._known[next(iter(self._known))]
        return self._known.get(identity, {})


def _of_container(api: docker.APIClient, image: str) -> Mapping[str, Any]:
    """One call in a thread, so that a cancellation leaves no container."""
    create: Callable[..., Mapping[str, Any]] = api.create_container_from_config
    body = {"Image": image, "HostConfig": {"NetworkMode": "none"}}
    added: dict[str, Any] = {}
    try:
        made = create(body)
    except docker.errors.APIError:  # the image may have no command
        added = {"Cmd": ["none"]}
        made = create(body | added)
    try:
        config = api.inspect_container(made["Id"])["Config"]
    except docker.errors.NotFound as missing:  # a prune; the image is still there
        raise RuntimeFailure(str(missing.explanation), temporary=True) from missing
    finally:
        with suppress(docker.errors.NotFound):
            api.remove_container(made["Id"], v=True)
    return {key: value for key, value in config.items() if key not in added}
