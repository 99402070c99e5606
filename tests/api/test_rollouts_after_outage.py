"""What a person is told while a new leader watches a release again."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from orb.traffic import RolloutSpec
from tests.api.looks import a_look
from tests.reconcilers.test_server_outage import ROLLOUTS, after_an_outage


@pytest.mark.parametrize("rollout", ROLLOUTS)
def test_the_phase_shows_the_time_that_is_left(rollout: RolloutSpec) -> None:
    toy = after_an_outage(rollout)
    toy.run(5)
    look = replace(a_look(toy.state), now=toy.now, watching_since=toy.leading_since)
    [view] = rollouts(look, Filter())
    assert view.phase.endswith("watched for another 15 s")
