"""The reconcilers: pure functions that compare the desired with the observed state."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.blocks import blocks
from controlplane.reconcilers.certificates import certificates
from controlplane.reconcilers.clock import clock
from controlplane.reconcilers.copies import copies
from controlplane.reconcilers.dependencies import dependencies
from controlplane.reconcilers.drain import drain
from controlplane.reconcilers.isolation import Isolation
from controlplane.reconcilers.joined_containers import joiners
from controlplane.reconcilers.reap import reap
from controlplane.reconcilers.rebalance import rebalance
from controlplane.reconcilers.releases import releases
from controlplane.reconcilers.renamed import renamed
from controlplane.reconcilers.replicas import replicas
from controlplane.reconcilers.restart import restart
from controlplane.reconcilers.rollout import rollout
from controlplane.reconcilers.silent_nodes import losses, node_health, stand_ins
from controlplane.reconcilers.steps import steps
from controlplane.reconcilers.stranded_tasks import stranded
from controlplane.reconcilers.surplus_tasks import handover
from controlplane.reconcilers.survey import Survey, look
from controlplane.reconcilers.trials import trials
from controlplane.reconcilers.unreachable import answers
from controlplane.reconcilers.workers import workers
from controlplane.state.commands import Single
from controlplane.state.tables import State
from controlplane.state.view import View
from orb.ids import Millis

Reconciler = Callable[[Survey], Iterable[Single]]

RECONCILERS: Final[tuple[Reconciler, ...]] = (
    clock,
    blocks,
    node_health,
    losses,
    workers,
    copies,
    dependencies,
    autoscale,
    replicas,
    restart,
    stand_ins,
    stranded,
    drain,
    rebalance,
    rollout,
    steps,
    joiners,
    handover,
    answers,
    releases,
    renamed,  # after `releases`: a rollback in the same pass must refuse the removal
    trials,
    certificates,
    reap,
)
"""Each reconciler gets the same view and knows nothing of the others. If two of them decide about
one replica in the same pass, the preconditions of the commands make that harmless."""


def decide(view: View, now: Millis) -> list[Single]:
    """The commands of all reconcilers for one view."""
    survey = look(view, now)
    return [command for reconcile in RECONCILERS for command in reconcile(survey)]


def decide_each(
    view: View,
    now: Millis,
    isolation: Isolation,
    reconcilers: Sequence[Reconciler] = RECONCILERS,
) -> list[Single]:
    """Like `decide`, but an error of one reconciler or in one app's records affects only that."""
    survey = look(view, now)
    commands: list[Single] = []
    for reconcile in reconcilers:

        def decided(state: State, reconcile: Reconciler = reconcile) -> list[Single]:
            is_whole = state is view.state
            return list(reconcile(survey if is_whole else look(replace(view, state=state), now)))

        commands += isolation.run(reconcile.__name__, decided, view.state, now, [])
    return commands
