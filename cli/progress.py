"""Shows the progress of a release: a redrawn block on a terminal, changed lines in a pipe."""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import click

from cli.columns import readiness
from cli.formatting import coloured, count, plain
from cli.older_servers import cause_of, cause_of_rollout, is_watched
from cli.release_state import ReleaseState
from cli.screen import bar
from cli.tables import INDENT, terminal_columns, wrapped
from orb.cluster import ReplicaView, ServiceView

SERVICES_SHOWN_MAX: Final = 12
"""With more services than this, only those with something to report are shown."""
START_MS: Final = 5_000
"""A replica that started more recently is still starting, not in trouble."""
_NUMBERS: Final = re.compile(r"\d+")
_ENDED: Final = frozenset({"stopped", "failed", "lost"})
_ORDER: Final = ("pending", "assigned", "preparing", "starting", "running", "stopping")


class Trouble(NamedTuple):
    """A problem of a service."""

    service: str
    line: str
    cause: str
    """The text without replica names and times."""


def block(known: ReleaseState, *, bars: bool = True) -> list[str]:
    """The block for a terminal: a line per service, with the problems below."""
    if not known.is_complete:
        return [f"{known.app}: release {known.number} …"]
    services = known.services or ()
    shown = services
    if len(services) > SERVICES_SHOWN_MAX:
        shown = tuple(view for view in services if not _has_no_news(known, view))
    busy, shown = len(shown), shown[:SERVICES_SHOWN_MAX]
    names = max((len(view.name) for view in shown), default=0)
    lines = []
    for view in shown:
        part = view.completed if _is_job(view) else min(view.ready, _updated(known, view))
        gauge = f"{bar(part, view.desired)}  " if bars else ""
        state = f"{view.name.ljust(names)}  {gauge}{_replica_counts(view)}"
        lines.append(f"  {state}{_replica_states(known, view)}{_phase(known, view)}")
    if busy > len(shown):
        lines.append(f"  … and {busy - len(shown)} more that are not ready")
    if busy < len(services):
        lines.append(f"  {len(services) - busy} of {len(services)} services are as they should be")
    return lines + [f"  {part}" for one in troubles(known) for part in _in_lines(one.line)]


def _in_lines(trouble: str) -> Iterator[str]:
    """The text of a problem, wrapped for the terminal."""
    columns = terminal_columns()
    first, *others = [trouble] if columns is None else wrapped(trouble, columns - len(INDENT))
    yield _coloured(first)
    yield from (f"  {_coloured(part)}" for part in others)


class News:
    """The lines for a pipe: each change, and each problem of a service once."""

    def __init__(self) -> None:
        self._progress: dict[str, str] = {}
        self._reasons: set[tuple[str, str]] = set()

    def of(self, known: ReleaseState) -> Iterator[str]:
        """The lines for what is new in the state."""
        for view in known.services or ():
            new, phase = _new(known, view), _phase(known, view)
            told = click.unstyle(_replica_counts(view)) + (f", {new}" if new else "")
            step = rollout.step if (rollout := known.rollout(view.name)) else 0
            shape = told + _NUMBERS.sub("", phase) + (f" {step}" if step else "")
            is_one_of_many = len(known.services or ()) > SERVICES_SHOWN_MAX
            if is_one_of_many and view.name not in self._progress and _has_no_news(known, view):
                continue
            if self._progress.get(view.name) != shape:
                self._progress[view.name] = shape
                yield f"{view.name}  {told}{phase}"
        for trouble in troubles(known):
            reason = (trouble.service, trouble.cause)
            if reason not in self._reasons:
                self._reasons.add(reason)
                yield _coloured(trouble.line)


def summary(known: ReleaseState) -> str:
    """The result, such as `shop is at release 3 (web 2/2, db 1/1 ready)`."""
    newest = max((view.number for view in known.releases or ()), default=0)
    if newest > known.number and not known.changed:
        later = f"release {newest} has followed"
        return f"release {known.number} of {known.app} was completed; {later}"
    services = known.services or ()
    words = ", ".join(f"{view.name} {view.ready}/{view.desired}" for view in services[:6])
    more = f" and {count(len(services) - 6, 'service')} more" if len(services) > 6 else ""
    return f"{known.app} is at release {known.number} ({words}{more} ready)"


