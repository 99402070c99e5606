"""Stops the sidecars that have joined the processes of a task (`pid: service:NAME`) before it.

The kernel kills them when that task ends: they could not save their data, and each release of the
other service would use up an attempt of their restart policy.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final, Protocol

from agent.lifecycle import EXIT_KILLED
from agent.runtime.base import Running, Runtime, RuntimeFailure
from orb.colocation import service_in
from orb.concurrency import run_all
from orb.ids import TaskId
from orb.spec import TaskSpec

STOPPED: Final = "it was stopped before the task whose `pid` it joins"
KILLED: Final = "it was killed by the end of the task whose `pid` it joins"


class Sidecar(Protocol):
    """A task of this machine, which may have joined others."""

    task: TaskId
    spec: TaskSpec
    beside: Mapping[str, TaskId]

    @property
    def is_up(self) -> bool:
        """Whether its container runs."""
        ...


class PidSidecars:
    """Knows which tasks end because the one that they have joined is stopped."""

    def __init__(self, runtime: Runtime, tasks: Callable[[], Iterable[Sidecar]]) -> None:
        self._runtime, self._tasks = runtime, tasks
        self._is_signalled: dict[TaskId, bool] = {}

    async def stop_before(self, task: TaskId) -> None:
        """Stop those of the *task*. One that also shares a network runs until it is killed: the
        task may need it as a proxy to finish its own work."""
        known = {one.task: one for one in self._tasks()}
        self._is_signalled = {key: one for key, one in self._is_signalled.items() if key in known}
        await run_all(*(self._stop(one) for one in known.values() if _has_joined(one, task)))

    def why_ended(self, task: TaskId, seen: Running | None) -> str:
        """The reason if such a stop has ended the *task*, which is then not to blame; or empty."""
        if self._is_signalled.get(task):
            return STOPPED
        is_killed = seen is not None and seen.exit_code == EXIT_KILLED and not seen.oom_killed
        return KILLED if is_killed and task in self._is_signalled else ""

    async def _stop(self, sidecar: Sidecar) -> None:
        await self.stop_before(sidecar.task)
        if not sidecar.is_up:
            return
        container = sidecar.spec.container
        self._is_signalled[sidecar.task] = not service_in(container.networking.mode)
        if self._is_signalled[sidecar.task]:
            signal, grace_ms = container.declared_stop_signal, container.stop_grace_period_ms
            with suppress(RuntimeFailure):  # the other task must stop all the same
                await self._runtime.stop(sidecar.task, signal, grace_ms)


def _has_joined(sidecar: Sidecar, task: TaskId) -> bool:
    return sidecar.beside.get(service_in(sidecar.spec.container.security.pid)) == task
