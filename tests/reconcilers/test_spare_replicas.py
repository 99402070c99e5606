"""A replica that autoscaling adds again, but whose data is on a removed node."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.autoscale.load import Load, Metric, Workload
from controlplane.metrics.workloads import Workloads
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state.choices import ChooseReplicas
from controlplane.state.commands import RemoveNode
from controlplane.state.view import View
from orb.autoscale import Autoscale, Lag
from orb.ids import Millis, NodeName
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources
from orb.spec import Mount, ServiceSpec
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec, a_task_spec, a_volume
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_joiners import Real

DB = replace(
    a_service_spec("db", replicas=3, mounts=(a_volume(),)), autoscale=Autoscale(least=1, most=3)
)
NEWER = replace(DB, task=replace(DB.task, container=replace(DB.task.container, image="db:2")))
LARGER = replace(DB, task=replace(DB.task, reservations=Resources(milli_cpus=2_000)))
WIDER = replace(DB, autoscale=Autoscale(least=1, most=6))


def short(replicas: int = 3, *others: ServiceSpec) -> Toy:
    """A cluster in which db/2 waits for n2, which was removed while the load was low."""
    cluster, key = Toy(nodes=3), a_service_key("db")
    cluster.apply_app(DB, *others)
    cluster.run(5)
    cluster.do(ChooseReplicas(service=key, old=3, new=1))
    cluster.run(5)
    cluster.silent.append("n2")
    cluster.run(20)
    cluster.do(RemoveNode(node=NodeName("n2")))
    cluster.do(ChooseReplicas(service=key, old=1, new=replicas))
    cluster.run(20)
    return cluster


@pytest.mark.parametrize(("spec", "revision"), [(NEWER, 2), (LARGER, 2), (WIDER, 1)])
def test_it_does_not_hold_up_a_release(spec: ServiceSpec, revision: int) -> None:
    cluster = short()

    cluster.apply_app(spec)
    cluster.run(120, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")
    assert cluster.living() == [
        f"db/1@n1 r{revision} RUNNING",
        f"db/2@None r{revision} NEW",
        f"db/3@n3 r{revision} RUNNING",
    ]


def sidecar(image: str, *mounts: Mount) -> ServiceSpec:
    task = a_task_spec(image=image, ports=(), mounts=mounts)
    networking = replace(task.container.networking, mode="service:db")
    container = replace(task.container, networking=networking)
    return a_service_spec("side", replicas=3, task=replace(task, container=container))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ((), sidecar("side:1")),
        ((sidecar("side:1", a_volume("logs")),), sidecar("side:2", a_volume("logs"))),
    ],
)
def test_nor_does_its_sidecar(before: tuple[ServiceSpec, ...], after: ServiceSpec) -> None:
    cluster = short(3, *before)

    cluster.apply_app(DB, after)
    cluster.run(120, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")
    assert cluster.living()[3:] == [
        "side/1@n1 r2 RUNNING",
        "side/2@None r2 NEW",
        "side/3@n3 r2 RUNNING",
    ]


@pytest.mark.parametrize(("replicas", "least"), [(2, 1), (3, 3)])
def test_no_other_stops_if_it_is_the_last_one_or_the_service_has_fewer_than_min(
    replicas: int, least: int
) -> None:
    cluster = short(replicas)

    cluster.apply_app(replace(NEWER, autoscale=Autoscale(least=least, most=3)))
    cluster.run(120, 2_000)
    assert cluster.living()[0] == "db/1@n1 r1 RUNNING"
    cluster.run(600, 10_000)

    why = "db/1 is not updated while no node takes db/2: no progress within the deadline"
    assert cluster.state.releases[a_service_key("db").owner][2].message == why


def test_status_says_how_it_starts_without_its_data() -> None:
    state = short().state
    look = a_look(state, pending=dict.fromkeys(state.unplaced, "To place it: bring n2 back."))

    expected = (
        "shop.db: 1 of 3 not ready: To place it: bring n2 back. Or give up the data of db/2 with "
        "`orbctl scale shop.db=1`, which also stops those above it; autoscaling then adds "
        "it again without that data"
    )
    assert status(look, Filter()).problems == (expected,)


def test_autoscaling_adds_another_in_its_place() -> None:
    cluster, load = short(), Load()
    cluster.apply_app(replace(DB, autoscale=Autoscale(least=1, most=6, requests=50)))
    cluster.run(120, 2_000)
    for second in range(-60, 1, 2):
        load.add(cluster.now / 1_000 + second, 140, 70, 120)
    workloads = {a_service_key("db"): Workload(loads={Metric.REQUESTS: load})}
    view = View(state=cluster.state, heard=cluster.heard, workloads=workloads)

    assert [(one.old, one.new) for one in autoscale(look(view, cluster.now))] == [(3, 4)]


def test_it_adds_none_for_an_empty_queue() -> None:
    cluster, key, workloads = short(), a_service_key("db"), Workloads()
    by_lag = Autoscale(least=1, most=9, lag=Lag(target=10, command=("count",)))
    cluster.apply_app(replace(DB, autoscale=by_lag))
    cluster.run(120, 2_000)
    chosen = []
    for _ in range(60):
        cluster.run(2, 5_000)
        view = View(state=cluster.state, heard=cluster.heard, workloads=workloads.known)
        workloads.sample(view, cluster.now)
        workloads.waiting(key, 0 if chosen else 31, None, Millis(cluster.now))
        for command in autoscale(look(view, cluster.now)):
            chosen.append((command.old, command.new))
            cluster.do(command)

    assert chosen == [(3, 4)]


def test_but_not_if_each_would_wait_for_a_volume_that_it_shares_with_a_single_replica() -> None:
    cluster, load, mounts = Real(nodes=3), Load(), (a_volume(),)
    web = a_service_spec("web", replicas=3, mounts=mounts)
    web = replace(web, autoscale=Autoscale(least=1, most=20, requests=50))
    cluster.apply_app(a_service_spec("db", replicas=1, mounts=mounts), web)
    cluster.run(20)
    cluster.silent.append("n1")
    cluster.run(30)
    cluster.do(RemoveNode(node=NodeName("n1")))
    for second in range(-60, 1, 2):
        load.add(cluster.now / 1_000 + second, 140, 70, 120)
    workloads = {a_service_key("web"): Workload(loads={Metric.REQUESTS: load})}
    view = View(state=cluster.state, heard=cluster.heard, workloads=workloads)

    assert list(autoscale(look(view, cluster.now))) == []
