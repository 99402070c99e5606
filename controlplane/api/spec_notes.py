"""The notes on a manifest that `plan` and `apply` both give, without a rehearsal."""

from controlplane.api.checks import notes_on_data_elsewhere, notes_on_shared_folders
from controlplane.api.drained_returns import notes_on_drained_returns
from controlplane.api.early_answers import notes_on_early_answers
from controlplane.api.lost_names import notes_on_lost_names, spec_now
from controlplane.api.one_time_work import notes_on_other_secrets, notes_on_repeated_work
from controlplane.api.overlaps.judge import notes_on_overlaps
from controlplane.api.spread_labels import notes_on_spread
from controlplane.state.tables import State
from orb.ids import AppKey
from orb.spec import AppSpec


def notes_on_spec(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """All of them, for the *state* before the release."""
    return (
        *notes_on_data_elsewhere(state, app, spec),
        *notes_on_shared_folders(state, app, spec),
        *notes_on_overlaps(state, app, spec),
        *notes_on_drained_returns(state, app, spec),
        *notes_on_repeated_work(state, app, spec),
        *notes_on_other_secrets(state, app, spec),
        *notes_on_early_answers(state, app, spec),
        *notes_on_spread(state, spec),
        *notes_on_lost_names(state, app, spec_now(state, app), spec),
    )
