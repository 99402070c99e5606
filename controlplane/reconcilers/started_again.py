"""Gives stopped services time when they are started again, as after a backup.

Such a service may crash until its database answers. A rollback would switch it off for good.
"""

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.survey import Survey
from controlplane.state import counts
from controlplane.state.changed_work import is_server
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import is_off, last_done
from controlplane.state.tables import Release, Service, State
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec


def may_still_crash(survey: Survey, release: Release, service: Service) -> bool:
    """Whether crashes do not count until the deadline: the release only adds replicas, and this is
    a server that had none, but has run with the same version before."""
    if release.status is not ReleaseStatus.ROLLING or not is_server(service.spec):
        return False
    good = last_done(survey.state, release.app, release.number)
    if good is None or survey.waited_ms(release.at) >= allowed_ms(service):
        return False
    was = by_name(good.spec).get(service.key.service)
    if was is None or not is_off(was) or not counts.differ_only(good.spec, release.spec):
        return False
    only_adds = all(gain > 0 for gain in counts.changes(good.spec, release.spec).values())
    return only_adds and _has_run(survey.state, release, service.spec)


def _has_run(state: State, now: Release, spec: ServiceSpec) -> bool:
    done = (one for one in state.releases[now.app].values() if one.status is ReleaseStatus.DONE)
    former = (by_name(one.spec).get(spec.name) for one in done)
    return any(one and one.replicas and one.task.runs_as(spec.task) for one in former)
