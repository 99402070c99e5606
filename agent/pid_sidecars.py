"""Stops the sidecars that have joined the processes of a task (`pid: service:NAME`) before it.

The kernel kills them when that task ends: they could not save their data, and each release of the
other service would use up an attempt of their restart policy.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final, Protocol

from agent.config import RuntimeKind
from agent.lifecycle import EXIT_KILLED
from agent.runtime.base import Running, Runtime, RuntimeFailure
from orb.clock import Clock
from orb.colocation import service_in
from orb.concurrency import run_all, run_until_first_ends
from orb.ids import Millis, TaskId
from orb.spec import TaskSpec
from orb.work import Assignment

STOPPED: Final = "it was stopped before the task whose `pid` it joins"
KILLED: Final = "it was killed by the end of the task whose `pid` it joins"
WAIT_MS_MAX: Final = Millis(60_000)
"""A task waits this long for its sidecars, or its own grace period if that is longer. Then it gets
its signal: it serves nobody meanwhile, and the servers allow its stop only so much delay."""
STOP_AGAIN_MS: Final = 500
"""The pause between the stops of a sidecar that is starting."""


class Sidecar(Protocol):
    """A task of this machine, which may have joined others."""

    task: TaskId
    spec: TaskSpec
    beside: Mapping[str, TaskId]
    is_starting: bool

    @property
    def may_run(self) -> bool:
        """Whether its container may run."""
        ...


class PidSidecars:
    """Knows which tasks end because the one that they have joined is stopped."""

    def __init__(
        self, runtime: Runtime, clock: Clock, tasks: Callable[[], Iterable[Sidecar]]
    ) -> None:
        self._runtime, self._clock, self._tasks = runtime, clock, tasks
        self._signalled: set[TaskId] = set()
        self._unfinished: set[TaskId] = set()
        """Those that may still run when the other task ends."""
        self._ending: set[TaskId] = set()
        """The tasks that are being stopped, or end with one that is."""

    async def stop_before(self, task: TaskId, grace_ms: Millis) -> None:
        """Stop those of the *task*, which has this grace period."""
        if self._runtime.name == RuntimeKind.PROCESS.value:
            return  # a process joins nothing, so it outlives the task
        known = {one.task for one in self._tasks()}
        self._signalled &= known
        self._unfinished &= known
        self._ending = (self._ending & known) | {task}
        if not self._of(task):
            return
        limit_s = max(WAIT_MS_MAX, grace_ms) / 1000
        await run_until_first_ends(self._stop_those_of(task), self._clock.sleep(limit_s))

    def ending_service(self, assignment: Assignment) -> str:
        """The service whose end would kill the task, which therefore must not start; or empty. The
        servers replace a stopped sidecar at once, also beside a task that stops as unhealthy."""
        service = service_in(assignment.spec.container.security.pid)
        return service if assignment.beside.get(service) in self._ending else ""

    def why_ended(self, task: TaskId, seen: Running | None) -> str:
        """The reason if such a stop has ended the *task*, which is then not to blame; or empty."""
        is_killed = seen is not None and seen.exit_code == EXIT_KILLED and not seen.oom_killed
        if is_killed and task in self._unfinished:
            return KILLED
        return STOPPED if task in self._signalled else ""

    def _of(self, task: TaskId) -> list[Sidecar]:
        return [one for one in self._tasks() if one.beside and _has_joined(one, task)]

    async def _stop_those_of(self, task: TaskId) -> None:
        await run_all(*map(self._stop, self._of(task)))

    async def _stop(self, sidecar: Sidecar) -> None:
        self._ending.add(sidecar.task)
        if sidecar.may_run:
            self._unfinished.add(sidecar.task)
        await self._stop_those_of(sidecar.task)
        if not sidecar.may_run:
            return
        container = sidecar.spec.container
        self._signalled.add(sidecar.task)
        signal, grace_ms = container.declared_stop_signal, container.stop_grace_period_ms
        with suppress(RuntimeFailure):  # the other task must stop all the same
            while sidecar.is_starting:  # a stop does nothing until its container runs
                await self._runtime.stop(sidecar.task, signal, grace_ms)
                await self._clock.sleep(STOP_AGAIN_MS / 1000)
            await self._runtime.stop(sidecar.task, signal, grace_ms)
            self._unfinished.discard(sidecar.task)


async def stop_listed(
    runtime: Runtime, clock: Clock, seen: Running, here: Collection[Running]
) -> None:
    """Stop a container without its assignment, after its sidecars among those *here*. Raises
    RuntimeFailure."""

    async def stop(sidecar: Running) -> None:
        with suppress(RuntimeFailure):  # the other container must stop all the same
            await stop_listed(runtime, clock, sidecar, here)

    joined = (one for one in here if one.pid_container)
    if sidecars := [one for one in joined if one.pid_container == seen.container_id]:
        limit_s = max(WAIT_MS_MAX, seen.stop_grace_ms) / 1000
        await run_until_first_ends(run_all(*map(stop, sidecars)), clock.sleep(limit_s))
    await runtime.stop(seen.task, "", seen.stop_grace_ms)


def _has_joined(sidecar: Sidecar, task: TaskId) -> bool:
    return sidecar.beside.get(service_in(sidecar.spec.container.security.pid)) == task
