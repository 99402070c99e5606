"""Which container asks for a name, by its address."""

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, cast

from agent.runtime.containers.callers import Callers
from orb.ids import ServiceKey
from tests.virtual_time import run

PROXY = ServiceKey("default", "shop", "proxy")


class Listed(Callers):
    """The engine lists the container from the *late*-th time on."""

    def __init__(self, late: int) -> None:
        unused = cast("Any", SimpleNamespace())
        super().__init__(unused, unused, unused)
        self.late, self.asked = late, 0

    async def refresh(self) -> None:
        self.asked += 1
        self.take([CONTAINER] if self.asked >= self.late else [])


CONTAINER: Mapping[str, Any] = {
    "Labels": {"orb.replica": "default/shop/proxy/1", "orb.task": "7"},
    "HostConfig": {"NetworkMode": "shop"},
    "NetworkSettings": {"Networks": {"shop": {"IPAddress": "10.0.0.5", "NetworkID": "n"}}},
}


def test_a_container_that_asks_before_the_engine_lists_it_is_known() -> None:
    """nginx asks once, right after its start, and ends if a name is not found."""
    callers = Listed(late=2)
    caller = run(callers.look("10.0.0.5"))
    assert caller is not None
    assert caller.service == PROXY


def test_a_new_container_may_have_the_address_of_a_stranger() -> None:
    callers = Listed(late=9)
    assert run(callers.look("10.0.0.5")) is None
    callers.take([])
    assert "10.0.0.5" not in callers.known
