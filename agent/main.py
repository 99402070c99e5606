"""The program `orb-agent`: reads its configuration and runs the agent until stopped.

Tasks keep running when the agent is stopped or killed; the next agent takes them over. `orb-agent
leave` ends them, for a machine that leaves its cluster.
"""

import asyncio
import os
import shutil
import signal
import sys
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # gRPC's own messages do not follow our log format

from agent.agent import Agent, AgentParts
from agent.changed_address import lost_addresses, missing_address, start_again, until_changed
from agent.changed_runtime import check_runtime
from agent.cluster import NODE_FILE, DiskCluster, check_authority, check_node, forget
from agent.config import AgentConfig, RuntimeKind, options_among_labels, read_config
from agent.facts import MachineFacts, Offer, UsageMeter
from agent.files import DiskFiles
from agent.folder_lock import lock_folder
from agent.kept_address import KeptAddress
from agent.link import dial_with
from agent.log_forwarding import Tasks, forward_to
from agent.metrics.gauge import KernelGauge
from agent.metrics.node import NodeReader
from agent.metrics.tasks import TaskReader
from agent.network.addresses import announced_address, ip_of, sending_addresses
from agent.network.setup import Made, leave
from agent.own_place import own_place, until_corrected
from agent.pid_sidecars import stop_listed
from agent.previous_runtime import previous_runtime, remember
from agent.reporter import Reporter
from agent.runtime.base import Runtime, RuntimeFailure
from agent.runtime.containers.sent_signals import SentSignal
from agent.runtime.firewall import Firewall
from agent.runtime.former_volumes import FormerVolumes
from agent.runtime.processes.folder import check_not_copied
from agent.runtime.programs import with_system_folders
from agent.runtime.small_disks import EngineDisks, SmallDisks
from agent.runtime.task_files import memory_folder
from agent.runtime_choice import chance, choose_runtime, cluster_of, owner_of, places_of
from agent.store import DiskStore, Store
from orb import log_output, logs, telemetry
from orb.clock import Clock, SystemClock
from orb.concurrency import run_until_first_ends
from orb.errors import Conflict, InvalidInput, NotFound, OrbError
from orb.ids import NodeName
from orb.lifecycle import Desired, TaskState
from orb.logs import Logger
from orb.mount_table import mount_table
from orb.open_files import raise_limit
from orb.server_names import ServerNames
from orb.standard_streams import say
from orb.systemd import ServiceManager
from orb.tls import Credentials
from orb.tls_renewal import warn_in_time

STATUS_EVERY_MS: Final = 5_000
MIB: Final = 1024 * 1024

LEAVE: Final = "leave"
CHANGE_CLUSTER: Final = "change-cluster"

log = Logger("main")


def main() -> None:
    """Run the agent with the process's arguments and environment."""
    os.environ["PATH"] = with_system_folders(os.environ.get("PATH", ""))
    words = sys.argv[1:]
    verb = words[0] if words[:1] in ([LEAVE], [CHANGE_CLUSTER]) else ""
    try:
        config = read_config(words[bool(verb) :], os.environ)
        logs.configure(config.log_level, config.log_format)
        code = {LEAVE: _leave, CHANGE_CLUSTER: _change_cluster}.get(verb, _run)(config)
    except OrbError as error:
        say(f"orb-agent: {error}", "stderr")
        sys.exit(2 if isinstance(error, InvalidInput) else 1)
    # A thread may still wait for the engine. Do not wait for it; the tasks are unaffected.
    for stream in filter(None, (sys.stdout, sys.stderr)):
        stream.flush()
    os._exit(code)


def _run(config: AgentConfig) -> int:
    raise_limit()
    Credentials.in_directory(config.certs).check()
    with log_output.in_background(config.log_level, config.log_format), lock_folder(config.data):
        _check_folder(config)
        for name in options_among_labels(config):
            log.warning("a label is named like an option: put options before [labels]", label=name)
        check_not_copied(config.data / "processes")
        tracing = telemetry.start("orb-agent", config.name, config.otlp_endpoint)
        try:
            lost = asyncio.run(_serve(config))
        except asyncio.CancelledError:
            log.info("stopped; its tasks keep running")
            return 0
        finally:
            tracing.close()
    start_again(lost)
    return 1


