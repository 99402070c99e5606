"""Runs one task through its life on this machine: choose the next action, do it, report, repeat."""

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from functools import partial
from typing import Final, Self

from agent.forgotten_starts import UNCLEAR_PAUSES_S, is_unclear, with_known_start
from agent.health_watch import HealthWatch
from agent.lifecycle import ENDED_IN_START, Phase, Step, ending, next_step, phase_of
from agent.runner_tools import Tools
from agent.runtime.base import Running, RuntimeFailure
from agent.store import Kept
from agent.task_record import TaskRecord
from agent.task_reports import explained, run_of, unexpected, with_facts, with_hint
from orb import telemetry
from orb.concurrency import run_until_first_ends, run_until_set
from orb.lifecycle import TERMINAL, Desired, TaskState
from orb.logs import Logger
from orb.work import Assignment, Report, may_inherit, must_end_before

RETRY_FIRST_MS: Final = 500
"""The first wait before a failed step is retried if the task is not at fault; it doubles."""
RETRY_MAX_MS: Final = 15_000
"""The longest such wait. The number of attempts has no limit, because the task is still wanted."""
FILES_AFTER_END_MS: Final = 10_000
"""The minimum time for which an ended task keeps its configs and secrets."""
CHECK_AGAIN_MS: Final = 100
"""The interval of checks while a task waits for its replica's volumes, or for containers that it
joins."""

log = Logger("runner")


