"""`exec` says when the name of a service leads to other data than usual."""

import pytest

from controlplane.api.names import Asked, other_data, running
from orb.lifecycle import Availability
from orb.spec import Mount, MountKind
from tests.api.looks import a_look
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy

DATA = Mount(kind=MountKind.VOLUME, source="data", target="/data")
WARNING = (
    "the command runs in db/2, which has other data than db/1, because that one is not ready: "
    "for a dump or a restore, name the replica, such as `db/1`"
)


@pytest.mark.parametrize(
    ("mounts", "name", "is_away", "warning"),
    [
        ((DATA,), "db", True, WARNING),
        ((DATA,), "shop", True, WARNING),
        ((DATA,), "db/2", True, ""),
        ((DATA,), "db", False, ""),
        ((), "db", True, ""),
    ],
)
def test_it_warns_only_of_other_data_that_was_not_named(mounts, name, is_away, warning):
    toy = Toy(nodes=2)
    toy.apply_app(a_service_spec("db", replicas=2, mounts=mounts))
    toy.run(10)
    first, second = sorted(toy.state.tasks.values(), key=lambda task: task.replica)
    assert first.node != second.node
    if is_away:
        toy.set_availability(first.node, Availability.DRAINING)
        toy.silent.append(first.node)
        toy.run(120, 2_000)
    asked = Asked("default", name)
    assert other_data(toy.state, asked, running(a_look(toy.state), asked)) == warning
