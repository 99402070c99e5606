"""Chooses the runtime of an agent, and builds it with its network and folders."""

import asyncio
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Final

from agent.config import AgentConfig, RuntimeKind
from agent.network.setup import Made, make
from agent.previous_runtime import previous_runtime
from agent.reporter import Reporter
from agent.runtime.base import Runtime, RuntimeFailure, WrongEngine
from agent.runtime.blocks import Blocks
from agent.runtime.firewall import Firewall
from agent.runtime.needed_addresses import NeededAddresses
from agent.runtime.task_files import Places, memory_folder
from agent.runtime.task_ports import TaskPorts
from orb.clock import Clock
from orb.extras import check_extra
from orb.logs import Logger
from orb.mount_table import mount_table
from orb.routes import CONTAINER_RANGES
from orb.tls import Credentials, cluster_mark

AUTO_DOCKER_SECONDS: Final = 10.0
"""How long `runtime = auto` waits for an engine before it falls back to processes."""
KNOWN_DOCKER_SECONDS: Final = 1.0
"""How long it waits where containers of the last agent may run: it uses the engine in any case."""

log = Logger("main")


async def choose_runtime(
    config: AgentConfig, clock: Clock, address: str, reporter: Reporter
) -> tuple[Runtime, Made]:
    """The configured runtime and its network; its dependencies are imported only here."""

    made = make(config, clock, reporter, cluster_of(config.certs), _certificates(config), address)
    clients = config.task_clients if config.close_task_ports else None
    made = replace(made, task_ports=TaskPorts(owner_of(config), config.data, clients))
    is_auto = config.runtime is RuntimeKind.AUTO
    if config.runtime is RuntimeKind.DOCKER or (is_auto and await _is_docker_used(config)):
        return _docker(config, address, made), made
    if config.runtime is RuntimeKind.FAKE:
        from agent.runtime.fake import FakeRuntime  # noqa: PLC0415 - loaded only if it is used

        return FakeRuntime(clock, directory=config.data), made
    return _process(config, address, made), made


async def _is_docker_used(config: AgentConfig) -> bool:
    """Whether Docker ran tasks here before, or no processes did and an engine answers. Also
    if that is Podman: the machine is meant for containers, so commands must not run on it."""
    left = previous_runtime(config.data)
    if left is RuntimeKind.PROCESS:
        return False
    check_extra("agent", f"`runtime = {config.runtime.value}`")
    from agent.runtime.containers.engine import Engine  # noqa: PLC0415 - loaded only if it is used

    engine = Engine(config.docker_host)
    seconds = KNOWN_DOCKER_SECONDS if left else AUTO_DOCKER_SECONDS
    remedy = '`runtime = "process"` has tasks run as processes instead'
    try:
        async with asyncio.timeout(seconds):
            await engine.version()  # not the facts: a broken plugin delays the list of volumes
    except WrongEngine as failure:
        log.warning("waiting for a Docker Engine", why=failure, remedy=remedy)
    except (RuntimeFailure, TimeoutError) as failure:
        why = str(failure) or f"no answer within {seconds:g} s"
        if left is not RuntimeKind.DOCKER:
            log.warning("no Docker Engine answers: tasks run as processes", why=why)
            return False
        log.warning("containers ran here: waiting for the engine", why=why, remedy=remedy)
    finally:
        await engine.close()
    return True


def _docker(config: AgentConfig, address: str, made: Made) -> Runtime:
    check_extra("agent", f"`runtime = {config.runtime.value}`")
    from agent.runtime.containers.body import Owner  # noqa: PLC0415 - loaded only if it is used
    from agent.runtime.containers.runtime import DockerRuntime  # noqa: PLC0415 - it takes 21 MB of memory
    from agent.runtime.surroundings import Surroundings  # noqa: PLC0415 - as above

    owner = Owner(cluster_of(config.certs), config.name)
    places = places_of(config, DockerRuntime.name)
    servers = [server.host for server in config.servers]
    around = Surroundings(
        Firewall() if Firewall().is_ours else None,
        is_reached=made.services is not None,
        ranges=config.container_ranges,
        free_at=(lambda _: ()) if config.proxy_address else lambda one: made.free_at(address, one),
        # A network from blocks may consist of several parts, which only service addresses connect.
        blocks=made.blocks if made.services is not None else Blocks(),
        routes=made.route,
        needed=NeededAddresses(address, servers, reserved=made.reserved),
        task_ports=made.task_ports,
    )
    if config.container_ranges == CONTAINER_RANGES and made.services is not None:
        made.blocks.ask()
    runtime = DockerRuntime(config.docker_host, owner, address, places, made.resolver, around)
    made.task_ports.has_containers = config.docker_host.startswith("unix:")
    if made.services is not None:
        made.services.callers = runtime.callers
    return runtime


def _process(config: AgentConfig, address: str, made: Made) -> Runtime:
    from agent.runtime.processes.runtime import ProcessRuntime  # noqa: PLC0415 - loaded only if it is used

    data, places = config.data / "processes", places_of(config, ProcessRuntime.name)
    return ProcessRuntime(data, address, owner_of(config), chance(), places, made.addresses)


def places_of(config: AgentConfig, runtime: str) -> Places:
    """The folders of configs and secrets. Processes run as users that cannot enter the agent's
    folder, so their configs are next to the secrets. Raises InvalidInput if `memory` is not in
    memory."""
    volumes, former = config.data / "volumes.json", config.data / "former-networks"
    if (found := memory_folder(config.memory, mount_table())) is None:
        return Places(config.data / "configs", None, volumes, former)
    mine = found / owner_of(config)
    configs = mine if runtime == RuntimeKind.PROCESS.value else config.data
    return Places(configs / "configs", mine / "secrets", volumes, former)


def _certificates(config: AgentConfig) -> Path | None:
    """The folder of TLS keys, in memory next to the secrets. Raises InvalidInput."""
    found = memory_folder(config.memory, mount_table())
    return None if found is None else found / owner_of(config) / "certificates"


def owner_of(config: AgentConfig) -> str:
    """The name that tells this node from others on the same machine."""
    return f"{cluster_of(config.certs)}-{config.name}"


def chance() -> Random:
    """A source of random numbers that is not for secrets."""
    return Random()  # noqa: S311 - it only spreads retries and ports


def cluster_of(certificates: Path) -> str:
    """The cluster of this node, which labels everything that Orb creates on this machine."""
    return cluster_mark(Credentials.in_directory(certificates).ca)
