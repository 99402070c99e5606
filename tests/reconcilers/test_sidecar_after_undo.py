"""After an undo, a new sidecar joins the task that stays, although a newer one still runs."""

from dataclasses import replace

from controlplane.state.commands import RollBack
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_sidecars import STOPS_FIRST, vpn

SIDE = replace(STOPS_FIRST, replicas=3)


def test_it_is_not_replaced_again_and_again():
    cluster = Real(nodes=1, stops_slowly=True)
    cluster.apply_app(vpn(), SIDE)
    cluster.run(20)
    cluster.apply_app(vpn("vpn:v2"), SIDE)
    for _ in range(120):
        cluster.run(0.5)
        if any(t.replica.name == "side/2" and not t.wanted for t in cluster.state.tasks.values()):
            break  # the first sidecar has moved to the new task, and the third is with the old one
    cluster.do(RollBack(app=AppKey("default", "shop"), number=2, cause="it fails"))
    cluster.run(60)
    names = ("side/1", "side/2", "side/3", "vpn/1")
    assert cluster.living() == [f"{name}@n1 r1 RUNNING" for name in names]
    assert cluster.release()[:2] == (3, ReleaseStatus.DONE)
