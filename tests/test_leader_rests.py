"""The rests of a slowed leader hide no requests from autoscaling."""

from dataclasses import replace

import pytest

from orb.autoscale import Autoscale
from orb.routes import Traffic
from tests.factories import a_service, a_service_key
from tests.test_leader import Placed, Stage, play


@pytest.mark.parametrize("count", [50, 300])
def test_a_short_burst_is_sampled_before_its_count_expires(count):
    stages, asked = [], set()
    keys = [a_service_key(f"web{number}") for number in range(count)]

    def slow(_state, _now):
        for stage in stages:
            stage.clock.freeze(0.2)
            for key, workload in stage.leader.view.workloads.items():
                if any(load.newest[1] for load in workload.loads.values() if load.newest):
                    asked.add(key)
        return Placed()

    async def scene(stage: Stage) -> None:
        wanted = Autoscale(least=0, most=2, requests=50.0)
        for key in keys:
            service = a_service(key.service)
            stage.state.services[key] = replace(
                service, spec=replace(service.spec, autoscale=wanted)
            )
        stages.append(stage)
        stage.leader.pace.patience = 8
        await stage.clock.advance(3)
        counts = [Traffic(service=key, revision=1, requests=10) for key in keys]
        stage.leader.measured(counts, stage.clock.now())
        await stage.clock.advance(10)
        assert len(asked) == count

    play(scene, slow, nodes=(), reconcilers=())