def _check_folder(config: AgentConfig) -> None:
    """Raise Conflict if the agent would not know the containers and volumes of its data folder."""
    check_node(config.data, config.name)
    uses_docker = previous_runtime(config.data) is RuntimeKind.DOCKER
    check_authority(config.data, cluster_of(config.certs), uses_docker=uses_docker)
    check_runtime(config)


def _leave(config: AgentConfig) -> int:
    """End and remove all tasks of the agent on this machine; named volumes stay."""
    has_folder = config.data.exists()
    with lock_folder(config.data):
        _check_folder(config)
        count = asyncio.run(_end_tasks(config))
        leave(config.data)
        forget(config.data)
        (config.data / NODE_FILE).unlink(missing_ok=True)
        if memory := memory_folder(config.memory, mount_table()):
            shutil.rmtree(memory / owner_of(config), ignore_errors=True)
    left = (
        f"{config.data.absolute()} did not exist. If the agent has another `data`, repeat this "
        "with it: its proxy, processes and network may still be there"
    )
    result = "nothing of the cluster runs on this machine now" if has_folder else left
    say(f"tasks ended: {count}; {result}")
    return 0


def _change_cluster(config: AgentConfig) -> int:
    """Let this machine join another cluster, also while its agent runs."""
    try:
        config.data.stat()  # with a mistyped path, it would seem to belong to none
        was = forget(config.data)
    except OSError as error:
        raise NotFound(f"the folder {config.data} cannot be used: {error}") from error
    told = f"this machine no longer belongs to the cluster {was}" if was else "it belonged to none"
    say(f"{told}: it will join the cluster in `servers`, which ends tasks that it does not know")
    return 0


async def _end_tasks(config: AgentConfig) -> int:
    runtime, made = await choose_runtime(config, SystemClock(), "127.0.0.1", Reporter())
    try:
        here = await runtime.list()
        await asyncio.gather(*(stop_listed(runtime, SystemClock(), one, here) for one in here))
        for one in here:
            await runtime.remove(one.task)
        if runtime.name == RuntimeKind.DOCKER.value and Firewall().is_ours:
            await _close_openings(config)
        await made.task_ports.remove()
    except RuntimeFailure as failure:
        raise Conflict(f"the tasks of this machine cannot be ended: {failure}") from failure
    finally:
        await runtime.close()
    return len(here)


async def _close_openings(config: AgentConfig) -> None:
    from agent.runtime.containers.body import Owner  # noqa: PLC0415 - loaded only if it is used
    from agent.runtime.containers.open_ports import chain_of  # noqa: PLC0415 - as above

    chain = chain_of(Owner(cluster_of(config.certs), config.name))
    await Firewall().forget(chain, f"{chain}-BACK")


async def _close_former_openings(config: AgentConfig) -> None:
    """Without a proxy or an IPv4 address, the agent redirects no ports. So it would not close
    those that an earlier agent has redirected."""
    try:
        if Firewall().is_ours:
            await _close_openings(config)
    except RuntimeFailure as failure:
        log.warning("ports that an earlier agent has redirected may be open", why=failure)


async def _serve(config: AgentConfig) -> Collection[str]:
    """Run the agent until it is cancelled or the address of this machine has changed. Returns the
    addresses that the machine has lost."""
    clock = SystemClock()
    manager = ServiceManager(os.environ)
    _stop_on_signals(manager)
    names, reporter, kept = ServerNames(config.data), Reporter(), KeptAddress(config.data)
    address, ip = await own_place(config.address, config.servers, names)
    find, lost = partial(_own_ip, config), lost_addresses()
    is_engine_here = config.docker_host.startswith("unix:")
    may_have_engine = is_engine_here and config.runtime in {RuntimeKind.AUTO, RuntimeKind.DOCKER}
    if may_have_engine and (former := kept.instead_of(ip)):
        address, ip, config = former, former, replace(config, address=former)
    runtime, made = await choose_runtime(config, clock, ip, reporter)
    parts = _parts(config, clock, runtime, (address, ip), made, reporter)
    has_engine = runtime.name == RuntimeKind.DOCKER.value and is_engine_here
    if has_engine and config.close_task_ports and (made.services is None or ":" in ip):
        await _close_former_openings(config)
    missing = missing_address(ip, has_engine=has_engine)
    places = places_of(config, runtime.name)
    abandon_stops(parts.store, places.volumes)

    def remark() -> str:
        of_setup = missing() or kept.trouble or made.trouble(ip) or places.trouble()
        return "; also, ".join(filter(None, (of_setup, made.task_ports.trouble, parts.remark())))

    agent = Agent(replace(parts, remark=remark, names=names))
    kept.remember(ip, has_engine=has_engine)
    remember(config.data, runtime.name)
    log.info("starts", node=config.name, runtime=runtime.name, address=address)
    manager.ready(agent.status)

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(manager.feed_watchdog(clock), name="watchdog")
            group.create_task(_show_status(agent, manager, clock), name="status")
            credentials = Credentials.in_directory(config.certs)
            group.create_task(warn_in_time(credentials, clock), name="certificates")
            group.create_task(agent.run(), name="agent")

    try:
        changed = (
            kept.until_usable(find, clock) if kept.trouble else until_changed(ip, find, clock, lost)
        )
        await run_until_first_ends(until_corrected(ip, find, names, clock), run(), changed)
        return lost
    finally:
        await runtime.close()


