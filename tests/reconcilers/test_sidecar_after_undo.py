"""After an undo or a rollback, a sidecar finds a task of its service to join."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.successor import Successor
from controlplane.state.commands import RollBack
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Dependency
from tests.factories import a_service_spec
from tests.reconcilers.test_first_homes import NFS
from tests.reconcilers.test_joiners import Real, served
from tests.reconcilers.test_sidecars import STOPS_FIRST, vpn
from tests.reconcilers.volume_histories import Version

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


def led_to_a_node_that_the_sidecar_avoids() -> Real:
    def release(api: str, db: str, side: str) -> None:
        task = Version(side, avoids="n2").spec("web").task
        mounts = (*task.container.mounts, NFS)
        container = replace(task.container, mounts=mounts, volumes_from=("api",))
        spec = a_service_spec("web", replicas=1, task=replace(task, container=container))
        spec = replace(spec, depends_on=(Dependency(service="api"),))
        cluster.apply_app(Version(api).spec("api"), Version(db, avoids="n1").spec("db"), spec)
        cluster.run(30, step_ms=2_000)

    cluster = Real(nodes=3)
    release("", "z", "")
    release("y", "xz", "x")
    return cluster


def test_a_service_stays_if_its_sidecar_cannot_follow_to_shared_data() -> None:
    cluster = led_to_a_node_that_the_sidecar_avoids()
    assert (cluster.where("api/1"), served(cluster, "web/1")) == (["n1"], True)
    cluster.run(700, step_ms=20_000)
    assert (cluster.where("api/1"), served(cluster, "web/1")) == (["n1"], True)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_a_rollback_moves_a_service_to_a_node_for_its_waiting_sidecar_that_stops_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with monkeypatch.context() as older_leader:  # it moves the service all the same
        older_leader.setattr(Successor, "is_led_away", False)
        cluster = led_to_a_node_that_the_sidecar_avoids()
    cluster.run(700, step_ms=20_000)
    assert cluster.living() == [f"{one} r3 RUNNING" for one in ("api/1@n1", "db/1@n2", "web/1@n1")]
    assert cluster.release() == (3, ReleaseStatus.DONE, "")
