"""Which services get their connections through proxies, so that requests are counted."""

from dataclasses import replace

import pytest

from orb.ids import Millis
from orb.traffic import Gate, RolloutSpec
from tests.factories import a_service, a_service_spec, a_state_with
from tests.routing.test_derive import the_route


@pytest.mark.parametrize(
    ("rollout", "expected"),
    [
        (None, False),
        (RolloutSpec(deadline_ms=Millis(3_600_000)), False),
        (RolloutSpec(steps=(10, 100)), True),
        (RolloutSpec(gate=Gate(errors=0.0)), True),
        (RolloutSpec(gate=Gate(p99_ms=Millis(400))), True),
    ],
)
def test_only_steps_and_a_gate_make_a_rollout_count_requests(
    rollout: RolloutSpec | None, *, expected: bool
) -> None:
    spec = replace(a_service_spec(), rollout=rollout)
    assert the_route(a_state_with(a_service(spec=spec))).counts_requests is expected
