"""A version that has failed does not become a good one by being idle."""

from dataclasses import replace

import pytest

from controlplane.autoscale.load import Workload
from orb.autoscale import Autoscale
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import Port
from tests.factories import a_service_key, a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy, failed

WEB = a_service_key()
SLEEPS = Autoscale(least=0, most=3, requests=10, down_after_ms=Millis(60_000))


def web(image):
    task = replace(a_task_spec(image=image), ports=(Port(target=80),))
    return replace(a_service_spec(replicas=1, task=task), autoscale=SLEEPS)


def an_idle_toy():
    toy = Toy(workloads={WEB: Workload(can_wake=True, idle_since_s=0)})
    toy.behaviour = lambda t: failed(t) if toy.state.spec_of(t).container.image == "bad" else None
    return toy


@pytest.mark.parametrize("others", [(), (a_service_spec("other", replicas=1),)])
@pytest.mark.parametrize(
    ("image", "status", "replicas"),
    [("bad", ReleaseStatus.FAILED, 1), ("good", ReleaseStatus.DONE, 0)],
)
def test_it_keeps_a_replica_until_it_works(others, image, status, replicas):
    toy = an_idle_toy()
    toy.apply_app(web(image))
    toy.run(200, 2_000)
    toy.apply_app(web(image), *others)
    toy.run(1_500, 5_000)
    assert (toy.release()[1], toy.state.services[WEB].spec.replicas) == (status, replicas)
