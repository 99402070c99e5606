"""Sets the number of replicas of services that autoscale."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from controlplane.autoscale.load import Metric, Workload
from controlplane.autoscale.policy import Demand, Situation, decide
from controlplane.autoscale.targets import cpu_target, memory_target
from controlplane.reconcilers.recovery_wait import most_after_recovery
from controlplane.reconcilers.replica_tasks import is_over, place_of
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation
from controlplane.state.choices import CALLED, IDLE, ChooseReplicas
from controlplane.state.former_revisions import last_done
from controlplane.state.homes import absent_numbers
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.scaling import FEWER_THAN_MIN_RULES, followers_of, objection, why_one_stays
from controlplane.state.tables import Release, Service, State
from orb.autoscale import Autoscale
from orb.ids import ReplicaKey
from orb.lifecycle import ReleaseStatus
from orb.spec import REPLICAS_MAX

AT_WORK_MILLI_CPUS: Final = 100
"""Less than this keeps no service awake. It counts for all replicas together: a worker is scaled up
until each uses little."""


def autoscale(survey: Survey) -> Iterator[ChooseReplicas]:
    """Adjust the number of replicas of each autoscaling service to its load."""
    state, waits = survey.state, survey.view.why_data_waits
    for choice in _choices(survey):
        service = state.services[choice.service]
        most = most_after_recovery(state, service) if waits else None
        if most is None or choice.new <= most:
            yield choice
        elif most > choice.old and objection(service, most) is None:
            yield replace(choice, new=most, useful=None)


def _choices(survey: Survey) -> Iterator[ChooseReplicas]:
    for key, workload in survey.view.workloads.items():
        service = survey.state.services.get(key)
        if service is None or service.spec.autoscale is None or not service.opened:
            continue
        situation = _situation(survey, service, service.spec.autoscale, workload)
        is_called = key in survey.view.waiting
        if not situation.least and not situation.replicas:
            if is_called:
                yield ChooseReplicas(service=key, old=0, new=1, metric=CALLED)
        elif not situation.least and not is_called and _may_sleep(survey, service, situation):
            yield ChooseReplicas(service=key, old=situation.replicas, new=0, metric=IDLE)
        else:
            yield from _by_load(survey, service, service.spec.autoscale, workload, situation)


def _may_sleep(survey: Survey, service: Service, situation: Situation) -> bool:
    """Whether the service has had no requests for so long that it may scale to zero."""
    since = survey.view.workloads[service.key].idle_since_s
    then = situation.now_s - situation.down_after_s
    is_idle = since is not None and since <= then and situation.changed_s <= then
    return is_idle and not (_is_waking(survey, service, then) or _is_at_work(survey, service, then))


def _is_at_work(survey: Survey, service: Service, then_s: float) -> bool:
    """Whether it has used the CPU of its target since then, as a worker does that gets no
    requests. Health checks alone can reach the target of a small reservation."""
    load = survey.view.workloads[service.key].loads.get(Metric.CPU)
    scaling = service.spec.autoscale
    target = scaling and cpu_target(scaling.cpu, service.spec.task)
    if load is None or load.line is None or not target:
        return False
    used = max(load.line.value, load.peak(then_s) or 0)
    return used >= max(target, AT_WORK_MILLI_CPUS)


def _is_waking(survey: Survey, service: Service, then_s: float) -> bool:
    """Whether a request has started the service, and it was not yet ready at *then_s*. Sleep would
    hide that it cannot start, and a slow one would never serve clients that give up."""
    choice, key = service.choice, ReplicaKey(*service.key, 1)
    if choice is None or choice.metric != CALLED:
        return False
    place = place_of(survey.state, service, key)
    if place is not None and not place.wanted and is_over(place, survey.now):
        return False  # only the next request starts it again
    tasks = survey.state.tasks_in(key)  # a clock that was behind can make a wanted one seem older
    woken = (task for task in tasks if task.wanted or task.created_at >= choice.at)
    return not any(task.served_since and task.served_since / 1000 <= then_s for task in woken)


def _by_load(
    survey: Survey,
    service: Service,
    autoscale: Autoscale,
    workload: Workload,
    situation: Situation,
) -> Iterator[ChooseReplicas]:
    useful = workload.useful if survey.state.rules >= FEWER_THAN_MIN_RULES else None
    awake = replace(situation, least=max(1, situation.least))
    demands = _demands(service, autoscale, workload)
    decision = decide(demands, awake)
    if decision is not None and decision.replicas < situation.replicas:
        decision = decide(demands, replace(awake, down=_down(survey, service)))
    if decision is not None:
        amount, target = decision.amount, decision.target
        if decision.metric is Metric.LATENCY:  # for latency, the amount is a number of replicas
            amount, target = workload.p99_ms or 0, autoscale.latency_ms or 0
        elif decision.metric is Metric.LAG:  # more replicas may stay than the waiting work needs
            amount = workload.backlog
        yield ChooseReplicas(
            service=service.key,
            old=service.spec.replicas,
            new=decision.replicas,
            metric="" if decision.metric is None else str(decision.metric),
            amount=round(float(amount), 3),
            expected=0.0 if decision.metric is Metric.LATENCY else round(decision.expected, 3),
            target=round(float(target), 3),
            useful=useful if useful == decision.replicas else None,
        )


def _is_on_trial(state: State, release: Release | None, service: Service) -> bool:
    """Whether the release has failed, and the service has changed since the last good one. Without
    replicas it would count as recovered."""
    if release is None or release.status is not ReleaseStatus.FAILED:
        return False
    good = last_done(state, release.app, release.number)
    return good is None or service.release > good.number


def _situation(
    survey: Survey, service: Service, autoscale: Autoscale, workload: Workload
) -> Situation:
    now, replicas = survey.now, service.spec.replicas
    release = survey.release_of(service)
    rolls = release is not None and release.status in {ReleaseStatus.ROLLING, ReleaseStatus.PAUSED}
    least = autoscale.least if workload.least is None else workload.least
    most = autoscale.most if workload.most is None else workload.most
    if not least and why_one_stays(service.spec, followers_of(survey.state, service)):
        least = 1
    if not workload.can_wake or (replicas and _is_on_trial(survey.state, release, service)):
        least = max(1, least)
    # Limits that were evaluated before the newest release may exceed those that it allows.
    least, most = autoscale.bounded(least), autoscale.bounded(most)
    if survey.state.rules >= FEWER_THAN_MIN_RULES:
        most = min(most, _useful(autoscale, workload, replicas))
    elif workload.useful is not None:
        most = max(least, min(most, workload.useful))
    changed = service.created_at if service.choice is None else service.choice.at
    return Situation(
        replicas=replicas,
        least=max(min(least, most), replicas if rolls else 0),
        most=max(most, replicas if rolls else 0),
        now_s=now / 1000,
        changed_s=changed / 1000,
        down_after_s=autoscale.down_after_ms / 1000,
        start_s=workload.start_s,
        absent=absent_numbers(survey.state, service),
    )


def _down(survey: Survey, service: Service) -> tuple[int, ...]:
    """The numbers of the replicas that do not serve, if others do. The highest numbers are removed
    first, whatever their state. A sidecar counts if it serves beside one of them."""
    keys = [ReplicaKey(*service.key, number + 1) for number in range(service.spec.replicas)]
    members = {key: (key, *_sidecars(survey.state, key)) for key in keys}
    serving = {one for each in members.values() for one in each if _serves(survey, one)}
    names = {service.key.service, *(one.service for one in serving)}
    down = tuple(
        key.number
        for key, each in members.items()
        if any(one.service in names and one not in serving for one in each)
    )
    if len(down) == len(keys):
        down = tuple(key.number for key in keys if key not in serving)
    return () if len(down) == len(keys) else down


def _sidecars(state: State, key: ReplicaKey) -> Iterator[ReplicaKey]:
    """Those of the replica that have not completed."""
    for one in colocation.all_followers(state, [key]):
        if not any(map(has_succeeded, state.tasks_in(one)[-1:])):
            yield one


def _serves(survey: Survey, key: ReplicaKey) -> bool:
    return any(task.wanted and survey.is_proven(task) for task in survey.state.tasks_in(key))


def _useful(autoscale: Autoscale, workload: Workload, replicas: int) -> int:
    """The number of replicas beyond which more may be idle. A new leader does not know it at first,
    and adds none until it does."""
    lag = autoscale.lag
    if workload.useful is not None:
        return workload.useful
    is_told = lag is None or (not lag.kafka and Metric.LAG in workload.loads)
    return autoscale.bounded(REPLICAS_MAX) if is_told else max(1, replicas)


def _demands(service: Service, autoscale: Autoscale, workload: Workload) -> Sequence[Demand]:
    """The loads of the service, each with the target for one replica."""
    targets = (
        (Metric.REQUESTS, autoscale.requests),
        (Metric.CPU, cpu_target(autoscale.cpu, service.spec.task)),
        (Metric.MEMORY, memory_target(autoscale.memory, service.spec.task)),
        (Metric.LATENCY, None if autoscale.latency_ms is None else 1.0),
        (Metric.LAG, None if autoscale.lag is None else float(autoscale.lag.target)),
    )
    return [
        Demand(metric=metric, load=workload.loads.get(metric), target=target)
        for metric, target in targets
        if target
    ]
