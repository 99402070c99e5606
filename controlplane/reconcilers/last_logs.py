"""A rollback removes a failed tool only after `orbctl` could read why it has failed."""

from typing import Final

from controlplane.reconcilers.failing import has_ended_within
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Release
from orb.ids import Millis

READ_MS: Final = Millis(10_000)


def keeps_log(survey: Survey, release: Release) -> bool:
    """Whether the rollback is so recent, and removes the service that has failed."""
    failed = survey.state.releases[release.app].get(release.number - 1)
    if not release.automatic or failed is None or not has_ended_within(survey, release, READ_MS):
        return False
    name = (failed.failed_replica or "").partition("/")[0]
    return name in failed.changed_work and name in survey.state.apps[release.app].outgoing
