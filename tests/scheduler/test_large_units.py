"""Hundreds of replicas may share a volume with one service, or join it."""

import cProfile

import pytest

from controlplane.reconcilers import decide
from controlplane.scheduler.coming_tasks import coming
from controlplane.scheduler.placement_request import Demands
from controlplane.state.view import View
from tests.reconcilers.settling import Toy
from tests.reconcilers.sidecar_histories import Version


def calls_for(replicas: int, *, joins: bool) -> int:
    """The function calls that find the room to keep while all replicas wait for a node."""
    cluster = Toy()
    db, worker = (Version(), Version("x", "db")) if joins else (Version("x"), Version("x"))
    cluster.apply_app(db.spec("db", 1), worker.spec("worker", replicas))
    cluster.beat()
    for _ in range(2):
        view = View(state=cluster.state, heard=cluster.heard, leading_since=cluster.now)
        cluster.apply_all(decide(view, cluster.now))
    assert len(cluster.state.unplaced) == replicas + 1
    with cProfile.Profile() as profile:
        coming(cluster.state, Demands())
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.parametrize("joins", [False, True])
def test_the_search_for_their_data_grows_with_their_number_and_not_with_its_square(
    *, joins: bool
) -> None:
    assert calls_for(100, joins=joins) < 2.5 * calls_for(50, joins=joins)
