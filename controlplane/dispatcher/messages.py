"""Encodes assignments, configs and secrets for nodes in messages of limited size.

Tasks that share a spec share its encoding.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from controlplane.dispatcher.assignments import Difference, Wanted, assignment
from controlplane.state import blobs
from controlplane.state.tables import SpecKey, State
from orb.ids import NodeName, TaskId
from orb.lifecycle import Desired
from orb.spec import TaskSpec
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import Assignment

MESSAGE_BYTES_AIM: Final = 512 * 1024
"""The target size of a message; more assignments are split. A larger single assignment is sent
alone; none is larger than a log entry (ENTRY_BYTES_MAX)."""
MESSAGE_TASKS_MAX: Final = 1_000
"""Tasks in one message; more are split."""
SPECS_KEPT_MAX: Final = 2_000
"""Encoded specs that are cached; the oldest are dropped first."""

NEEDS_MAX: Final = 2_000
"""Digests that a node may request at the same time; it repeats the others later."""
CONTENTS_BYTES_AIM: Final = 512 * 1024
"""The target size of a message; more contents are split, and each one fits into a message."""


class Encoder:
    """Encodes messages for all sessions of a server."""

    def __init__(self, bytes_aim: int = MESSAGE_BYTES_AIM) -> None:
        self._bytes_aim = bytes_aim
        self.to_end: Mapping[TaskId, None] = {}
        """Tasks that agents may end because they fail their health check."""
        self._specs: dict[SpecKey, tuple[TaskSpec, types_pb2.TaskSpec]] = {}

    def whole(self, state: State, wanted: Wanted, version: int) -> Iterator[pb.ServerMessage]:
        """The complete set of assignments, in several messages if necessary; all have *version*."""
        parts = list(self._parts(state, wanted.items())) or [[]]
        for number, part in enumerate(parts, start=1):
            yield pb.ServerMessage(
                assignments=pb.Assignments(
                    version=version, full=True, more=number < len(parts), set=part
                )
            )

    def changes(
        self, state: State, wanted: Wanted, difference: Difference, version: int
    ) -> Iterator[pb.ServerMessage]:
        """The difference, in several messages if necessary, with versions from *version* on."""
        removed = list(difference.removed)
        changed = ((task, wanted[task]) for task in difference.changed)
        for part in self._parts(state, changed):
            yield self._change(version, part, removed[:MESSAGE_TASKS_MAX])
            del removed[:MESSAGE_TASKS_MAX]
            version += 1
        while removed:
            yield self._change(version, (), removed[:MESSAGE_TASKS_MAX])
            del removed[:MESSAGE_TASKS_MAX]
            version += 1

    @staticmethod
    def _change(
        version: int, part: Sequence[types_pb2.Assignment], removed: Sequence[TaskId]
    ) -> pb.ServerMessage:
        return pb.ServerMessage(
            assignments=pb.Assignments(version=version, set=part, remove=removed)
        )

    def _parts(
        self, state: State, tasks: Iterable[tuple[TaskId, Desired]]
    ) -> Iterator[list[types_pb2.Assignment]]:
        part: list[types_pb2.Assignment] = []
        size = 0
        for task, desired in tasks:
            message = self._assignment(state, task, desired)
            size += message.ByteSize()
            if part and (size > self._bytes_aim or len(part) >= MESSAGE_TASKS_MAX):
                yield part
                part, size = [], message.ByteSize()
            part.append(message)
        if part:
            yield part

    def _assignment(self, state: State, task: TaskId, desired: Desired) -> types_pb2.Assignment:
        record = assignment(state, task, desired)
        record = replace(record, keep_unhealthy=task not in self.to_end)
        return encoded(record, self._spec((record.replica.owner, record.release), record.spec))

    def _spec(self, key: SpecKey, spec: TaskSpec) -> types_pb2.TaskSpec:
        known = self._specs.get(key)
        if known is not None and known[0] is spec:
            return known[1]
        message = to_message(spec, types_pb2.TaskSpec)
        if len(self._specs) >= SPECS_KEPT_MAX:
            del self._specs[next(iter(self._specs))]
        self._specs[key] = spec, message
        return message


def encoded(record: Assignment, spec: types_pb2.TaskSpec) -> types_pb2.Assignment:
    """The assignment as a message: the same as `orb.wire.to_message`, in a tenth of the time."""
    return types_pb2.Assignment(
        task=record.task,
        replica=record.replica._asdict(),
        release=record.release,
        desired=record.desired,  # type: ignore[arg-type]  # the numbers are equal: tests hold it
        spec=spec,
        trace=record.trace,
        beside=record.beside,
        make_paths=record.make_paths,
        paths_to_make=_words(record.paths_to_make),
        keep_unhealthy=record.keep_unhealthy,
        reserved=record.reserved,
        started=record.started,
        starting=record.starting,
        ingress_port=record.ingress_port,
        ingress_answers=record.ingress_answers,
        allowed=_words(record.allowed),
        has_few_attempts=record.has_few_attempts,
        database_on=record.database_on,
        fillers=[to_message(one, types_pb2.Filler) for one in record.fillers],
        fillers_own=record.fillers_own,
    )


def _words(items: tuple[str, ...] | None) -> types_pb2.Words | None:
    return None if items is None else types_pb2.Words(items=items)


def used_on(state: State, node: NodeName) -> frozenset[str]:
    """The digests that running tasks on the node refer to."""
    return frozenset(
        digest
        for task in state.tasks_at(node)
        if task.desired is Desired.RUN
        for digest in blobs.of_task(state.spec_of(task))
    )


def answers(
    state: State,
    node: NodeName,
    asked: Iterable[str],
    shown: frozenset[str] = frozenset(),
    bytes_aim: int = CONTENTS_BYTES_AIM,
) -> Iterator[pb.ServerMessage]:
    """The requested contents that *node* may have: those that its tasks use, and the certificates
    *shown* by its proxy."""
    used = used_on(state, node) | shown
    part: list[bytes] = []
    size = 0
    for digest in asked:
        content = state.blobs.get(digest) if digest in used else None
        if content is None:
            continue
        if part and size + len(content) > bytes_aim:
            yield pb.ServerMessage(contents=pb.Contents(contents=part))
            part, size = [], 0
        part.append(content)
        size += len(content)
    if part:
        yield pb.ServerMessage(contents=pb.Contents(contents=part))
