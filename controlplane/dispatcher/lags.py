"""Measures how much work waits for services that autoscale by `lag`: runs a command in a container,
or lets the container's node ask Kafka.

A command prints one number, and optionally a second: the number of replicas beyond which more are
of no use, such as the number of partitions of a topic.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

from controlplane.dispatcher.relays import ExecRelay
from controlplane.reconcilers.replica_tasks import is_over, place
from controlplane.state.last_tasks import has_completed_work
from controlplane.state.own_commands import Happened
from controlplane.state.tables import State, Task
from orb.autoscale import Lag
from orb.clock import Clock
from orb.errors import Conflict, OrbError
from orb.ids import NodeName, ServiceKey
from orb.passwords import discreet
from orb.spec import REPLICAS_MAX, RestartCondition, ServiceSpec
from orb.v1 import agent_pb2 as pb

EVERY_S: Final = 10.0
"""The time between two measurements of a service, in seconds."""
WITHIN_S: Final = 10.0
"""The timeout of a command, in seconds."""
ASKED_MAX: Final = 100
"""Commands that run at the same time; the others wait."""
FAILURES_MIN: Final = 3
"""So many failed measurements in a row are a problem; one may fail because its task stops."""
OUTPUT_BYTES_MAX: Final = 4_096
"""The output of a command; more is an error."""
ERROR_BYTES_MAX: Final = 32_768
"""The error output that is read; enough to reach the end of a traceback."""
AMOUNT_MAX: Final = 1e15
_FETCH: Final = 'command -v curl >/dev/null && exec curl -fsSLg "$0"; exec wget -q -O - "$0"'
"""Fetches a URL, which is an argument and not part of the script, with a program of the image. At
the timeout the agent ends only the shell, so the program replaces the shell. Like wget, curl
follows redirects (`-L`) and takes brackets as they are (`-g`)."""

_TOO_OLD: Final = ("sh", "-c", "echo 'the agent of this node is too old to ask Kafka' >&2; exit 1")
"""What an agent without support for Kafka runs instead."""
_ALL_ENDED: Final = "all replicas have ended for good; a worker needs `restart: always`"
_NO_ATTEMPTS: Final = (
    "all replicas have ended, and {replica} has used up its `max_attempts`: "
    "correct the cause, then `orbctl restart` the service"
)

Waiting = Callable[[ServiceKey, float | None, int | None], None]
"""Receives the amount of waiting work (None if unknown), and the number of replicas beyond which
more are of no use (None if there is no such limit; while the amount is unknown, None keeps the last
limit)."""


class Streams(Protocol):
    """Runs commands in containers."""

    def execution(
        self, node: NodeName, start: pb.StartExec
    ) -> AbstractAsyncContextManager[ExecRelay]:
        """Run a command in a task. Raises Unavailable."""
        ...


class Lags:
    """Measures the lags while this server leads, and reports services whose measurement fails."""

    def __init__(
        self,
        state: State,
        streams: Streams,
        clock: Clock,
        waiting: Waiting,
        tell: Callable[[Happened], None],
    ) -> None:
        self._state, self._streams, self._clock = state, streams, clock
        self._waiting, self._tell = waiting, tell
        self._room = asyncio.Semaphore(ASKED_MAX)
        self._failing: dict[ServiceKey, tuple[int, str]] = {}
        """The number of failed measurements in a row, and the last message."""
        self._turns: dict[ServiceKey, int] = {}
        """Which of the ready tasks is asked. After a failure it is the next one: the cause may be
        the container or its node."""

    @property
    def problems(self) -> Mapping[ServiceKey, str]:
        """Why the waiting work of services has been unknown for a while."""
        return {key: why for key, (times, why) in self._failing.items() if times >= FAILURES_MIN}

    async def ask_all(self) -> None:
        """Measure each service once."""
        lags = {
            key: service.spec.autoscale.lag
            for key, service in self._state.services.items()
            if service.spec.autoscale is not None and service.spec.autoscale.lag is not None
        }
        self._failing = {key: one for key, one in self._failing.items() if key in lags}
        self._turns = {key: self._turns.get(key, 0) for key in lags}
        await asyncio.gather(*(self._ask(key, lag) for key, lag in lags.items()))

    async def _ask(self, key: ServiceKey, lag: Lag) -> None:
        task = self._somebody(key)
        if task is None or task.node is None:
            self._waiting(key, None, None)
            if (ended := self._last_for_good(key)) is not None:
                self._fails(key, ended, lag, _why_ended(self._state.services[key].spec, ended))
            elif key in self._failing:  # its replicas are starting, which is reported elsewhere
                self._failing[key] = (1, "")  # no second event if the next replica fails too
            return
        most = None
        try:
            async with self._room, asyncio.timeout(WITHIN_S):
                output = await self._output(task.node, _question(task, lag))
            amount, most = read(output)
            if lag.kafka:
                self._refuse_part(key, lag, amount, output)
        except TimeoutError:
            self._waiting(key, None, None)
            self._fails(key, task, lag, f"it has not answered within {WITHIN_S:.0f} s")
        except OrbError as error:
            self._waiting(key, None, most)
            self._fails(key, task, lag, error.message)
        else:
            self._failing.pop(key, None)
            self._waiting(key, amount, most)

    def _refuse_part(self, key: ServiceKey, lag: Lag, amount: float, output: bytes) -> None:
        """Raises Conflict if *amount* lacks partitions without a committed offset, unless it
        already requires more replicas."""
        words = output.decode(errors="replace").split()
        if len(words) != 3 or not words[2].isdecimal():
            raise Conflict(f"the node answers with {' '.join(words)[:80]!r}")
        if (unknown := int(words[2])) and amount <= lag.target * len(self._state.replicas_in(key)):
            where = f"{unknown} partitions of {lag.topic} with messages"
            raise Conflict(f"the group {lag.group} has committed nothing yet in {where}")

    def _fails(self, key: ServiceKey, task: Task, lag: Lag, why: str) -> None:
        self._turns[key] += 1
        why = discreet(why)
        who = "Kafka" if lag.kafka else task.replica.name
        unknown = f"{who} does not report how much work waits"
        times = self._failing.get(key, (0, ""))[0] + 1
        self._failing[key] = (times, f"{unknown}, so autoscaling cannot follow the queue: {why}")
        if times == 1:
            told = f"{unknown}, so no replica is removed: {why}"
            self._tell(
                Happened(
                    kind="autoscale.trouble",
                    message=told,
                    environment=key.environment,
                    app=key.app,
                    service=key.service,
                )
            )

    def _somebody(self, key: ServiceKey) -> Task | None:
        """The ready task of the service whose turn it is."""
        tasks = (
            task
            for replica in self._state.replicas_in(key)
            for task in self._state.tasks_in(replica.key)
        )
        ready = [task for task in tasks if task.ready and task.wanted]
        return ready[self._turns[key] % len(ready)] if ready else None

    def _last_for_good(self, key: ServiceKey) -> Task | None:
        """An ended task, if the restart policy starts no replica of the service again."""
        state, now = self._state, self._clock.now()
        service = state.services.get(key)
        if service is None:
            return None
        kept = (one for one in state.replicas_in(key) if one.key.number <= service.spec.replicas)
        places = [place(service, one, state.tasks_in(one.key)) for one in kept]
        have_ended = all(not one.wanted and is_over(one, now) for one in places)
        return places[0].last if places and have_ended else None

    async def _output(self, node: NodeName, start: pb.StartExec) -> bytes:
        """The output of the command. Raises OrbError if it fails."""
        output = error = b""
        async with self._streams.execution(node, start) as relay:
            async for message in relay.incoming.read():
                match message.WhichOneof("message"):
                    case "stdout":
                        output += message.stdout
                    case "stderr":
                        error = (error + message.stderr)[:ERROR_BYTES_MAX]
                    case "error":
                        raise Conflict(f"the command could not be started: {message.error}")
                    case "exit_code" if message.exit_code:
                        said = error or output  # the engine reports a missing program as output
                        why = _reason(said)
                        is_told = start.HasField("kafka") and why
                        raise Conflict(why if is_told else f"exit code {message.exit_code}: {why}")
                    case "exit_code":
                        return output
                    case _:
                        continue
                if len(output) > OUTPUT_BYTES_MAX:
                    raise Conflict(f"the command says more than {OUTPUT_BYTES_MAX} bytes")
        raise Conflict("the command did not finish")


def _why_ended(spec: ServiceSpec, task: Task) -> str:
    """The limit is the cause only if the policy has one, and would else restart the task."""
    has_limit = spec.restart.attempts_max and spec.restart.condition is not RestartCondition.NONE
    if not has_limit or has_completed_work(spec, task):
        return _ALL_ENDED
    return _NO_ATTEMPTS.format(replica=task.replica.name)


def _reason(said: bytes) -> str:
    """The first and last line: a warning or a traceback may come before the cause. Passwords are
    hidden before the cut, which could leave a part of one."""
    first, *others = said.decode(errors="replace").strip().split("\n")
    return " … ".join(discreet(line.strip())[:200] for line in (first, *others[-1:]))


def _question(task: Task, lag: Lag) -> pb.StartExec:
    if lag.kafka:
        asked = pb.KafkaLag(brokers=lag.kafka, topic=lag.topic, group=lag.group)
        return pb.StartExec(task=task.id, command=_TOO_OLD, kafka=asked)
    command = lag.command or ("sh", "-c", _FETCH, lag.url)
    return pb.StartExec(task=task.id, command=command)


def read(output: bytes) -> tuple[float, int | None]:
    """Parse the amount of waiting work and the limit of useful replicas. Raises Conflict."""
    text = output.decode(errors="replace").strip()
    if "\n" in text and all(word.isdecimal() for word in text.split()):
        # One line for each queue: the first may be empty while others are full.
        raise Conflict(f"{text[:80]!r} has numbers on several lines; print only their sum")
    words = text.partition("\n")[0].split()
    try:
        amount = float(words[0])
        most = int(words[1]) if len(words) > 1 else None
    except IndexError, ValueError:
        raise Conflict(f"{text[:80]!r} is not a number") from None
    if not 0 <= amount <= AMOUNT_MAX or not (most is None or 1 <= most <= REPLICAS_MAX):
        raise Conflict(f"{text[:80]!r} is out of range")
    return amount, most