class Runner:
    """Runs one task. `run` returns when nothing of the task is left on the machine."""

    def __init__(
        self,
        tools: Tools,
        assignment: Assignment,
        last: Report | None = None,
        missing: tuple[str, ...] = (),
    ) -> None:
        self.task, self.replica, self.spec = assignment.task, assignment.replica, assignment.spec
        self.beside = assignment.beside
        self._tools = tools
        self._wanted: Desired | None = assignment.desired
        last = last or Report(task=assignment.task, state=TaskState.ASSIGNED)
        kept = Kept(assignment, last, missing)
        self._record = TaskRecord(kept, tools.store, tools.reporter, tools.clock)
        self._health = HealthWatch(tools, self._record, lambda: self._container)
        self._condemned = last.message if last.state is TaskState.STOPPING else ""
        self._container: Running | None = None
        self._found: Running | None = None
        """The container as the agent found it at its own start."""
        self._has_ended_unobserved = self._report.state is TaskState.RUNNING
        """The task ran when the last agent saw it, even if no container is left now."""
        self._prepared = False
        self._is_half_started = False
        """The container may run, but steps after its start may be missing."""
        self.is_starting = False
        """Whether the runtime is starting it: its container may begin to run at any moment."""
        self._outlasted = False
        """The task still ran when the grace period of its stop was over."""
        self._failures = 0
        self._changed, self._listed = asyncio.Event(), asyncio.Event()
        self.is_watching = False
        """Whether a listing that begins now may show that the container has ended or vanished."""
        self.stops = 0
        """Counts its stops, also suspected ones: a listing that began before one is outdated."""

    def set_desired(self, assignment: Assignment | None) -> None:
        """Set the desired state of the task; None: remove it."""
        wanted = None if assignment is None else assignment.desired
        if wanted is not self._wanted:
            self._wanted = wanted
            self._changed.set()
        if assignment is not None and assignment != self._assignment:
            needs_others = not self._prepared and assignment.fillers != self._assignment.fillers
            if needs_others or assignment.keep_unhealthy is not self._assignment.keep_unhealthy:
                self._changed.set()
            self._record.assign(assignment)

    def take_over(self, seen: Running) -> None:
        """Take over an existing container after a restart of the agent, and maybe of the
        machine."""
        self._container, self._found, self._prepared = seen, seen, True
        self._has_ended_unobserved = seen.started and not seen.running
        may_start_late = self._report.state is TaskState.STOPPING and not seen.started
        self._is_half_started = self._report.state is TaskState.STARTING or may_start_late
        has_hooks = bool(self._assignment.spec.container.post_start)
        if self._is_half_started and has_hooks and seen.exit_code == 0 and seen.stopped is False:
            self._condemned = ENDED_IN_START

    def observe(self, seen: Running | None) -> None:
        """Accept the state of the container from a listing."""
        before, self._container = self._container, seen
        self._listed.set()
        if run_of(seen) != run_of(before):
            self._changed.set()
        elif self._report.state is TaskState.RUNNING:
            self._record.publish(with_facts(self._report, seen))

    async def run(self) -> None:
        """Do one step after another until the task is removed."""
        self._record.begin(has_container=self._container is not None)
        if self._container is not None and self._record.missing:
            await self._report_made_folders()
        await self._await_inspection()
        step = None
        while step is not Step.REMOVE:
            self._changed.clear()
            step = self._next_step()
            try:
                await self._do(step)
            except RuntimeFailure as failure:
                await self._handle_failure(step, failure)
                step = None
            except Exception as error:  # noqa: BLE001 - the report must name any error
                log.failure("a step met an unexpected error", error, task=self.task)
                await self._handle_failure(step, unexpected(error, self._failures + 1))
                step = None
            else:
                self._failures = 0
        self._record.forget()

    async def _await_inspection(self) -> None:
        """List again while only the list denies a known start: the container may well run."""
        for pause in UNCLEAR_PAUSES_S:
            if self._wanted is not Desired.RUN or not is_unclear(self._found, self._record):
                return
            await self._tools.clock.sleep(pause)
            await self._list_anew()
            self._found = self._container
            self._record.begin(has_container=self._found is not None)

    def _next_step(self) -> Step:
        if self._container is self._found:  # later listings may be older than a start
            self._container = with_known_start(self._found, self._record)
        phase = phase_of(self._report.state, self._container, prepared=self._prepared)
        if phase is Phase.RUNNING and self._report.state in TERMINAL:
            log.warning(
                "an ended container was started from outside: it is stopped", task=self.task
            )
        return next_step(
            self._wanted, phase, condemned=self._is_condemned, half_started=self._is_half_started
        )

    @property
    def _is_condemned(self) -> bool:
        """Whether the task must not keep running: its health is given up, or its end reported."""
        return bool(self._condemned) or self._report.state in TERMINAL

    async def _do(self, step: Step) -> None:
        match step:
            case Step.PREPARE:
                await self._prepare()
            case Step.START:
                await self._start()
            case Step.WATCH:
                await self._watch()
            case Step.STOP:
                await self._stop()
            case Step.CONCLUDE:
                await self._conclude()
            case Step.REST:
                await self._rest()
            case Step.REMOVE:
                await self._remove()

    async def _prepare(self) -> None:
        message = f"makes the image {self._assignment.spec.container.image} ready"
        self._record.publish(replace(self._report, state=TaskState.PREPARING, message=message))
        with self._span("agent.prepare"):
            self._prepared = await run_until_set(self._changed, self._get_image())

    async def _get_image(self) -> None:
        """Get the image from any source; the runtime decides whether it is usable."""
        await self._get_image_of(self._assignment)
        for filler in await self._tools.runtime.fillers(self._assignment):
            replica = self._assignment.replica._replace(service=filler.service)
            other = replace(self._assignment, replica=replica, spec=filler.spec)
            await self._get_image_of(other, f"its new volume needs the image of {filler.service}: ")

    async def _get_image_of(self, assignment: Assignment, why: str = "") -> None:
        try:
            await self._tools.images.have(assignment, lambda said: self._record.say(why + said))
            await self._tools.runtime.prepare(assignment)
        except RuntimeFailure as failure:
            failure.args = (f"{why}{failure}",)
            raise

    def blocks(
        self, other: Assignment, shared: Sequence[str], own: Sequence[Self], seen: Running | None
    ) -> bool:
        """Whether this task, last listed as *seen*, blocks volumes that the other may not share.
        The other's service has its *own* tasks on this node."""
        is_first = self.task < other.task or self._wanted is None  # servers may be restored
        keeps = with_facts(self._report, self._container).keeps
        may_keep = may_inherit(other, seen.keeps) if seen else not self._failures  # being created
        is_back = self._wanted is Desired.RUN and other.release < self._assignment.release
        if self._is_half_started and may_keep and not is_back and self.replica == other.replica:
            return is_first  # the servers learn of its anonymous volumes only after the start
        stops = self._wanted is Desired.STOP and self.is_up
        had = [one.spec for one in own if self._ran_beside(one)] if stops else []
        waits = partial(must_end_before, self._assignment, self._wanted, other, keeps, shared)
        return is_first and (all(map(waits, had)) if had else waits())

    def _ran_beside(self, other: Self) -> bool:
        """Whether a task of another replica has run since this one began."""
        began, ended = self._report.started_at, other._report.finished_at
        has_met = other.is_up or (began is not None and ended is not None and began < ended)
        return has_met and other.replica != self.replica

    @property
    def may_run(self) -> bool:
        """Whether its container may still run."""
        return self.is_up or TaskState.STARTING <= self._report.state <= TaskState.STOPPING

    @property
    def is_up(self) -> bool:
        """Whether its container runs."""
        return self.running is not None

    @property
    def running(self) -> Running | None:
        """Its container while it runs, else None."""
        return self._container if self._container is not None and self._container.running else None

    async def _start(self) -> None:
        if not await self._tools.are_volumes_free(self._assignment):
            message = "waiting for another task on this node to stop, which may still have its data"
            self._record.say(message)
            await run_until_set(self._changed, self._tools.clock.sleep(CHECK_AGAIN_MS / 1000))
            return
        if other := self._tools.missing_joined_service(self._assignment):
            self._record.say(f"waiting for {other}, whose container it joins")
            await run_until_set(self._changed, self._tools.clock.sleep(CHECK_AGAIN_MS / 1000))
            return
        is_empty = await self._tools.store.disks.check(self._assignment, self._failures)
        if not await self._write_files():
            return
        if self._tools.missing_joined_service(self._assignment):  # it may have stopped meanwhile
            return
        self._record.note_start(is_empty=is_empty)
        self._is_half_started = self.is_starting = True
        try:
            with self._span("agent.start"):
                await run_until_first_ends(self._start_container(), self._end_unwanted_start())
        finally:
            self.is_starting = False
        self._is_half_started = False

    async def _start_container(self) -> None:
        self._record.note_missing(await self._tools.lacks.folders_to_make(self._assignment))
        try:
            self._container = await self._tools.runtime.start(self._assignment)
        except RuntimeFailure:
            await self._report_made_folders()
            raise
        await self._report_made_folders()

    async def _report_made_folders(self) -> None:
        self._record.note_made(await self._tools.lacks.existing(self._record.missing))

    async def _end_unwanted_start(self) -> None:
        """End a start that is no longer wanted: a hanging `post_start` ends with its container."""
        while True:
            await self._changed.wait()
            if self._wanted is not Desired.RUN:
                with suppress(RuntimeFailure):
                    await self._end_container()
            await self._tools.clock.sleep(RETRY_FIRST_MS / 1000)

    async def _write_files(self) -> bool:
        """Write its configs and secrets; False if the desired state changes before that is done."""
        if not self._tools.files.missing(self._assignment):
            return True
        self._record.say("waiting for its configs and secrets from a server")
        return await run_until_set(self._changed, self._tools.files.fetch(self._assignment))

    async def _watch(self) -> None:
        seen = self._container
        if seen is None or seen.fault:
            self._condemned = seen.fault if seen else ""
            return
        self.is_watching = True
        try:
            is_dead = await self._health.watch(seen, self._changed)
            if is_dead and await self._is_still_running():
                self._condemned = f"unhealthy: {self._health.answer}"
        finally:
            self.is_watching = False

    async def _is_still_running(self) -> bool:
        """Look again: a container that has ended by itself answers no health test either."""
        await self._list_anew()
        return self.running is not None and not self.running.is_gone

    async def _list_anew(self) -> None:
        self.stops += 1
        self._listed.clear()
        self.is_watching = True
        self._tools.request_listing()
        try:
            await self._listed.wait()
        finally:
            self.is_watching = False

    async def _rest(self) -> None:
        """Wait for a change: someone may start the container by hand."""
        self.is_watching = True
        try:
            await self._changed.wait()
        finally:
            self.is_watching = False

    async def _stop(self) -> None:
        if self._report.state is not TaskState.STOPPING:  # a retry keeps saying why it waits
            stopping = replace(self._report, state=TaskState.STOPPING, ready=False)
            self._record.publish(replace(stopping, message=self._condemned))
        await self._end_container()
        self._is_half_started = False
        await self._list_anew()
        if self._container is not None and self._container.running:
            raise RuntimeFailure("it is still running after SIGKILL", temporary=True)

    async def _end_container(self) -> None:
        container, clock = self._assignment.spec.container, self._tools.clock
        if self.is_up:  # else none has joined it, and it may yet be wanted again
            await self._tools.sidecars.stop_before(self.task, container.stop_grace_period_ms)
        grace_ms, began = container.stop_grace_period_ms, clock.monotonic()
        await self._tools.runtime.stop(self.task, container.declared_stop_signal, grace_ms)
        self._outlasted |= round((clock.monotonic() - began) * 1000) >= grace_ms

    async def _remove(self) -> None:
        await self._tools.hidden.end(self._record, self._container)
        await self._tools.runtime.remove(self.task)
        if self._assignment.spec.container.files:
            await self._tools.files.remove(self.task)

    @property
    def needs_files(self) -> bool:
        """Whether its configs and secrets must stay. They outlive the task for a while, because
        someone may restart its container by hand."""
        if self._record.ended_s is None or self.is_up:
            return True
        return self._tools.clock.monotonic() - self._record.ended_s < FILES_AFTER_END_MS / 1000

    async def _conclude(self) -> None:
        await self._tools.hidden.end(self._record, self._container)
        seen = self._container  # the container may be removed meanwhile
        cause = self._tools.sidecars.why_ended(self.task, seen)
        end = ending(self._wanted, seen, cause or self._condemned)
        message = await explained(
            self._tools.runtime, self._assignment, seen, end, outlasted=self._outlasted
        )
        report = replace(with_facts(self._report, seen), told_to_stop=self._wanted is Desired.STOP)
        if end[0] is TaskState.FAILED and report.exit_code == 0:
            report = replace(report, exit_code=None)  # servers take 0 for completed work
        unseen = self._wanted is not Desired.RUN or seen is None or self._has_ended_unobserved
        if seen is not None and seen.stopped is not None and self._wanted is Desired.RUN:
            unseen = seen.stopped
        unseen = bool(cause) or (unseen and not self._condemned)
        self._record.publish(
            replace(report, state=end[0], ready=False, message=message, unseen=unseen)
        )

    async def _handle_failure(self, step: Step, failure: RuntimeFailure) -> None:
        """Retry if the task is not at fault or must be ended; else it has failed."""
        message = with_hint(str(failure))
        log.warning("a step failed", task=self.task, step=step.name.lower(), why=message)
        is_wanted = self._wanted is Desired.RUN
        if is_wanted and not failure.temporary and step in {Step.PREPARE, Step.START}:
            failed = replace(self._report, state=TaskState.FAILED, message=message)
            if cause := failure.ended and self._tools.sidecars.why_ended(self.task, failure.ended):
                failed = replace(failed, message=cause, unseen=True)
            self._record.publish(await self._tools.lacks.told(failed, failure, self._assignment))
            return
        self._record.say(message)
        wait = min(RETRY_MAX_MS, RETRY_FIRST_MS * 2 ** min(self._failures, 10))
        self._failures += 1
        await run_until_set(self._changed, self._tools.clock.sleep(wait / 1000))

    def _span(self, name: str) -> AbstractContextManager[telemetry.Span]:
        """A span in the trace of the command that created the task."""
        replica = self._assignment.replica
        return telemetry.span(name, self._assignment.trace, task=self.task, replica=replica.name)

    @property
    def _assignment(self) -> Assignment:
        return self._record.assignment

    @property
    def _report(self) -> Report:
        return self._record.report
