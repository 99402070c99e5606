"""Finds new revisions that are ready but accept no requests, as with a closed port.

The gate cannot see them: proxies send them nothing, so they have no errors. A closed port alone is
no failure, because many services declare ports that nobody uses.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.reconcilers.failing import is_watched
from controlplane.reconcilers.gate import Verdict
from controlplane.reconcilers.replica_tasks import starts_within_ms
from controlplane.reconcilers.survey import Survey
from controlplane.routing.derive import route_of
from controlplane.routing.outages import hint, ready_tasks, refused_ms, routed_since
from controlplane.routing.traffic import WINDOW_MS
from controlplane.state.former_revisions import good_revisions
from controlplane.state.own_commands import MarkAnswered
from controlplane.state.releases import OPEN
from controlplane.state.shares import is_in_steps, share_of
from controlplane.state.sidecars import missing_sidecar
from controlplane.state.tables import Service, Task
from controlplane.state.view import Measured, Outage
from orb.ids import Millis, ServiceKey
from orb.spec import FailureAction

MISSED_MIN: Final = 20
"""A canary is judged when its share would have been this many requests."""
NEW_LEADER_COUNTS_MS: Final = 30_000
"""How long a new leader needs until proxies have connected, and their refusals show an outage."""


def answers(survey: Survey) -> Iterator[MarkAnswered]:
    """Store for the next leader that an old revision has answered, and then that the new one has.
    That makes at most two commands for each service of a release."""
    state = survey.state
    for app in state.apps.values():
        release = state.releases.get(app.key, {}).get(app.release)
        if release is None or release.status not in OPEN:
            continue
        for name in state.services_of_app.get(app.key, ()):
            service = state.services[ServiceKey(*app.key, name)]
            by = _answering(survey, service)
            if by != service.rollout.answered_by and is_watched(state, release, service):
                yield MarkAnswered(service=service.key, revision=service.revision, by=by)


def _answering(survey: Survey, service: Service) -> int:
    """The value that `Rollout.answered_by` should have."""
    state, view, key = survey.state, survey.view, service.key
    if (key, service.revision) in view.used:
        return service.revision
    if service.rollout.answered_by:
        return service.rollout.answered_by
    if (outage := view.outages.get(key)) is not None:
        tasks = [task for each in state.replicas_in(key) for task in state.tasks_in(each.key)]
        return 0 if _began_before(outage, service, tasks) else outage.answered_by or 0
    counts = {one: view.traffic.get((key, one)) for one in state.revisions_of_service[key]}
    return max((one for one, n in counts.items() if n and n.requests > n.errors), default=0)


def judge_reach(survey: Survey, service: Service) -> Verdict:
    """Whether the newest revision takes none of the requests that an older one has answered."""
    is_early = _lacks_counts(survey, service)
    is_open = is_early or service.key in survey.view.outages or is_in_steps(service)
    if not is_open or service.spec.update.failure_action is FailureAction.CONTINUE:
        return Verdict()
    tasks = [t for t in ready_tasks(survey.state, service.key) if t.revision == service.revision]
    tasks = [task for task in tasks if missing_sidecar(survey.state, task) is None]
    if not tasks or not share_of(survey.state, service):
        return Verdict()
    if is_early:
        return Verdict(is_doubtful=True)
    refusing = _refusing(survey, service, tasks)
    return refusing if refusing.worse or refusing.is_doubtful else _avoided(survey, service, tasks)


def _lacks_counts(survey: Survey, service: Service) -> bool:
    """Whether only an old revision has answered, and a leader that came since cannot tell yet if
    the new one refuses."""
    since = survey.view.leading_since
    is_new = service.since <= since and survey.now < since + NEW_LEADER_COUNTS_MS
    return is_new and service.rollout.answered_by not in {0, service.revision}


def _began_before(outage: Outage, service: Service, tasks: Sequence[Task]) -> bool:
    """Whether requests were refused before the newest revision came. With several ports, the old
    version may have refused the same requests while it answered others."""
    if len({port.container for task in tasks for port in task.ports}) != 1:
        return outage.first < service.since
    return outage.requests > 0 and outage.since < service.since


def _refusing(survey: Survey, service: Service, tasks: Sequence[Task]) -> Verdict:
    """The verdict if no older task takes the requests instead."""
    outage = survey.view.outages.get(service.key)
    stored = service.rollout.answered_by
    if outage is None or (outage.answered_by or stored) in {0, service.revision}:
        return Verdict()
    if stored in {0, service.revision} and _began_before(outage, service, tasks):
        return Verdict()
    lasted = refused_ms(outage, _observed_since(survey, service, tasks))
    if lasted < _patience_ms(service) or (service.key, service.revision) in survey.view.used:
        return Verdict(is_doubtful=0 < lasted < _patience_ms(service) + WINDOW_MS)
    what = f"{outage.requests} requests in a row reached no replica of the new version"
    return Verdict(worse=f"{what}; {hint(tasks)}")


def _avoided(survey: Survey, service: Service, tasks: Sequence[Task]) -> Verdict:
    """The verdict on a canary whose share of the requests goes to older tasks."""
    reached_at, key = service.rollout.reached_at, (service.key, service.revision)
    new = survey.view.traffic.get(key, Measured())
    if not is_in_steps(service) or reached_at is None or new.requests > new.errors:
        return Verdict()
    good = good_revisions(survey.state, service)
    old = sum(survey.view.traffic.get((service.key, one), Measured()).requests for one in good)
    # Each proxy may begin its round with the old tasks.
    enough = MISSED_MIN + len(survey.state.nodes) * len(tasks)
    if old < enough or old * _routed_share(survey, service) < enough:
        return Verdict()
    due = _observed_since(survey, service, tasks) + _patience_ms(service)
    if survey.now < due or key in survey.view.used:
        return Verdict(is_doubtful=survey.now < due + WINDOW_MS)
    return Verdict(worse=f"the new version took none of {old} requests; {hint(tasks)}")


def _routed_share(survey: Survey, service: Service) -> float:
    """The share of the old tasks' requests that the new ones should get. It is 0 if clients keep
    their task, or may ask a port that only old tasks have."""
    route = route_of(survey.state, service.key)
    if route is None or any(rule.sticky for rule in route.rules):
        return 0.0
    new = [target for target in route.targets if target.revision == service.revision]
    ports = {port.container for target in new for port in target.ports}
    if any(port.container not in ports for target in route.targets for port in target.ports):
        return 0.0
    return sum(one.weight for one in new) / max(1, sum(one.weight for one in route.targets))


def _observed_since(survey: Survey, service: Service, tasks: Sequence[Task]) -> Millis:
    """Since when all tasks have had their share of the requests, and this leader has counted."""
    routed = (routed_since(survey.state, task) for task in tasks)
    return max(survey.view.leading_since, service.rollout.reached_at or Millis(0), *routed)


def _patience_ms(service: Service) -> int:
    """How long a ready task may take to open its port."""
    return max(WINDOW_MS, starts_within_ms(service))
