"""A network with a `name` that is `internal` for only some of the apps that share it."""

from itertools import permutations

import pytest

from agent.mesh.plan import Way
from agent.mesh.table import table_of
from agent.network.mesh_plan import Ground, MeshTable, plan_of
from agent.runtime.zones import LABEL_INTERNAL, LABEL_ZONE, Zones

CLOSED, OPEN, LARGER = "10.9.0.32/27", "10.9.0.64/27", "10.9.0.128/26"


@pytest.mark.parametrize("order", list(permutations((CLOSED, OPEN, LARGER))))
def test_it_is_closed_for_those_that_say_so_whichever_came_first(order: tuple[str, ...]) -> None:
    zones = Zones()
    for subnet in order:
        internal = {} if subnet == OPEN else {LABEL_INTERNAL: "yes"}
        zones.take_network(subnet, {LABEL_ZONE: "/back", **internal}, [subnet])
    ground = Ground(
        name="n1",
        cluster="0123456789ab",
        machine="m1",
        version=1,
        way=Way.VXLAN,
        blocks=["10.9.0.0/24"],
        zones=zones.here,
    )

    table = table_of(plan_of(ground, MeshTable(), None))

    assert set(table.holders["internal"].elements) == {CLOSED, LARGER}
