"""Runs tasks as plain processes, for machines without a Docker Engine.

Each command has its own supervisor (see supervisor.py) and folder, and so outlives the agent. There
are no images, no isolation except users and cgroups, and no mounts: environment variables contain
the ports and paths (`PORT`, `ORB_PORT_8080`, `ORB_VOLUME_DATA`, `ORB_MOUNT_DATA`).
"""

import asyncio
import json
import os
import signal as signals
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Final

from agent.runtime.base import (
    LogFile,
    OutputLine,
    Running,
    RuntimeFailure,
    Terminal,
    not_written,
    without_room,
)
from agent.runtime.cgroups import Cgroups
from agent.runtime.connections import has_connections, why_unconnected
from agent.runtime.data_disks import NOTES, DataDisks
from agent.runtime.names import NO_ADDRESSES, Addresses
from agent.runtime.placeholders import with_placeholders
from agent.runtime.probe_answers import cause_in
from agent.runtime.processes import descriptors, entering, supervisor
from agent.runtime.processes import plan as process_plan
from agent.runtime.processes.folder import OUTPUT, Folder, Spares, folders, read_lines
from agent.runtime.processes.former_addresses import trouble_of, trouble_of_moved
from agent.runtime.processes.plan import Place
from agent.runtime.processes.terminal import run_in_terminal, run_piped
from agent.runtime.task_files import Places
from orb.container import Hook
from orb.fillers import Filler
from orb.ids import Millis, TaskId
from orb.work import Assignment

START_SECONDS: Final = 20.0
"""The time limit for a supervisor to report the start."""
KILL_SECONDS: Final = 5.0
"""The time limit for the end of killed processes."""
PROBE_ANSWER_BYTES_MAX: Final = 4_096
"""Of a longer output of a health test only the end is kept, which has the cause."""
_PYTHON: Final = (sys.executable, "-P", "-S", "-E", "-s")
_SUPERVISOR: Final = (*_PYTHON, supervisor.__file__)


