"""Tells of database clusters that have lost their majority in a release, or are about to.

A release does not wait for good for a member that hangs or crashes, because it may be the repair.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from controlplane.api.nodes import listed
from controlplane.reconcilers.cluster_members import links_of
from controlplane.reconcilers.member_likeness import MAJORITY_FROM, clusters, look_like_an_app
from controlplane.state.last_tasks import has_completed_work
from controlplane.state.lost_work import is_awaited
from controlplane.state.tables import Service, State
from orb.ids import AppKey, ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus

Risks = Mapping[ServiceKey, tuple[int, str]]
"""For the members that must not stop: their revision, and the warning."""


class _Cluster(NamedTuple):
    members: list[str]
    ready: list[ReplicaKey]
    down: list[ReplicaKey]

    def has_majority(self, *, without: int = 0) -> bool:
        return 2 * (len(self.ready) - without) > len(self.ready) + len(self.down)

    @property
    def who_is_down(self) -> str:
        verb = "is" if len(self.down) == 1 else "are"
        return f"{listed([key.name for key in self.down])} {verb} down"

    @property
    def condition(self) -> str:
        return f"if {listed(self.members)} form a cluster that needs a quorum"


def majority_problems(state: State, app: AppKey) -> dict[str, str]:
    """For the members that are down in an unfinished release: what that means for their cluster.
    One that is down in a rolling release is no news, as long as the majority serves."""
    status = state.releases[app][state.apps[app].release].status
    found: dict[str, str] = {}
    for one in () if status is ReleaseStatus.DONE else _weakened(state, app):
        if not one.has_majority():
            what = "it has no majority until enough of them are back"
        elif status is ReleaseStatus.ROLLING:
            continue
        else:
            what = "an `undo` or `apply` that stops another member now costs its majority"
        line = f"{one.who_is_down}: {one.condition}, {what}"
        found |= {key.service: line for key in one.down}
    return found


def risks_of_change(state: State, app: AppKey) -> Risks:
    """The members whose update would cost a majority now."""
    return {
        key.owner: (
            state.services[key.owner].revision,
            f"{one.who_is_down}: {one.condition}, this release can cost its majority",
        )
        for one in _weakened(state, app)
        if one.has_majority()
        for key in one.ready
    }


def warnings_of(risks: Risks, after: State) -> tuple[str, ...]:
    """The warnings for those members that a change has given another revision."""
    changed = (
        f"warning: {why}"
        for key, (revision, why) in risks.items()
        if key in after.services and after.services[key].revision != revision
    )
    return tuple(dict.fromkeys(changed))


def _weakened(state: State, app: AppKey) -> Iterator[_Cluster]:
    """The clusters that cannot spare another member, because some are down."""
    for members in clusters(links_of(state, app)):
        services = (state.services.get(ServiceKey(*app, name)) for name in members)
        voters = [service for service in services if service and _has_a_vote(state, service)]
        if len(voters) < MAJORITY_FROM or look_like_an_app([each.spec.task for each in voters]):
            continue
        one = _Cluster([service.key.service for service in voters], [], [])
        for key in (ReplicaKey(*service.key, 1) for service in voters):
            is_ready = any(task.wanted and task.ready for task in state.tasks_in(key))
            (one.ready if is_ready else one.down).append(key)
        if not one.has_majority(without=1):
            yield one


def _has_a_vote(state: State, service: Service) -> bool:
    """A member has one replica and keeps running, unlike workers and steps that set it up."""
    if service.spec.is_global or service.spec.is_job or service.spec.replicas != 1:
        return False
    tasks = state.tasks_in(ReplicaKey(*service.key, 1))
    finished = [task for task in tasks if has_completed_work(service.spec, task)]
    if not finished:
        return True
    # A database that is shut down ends with exit code 0 too, but it has passed its health check.
    may_serve = service.spec.task.healthcheck and not is_awaited(state, service)
    return all(may_serve and task.served_since for task in finished)
