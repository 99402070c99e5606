"""An ended container is still reported if the engine does not bar its start."""

import docker.errors
import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.no_restarts import bar_start
from agent.runtime.docker_endpoints import NO_START
from tests.agent.test_blocks import Real
from tests.virtual_time import run

ENDED = {
    "Id": "c1",
    "Name": "/db",
    "State": {"Status": "exited"},
    "Mounts": [{"RW": True}],
    "NetworkSettings": {"Networks": {"default": {}}},
}


@pytest.mark.parametrize("failure", [RuntimeFailure("no answer"), docker.errors.NotFound("gone")])
def test_a_failure_to_bar_the_start_does_not_fail_the_inspection(failure):
    asked = []

    class Failing(Real):
        async def read(self, order, *given):
            asked.append((order.__name__, *given))
            raise failure

    run(bar_start(Failing(), ENDED))

    assert asked == [("connect_container_to_network", "c1", NO_START)]
