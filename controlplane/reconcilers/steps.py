"""The steps of a rollout: the share of the new revision, and when the next step starts."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.failing import has_done_its_work, has_failed_with_newest, is_watched
from controlplane.reconcilers.gate import Verdict, judge_view
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.requests_of_release import serves_worse
from controlplane.reconcilers.silent_nodes import informed_at
from controlplane.reconcilers.single_sidecars import single_sidecar
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unreachable import judge_reach
from controlplane.routing.traffic import WINDOW_MS
from controlplane.state.commands import AdvanceRollout
from controlplane.state.shares import is_at_last_step, is_in_steps, steps_of
from controlplane.state.sidecars import missing_sidecar
from controlplane.state.tables import Service, State
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction
from orb.traffic import WHOLE, RolloutSpec

BAKES_MAX: Final = 3
"""A step with doubtful results is observed for up to this many bake times."""


def steps(survey: Survey) -> Iterator[AdvanceRollout]:
    """Advance each service with steps, if its release is rolling."""
    for service in survey.state.services.values():
        if is_in_steps(service) and service.opened == service.revision:
            release = survey.release_of(service)
            if release is None or release.status is not ReleaseStatus.ROLLING:
                continue
            if not serves_worse(survey, release, service):  # else it fails or pauses in this pass
                yield from _further(survey, service)


def _further(survey: Survey, service: Service) -> Iterator[AdvanceRollout]:
    rollout = service.rollout
    if rollout.reached_at is None:
        if _is_reached(survey, service):
            yield _advance(service, rollout.step, reached=True)
        return
    verdict = _why_over(survey, service)
    if verdict is not None:
        step = _advance(service, rollout.step + 1, reached=False)
        yield replace(step, judged=verdict.basis, lacked_requests=verdict.lacks_requests)


def _is_reached(survey: Survey, service: Service) -> bool:
    """Whether every replica of the step is ready, except for allowed failures."""
    serving, wanted = proven(survey, service), wanted_new(survey, service)
    release = survey.release_of(service)
    if serving >= wanted or not serving or release is None:
        return serving >= wanted
    places = survey.kept.get(service.key, ())
    failed = sum(has_failed_with_newest(survey, release, place) for place in places)
    update = service.spec.update
    goes_on = update.failure_action is FailureAction.CONTINUE
    is_allowed = goes_on or failed <= update.max_failure_ratio * size(survey, service)
    return failed > 0 and is_allowed and serving + failed >= wanted


def _advance(service: Service, step: int, *, reached: bool) -> AdvanceRollout:
    return AdvanceRollout(
        service=service.key, revision=service.revision, step=step, reached=reached
    )


def _why_over(survey: Survey, service: Service) -> Verdict | None:
    """Why the observed step is complete; None if it is not."""
    rollout, spec = service.rollout, service.spec.rollout
    if spec is None or rollout.reached_at is None:
        return None
    if rollout.approved > rollout.step:
        return Verdict(basis="by a person")
    if not size(survey, service):
        end = survey.view.jumps.shifted(rollout.reached_at) + spec.bake_ms
        is_awaited = spec.approve or survey.now < end
        waits = is_awaited and _may_get_replicas(survey, service)
        return None if waits else Verdict(basis="it has no replicas")
    is_alone, is_last = not _has_old(survey, service), is_at_last_step(service)
    may_skip = rollout.approved if spec.approve else not is_last
    if is_alone and may_skip and not (is_last and _moves_sidecars(survey, service)):
        return Verdict(basis="nothing of an older version runs")
    if spec.approve:
        return None
    return _why_observed(survey, service, spec, rollout.reached_at)


def _may_get_replicas(survey: Survey, service: Service) -> bool:
    """Whether a service without replicas is only interrupted: all its nodes are silent or drained,
    or it was scaled to 0 while it waited for an approval."""
    if service.spec.is_global:
        return any(survey.belongs_on(service, name) for name in survey.state.nodes)
    needs_approval = service.spec.rollout is not None and service.spec.rollout.approve
    choice = service.choice  # a service that autoscales is scaled without a release
    is_chosen = choice is not None and choice.at >= service.since
    is_scaled = is_chosen or service.release != service.revision
    return needs_approval and (is_scaled or service.rollout.inherits_steps)


def _moves_sidecars(survey: Survey, service: Service) -> bool:
    """Whether old tasks have stopped only because their sidecars cannot run twice."""
    keys = (replica.key for replica in survey.state.replicas_in(service.key))
    singles = (single_sidecar(survey.state, key, survey.now) for key in keys)
    return not service.stops_first and any(singles)


def _why_observed(
    survey: Survey, service: Service, spec: RolloutSpec, reached_at: Millis
) -> Verdict | None:
    """Why a step that needs no approval is complete; None if it is not."""
    if not wanted_new(survey, service):
        return Verdict(
            basis="it was left out: the only replica has a sidecar that cannot run twice"
        )
    if survey.now < baked_at(survey, spec, reached_at):
        return None
    reach = judge_reach(survey, service)
    if (reach.is_doubtful or reach.worse) and _is_watched(survey, service):
        return None
    verdict = judge_view(survey.view, service)
    patience, shifted = BAKES_MAX * spec.bake_ms, survey.view.jumps.shifted
    if verdict.is_doubtful and survey.now < shifted(reached_at) + patience:
        return None
    release = survey.release_of(service)  # its tasks may have crashed in a pause
    began_at = max(reached_at, release.status_since) if release else reached_at
    if survey.now < shifted(began_at) + patience and not _has_been_seen(survey, service):
        return None
    return verdict


def leaves_a_doubt(survey: Survey, service: Service) -> bool:
    """Whether its measurements seem worse, and a little more time will decide."""
    if judge_reach(survey, service).is_doubtful:
        return True
    most = watched_since(survey, service) + BAKES_MAX * settling_ms(service)
    if service.spec.rollout is None or survey.now >= most:
        return False
    return judge_view(survey.view, service).is_doubtful


def _is_watched(survey: Survey, service: Service) -> bool:
    release = survey.release_of(service)
    return release is not None and is_watched(survey.state, release, service)


def _has_been_seen(survey: Survey, service: Service) -> bool:
    """Whether the new tasks are ready, and have been for a while."""
    newest = watched_since(survey, service)
    return _is_reached(survey, service) and survey.now >= newest + settling_ms(service)


def baked_at(survey: Survey, spec: RolloutSpec, reached_at: Millis) -> Millis:
    """When a step has been observed for long enough. A new leader lacks the proxies' measurements,
    so it observes for a full bake time itself, at most once."""
    end, since = survey.view.jumps.shifted(reached_at) + spec.bake_ms, survey.view.leading_since
    if _has_gate(spec) and since > reached_at:
        end = min(since, end) + spec.bake_ms
    return Millis(max(end, _seen_at(survey, spec, spec.bake_ms)))


def watched_until(survey: Survey, service: Service) -> Millis:
    """When the newest task of the newest revision has been ready for long enough. Each step was
    already observed, unless a person promoted it early."""
    if service.spec.is_job or is_in_steps(service):
        return Millis(0)
    ready, watch_ms = watched_since(survey, service), settling_ms(service)
    seen_at = _seen_at(survey, service.spec.rollout, watch_ms) if ready else 0
    return Millis(max(ready + watch_ms, seen_at))


def _seen_at(survey: Survey, spec: RolloutSpec | None, watch_ms: int) -> int:
    """When this leader has seen enough itself: the time to watch may have passed without a leader.
    A gate needs counts; else it is enough that each node has reported or is suspect."""
    if spec is not None and _has_gate(spec):
        view = survey.view
        left_out_at = view.left_out_at if view.left_out_at <= survey.now else 0  # clock set back
        return max(view.watching_since, left_out_at) + min(watch_ms, WINDOW_MS)
    return informed_at(survey, watch_ms)


def _has_gate(spec: RolloutSpec) -> bool:
    return spec.gate.errors is not None or spec.gate.p99_ms is not None


def settling_ms(service: Service) -> int:
    """How long each new task is observed; at most as long as a step."""
    rollout, monitor = service.spec.rollout, service.spec.update.monitor_ms
    return min(monitor, rollout.bake_ms) if rollout is not None and rollout.steps else monitor


def watched_since(survey: Survey, service: Service) -> Millis:
    """The time from which the monitoring of the newest ready task counts; 0 if there is none."""
    return survey.view.jumps.shifted(newest_ready(survey.state, service))


def newest_ready(state: State, service: Service) -> Millis:
    """When the newest task of the newest revision became ready."""
    times = (
        task.ready_since
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.wanted and task.revision == service.revision and task.ready_since is not None
    )
    return max(times, default=Millis(0))


def wanted_new(survey: Survey, service: Service) -> int:
    """How many replicas have the new revision in this step; rounded up. If each of them gives up
    its old task for the new one, all of them only in the last step."""
    steps, whole = steps_of(service), size(survey, service)
    if service.rollout.step >= len(steps):
        return whole
    wanted = -(-steps[service.rollout.step] * whole // WHOLE)
    if wanted < whole or is_at_last_step(service) or service.stops_first:
        return wanted
    keys = [place.replica.key for place in survey.kept.get(service.key, ())]
    keeps_old = not keys or not all(single_sidecar(survey.state, key, survey.now) for key in keys)
    return wanted if keeps_old else max(0, wanted - 1)


def size(survey: Survey, service: Service) -> int:
    """The number of wanted replicas; without those that have lacked a node since before the newest
    revision, but at least one. For a global service, those whose node takes tasks now."""
    if not service.spec.is_global:
        whole, places = service.spec.replicas, survey.kept.get(service.key, ())
        return max(min(1, whole), whole - sum(map(survey.lacks_node, places)))
    replicas = survey.state.replicas_in(service.key)
    return sum(survey.keeps(service, one) and survey.may_start(service, one) for one in replicas)


def at_rest(survey: Survey, service: Service) -> int:
    """How many replicas only have a ready task of the newest revision; `kept` lacks these."""
    places = survey.kept.get(service.key, ())
    kept = sum(survey.may_start(service, place.replica) for place in places)
    whole = size(survey, service) if service.spec.is_global else service.spec.replicas
    return max(0, whole - kept - len(survey.untried.get(service.key, ())))


def proven(survey: Survey, service: Service) -> int:
    """How many replicas have a ready task of the newest revision with its sidecars, or have
    completed with that revision."""
    places = survey.kept.get(service.key, ())
    return at_rest(survey, service) + sum(_is_proven(survey, place) for place in places)


def _is_proven(survey: Survey, place: Place) -> bool:
    new = (task for task in place.wanted if task.revision == place.service.revision)
    serves = any(survey.is_proven(t) and not missing_sidecar(survey.state, t) for t in new)
    return serves or has_done_its_work(survey, place)


def _has_old(survey: Survey, service: Service) -> bool:
    """Whether a task of an older revision runs, or will soon be created."""
    places: Sequence[Place] = survey.kept.get(service.key, ())
    return any(
        part.stays_at or any(task.revision != service.revision for task in part.wanted)
        for place in places
        for part in survey.parts(place)
    )