def abandon_stops(store: Store, book: Path | None) -> None:
    """Give up the stops that no agent has begun, as those of a `leave` that was broken off. Their
    programs may work on, and then need a whole stop."""
    for kept in store.load():
        if kept.report.state < TaskState.STOPPING and kept.assignment.desired is Desired.RUN:
            SentSignal(book, kept.assignment.task).abandon()


def _parts(
    config: AgentConfig,
    clock: Clock,
    runtime: Runtime,
    place: tuple[str, str],
    made: Made,
    reporter: Reporter,
) -> AgentParts:
    address, ip = place
    offer = Offer(
        name=NodeName(config.name),
        address=address,
        labels=config.labels,
        cpus=config.cpus,
        memory_bytes=config.memory_mib * MIB,
        devices=config.devices,
        ips=partial(sending_addresses, ip),
    )
    store = DiskStore(config.data, config.name)
    places = places_of(config, runtime.name)
    has_engine = runtime.name == RuntimeKind.DOCKER.value and config.docker_host.startswith("unix:")
    small = SmallDisks(places, EngineDisks() if has_engine else None)
    facts = MachineFacts(offer, runtime, config.data, store.apps, small.is_any_full)
    memory = memory_folder(config.memory, mount_table())
    gauge = KernelGauge(
        TaskReader(clock, in_containers=runtime.name == RuntimeKind.DOCKER.value),
        NodeReader(clock),
        config.data,
        runtime.images,
        clock,
    )
    return AgentParts(
        addresses=[str(server) for server in config.servers],
        dial=dial_with(config.certs, config.name, memory and memory / owner_of(config) / "session"),
        clock=clock,
        chance=chance(),
        runtime=runtime,
        store=store,
        cluster=DiskCluster(config.data),
        former_volumes=FormerVolumes(config.data),
        files=DiskFiles(places),
        facts=facts,
        last_facts=facts.last,
        meter=UsageMeter(config.data),
        gauge=gauge,
        remark=lambda: "; also, ".join(filter(None, (small.trouble, gauge.trouble))),
        image_folder=config.data / "images",
        image_days=config.image_days,
        network=made.network,
        route_of=made.route,
        reporter=reporter,
        contents=made.contents,
        blocks=made.blocks,
        meshing=made.meshing,
        task_ports=made.task_ports,
        forward=_forward(config, runtime, clock),
    )


def _forward(
    config: AgentConfig, runtime: Runtime, clock: Clock
) -> Callable[[Tasks], Awaitable[None]] | None:
    """The log forwarding, if it is configured."""
    if not config.otlp_endpoint or not config.otlp_logs:
        return None
    node = NodeName(config.name)
    return partial(forward_to, config.otlp_endpoint, runtime, node, config.data, clock)


def _own_ip(config: AgentConfig) -> str:
    """The address to which ports of tasks are bound. Raises NotFound."""
    return ip_of(_own_address(config))


def _own_address(config: AgentConfig) -> str:
    """The address that this node announces. Raises NotFound."""
    return announced_address(config.address, config.servers)


def _stop_on_signals(manager: ServiceManager) -> None:
    loop = asyncio.get_running_loop()
    me = asyncio.current_task()

    def stop() -> None:
        manager.stopping()
        if me is not None:
            me.cancel()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop)


async def _show_status(agent: Agent, manager: ServiceManager, clock: Clock) -> None:
    while True:
        manager.status(agent.status)
        await clock.sleep(STATUS_EVERY_MS / 1000)


if __name__ == "__main__":
    main()
