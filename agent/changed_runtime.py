"""Refuses another `runtime` while tasks of the former one run. Nobody would end them, and their
replacements would start beside them, also on the same bound folders."""

import asyncio
from typing import Final

from agent.config import AgentConfig, RuntimeKind
from agent.previous_runtime import remembered
from agent.runtime.base import RuntimeFailure
from agent.runtime.processes.folder import folders
from agent.runtime_choice import cluster_of
from orb.errors import Conflict, InvalidInput
from orb.extras import check_extra

ENGINE_SECONDS: Final = 5.0
"""An engine that does not answer in this time may be gone for good."""


def check_runtime(config: AgentConfig) -> None:
    """Raise Conflict if tasks run that the configured runtime would not know."""
    last = remembered(config.data)
    if config.runtime is RuntimeKind.AUTO or last == config.runtime.value:
        return
    if last == RuntimeKind.PROCESS.value:
        states = (folder.state() for folder in folders(config.data / "processes" / "tasks"))
        do_run = any(state and state.lives for state in states)
    else:
        do_run = last == RuntimeKind.DOCKER.value and asyncio.run(_containers_run(config))
    if do_run:
        raise Conflict(
            f"`runtime` is {config.runtime.value}, but tasks of this node still run with {last}: "
            "the agent would not know them, nor their volumes",
            remedy=(
                f"set it to {last} again; to change it, drain the node, end its tasks with "
                "`orb-agent leave` and the former options, and start again"
            ),
        )


async def _containers_run(config: AgentConfig) -> bool:
    try:
        check_extra("agent", "Docker")
    except InvalidInput:
        return False
    from agent.runtime.containers.body import LABEL_OWNER, Owner  # noqa: PLC0415 - loaded only if it is used
    from agent.runtime.containers.engine import Engine  # noqa: PLC0415 - as above
    from agent.runtime.containers.images import Images  # noqa: PLC0415 - as above
    from agent.runtime.containers.tasks import has_labels_of_image  # noqa: PLC0415 - as above

    label = f"{LABEL_OWNER}={Owner(cluster_of(config.certs), config.name).label}"
    engine = Engine(config.docker_host)
    images, running = Images(engine), []
    try:
        async with asyncio.timeout(ENGINE_SECONDS):
            api = await engine.connect()
            running = await engine.read(api.containers, filters={"label": label})
            return not all([await has_labels_of_image(each, engine, images) for each in running])
    except RuntimeFailure, TimeoutError, ValueError:  # `docker-host` may be no address now
        return bool(running)
    finally:
        await engine.close()
