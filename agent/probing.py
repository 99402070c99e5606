"""Probes the health of one task until it is given up.

Only an answer of the task counts: a slow engine says nothing about its health.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final, NamedTuple

from agent import verdict
from agent.runtime.base import Runtime, RuntimeFailure, Unreached
from agent.verdict import Health
from orb.clock import Clock
from orb.ids import Millis, TaskId
from orb.spec import Healthcheck
from orb.work import Assignment, Report

REACH_MS: Final = Millis(1_000)
"""The time limit for a port to accept a connection."""
REACH_AGAIN_MS: Final = 1_000
"""The wait before a closed port is tried again; it doubles until the next probe.
Many programs listen only after their own check has succeeded."""
ASSUMED_PORT_MS: Final = Millis(10_000)
"""How long a start may wait for a port that only the image names. A worker with the image of a web
service never opens it."""
DATABASE_PORT_MS: Final = Millis(60_000)
"""The same for a known database. Its first start runs scripts before it opens the port."""
KILLING_WAITS_MS: Final = Millis(240_000)
"""The same for a check that kills. Twice this time is within the usual deadline of a release."""
UNANSWERED_MAX: Final = 2
"""Consecutive probes without a result after which users are told; the engine may just be busy."""
REPORTED_WITHIN_MS: Final = Millis(10_000)
"""How long a start waits for the open port of an ingress to be in the report, from which proxies
learn it. Some agents cannot find such ports."""


class IngressPort(NamedTuple):
    """The port of an ingress; see `Assignment`."""

    number: int = 0
    answers: bool = False
    is_reported: bool = False


def ingress_of(assignment: Assignment, report: Report) -> IngressPort:
    """The port of an ingress that the task must wait for."""
    number = assignment.ingress_port
    is_reported = any((one.container, one.protocol) == (number, "tcp") for one in report.ports)
    return IngressPort(number, assignment.ingress_answers, is_reported)


class Prober:
    """Probes one task and keeps its health."""

    def __init__(self, runtime: Runtime, clock: Clock, task: TaskId, *, ready: bool) -> None:
        self._runtime = runtime
        self._clock = clock
        self._task = task
        self.health = Health(ready=ready, was_ready=ready)
        self.remark = ""
        """Why the task cannot be probed; empty if it can."""
        self.is_given_up = False
        """Set when as many consecutive probes failed as the health check allows."""
        self.port: int | None = None
        """The port that other services connect to, while it is not known whether it accepts
        connections: the task's own check may succeed although it listens elsewhere."""
        self.image_port: int | None = None
        """The port that the image names; it counts if the manifest names none."""
        self.is_database = False
        """Whether *image_port* is that of a database which may run scripts first."""
        self.if_ready: Callable[[], Awaitable[None]] | None = None
        """Awaited before each result of a ready task is told."""
        self._is_closed = False
        """Whether the task is well, but its port accepted no connection."""
        self._is_reached = False
        """Whether a declared port has accepted a connection."""
        self._opened_at: Millis | None = None
        """When the port of its ingress has first accepted a connection."""
        self._answered_at = 0
        """The port at which an older task has answered during this start. It still counts if that
        task fails a check, or its node is silent."""
        self._unanswered = 0
        self._started_at: Millis | None = None
        self._since: Millis | None = None
        """The same in monotonic time: the wall clock may be changed meanwhile."""

    def begin(self, started_at: Millis | None, image_port: int | None = None) -> None:
        """Start with a container that has run since then; results of an earlier run are dropped."""
        self.image_port = image_port
        if self._started_at not in {None, started_at}:
            self.health, self.is_given_up = Health(), False
        if self._since is None or self._started_at != started_at:
            now = self._clock.now()
            self._since = Millis(self._passed() - max(0, now - (started_at or now)))
        self._started_at = started_at

    async def until_dead(
        self,
        check: Healthcheck,
        tell: Callable[[], None],
        *,
        is_kept: bool = False,
        ingress: Callable[[], IngressPort] = IngressPort,
    ) -> None:
        """Probe until the task must be given up, or forever if it *is_kept*; *tell* is called after
        each probe. The *ingress* may change meanwhile."""
        while is_kept or not verdict.is_dead(check, self.health):
            await self._wait(check, tell)
            if ingress().answers:
                self._answered_at = ingress().number
            if not (await self._awaits_ingress(check, ingress()) or await self._awaits_port(check)):
                await self._ask(check, ingress())
            self.is_given_up = verdict.is_dead(check, self.health)
            await self._tell(tell)

    async def _tell(self, tell: Callable[[], None]) -> None:
        if self.health.ready and self.if_ready is not None:
            await self.if_ready()
        tell()

    async def _wait(self, check: Healthcheck, tell: Callable[[], None]) -> None:
        """Wait for the next probe, and *tell* what changes meanwhile about the port."""
        age_ms = 0 if self._since is None else self._passed() - self._since
        left = verdict.wait_before_next(
            check, self.health, has_port=self._has_port(), age_ms=age_ms
        )
        pause = REACH_AGAIN_MS
        while self._is_closed and left > pause:
            await self._clock.sleep(pause / 1000)
            left, pause = Millis(left - pause), pause * 2
            before = self.remark
            await self._reach(check)
            if self.remark != before:
                await self._tell(tell)
        await self._clock.sleep(left / 1000)

    async def _awaits_ingress(self, check: Healthcheck, port: IngressPort) -> bool:
        """Whether the start is not over because the port of an ingress is closed. This never counts
        as a failure. The ingress may be wrong, unless the task before this one *answers* for it."""
        if not port.number or self.health.was_ready or verdict.is_declared(check):
            return False
        if check.test == ("TCP", str(port.number)):  # the check itself waits for it
            return False
        if not port.answers and self._passed() - (self._since or 0) >= verdict.ASSUMED_WITHIN_MS:
            return False
        try:
            test = ("TCP", str(port.number))
            well, answer = await self._runtime.probe(self._task, test, REACH_MS)
        except RuntimeFailure as failure:
            well, answer = False, str(failure)
        if well:
            self._opened_at = self._passed() if self._opened_at is None else self._opened_at
            if port.is_reported or self._passed() - self._opened_at >= REPORTED_WITHIN_MS:
                return False
        self.health = replace(self.health, asked=self.health.asked + 1, answer=answer)
        return True

    async def _awaits_port(self, check: Healthcheck) -> bool:
        """Whether the command is not run yet, because its success would not count. It may harm a
        program that still starts, as by creating its database. Without a port, one that kills waits
        as long as under Docker."""
        if check.test[0] == "TCP" or not self._is_early(check):
            return False
        self._is_closed = False
        await self._reach(check)
        if not (await self._is_shut() if self._has_port() else check.kills):
            return False
        self.health = replace(self.health, asked=self.health.asked + 1)
        return True

    async def _ask(self, check: Healthcheck, port: IngressPort) -> None:
        began = self._passed()
        try:
            well, answer = await self._runtime.probe(self._task, check.test, check.timeout_ms)
        except RuntimeFailure as failure:
            # A task that a full disk keeps from ever being checked had better try another node.
            if failure.temporary and (self.health.was_ready or not failure.no_room):
                # This says nothing about the task, but `asked` must grow, or there is no wait
                # between probes.
                self.health = replace(self.health, asked=self.health.asked + 1)
                self._unanswered += 1
                if self._unanswered > UNANSWERED_MAX:
                    self.remark = f"its health is unknown: {failure}"
                return
            well, answer = False, str(failure)
        self._unanswered, self.remark, self._is_closed = 0, "", False
        if well:
            await self._reach(check)
            # `kill` itself ends with 0: the program gets as long again to end.
            if self._is_early(check, is_longer=check.kills) and await self._is_shut():
                self.health = replace(self.health, asked=self.health.asked + 1)
            elif verdict.is_declared(check) and (why := await self._why_unreached(port)):
                answer = "" if why == self.remark else why
                self.health = Health(asked=self.health.asked + 1, answer=answer)
            else:
                self.health = verdict.succeed(self.health)
        else:
            now = self._passed()
            since = now if self._since is None else self._since
            answer = answer or "no answer"
            self.health = verdict.fail(
                check, self.health, answer, started_at=since, now=now, took_ms=now - began
            )

    async def _why_unreached(self, port: IngressPort) -> str:
        """Why a start is not over although the check passes: unlike the task that it replaces, it
        listens where no connection arrives. A closed port is no reason: a standby may open it only
        when that task has stopped."""
        if self.health.was_ready or not port.number or port.number != self._answered_at:
            return ""
        try:
            _, answer = await self._runtime.probe(self._task, ("TCP", str(port.number)), REACH_MS)
        except RuntimeFailure:
            return ""
        return answer if isinstance(answer, Unreached) else ""

    async def _reach(self, check: Healthcheck) -> None:
        """Report where the task listens if that differs from the manifest. This only affects its
        readiness early in its start."""
        if self.port is None or check.test[0] == "TCP":
            return
        try:
            test = ("TCP", str(self.port))
            well, answer = await self._runtime.probe(self._task, test, REACH_MS)
        except RuntimeFailure:
            return
        self._is_closed = not well
        if well:
            self.port, self.remark, self._is_reached = None, "", True
        else:
            self.remark = answer

    def _is_early(self, check: Healthcheck, *, is_longer: bool = False) -> bool:
        """Whether Docker would not have asked yet. Until then a success does not count while the
        port is closed: new databases answer their own clients while they create their data."""
        if self.health.was_ready or self._since is None:
            return False
        is_assumed = self.port is None and not self._is_reached
        patience = DATABASE_PORT_MS if self.is_database else ASSUMED_PORT_MS
        most = verdict.first_asked_ms(check)
        most = min(most, KILLING_WAITS_MS if check.kills else patience) if is_assumed else most
        more = min(most, KILLING_WAITS_MS) if is_longer else 0
        return self._passed() - self._since < most + more

    def _has_port(self) -> bool:
        return bool(self.port or self._is_reached or self.image_port)

    async def _is_shut(self) -> bool:
        if self._is_closed or self._is_reached or self.image_port is None:
            return self._is_closed
        try:
            test = ("TCP", str(self.image_port))
            is_open, _ = await self._runtime.probe(self._task, test, REACH_MS)
        except RuntimeFailure:
            return False
        return not is_open

    def _passed(self) -> Millis:
        return Millis(int(self._clock.monotonic() * 1000))
