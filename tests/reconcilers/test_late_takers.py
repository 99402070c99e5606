"""A sidecar with `depends_on` gets the copy of another replica only once its service has a node."""

from dataclasses import replace

from controlplane.scheduler import schedule
from controlplane.state.commands import DeleteApp, RestartServices
from orb.spec import Dependency
from tests.reconcilers.copy_histories import History
from tests.reconcilers.settling import scaled
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.test_sibling_volumes import WITH_SIDECAR

APP = (WITH_SIDECAR[0], replace(WITH_SIDECAR[1], depends_on=(Dependency(service="db"),)))


def with_two_of_three() -> History:
    cluster = History(nodes=4)
    cluster.scale(APP, 3)
    cluster.lose("n2")
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(20, 10_000)
    cluster.apply_app(*(scaled(one, 2) for one in APP))
    return cluster


def test_the_restart_that_its_reason_names_moves_its_service_to_that_copy() -> None:
    cluster = with_two_of_three()
    cluster.run(40, 2_000)
    (why,) = schedule(cluster.state, cluster.now).pending.values()
    assert why == (
        "its data lies on n3, and shop.db/2, with which it must be, is on n4. Once n3 takes tasks "
        "and has room for db/2 with all its sidecars, `orbctl restart shop.db -e default` moves "
        "them there. Or give the sidecar another key for its volume, which is then empty"
    )
    cluster.do(RestartServices(app=SHOP, services=("db",)))
    cluster.run(60, 2_000)
    assert (cluster.places(), cluster.where("side/2")) == (["n1", "n3"], ["n3"])
