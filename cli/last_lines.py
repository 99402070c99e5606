"""Finds the replica that explains why a release has failed, and its last log lines."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cli.early_lines import LINES_MAX, ORB
from cli.older_servers import failed_replica
from cli.queries import LogQuery
from cli.release_state import ReleaseState
from orb.cluster import LogLine, ReplicaView, TaskView
from orb.errors import NotFound, OrbError

if TYPE_CHECKING:
    from cli.client import Client

_FAILING: Final = frozenset({"failed", "lost", "pending"})


async def last_log_lines(client: Client, known: ReleaseState) -> list[str]:
    """The last log lines of the failed task, with a heading; empty if there are none."""
    named = failed_replica_name(known)
    failing = culprit(known)
    if named and failing is not None and failing.name != named:
        failing = None  # another replica has not started yet, which does not explain the failure
    if not named and failing is None:
        return []
    name = named or (failing.name if failing is not None else "")
    full, task = f"{known.app}.{name}", None
    try:
        task = await _failed_task(client, known, full)
        if failing is None and task is None:
            return []
        query = LogQuery(
            environment=known.environment,
            name=full,
            tail=LINES_MAX,
            task="" if task is None else task.task,
        )
        lines = await _lines(client, query)
    except OrbError as error:
        never_ran = task is not None and task.started_at is None
        return [] if never_ran else _read_before(known, name, error)
    written = [line.text for line in lines if line.stream != ORB]
    if written:
        return _quoted(name, written[-LINES_MAX:])
    silent = task or failing
    if silent is None or silent.started_at is None:
        return []
    return [f"no lines of {name}: {lines[-1].text}" if lines else f"{name} has no output"]


def _read_before(known: ReleaseState, name: str, error: OrbError) -> list[str]:
    """The last lines as read before a rollback removed the replica, else the *error*."""
    if early := known.early_lines.get(name.partition("/")[0]):
        return _quoted(name, early)
    if isinstance(error, NotFound):
        return [f"the log of {name} was deleted with it"]
    return [f"its log cannot be read: {error.message}"]


def _quoted(name: str, lines: Sequence[str]) -> list[str]:
    return [f"last lines of {name}:", *(f"  | {line}" for line in lines)]


async def _lines(client: Client, query: LogQuery) -> list[LogLine]:
    """The readable lines. Raises OrbError if there are none."""
    lines: list[LogLine] = []
    try:
        async for line in client.logs(query):
            lines.append(line)  # noqa: PERF401 - keep those before an error
    except OrbError:
        if not lines:
            raise
    return lines


def failed_replica_name(known: ReleaseState) -> str:
    """The failed replica according to the servers; empty if there is none."""
    return failed_replica(known.release) if known.release is not None else ""


async def _failed_task(client: Client, known: ReleaseState, name: str) -> TaskView | None:
    """The newest task of the replica that failed during this release, else its newest task of this
    release that is not ready; None if there is none."""
    if known.release is None or not failed_replica_name(known):
        return None
    tasks = (await client.describe(known.environment, name, "replica")).tasks
    own = [t for t in tasks if t.release == known.number and not t.ready]
    began = known.release.time
    older = [t for t in tasks if t.release < known.number and (t.finished_at or 0) >= began]
    ended = [t for t in (*own, *older) if t.state == "failed"]
    last = max(ended, key=lambda task: (task.release, task.finished_at or 0), default=None)
    return last or next(iter(own), None)


def culprit(known: ReleaseState) -> ReplicaView | None:
    """The replica whose log most likely explains the failure."""
    waiting = [view for view in known.replicas or () if not view.ready]
    named = failed_replica_name(known)
    waiting.sort(
        key=lambda view: (
            view.name != named,
            view.state not in _FAILING,
            -view.restarts,
            view.replica,
        )
    )
    return next(iter(waiting), None)
