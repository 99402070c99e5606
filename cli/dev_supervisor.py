"""Keeps the processes of a local cluster running until stopped: `python -m cli.dev_supervisor DIR`.

Every process has its own log file and session, so that it is independent of the others.
"""

import asyncio
import contextlib
import fcntl
import json
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final

from cli.contexts import in_toml
from cli.deleted_cluster import Traces, traces_of
from cli.devplan import DevNode, DevServer, Plan, claim, load, make_folder, part_of, python_path
from cli.halted_servers import EXIT_DAMAGED, halt, halted
from cli.processes import SUPERVISOR, Process, end, process
from orb.address_blocks import NETWORKS
from orb.routes import SERVICE_NETWORK

BACKOFF_FIRST_S: Final = 0.5
BACKOFF_MAX_S: Final = 10.0
STEADY_S: Final = 30.0
"""A process that ran for this long restarts with the shortest delay again."""
END_WITHIN_S: Final = 10.0
"""The timeout for stopping all processes, in seconds; then they are killed."""
LOG_BYTES_MAX: Final = 16 * 1024 * 1024
"""A larger log is moved to `.1`, replacing the previous one."""
LOOK_EVERY_S: Final = 2.0
"""How often the sizes of the logs and the parent process are checked, in seconds."""


@dataclass(slots=True)
class Child:
    """A process of the cluster, across restarts."""

    name: str
    module: str
    config: Path
    log: Path
    restarts: int = 0
    running: Process | None = None

    @property
    def command(self) -> list[str]:
        """The command; `-P` prevents imports from the current folder."""
        return [sys.executable, "-P", "-m", self.module, "--config", str(self.config)]


def write_configs(plan: Plan, part: int | None = None) -> list[Child]:
    """Write the configuration of each process; returns the processes, servers first. *part* is the
    reserved part of the default networks; None for the preferred one."""
    part = plan.part if part is None else part
    children = []
    for server in plan.servers:
        config = _write(plan, server.name, _server_config(plan, server, part))
        children.append(_child(plan, server.name, "controlplane.main", config))
    for node in plan.nodes:
        config = _write(plan, node.name, _node_config(plan, node))
        children.append(_child(plan, node.name, "agent.main", config))
    return children


class Supervisor:
    """Starts every process, restarts it when it ends, and stops all on request."""

    def __init__(self, plan: Plan, children: Sequence[Child], traces: Traces) -> None:
        self._plan = plan
        self._traces = traces
        self._children = children
        self._stop = asyncio.Event()
        self._parent = os.getppid()

    async def run(self, *, with_parent: bool) -> None:
        """Run until SIGTERM, SIGINT or SIGHUP, or with *with_parent* until the parent has ended."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            loop.add_signal_handler(number, self._stop.set)
        try:
            async with asyncio.TaskGroup() as group:
                keepers = [group.create_task(self._keep(child)) for child in self._children]
                keepers.append(group.create_task(self._check_surroundings(with_parent=with_parent)))
                await self._stop.wait()
                say("ending all processes")
                for keeper in keepers:
                    keeper.cancel()
        finally:
            alive = [child.running for child in self._children if child.running]
            await asyncio.to_thread(end, alive, END_WITHIN_S)
            if self._traces.folder_was_deleted:
                await asyncio.to_thread(self._traces.end_tasks)
                self._traces.remove_files_of_agents()
            else:
                (self._plan.directory / "processes.json").unlink(missing_ok=True)
            say("all processes have ended")

    async def _keep(self, child: Child) -> None:
        """Run a process and restart it, until cancelled."""
        wait = BACKOFF_FIRST_S
        while True:
            began = asyncio.get_running_loop().time()
            try:
                ended = how_it_ended(code := await self._run_once(child))
                if code == EXIT_DAMAGED:
                    halt(self._plan, child.name)
            except OSError as error:  # no file, process or memory is free: the others must go on
                ended = f"did not start: {error}"
            if child.name in halted(self._plan):
                say(f"{child.name} {ended} and stays down; `orbctl dev status` shows the remedy")
                while child.name in halted(self._plan):  # noqa: ASYNC110 - it waits for a file
                    await asyncio.sleep(BACKOFF_FIRST_S)
                continue
            if asyncio.get_running_loop().time() - began > STEADY_S:
                wait = BACKOFF_FIRST_S
            say(f"{child.name} {ended}; starting it again in {wait:g} s")
            await asyncio.sleep(wait)
            wait = min(2 * wait, BACKOFF_MAX_S)
            child.restarts += 1

    async def _run_once(self, child: Child) -> int:
        with child.log.open("ab") as log:
            started = await asyncio.create_subprocess_exec(
                *child.command,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                env={**os.environ, **python_path()},
            )
        child.running = process(started.pid)
        with contextlib.suppress(OSError):  # the disk is full: `dev stop` finds the supervisor
            self._note()
        say(f"{child.name} runs with pid {started.pid}")
        return await started.wait()

    async def _check_surroundings(self, *, with_parent: bool) -> None:
        """Limit the size of the logs. Stop when the folder of the cluster was deleted, and with
        *with_parent* when the parent has ended."""
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            for name in (SUPERVISOR, *(child.name for child in self._children)):
                with contextlib.suppress(OSError):  # the disk is full
                    limit_log_size(self._plan.logs / f"{name}.log")
            if self._traces.folder_was_deleted:
                say("the folder of this cluster was deleted")
                self._stop.set()
            if with_parent and os.getppid() != self._parent:
                say("the terminal that started this cluster was closed")
                self._stop.set()

    def _note(self) -> None:
        own = process(os.getpid())
        known = {child.name: child.running for child in self._children if child.running}
        content = {
            "supervisor": [own.pid, own.started],
            "children": {name: [each.pid, each.started] for name, each in known.items()},
            "restarts": {child.name: child.restarts for child in self._children},
        }
        path = self._plan.directory / "processes.json"
        partial = path.with_name(path.name + ".partial")
        partial.write_text(json.dumps(content, indent=2), encoding="utf-8")
        partial.replace(path)


def how_it_ended(code: int) -> str:
    """`was ended by SIGKILL`, `ended with exit code 1`."""
    if code >= 0:
        return f"ended with exit code {code}"
    with contextlib.suppress(ValueError):
        return f"was ended by {signal.Signals(-code).name}"
    return f"was ended by signal {-code}"


def limit_log_size(log: Path) -> None:
    """Move the content of a large log aside; its writers continue with the same file."""
    if not log.is_file() or log.stat().st_size <= LOG_BYTES_MAX:
        return
    log.with_name(log.name + ".1").write_bytes(log.read_bytes())
    os.truncate(log, 0)


bound_log = limit_log_size  # the former name


def say(line: str, to: IO[str] | None = None) -> None:
    """Write a line to the supervisor's own log, unless its disk is full."""
    stream = to or sys.stdout
    with contextlib.suppress(OSError):
        stream.write(f"{line}\n")
        stream.flush()


