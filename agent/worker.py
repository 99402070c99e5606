"""Runs the assigned tasks and no others: one runner for each task.

Only a listing of the runtime gives the actual state; its events just trigger the next listing.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from agent.files import Files
from agent.hidden_containers import HiddenContainers
from agent.images import Images
from agent.main_processes import MainProcesses
from agent.pid_sidecars import PidSidecars, stop_listed
from agent.reporter import Reporter
from agent.runner import RETRY_FIRST_MS, RETRY_MAX_MS, Runner
from agent.runner_tools import Tools
from agent.runtime.base import Running, Runtime, RuntimeFailure
from agent.store import Kept, Store
from agent.task_reports import Lacks, recalled
from agent.unreached_tasks import UnreachedTasks
from orb.clock import Clock
from orb.colocation import VOLUMES_FROM, joined_by
from orb.concurrency import run_beside, run_until_set
from orb.ids import ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.logs import Logger
from orb.work import Assignment, written_paths

LOOK_EVERY_MS: Final = 10_000
"""The longest time between two listings, because events may get lost."""
LOOK_GAP_MS: Final = 50
"""The shortest time between two listings: the second one sees everything in between."""
SLOW_LISTING_MS: Final = 4_000
"""While a listing takes longer, the processes of the containers are checked at this interval."""
RUNNER_AGAIN_MS: Final = 5_000
"""The wait before a runner that failed by a bug of the agent is restarted."""

log = Logger("worker")


class Worker:
    """Manages all tasks of this machine."""

    def __init__(
        self,
        runtime: Runtime,
        clock: Clock,
        reporter: Reporter,
        store: Store,
        files: Files,
        images: Images,
    ) -> None:
        self._runtime = runtime
        self._files = files
        self._clock = clock
        self._store = store
        self._wake = asyncio.Event()
        self._runners: dict[TaskId, Runner] = {}
        self.unreached = UnreachedTasks()
        self._tools = Tools(
            runtime=runtime,
            clock=clock,
            reporter=reporter,
            store=store,
            files=files,
            images=images,
            lacks=Lacks(),
            hidden=HiddenContainers(clock),
            sidecars=PidSidecars(runtime, clock, self._runners.values),
            unreached=self.unreached,
            request_listing=self._wake.set,
            are_volumes_free=self._are_volumes_free,
            missing_joined_service=self._missing_joined_service,
            has_sidecars=lambda task: any(
                task in one.beside.values() for one in self._runners.values() if one.beside
            ),
        )
        self._unassigned: dict[TaskId, Running] = {}
        self._spared: set[TaskId] = set()
        """Ended containers without a record, until the servers have said which of them stay."""
        self._listed: Mapping[TaskId, Running] = {}
        """The containers at the last listing, also those whose start has not ended."""
        self._ended: Mapping[TaskId, Running] = {}
        """The containers that did not run at the last listing."""
        self._processes = MainProcesses()
        self._being_removed: set[TaskId] = set()
        self._shared: dict[TaskId, Mapping[ServiceKey, Sequence[str]]] = {}
        """For a running task that the servers have given up: the bound paths to which other
        replicas wrote at that time, by service."""
        self._knows_all = asyncio.Event()
        """Set once the servers have sent a complete list of assignments."""
        self._kept: Sequence[Kept] = ()
        """The tasks of the last agent, until the runtime has listed its containers."""
        self._early_assignments: dict[TaskId, Assignment] | None = None
        """The assignments that arrived before that list; None: none yet."""
        self._group = asyncio.TaskGroup()
        self.loaded = asyncio.Event()
        """Set once the last reports of the earlier agent's tasks are ready to be sent."""
        self.recovered = asyncio.Event()
        """Set once the runtime has listed the containers. Until then nothing is started, ended or
        reported as ended, and assignments wait."""

    @property
    def count(self) -> int:
        """The number of tasks."""
        return len(self._runners) or len(self._kept)

    @property
    def measured(self) -> Sequence[Running]:
        """The containers to measure: those that run, and the last one of each replica if it has
        ended. A full disk of its data may be the reason."""
        seen = {task: one.running for task, one in self._runners.items() if one.running}
        replicas = sorted(self.replicas.items())
        last = {key: task for task, key in replicas if task in seen or task in self._ended}
        return [*seen.values(), *(self._ended[task] for task in last.values() if task not in seen)]

    @property
    def replicas(self) -> Mapping[TaskId, ReplicaKey]:
        """The replica of each task."""
        return {task: runner.replica for task, runner in self._runners.items()}

    async def run(self) -> None:
        """Take over running tasks, then keep the listing current until cancelled. Tasks then keep
        running."""
        async with self._group as group:
            self._load()
            await self._recover()
            group.create_task(self._listen(), name="changes")
            while True:
                await run_until_set(self._wake, self._clock.sleep(LOOK_EVERY_MS / 1000))
                self._wake.clear()
                try:
                    await self._update()
                except Exception as error:  # noqa: BLE001 - the next listing may succeed
                    log.failure("unexpected error while listing tasks", error)
                await self._clock.sleep(LOOK_GAP_MS / 1000)

    def take(self, assignments: Sequence[Assignment]) -> None:
        """Replace all assignments; other tasks of ours on this machine are removed."""
        if not self.recovered.is_set():
            self._early_assignments = {assignment.task: assignment for assignment in assignments}
            return
        wanted = {assignment.task for assignment in assignments}
        self._knows_all.set()
        self.change(assignments, [task for task in self._runners if task not in wanted])
        if not self._tools.reporter.needs_new_session:
            self._spared = set()
            for task in self._unassigned:
                self._tools.reporter.forget(task)
        self._wake.set()

    def change(self, assignments: Sequence[Assignment], removed: Sequence[TaskId]) -> None:
        """Add or change assignments, and remove others."""
        if self._early_assignments is not None:
            self._early_assignments |= {assignment.task: assignment for assignment in assignments}
            for task in removed:
                self._early_assignments.pop(task, None)
            return
        for assignment in assignments:
            runner = self._runners.get(assignment.task)
            if runner is None:
                self._add(assignment)
            else:
                runner.set_desired(assignment)
        for task in removed:
            if (runner := self._runners.get(task)) is not None:
                if runner.is_up and written_paths(runner.spec):
                    self._shared.setdefault(task, self._written_beside(runner))
                runner.set_desired(None)

    def _add(self, assignment: Assignment) -> None:
        """Start a runner. Its container may exist already, if the agent has lost its folder."""
        seen = self._unassigned.pop(assignment.task, None)
        if seen is not None and seen.running:
            self._store.disks.accept(assignment)
        self._start_runner(Runner(self._tools, assignment, recalled(assignment, seen)), seen)

    def _written_beside(self, runner: Runner) -> Mapping[ServiceKey, Sequence[str]]:
        """The bound paths to which the running tasks of other replicas write, by service."""
        others = (one for one in self._runners.values() if one.replica != runner.replica)
        written = ((one.replica.owner, written_paths(one.spec)) for one in others if one.is_up)
        return {service: paths for service, paths in written if paths}

    async def _are_volumes_free(self, assignment: Assignment) -> bool:
        """Whether no older task can use the replica's volumes. A node that returns from a partition
        still runs tasks that were replaced meanwhile: they must end before their successors get the
        same volumes. So must younger tasks that restored servers do not know. Someone may also have
        just restarted an ended container by hand, so the runtime is asked."""
        service = assignment.replica.owner
        shared = {task: paths.get(service, ()) for task, paths in self._shared.items()}
        own = [one for one in self._runners.values() if one.replica.owner == service]
        tasks: set[TaskId] = set()
        # Each waiting task asks ten times a second, and mostly waits for its own service.
        for task, runner in ({one.task: one for one in own} | self._runners).items():
            if runner.blocks(assignment, shared.get(task, ()), own, self._listed.get(task)):
                if runner.may_run:
                    return False
                tasks.add(task)
        tasks |= {
            task
            for task, seen in self._unassigned.items()
            if task < assignment.task or self._knows_all.is_set()
            if _may_have_data(seen, assignment)
        }
        if tasks & self._being_removed:
            return False
        here = await self._runtime.list() if tasks else ()
        is_free = not tasks & {each.task for each in here if each.running}
        if not is_free:
            self._wake.set()
        return is_free

    def _missing_joined_service(self, assignment: Assignment) -> str:
        """The joined service that is not ready. For mounts, an ended container is sufficient: the
        runtime checks that it exists."""
        joined = joined_by(assignment.spec.container)
        for service, task in assignment.beside.items():
            runner = self._runners.get(task)
            is_up = runner is not None and runner.is_up
            if not is_up and joined.get(service, VOLUMES_FROM) != VOLUMES_FROM:
                return service
        return self._tools.sidecars.ending_service(assignment)

    def _load(self) -> None:
        """Load the tasks of the last agent; report their last states until the runtime answers."""
        self._kept = list(self._store.load())
        for kept in self._kept:
            self._tools.reporter.put(kept.report)
        self.loaded.set()

    async def _recover(self) -> None:
        """Take over the tasks of the last agent: the saved assignments and the existing
        containers. Then follow the assignments that have arrived meanwhile."""
        here = {running.task: running for running in await self._list()}
        self._listed = dict(here)
        self._group.create_task(self._note_disks(self._kept), name="disks")
        for kept in self._kept:
            runner = Runner(self._tools, kept.assignment, kept.report, kept.missing)
            seen = here.pop(kept.assignment.task, None)
            self._start_runner(runner, seen, may_be_outdated=_may_start(kept, seen))
        self._unassigned, self._kept = here, ()
        self._spared = {task for task, seen in here.items() if seen.started and not seen.running}
        for task in sorted(self._spared):
            self._tools.reporter.name(task)
        if self._runners or here:
            log.info("takes over", tasks=len(self._runners), unknown=len(here))
        self.recovered.set()
        early, self._early_assignments = self._early_assignments, None
        if early is not None:
            self.take(list(early.values()))

    async def _note_disks(self, tasks: Sequence[Kept]) -> None:
        """Remember the disks of tasks that an earlier agent has started, perhaps one before 0.2."""
        for kept in tasks:
            await self._store.disks.note(kept.assignment)

    def _start_runner(
        self, runner: Runner, seen: Running | None, *, may_be_outdated: bool = False
    ) -> None:
        """Start a runner; *seen* is the container that existed when the agent started."""
        if seen is not None:
            runner.take_over(seen)
        self._runners[runner.task] = runner
        running = self._keep_running(runner, may_be_outdated=may_be_outdated)
        self._group.create_task(running, name=f"task {runner.task}")

    async def _keep_running(self, runner: Runner, *, may_be_outdated: bool) -> None:
        if may_be_outdated:  # the servers may have replaced it, or rolled its release back
            await self._knows_all.wait()
        while True:
            try:
                await runner.run()
            except Exception as error:  # noqa: BLE001 - other tasks must go on
                log.failure("a runner failed and tries again", error, task=runner.task)
                await self._clock.sleep(RUNNER_AGAIN_MS / 1000)
            else:
                del self._runners[runner.task]
                self._shared.pop(runner.task, None)
                return

    async def _listen(self) -> None:
        """Trigger a listing at each event of the runtime."""
        while True:
            try:
                async for _ in self._runtime.changes():
                    self._wake.set()
            except RuntimeFailure as failure:
                log.warning("cannot follow the changes of the runtime", why=failure)
            except Exception as error:  # noqa: BLE001 - periodic listings continue
                log.failure("following the changes of the runtime met an unexpected error", error)
            self._wake.set()
            await self._clock.sleep(RETRY_FIRST_MS / 1000)

    async def _update(self) -> None:
        """Pass the listed containers to the runners, and remove unknown tasks.

        Only runners that were watching before the listing began get the result: for others it may
        be outdated.
        """
        watching = [(one, one.stops) for one in self._runners.values() if one.is_watching]
        known = {*self._runners, *self._spared}
        here = {running.task: running for running in await self._list()}
        self._listed = here
        self._ended = {task: seen for task, seen in here.items() if not seen.running}
        for runner, stops in watching:
            if runner.stops == stops:
                runner.observe(here.get(runner.task))
        if self._knows_all.is_set():
            for task in here.keys() - known - self._runners.keys() - self._being_removed:
                self._being_removed.add(task)
                self._group.create_task(self._remove_unknown(here[task]), name=f"orphan {task}")
            await self._files.sweep(lambda task: self._needs_files(task, here))

    def _needs_files(self, task: TaskId, here: Mapping[TaskId, Running]) -> bool:
        runner = self._runners.get(task)
        return task in here if runner is None else runner.needs_files

    async def _list(self) -> Sequence[Running]:
        """The containers of this agent; repeated until the runtime answers."""
        wait = RETRY_FIRST_MS
        while True:
            try:
                listed = await run_beside(self._runtime.list(), self._watch_processes())
            except RuntimeFailure as failure:
                log.warning("cannot list containers", why=failure)
            except Exception as error:  # noqa: BLE001 - the agent needs this list to start
                log.failure("unexpected error while listing containers", error)
            else:
                self._processes.note(listed)
                return listed
            self._note_gone()
            await self._clock.sleep(wait / 1000)
            wait = min(RETRY_MAX_MS, wait * 2)

    async def _watch_processes(self) -> None:
        """A listing of a frozen engine fails only after a minute."""
        while True:
            await self._clock.sleep(SLOW_LISTING_MS / 1000)
            self._note_gone()

    def _note_gone(self) -> None:
        for runner in self._runners.values():
            if runner.is_watching and (gone := self._processes.if_gone(runner.running)):
                runner.observe(gone)

    async def _remove_unknown(self, seen: Running) -> None:
        """End and remove a task that no server knows. If that fails, a later listing retries it."""
        task = seen.task
        log.info("removing a task that the servers do not know", task=task)
        try:
            await stop_listed(self._runtime, self._clock, seen, self._listed.values())
            await self._runtime.remove(task)
            self._unassigned.pop(task, None)
        except RuntimeFailure as failure:
            log.warning("cannot remove a task", task=task, why=failure)
        except Exception as error:  # noqa: BLE001 - other tasks must go on
            log.failure("removing a task met an unexpected error", error, task=task)
        finally:
            self._being_removed.discard(task)


def _may_start(kept: Kept, seen: Running | None) -> bool:
    """Whether the next step of a stored task may be its start. The record of one that the servers
    have dropped during its start still says that it is to run."""
    if seen is not None and seen.started:
        return False
    if seen is not None and kept.report.state is TaskState.STOPPING:
        return kept.assignment.desired is Desired.RUN
    return kept.report.state <= TaskState.STARTING


def _may_have_data(seen: Running, assignment: Assignment) -> bool:
    """Whether a container without an assignment may use the data of a task. Its mounts are unknown,
    except its anonymous volumes, which belong to its replica."""
    if assignment.spec.named_volumes or written_paths(assignment.spec):
        return True
    if seen.replica is None:
        return bool(seen.keeps)
    return seen.keeps != () and seen.replica == assignment.replica
