"""Checks the health of a running task, and reports whether it is ready."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from agent import verdict
from agent.called_ports import CalledPorts
from agent.database_start import awaited_port
from agent.probing import Prober, ingress_of
from agent.runner_tools import Tools
from agent.runtime.base import Running
from agent.task_record import TaskRecord
from agent.task_reports import with_facts
from orb.concurrency import run_until_set
from orb.lifecycle import TaskState
from orb.logs import Logger
from orb.spec import Protocol
from orb.work import first_tcp_port

UNCHECKED_WAITS_S: Final = (1, 2, 4, 8, 16, 32)
"""The waits before the ports of a task without a check are tried; the last one repeats while it
listens elsewhere."""

log = Logger("runner")


class HealthWatch:
    """The health of one task. *container* gives the state of its container at the last listing."""

    def __init__(
        self, tools: Tools, record: TaskRecord, container: Callable[[], Running | None]
    ) -> None:
        self._record, self._container = record, container
        self._unreached, self._has_sidecars = tools.unreached, tools.has_sidecars
        task = record.assignment.task
        self._prober = Prober(tools.runtime, tools.clock, task, ready=record.report.ready)
        self._ports = CalledPorts(tools.runtime, tools.clock, task)
        self._prober.if_ready, self._clock = self._try_ports, tools.clock
        self._first_ruled: list[int] | None = None
        self._remark_logged = False

    @property
    def answer(self) -> str:
        """What the last check has said."""
        return self._prober.health.answer

    async def watch(self, seen: Running, changed: asyncio.Event) -> bool:
        """Report its health until that is given up (True) or something has *changed* (False)."""
        assignment = self._record.assignment
        assumed = seen.image_port or assignment.ingress_port or None
        check = verdict.check_for(assignment.spec, seen.image_healthcheck, assumed)
        of_database = awaited_port(assignment.spec, seen)
        self._prober.begin(seen.started_at, of_database or seen.image_port)
        self._prober.is_database = of_database is not None
        self._prober.port = first_tcp_port(assignment.spec.ports)
        self._publish(is_asked=check is not None and not seen.is_gone, seen=seen)
        self._log_remark(seen.remark)
        if check is None or seen.is_gone:
            if not seen.is_gone:
                await run_until_set(changed, self._try_unchecked())
            await changed.wait()
            return False
        asking = self._prober.until_dead(
            check,
            lambda: self._publish(is_asked=True),
            is_kept=assignment.keep_unhealthy,
            ingress=lambda: ingress_of(self._record.assignment, self._record.report),
        )
        return await run_until_set(changed, asking)

    async def _try_unchecked(self) -> None:
        """Try the ports of a task without a check for a minute, and while there is a problem."""
        waits = list(UNCHECKED_WAITS_S)
        while waits or self._ports.why_unreached:
            await self._clock.sleep(waits.pop(0) if waits else UNCHECKED_WAITS_S[-1])
            await self._try_ports()
            self._unreached.note(self._record, self._ports.why_unreached)

    async def _try_ports(self) -> None:
        """A port that an ingress gets after the start may be meant only for the next version."""
        assignment, seen = self._record.assignment, self._container()
        ruled = self._unreached.ruled_ports(self._record)
        if self._first_ruled is None or self._ports.why_unreached:
            self._first_ruled = ruled
        named = [port for port in ruled or () if port in (self._first_ruled or ())]
        named += (one.target for one in assignment.spec.ports if one.protocol is Protocol.TCP)
        others = [one.container for one in (seen.ports if seen else ()) if one.protocol == "tcp"]
        await self._ports.look(named, others, has_sidecars=self._has_sidecars(assignment.task))

    def _publish(self, *, is_asked: bool, seen: Running | None = None) -> None:
        """Report that the task runs, with its health and any remark for users; also what is new in
        *seen*."""
        health, last = self._prober.health, self._container()
        remark = last.remark if last else ""
        is_away = last is not None and (last.is_gone or last.is_disconnected)
        parts = (health.answer if is_asked else "", self._prober.remark, remark)
        ready = (health.ready or not is_asked) and not is_away
        report, message = with_facts(self._record.report, seen), "; ".join(filter(None, parts))
        if is_asked and report.ready and not health.asked:
            message = message or report.message  # a new agent has not probed it yet
        report = replace(report, state=TaskState.RUNNING, ready=ready, message=message)
        self._record.publish(replace(report, unhealthy=is_asked and self._prober.is_given_up))
        self._unreached.note(self._record, self._ports.why_unreached)

    def _log_remark(self, remark: str) -> None:
        """Log a remark once, even if the task is watched anew."""
        if remark and not self._remark_logged:
            self._remark_logged = True
            task, name = self._record.assignment.task, self._record.assignment.replica.name
            log.warning("a task does not run as declared", task=task, replica=name, why=remark)
