"""Pulls that take long."""

import asyncio
from collections.abc import Mapping
from threading import Event
from typing import Any

from agent.runtime.containers.engine import PULLS_AT_ONCE_MAX, Engine
from agent.runtime.containers.images import Images
from tests.agent.test_docker_pulls import LOGIN


class Registry(Engine):
    """Knows every name."""

    async def pulls(self, *_: Any, **__: Any) -> Any:
        return self

    def inspect_distribution(self, *_: object) -> Mapping[str, Any]:
        return {"Descriptor": {"digest": "sha256:new"}}


async def test_a_name_is_looked_up_while_all_pulls_are_busy() -> None:
    engine, done = Registry("unix:///nowhere"), Event()
    pulls = asyncio.gather(*(engine.pull(done.wait) for _ in range(PULLS_AT_ONCE_MAX)))
    await asyncio.sleep(0)
    try:
        async with asyncio.timeout(10):
            pin = await Images(engine).in_registry("web:1", LOGIN)
    finally:
        done.set()
        await pulls
        await engine.close()

    assert pin == "web@sha256:new"
