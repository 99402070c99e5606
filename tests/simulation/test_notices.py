"""Checks the simulation itself: it must detect a control plane that lacks a part."""

from collections.abc import Callable, Iterable, Sequence

import pytest

from controlplane.reconcilers import RECONCILERS
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.blocks import blocks
from controlplane.reconcilers.clock import clock
from controlplane.reconcilers.copies import copies
from controlplane.reconcilers.rebalance import rebalance
from controlplane.reconcilers.renamed import renamed
from controlplane.reconcilers.stranded_tasks import stranded
from controlplane.reconcilers.survey import Survey, look
from controlplane.reconcilers.trials import trials
from controlplane.reconcilers.unreachable import answers
from controlplane.reconcilers.workers import workers
from controlplane.state.commands import Single
from controlplane.state.view import View
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from tests.simulation.checks import Violated
from tests.simulation.corrections import correct_a_clock, give_addresses, notice_a_worker
from tests.simulation.handovers import (
    refuse_under_a_new_leader,
    release_onto_a_frozen_engine,
    release_while_drained,
    rename_with_a_volume,
    return_to_a_taken_copy,
)
from tests.simulation.life import simulate
from tests.simulation.loads import under_load
from tests.simulation.returns import come_back

pytestmark = pytest.mark.long

SEEDS_MAX = 12
NOTICES = {"joiners": 6, "reap": 6}
"""The seed that notices without this reconciler; for most it is 0."""
RELEASES = {
    answers: (refuse_under_a_new_leader, "refuses all requests"),
    copies: (return_to_a_taken_copy, "has not started elsewhere"),
    renamed: (rename_with_a_volume, "has not taken over"),
    stranded: (release_onto_a_frozen_engine, "waits for a frozen engine"),
    trials: (release_while_drained, "crashes has stayed"),
}
Reconcile = Callable[[Survey], Iterable[Single]]


@pytest.mark.parametrize("missing", RECONCILERS, ids=lambda each: each.__name__)
def test_a_world_notices_when_one_reconciler_is_missing(missing: Reconcile) -> None:
    def decide(view: View, now: Millis) -> Sequence[Single]:
        survey = look(view, now)
        others = (each for each in RECONCILERS if each is not missing)
        return [command for reconcile in others for command in reconcile(survey)]

    if missing is rebalance:  # in most simulations no replica is in the wrong place
        with pytest.raises(Violated, match="would stand better on"):
            list(come_back(seed=0, nodes=3, decide=decide))
        return
    if missing is blocks:  # in most simulations no node requests addresses
        with pytest.raises(Violated, match="without addresses"):
            give_addresses(seed=0, nodes=3, decide=decide)
        return
    if missing is clock:  # in most simulations all clocks are right
        with pytest.raises(Violated, match="a time that a wrong clock has set"):
            correct_a_clock(seed=0, nodes=3, decide=decide)
        return
    if missing is workers:  # most simulations are shorter
        with pytest.raises(Violated, match="a worker would not be started again"):
            notice_a_worker(seed=0, nodes=1, decide=decide)
        return
    if missing in RELEASES:  # most simulations have no such release
        situation, wrong = RELEASES[missing]
        situation(seed=0, nodes=2)
        with pytest.raises(Violated, match=wrong):
            situation(seed=0, nodes=2, decide=decide)
        return
    if missing is autoscale:  # in most simulations no load is measured
        with pytest.raises(Violated, match=r"replicas for .* requests a second"):
            under_load(seed=0, phases=8, decide=decide)
        return
    first = NOTICES.get(missing.__name__, 0)
    seeds = sorted(range(SEEDS_MAX), key=lambda seed: seed != first)
    outcomes = (simulate(seed, 4, 20, decide) for seed in seeds)
    assert any(outcome.wrong for outcome in outcomes)


def test_each_node_gets_addresses_of_its_own() -> None:
    assert len(set(give_addresses(seed=0, nodes=3))) == 3


def test_a_release_under_a_wrong_clock_ends_soon_under_a_right_one() -> None:
    assert correct_a_clock(seed=0, nodes=3) is ReleaseStatus.DONE


def test_a_service_that_runs_for_long_is_a_worker() -> None:
    notice_a_worker(seed=0, nodes=1)