def troubles(known: ReleaseState) -> list[Trouble]:
    """What blocks the release, with one line for all replicas with the same reason: messages of
    replicas that are not ready, else problems of new tasks whose old ones still serve."""
    names: dict[tuple[str, str], list[str]] = {}
    causes: dict[tuple[str, str], str] = {}
    for view in _waited_for(known):
        # Starting and stopping replicas are not in trouble.
        if view.message and view.state != "stopping" and not _is_young(view, known.now):
            key = (view.service, plain(view.message))
            names.setdefault(key, []).append(view.name)
            causes.setdefault(key, plain(cause_of(view)))
    found = [
        Trouble(key[0], f"{_replica_names(named)}: {key[1]}", causes[key])
        for key, named in names.items()
    ]
    told = {service for service, _ in names}
    of_rollouts: dict[str, Trouble] = {}  # members of a database cluster can have the same line
    for service in (view.name for view in known.services or () if view.name not in told):
        rollout = known.rollout(service)
        if rollout is not None and rollout.message:
            line, cause = plain(rollout.message), plain(cause_of_rollout(rollout))
            of_rollouts.setdefault(line, Trouble(service, line, cause))
    return [*found, *of_rollouts.values()]


def _coloured(trouble: str) -> str:
    return click.style(trouble, fg="yellow")


def _waited_for(known: ReleaseState) -> Iterator[ReplicaView]:
    """Replicas that are not ready, without completed and scaled-down ones."""
    over = {one.name for one in known.services or () if one.completed or _is_job(one)}
    last = {one.name: one.desired for one in known.services or () if one.mode == "replicated"}
    for view in known.replicas or ():
        is_gone = view.state in _ENDED and view.replica > last.get(view.service, view.replica)
        is_done = view.state == "stopped" and view.service in over
        if not view.ready and not is_done and not is_gone:
            yield view


def _is_young(view: ReplicaView, at: int) -> bool:
    if not cause_of(view):
        return True
    if view.restarts or view.started_at is None or view.state in {"failed", "lost"}:
        return False
    return at - view.started_at < START_MS


def _has_no_news(known: ReleaseState, service: ServiceView) -> bool:
    """Whether the service has nothing to report."""
    is_enough = (service.completed if _is_job(service) else service.ready) >= service.desired
    return is_enough and not _replica_states(known, service) and not _phase(known, service)


def _is_job(service: ServiceView) -> bool:
    return service.mode.endswith("-job")


def _replica_counts(service: ServiceView) -> str:
    """The numbers of ready or completed, and desired replicas."""
    if _is_job(service):
        return f"{service.completed}/{service.desired} completed"
    return f"{readiness(service)} ready"


def _updated(known: ReleaseState, service: ServiceView) -> int:
    """Replicas with a ready task of the new revision. Two watches report it, in any order; that of
    the service may still describe the previous release."""
    rollout = known.rollout(service.name)
    if rollout is None:
        return service.updated
    is_new = service.release == known.number
    return max(rollout.updated, service.updated if is_new else 0)


def _new(known: ReleaseState, service: ServiceView) -> str:
    """The number of updated replicas, if some ready ones are outdated."""
    updated = _updated(known, service)
    is_late = not _is_job(service) and updated < min(service.ready, service.desired)
    return f"{updated} updated" if is_late else ""


def _phase(known: ReleaseState, service: ServiceView) -> str:
    """The phase of the rollout, if it has steps or is being monitored."""
    view = known.rollout(service.name)
    if view is None:
        return ""
    return f"   {plain(view.phase)}" if view.step or is_watched(view) else ""


def _replica_states(known: ReleaseState, service: ServiceView) -> str:
    """The numbers of replicas by state, if not all are ready."""
    states: dict[str, int] = {}
    for view in _waited_for(known):
        if view.service == service.name:
            states[view.state] = states.get(view.state, 0) + 1
    words = [f"{number} {coloured(state)}" for state, number in _in_order(states)]
    words += filter(None, [_new(known, service)])
    return f"   {', '.join(words)}" if words else ""


def _in_order(states: Mapping[str, int]) -> list[tuple[str, int]]:
    ranks = {state: rank for rank, state in enumerate(_ORDER)}
    return sorted(states.items(), key=lambda item: (ranks.get(item[0], len(ranks)), item[0]))


def _replica_names(names: list[str]) -> str:
    """The replicas, such as `web/1`, or `web/1, web/2 and 7 more`."""
    more = f" and {len(names) - 2} more" if len(names) > 2 else ""
    return ", ".join(names[:2]) + more
