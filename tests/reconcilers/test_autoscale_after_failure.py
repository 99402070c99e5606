"""A version that has failed does not become a good one by being idle."""

from dataclasses import replace

import pytest

from controlplane.autoscale.load import Workload
from controlplane.reconcilers.autoscale import _situation
from controlplane.reconcilers.survey import look
from controlplane.state.view import View
from orb.autoscale import Autoscale
from orb.lifecycle import ReleaseStatus
from orb.spec import Port
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy, failed, runs_well


@pytest.mark.parametrize(
    ("behaviour", "status", "least"),
    [(failed, ReleaseStatus.FAILED, 1), (runs_well, ReleaseStatus.DONE, 0)],
)
def test_it_keeps_a_replica_until_it_works(behaviour, status, least):
    toy, spec, sleeps = Toy(), a_service_spec(replicas=1), Autoscale(least=0, most=3, requests=10)
    toy.behaviour = behaviour
    toy.apply_app(
        replace(spec, task=replace(spec.task, ports=(Port(target=80),)), autoscale=sleeps)
    )
    toy.run(120, 2_000)
    survey, service = look(View(state=toy.state), toy.now), toy.state.services[a_service_key()]
    found = _situation(survey, service, sleeps, Workload(can_wake=True))
    assert (toy.release()[1], found.least) == (status, least)