def main(arguments: Sequence[str]) -> None:
    """Parse `DIR [--with-parent]` and run the supervisor."""
    plan = load(Path(arguments[0]))
    with (plan.directory / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            say("another supervisor already runs this cluster")
            return
        _supervise(plan, arguments, traces_of(plan, lock.fileno()))


def _supervise(plan: Plan, arguments: Sequence[str], traces: Traces) -> None:
    part, lock = claim(plan)
    with lock or contextlib.nullcontext():
        supervisor = Supervisor(plan, write_configs(plan, part), traces)
        asyncio.run(supervisor.run(with_parent="--with-parent" in arguments))


def _child(plan: Plan, name: str, module: str, config: Path) -> Child:
    return Child(name=name, module=module, config=config, log=plan.logs / f"{name}.log")


def _server_config(plan: Plan, server: DevServer, part: int) -> dict[str, object]:
    members = {each.name: f"127.0.0.1:{each.client_port}:{each.peer_port}" for each in plan.servers}
    return {
        "name": server.name,
        "servers": members,
        "certs": str(plan.certificates / "servers" / server.name),
        "data": str(plan.data(server.name)),
        "service-network": part_of(SERVICE_NETWORK, part),
        "container-network": part_of(NETWORKS[0], part),
    }


def _node_config(plan: Plan, node: DevNode) -> dict[str, object]:
    return {
        "name": node.name,
        "servers": list(plan.addresses),
        "certs": str(plan.certificates / "nodes" / node.name),
        "data": str(plan.data(node.name)),
        "runtime": plan.runtime,
        "docker-host": plan.docker_host,
        "address": "127.0.0.1",
        # Each node publishes on an address of its own: they share the machine.
        "proxy-address": f"127.0.0.{plan.nodes.index(node) + 1}",
        "labels": {"zone": node.zone},
    }


def _write(plan: Plan, name: str, config: Mapping[str, object]) -> Path:
    path = plan.directory / "config" / f"{name}.toml"
    for folder in (path.parent, plan.logs, plan.data(name)):
        make_folder(folder)
    lines = [f"{key} = {_toml(value)}" for key, value in config.items()]
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return path


def _toml(value: object) -> str:
    """Strings, lists and maps as TOML, which differs from JSON only in the `=` of maps."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {_toml(item)}" for key, item in value.items()) + " }"
    return in_toml(value)


if __name__ == "__main__":
    main(sys.argv[1:])