class ProcessRuntime:
    """Runs processes whose folders are below *data*; their ports answer on *address*."""

    name = "process"
    outside_volumes = ()
    images = None

    def __init__(
        self,
        data: Path,
        address: str,
        owner: str,
        chance: Random,
        places: Places | None = None,
        services: Addresses = NO_ADDRESSES,
    ) -> None:
        """Without *places* it rejects tasks that have configs or secrets. *owner* is
        `CLUSTER-NODE`; *services* tells tasks where others are."""
        self._place = Place(data.resolve(), address, chance, places, services)
        self._node = owner.partition("-")[2]
        self._cgroups = Cgroups(owner)
        self._cgroups.sweep()
        self._changed, self._spares = asyncio.Event(), Spares()
        self._watched: dict[TaskId, int] = {}
        self._ended: dict[TaskId, Running] = {}
        """Ended tasks, which never change and are read once."""
        self._plans = {
            folder.task: plan
            for folder in folders(self._place.data / "tasks")
            if (plan := folder.plan()) is not None
        }
        """The plan of each task, until it is removed."""
        self._entered = set(self._plans)
        """Tasks beside which commands may have run, which their supervisors do not know."""
        book = None if places is None else places.volumes
        self._disks = DataDisks(book and book.absolute().with_name(NOTES))

    @property
    def trouble(self) -> str:
        """The running tasks whose variables lead to no service."""
        running = [plan for task, plan in self._plans.items() if task in self._watched]
        now = self._place.services
        return trouble_of(running, now.network()) or trouble_of_moved(running, now.variables)

    async def facts(self) -> tuple[str, Sequence[str]]:
        """No version; the named volumes on this machine."""
        volumes = self._place.volumes
        return "", sorted(path.name for path in volumes.iterdir()) if volumes.is_dir() else ()

    async def prepare(self, assignment: Assignment) -> None:
        """Check whether the task can run here. Raises RuntimeFailure."""
        await self._try_mounts(assignment)
        made, place = with_placeholders(assignment, self._node), self._place
        await self._disks.check_volumes(process_plan.volume_folders(made, place), place.data.parent)
        process_plan.check(made, place)

    async def fillers(self, _: Assignment, /) -> Sequence[Filler]:
        """None: processes have no images."""
        return ()

    async def start(self, assignment: Assignment) -> Running:
        """Start the task, or take over the existing one. Raises RuntimeFailure."""
        folder = self._folder(assignment.task)
        if not folder.has_record:
            await self._try_mounts(assignment)
        if not folder.has_record and folder.plan() is None:
            assignment = with_placeholders(assignment, self._node)
            given = (port.host for each in self._plans.values() for port in each.ports)
            try:
                folder.path.mkdir(parents=True, exist_ok=True)
                cgroups = self._cgroups.make(str(assignment.task), assignment.spec)
                plan = process_plan.plan(assignment, self._place, cgroups, given)
                folder.write_plan(plan)
            except OSError as error:
                raise not_written("the folder of the task", error) from error
            self._plans[folder.task] = plan
        if not folder.has_record:
            await self._launch(folder)
        return self._require(folder)

    async def stop(self, task: TaskId, signal: str, grace_ms: Millis) -> None:
        """Send the signal, wait up to the grace period, then kill the task and its descendants."""
        folder = self._folder(task)
        plan, descriptor = folder.plan(), folder.open_supervisor()
        if descriptor is None:
            folder.kill_leftovers()
            return
        try:
            signal = signal or (plan.stop_signal if plan else "SIGTERM")
            number = process_plan.signal_number(signal)
            if number == signals.SIGKILL:  # it would end only the supervisor
                descriptors.send(descriptor, supervisor.KILL_SIGNAL)
            elif number in supervisor.FORWARDED - {supervisor.KILL_SIGNAL}:
                descriptors.send(descriptor, number)
            else:
                folder.signal_command(number)
            if await descriptors.ends(descriptor, grace_ms / 1000):
                return
            descriptors.send(descriptor, supervisor.KILL_SIGNAL)
            if await descriptors.ends(descriptor, KILL_SECONDS):
                return
            descriptors.send(descriptor, signals.SIGKILL)
            await descriptors.ends(descriptor, KILL_SECONDS)
            folder.kill_leftovers()
        finally:
            os.close(descriptor)

    async def remove(self, task: TaskId) -> None:
        """Kill remaining processes, and remove the task's folder and groups; its volumes stay."""
        folder = self._folder(task)
        if not folder.path.exists():
            return
        plan = folder.plan()
        await self.stop(task, "SIGKILL", Millis(0))
        folder.kill_leftovers()
        await self._cgroups.remove(plan.cgroups if plan else self._cgroups.paths(str(task)))
        await asyncio.to_thread(folder.remove)
        self._ended.pop(task, None)
        self._entered.discard(task)
        self._plans.pop(task, None)

    async def list(self) -> Sequence[Running]:
        """All tasks that have a folder here."""
        self._spares.keep(map(self._folder, self._watched))
        here = []
        for folder in folders(self._place.data / "tasks"):
            if running := self._ended.get(folder.task) or self._look(folder):
                here.append(running)
                if not running.running:  # `_look` may have read all of /proc
                    await asyncio.sleep(0)
        return here

    async def changes(self) -> AsyncIterator[None]:
        """Yield whenever a supervisor has ended."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            yield

    def logs(
        self, task: TaskId, *, tail: int | None, since: Millis | None, follow: bool
    ) -> AsyncIterator[OutputLine]:
        """The output of the task; with *follow* also new lines, until it ends."""
        folder = self._folder(task)

        def lives() -> bool:
            state = folder.state()
            return state is not None and state.exit_code is None and state.lives

        return read_lines(folder.path, tail=tail, since=since, follow=follow, lives=lives)

    async def log_files(self, tasks: Sequence[TaskId]) -> tuple[Sequence[LogFile], Sequence[str]]:
        """The files with the output of tasks."""
        paths = {task: self._folder(task).path / OUTPUT for task in tasks}
        return [
            LogFile(task, str(path), is_json=False)
            for task, path in paths.items()
            if path.parent.is_dir()
        ], []

    async def execute(
        self,
        task: TaskId,
        command: Sequence[str],
        *,
        tty: bool,
        stdin: bool,
        hook: Hook | None = None,
    ) -> Terminal:
        """Run a command beside the task, with its limits, user, environment and folder, unless
        *hook* names others."""
        await self.first_process(task)
        environment = self._entering(task, hook) if hook else None
        enter = self._enter(task)
        if tty:
            words = (*enter, supervisor.TERMINAL_OPTION, *command)
            return await run_in_terminal(words, environment)
        return await run_piped((*enter, *command), stdin=stdin, environment=environment)

    def _enter(self, task: TaskId) -> Sequence[str]:
        """The words before a command that runs beside the task."""
        self._entered.add(task)
        return (*_SUPERVISOR, "enter", str(self._folder(task).path))

    def _entering(self, task: TaskId, hook: Hook) -> Mapping[str, str]:
        """Environment variables that pass the settings of *hook* to the supervisor's `enter`."""
        plan = self._folder(task).plan()
        known = {} if plan is None else plan.environment
        told: dict[str, object] = {"environment": {**known, **hook.environment}}
        if hook.working_dir:
            told["directory"] = hook.working_dir
        if hook.user:
            told["user"] = process_plan.user_of(hook.user)
        return {**os.environ, supervisor.OTHERWISE: json.dumps(told)}

    async def first_process(self, task: TaskId) -> tuple[int, str]:
        """PID 0 and no container: a running task uses the network of this machine."""
        running = self._folder(task).look()
        if running is None or not running.running:
            raise RuntimeFailure("the task does not run")
        return 0, ""

    async def probe(
        self, task: TaskId, test: Sequence[str], timeout_ms: Millis
    ) -> tuple[bool, str]:
        """Run a Compose health `test`, or connect to one of the task's ports."""
        match tuple(test):
            case ("TCP", port):
                return await self._connect(task, int(port), timeout_ms / 1000)
            case ("CMD", *command) if command:
                return await self._ask(task, command, timeout_ms / 1000)
            case ("CMD-SHELL", line):
                return await self._ask(task, ("/bin/sh", "-c", line), timeout_ms / 1000)
            case _:
                return False, f"the health test {' '.join(test)!r} is not understood"

    async def close(self) -> None:
        """Stop watching the supervisors; they and the tasks keep running."""
        for task in list(self._watched):
            self._unwatch(task)

    def _folder(self, task: TaskId) -> Folder:
        return Folder(self._place.folder(task))

    async def _try_mounts(self, assignment: Assignment) -> None:
        """Find out whether the mounts for the task's user are permitted. Raises RuntimeFailure."""
        if self._place.is_closed_to(process_plan.user_of(assignment.spec.container.user)):
            trying = await run_piped((*_PYTHON, entering.__file__), stdin=False)
            try:
                if await trying.wait() == 0:
                    self._place = replace(self._place, can_mount=True)
            finally:
                await trying.close()

    async def _launch(self, folder: Folder) -> None:
        """Start the task through a new supervisor. Raises RuntimeFailure and then leaves nothing
        behind."""
        process = await asyncio.create_subprocess_exec(
            *_SUPERVISOR,
            "run",
            str(folder.path),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            start_new_session=True,
        )
        try:
            async with asyncio.timeout(START_SECONDS):
                said, _ = await process.communicate()
        except TimeoutError:
            raise RuntimeFailure("its supervisor does not start", temporary=True) from None
        answer = said.decode(errors="replace")
        if answer not in {supervisor.STARTED, supervisor.ALREADY}:
            await self.remove(folder.task)
            failure = RuntimeFailure(f"cannot start it: {answer or 'the supervisor failed'}")
            raise without_room(failure) if answer == supervisor.NO_ROOM else failure

    def _require(self, folder: Folder) -> Running:
        running = self._look(folder)
        if running is None or not running.started:
            raise RuntimeFailure(
                "its supervisor has not confirmed yet that it runs", temporary=True
            )
        return running

    def _look(self, folder: Folder) -> Running | None:
        running = folder.look()
        if running is None or not running.started:
            return running
        # The machine may have got another address since the task was planned.
        ports = (replace(port, address=self._place.address) for port in running.ports)
        running = replace(running, ports=tuple(ports))
        if running.running:
            self._watch(folder)
        else:
            if running.exit_code is None or folder.task in self._entered or folder.grouped():
                folder.kill_leftovers()
            self._ended[folder.task] = running
        return running

    def _watch(self, folder: Folder) -> None:
        """Watch for the end of its supervisor."""
        if folder.task in self._watched:
            return
        descriptor = folder.open_supervisor()
        if descriptor is None:
            self._changed.set()
            return
        self._watched[folder.task] = descriptor
        asyncio.get_running_loop().add_reader(descriptor, self._has_ended, folder.task)

    def _has_ended(self, task: TaskId) -> None:
        self._unwatch(task)
        self._changed.set()

    def _unwatch(self, task: TaskId) -> None:
        descriptor = self._watched.pop(task)
        asyncio.get_running_loop().remove_reader(descriptor)
        os.close(descriptor)

    async def _connect(self, task: TaskId, port: int, seconds: float) -> tuple[bool, str]:
        plan = self._folder(task).plan()
        if plan is None:
            return False, "its files on the node are damaged or gone: restart the service"
        ports = [bound for bound in plan.ports if bound.protocol == "tcp"]
        bound = next((bound for bound in ports if bound.container == port), None)
        if bound is None:
            return False, f"port {port} is none of its ports"
        host = bound.host
        try:
            async with asyncio.timeout(seconds):
                _, writer = await asyncio.open_connection("127.0.0.1", host)
        except TimeoutError:
            if await asyncio.to_thread(has_connections, Path("/proc/self/net"), host):
                return True, f"port {port} accepts no connection: its server is busy with others"
            return False, f"port {port} (PORT={host}) does not answer within {seconds:g} s"
        except OSError as error:
            return False, f"port {port} (PORT={host}) does not answer: {why_unconnected(error)}"
        writer.close()
        return True, ""

    async def _ask(self, task: TaskId, command: Sequence[str], seconds: float) -> tuple[bool, str]:
        await self.first_process(task)
        asked = await run_piped((*self._enter(task), *command), stdin=False)
        try:
            code, answer = await asked.answer(seconds, PROBE_ANSWER_BYTES_MAX)
        finally:
            await asked.discard()
        if code is None:
            return False, f"no answer within {seconds:g} s"
        cause = cause_in(answer.decode(errors="replace"))
        return code == 0, cause or f"its health check exits with {code}"
