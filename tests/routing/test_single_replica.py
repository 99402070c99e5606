"""Nodes learn which services cannot have a second replica."""

from dataclasses import replace
from typing import Any

import pytest

from orb.autoscale import Autoscale, Bounds
from orb.route_encoding import encoded
from orb.spec import Mode
from tests.factories import a_service, a_service_spec, a_state_with
from tests.routing.test_derive import the_route


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, True),
        ({"replicas": 0, "autoscale": Autoscale(least=0, most=1)}, True),
        ({"replicas": 2}, False),
        ({"mode": Mode.GLOBAL}, False),
        ({"autoscale": Autoscale(most=2)}, False),
        ({"autoscale": Autoscale(most=1, schedule=(Bounds(cron="0 8 * * *", most=2),))}, False),
    ],
)
def test_the_route_says_so(changes: dict[str, Any], *, expected: bool) -> None:
    spec = replace(replace(a_service_spec(), replicas=1), **changes)
    assert encoded(the_route(a_state_with(a_service(spec=spec)))).is_single is expected
