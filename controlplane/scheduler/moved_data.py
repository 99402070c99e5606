"""Lets a replica wait whose data may have moved since the copy from which the servers were
restored. It would serve its former volume, and look healthy.

Two signs must agree: since the copy, its task has ended, and a node has got another volume.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import chain
from typing import Final

from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.state import found_volumes, homes
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import last_placed
from controlplane.state.newer_copies import SINCE_COPY_MS, recovered_at
from controlplane.state.tables import Release, State, Task
from orb.ids import AppKey, Millis, NodeName
from orb.lifecycle import TaskState
from orb.volumes import is_nameless

REPORTS_MS: Final = Millis(60_000)
"""How long such a replica waits for missing nodes to report their volumes; then it starts."""


def await_reports(state: State, waiting: Iterable[PlacementRequest], now: Millis) -> None:
    """Block such replicas for a moment. Call it while nodes still connect after a recovery."""
    for request in waiting:
        if any(now - lost.since < REPORTS_MS for _, lost in _after_losses(state, request)):
            request.blocked = (
                "waits up to a minute for all nodes to report: its data may have moved"
            )


def _after_losses(state: State, request: PlacementRequest) -> Iterator[tuple[Task, Task]]:
    """Its tasks that would go on with the local data of a lost one, each with that one."""
    if request.blocked or request.home is None:
        return
    for task in (state.tasks[one] for one in request.undecided_tasks):
        last = last_placed(state, task.replica)
        if last is None or last.state is not TaskState.LOST or last.node != request.home:
            continue
        is_same = state.spec_of(task).container.mounts == state.spec_of(last).container.mounts
        is_global = state.services[task.replica.owner].spec.is_global
        if is_same and not is_global and homes.ties_to_node(state, task):
            yield task, last


class MovedData:
    """The volumes that are newer than the copy, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state

    def hold_back(self, waiting: Iterable[PlacementRequest]) -> None:
        """Block the requests of such replicas."""
        for request in waiting if self._state.recoveries else ():
            reasons = (self._why(*each) for each in _after_losses(self._state, request))
            request.blocked = next(filter(None, reasons), request.blocked)

    def _why(self, task: Task, lost: Task) -> str:
        state, key, at = self._state, task.replica, self._recovered_at
        if lost.created_at > at or lost.since - at > SINCE_COPY_MS or self._is_restart(task):
            return ""
        restart = f"`orbctl rollout restart -e {key.environment} {key.app}/{key.service}`"
        otherwise = f"To go on with the data on {lost.node}, run {restart}"
        for volume, node in self._unapplied(task):
            return (
                f"its data may have moved: {node} has the volume {volume}, which the restored "
                f"servers do not know. Apply the newest manifest. {otherwise}"
            )
        found = found_volumes.node_of(state, key)
        if found in {None, lost.node} or state.spec_of(task).local_volumes:
            return ""
        return (
            f"it has had anonymous volumes on {found} since the copy of the servers. To use them, "
            f"see `Nodes that have changed since the copy` in docs/install.md. {otherwise}"
        )

    def _is_restart(self, task: Task) -> bool:
        """Whether a person has restarted it since. A new secret also makes a revision."""
        releases = self._state.releases[task.replica.owner.owner]
        revision = self._state.services[task.replica.owner].revision
        own, before = releases.get(revision), releases.get(revision - 1)
        if own is None or before is None or own.at <= self._recovered_at:
            return False
        return own.spec == before.spec

    def _unapplied(self, task: Task) -> list[tuple[str, NodeName]]:
        """The volumes of its app that the copy lacks, each with a node. None once a manifest has
        one of them, and leaves the task its own."""
        state, service = self._state, self._state.services[task.replica.owner]
        app = service.key.owner
        releases = state.releases[app]
        known = _volumes_in(one for one in releases.values() if one.at <= self._recovered_at)
        new = [one for one in self._reported.get(app, ()) if one[0] not in known]
        current = _volumes_in([releases[state.apps[app].release]])
        if applied := [one for one in new if one[0] in current]:
            is_same = service.spec.task.container.mounts == state.spec_of(task).container.mounts
            return [] if is_same and not is_outgoing(state, service.key) else applied
        return [one for one in new if f"{app.environment}.{app.app}.{one[0]}" not in self._recorded]

    @cached_property
    def _recovered_at(self) -> Millis:
        return recovered_at(self._state)

    @cached_property
    def _recorded(self) -> set[str]:
        """Includes the volumes of dropped releases, and those from before a deletion."""
        state = self._state
        used = {key.partition("/")[0] for key in chain(state.used_on, state.left_on)}
        return used.union(*(node.volumes_at_recovery for node in state.nodes.values()))

    @cached_property
    def _reported(self) -> dict[AppKey, list[tuple[str, NodeName]]]:
        found: dict[AppKey, list[tuple[str, NodeName]]] = {}
        for name, node in sorted(self._state.nodes.items()):
            for full in (one for one in node.facts.volumes if not is_nameless(one)):
                environment, _, rest = full.partition(".")
                app, _, volume = rest.partition(".")
                found.setdefault(AppKey(environment, app), []).append((volume, name))
        return found


def _volumes_in(releases: Iterable[Release]) -> set[str]:
    services = (service for release in releases for service in release.spec.services)
    return {volume for service in services for volume in service.task.named_volumes}
