"""Hundreds of replicas may share a volume with one service."""

import cProfile

from controlplane.reconcilers import decide
from controlplane.scheduler.placement_request import Demands
from controlplane.scheduler.reservations import coming
from controlplane.state.view import View
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import Toy


def calls_for(replicas: int) -> int:
    """The function calls that find the room to keep while all replicas wait for a node."""
    cluster, mounts = Toy(), (a_volume("x", "/x"),)
    cluster.apply_app(
        a_service_spec("db", replicas=1, mounts=mounts),
        a_service_spec("worker", replicas=replicas, mounts=mounts),
    )
    cluster.beat()
    for _ in range(2):
        view = View(state=cluster.state, heard=cluster.heard, leading_since=cluster.now)
        cluster.apply_all(decide(view, cluster.now))
    assert len(cluster.state.unplaced) == replicas + 1
    with cProfile.Profile() as profile:
        coming(cluster.state, Demands())
    return sum(entry.callcount for entry in profile.getstats())


def test_the_search_for_their_data_grows_with_their_number_and_not_with_its_square() -> None:
    assert calls_for(100) < 2.5 * calls_for(50)
