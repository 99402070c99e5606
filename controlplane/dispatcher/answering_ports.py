"""Remembers which ports of the databases on silent nodes accept connections from other nodes."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from controlplane.state.kept_databases import Endpoint, endpoints, with_joined
from controlplane.state.tables import State, Task
from orb.ids import TaskId
from orb.v1 import agent_pb2 as pb

MISSES: Final = 3
"""A port is closed after so many rounds in which only other ports of its task have answered. One
round does not show it: the answers for two ports may come in two messages."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ports:
    """The tried ports of a task, by their numbers in the container."""

    open: frozenset[int]
    closed: frozenset[int]
    former: frozenset[int]
    """The closed ones that have answered before."""


@dataclass(slots=True)
class _Answers:
    numbers: Mapping[Endpoint, int] = field(default_factory=dict)
    """The port of the container to which each tried endpoint leads."""
    last_round: int = 0
    rounds: int = 0
    """In how many rounds any port has answered."""
    ports: dict[int, int] = field(default_factory=dict)
    """What `rounds` was at the last answer of each port."""


class AnsweringPorts:
    """The answers of the nodes that name ports; older agents name only tasks."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._answers: dict[TaskId, _Answers] = {}

    def follow(self, tasks: Iterable[Task]) -> None:
        """Accept answers about these tasks, and forget all others."""
        before, self._answers = self._answers, {}
        for task in tasks:
            answers = self._answers[task.id] = before.get(task.id) or _Answers()
            answers.numbers = _numbers(self._state, task)

    def heard(self, reached: Iterable[pb.TaskEndpoint], in_round: int) -> None:
        """Process the answer of a node; skips endpoints for which nobody has asked."""
        for one in reached:
            answers = self._answers.get(TaskId(one.task))
            if answers and (port := answers.numbers.get((one.address, one.port))):
                answers.rounds += answers.last_round != in_round
                answers.last_round, answers.ports[port] = in_round, answers.rounds

    def known(self) -> dict[TaskId, Ports]:
        """The ports of the tasks that have answered often enough to tell."""
        return {task: _ports(one) for task, one in self._answers.items() if one.rounds >= MISSES}


def _ports(answers: _Answers) -> Ports:
    tried = frozenset(answers.numbers.values())
    closed = frozenset(at for at in tried if answers.rounds - answers.ports.get(at, 0) >= MISSES)
    return Ports(open=tried - closed, closed=closed, former=closed.intersection(answers.ports))


def _numbers(state: State, task: Task) -> dict[Endpoint, int]:
    tried = endpoints(state, task)
    return {
        endpoint: port.container
        for owner in with_joined(state, task)
        for port in owner.ports
        for endpoint in endpoints(state, replace(task, ports=(port,)))
        if endpoint in tried
    }
