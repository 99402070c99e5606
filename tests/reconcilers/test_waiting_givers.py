"""A replica whose new version does not work yet keeps its data through a move or a crash."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import ApplyApp, RegisterNode, ReportTasks
from controlplane.state.tables import Task
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Mount, MountKind, Placement, ServiceSpec, VolumeSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_volume, an_app_spec, some_facts
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_room_of_old_versions import resize, sized, with_nodes

FOLDER = Mount(kind=MountKind.BIND, source="/srv/files", target="/data")


def nfs(name: str, outside_name: str = "") -> Mount:
    options = {"type": "nfs", "o": "addr=nas", "device": f":/{name}"}
    volume = VolumeSpec(name=name, outside_name=outside_name, driver_opts=options)
    return replace(a_volume(name), volume=volume)


def db(cpus: float, *mounts: Mount) -> ServiceSpec:
    spec, placement = sized("db", cpus, *mounts), Placement(constraints=("node.labels.name!=old",))
    return replace(spec, task=replace(spec.task, placement=placement))


def with_db(*services: ServiceSpec) -> Real:
    cluster = with_nodes(0.1, 0.5, 0.5)
    cluster.apply_app(*services)
    cluster.run(40, 2_000)
    return cluster


def drain(cluster: Real) -> None:
    cluster.set_availability("n2", Availability.DRAINING)


def relabel(cluster: Real) -> None:
    cluster.do(RegisterNode(facts=some_facts("n2", cpus=0.5, labels={"name": "old"})))


def crash(cluster: Real) -> None:
    task = next(t for t in cluster.state.tasks.values() if t.replica.name == "db/1" and t.ready)
    cluster.do(ReportTasks(node=task.node, reports=(failed(task),)))


def serving(cluster: Real) -> list[str]:
    tasks = cluster.state.tasks.values()
    return sorted(f"{t.replica.name} r{t.revision}" for t in tasks if t.wanted and t.ready)


@pytest.mark.parametrize("event", [drain, relabel, crash])
@pytest.mark.parametrize("instead", [FOLDER, nfs("other")])
def test_the_old_version_returns_with_its_volume(
    instead: Mount, event: Callable[[Real], None]
) -> None:
    cluster = with_db(db(0.2, nfs("data")), sized("web", 0.1, FOLDER))
    cluster.apply_app(db(9, instead), sized("web", 0.1, nfs("data")))
    cluster.run(15, 1_000)
    event(cluster)
    cluster.run(30, 1_000)
    assert serving(cluster) == ["db/1 r1", "web/1 r1"]
    resize(cluster, "n4", 10)
    cluster.run(30, 1_000)
    assert serving(cluster) == ["db/1 r2", "web/1 r2"]


@pytest.mark.parametrize("event", [drain, crash])
def test_another_app_waits_for_it_too(event: Callable[[Real], None]) -> None:
    cluster = with_db(db(0.2, nfs("data", "pgdata")))
    cluster.apply_app(db(9))
    cluster.run(4)
    blog = replace(an_app_spec(sized("web", 0.1, nfs("data", "pgdata"))), name="blog")
    cluster.do(ApplyApp(environment="default", spec=blog))
    cluster.run(15, 1_000)
    event(cluster)
    cluster.run(30, 1_000)
    assert serving(cluster) == ["db/1 r1"]
    resize(cluster, "n4", 10)
    cluster.run(30, 1_000)
    assert serving(cluster) == ["db/1 r2", "web/1 r1"]


def test_a_drain_keeps_an_old_task_that_could_not_start_beside_the_new_one() -> None:
    def report(task: Task) -> Report:
        return Report(task=task.id, state=TaskState.RUNNING, ready=task.revision == 1)

    cluster = with_db(db(0.2, nfs("data")))
    cluster.behaviour = report
    cluster.apply_app(db(0.2))
    cluster.run(5)
    drain(cluster)
    cluster.run(30, 1_000)
    assert serving(cluster) == ["db/1 r1"]
    why = (
        "n2 cannot be drained: no other node takes db/1: its new version is not ready, and the old "
        "one cannot start again beside that"
    )
    assert status(a_look(cluster.state), Filter()).problems == (why,)
    cluster.behaviour = lambda task: replace(report(task), ready=True)
    cluster.run(30, 1_000)
    assert cluster.living() == ["db/1@n3 r2 RUNNING"]


def test_a_rollback_stops_a_task_that_has_both_the_data_and_the_room() -> None:
    cluster = with_db(db(0.2, nfs("data")), sized("web", 0.1, FOLDER))
    cluster.apply_app(db(0.2), sized("web", 0.1, nfs("data")))
    while serving(cluster) != ["db/1 r2", "web/1 r2"]:
        cluster.run(0.5)
    cluster.behaviour = lambda t: failed(t) if (t.replica.name, t.revision) == ("db/1", 2) else None
    cluster.run(90, 2_000)
    assert cluster.living() == ["db/1@n2 r3 RUNNING", "web/1@n1 r3 RUNNING"]
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_such_a_rollback_keeps_to_parallelism() -> None:
    def web(mount: Mount) -> ServiceSpec:
        return replace(sized("web", 0.05, mount, on="n1"), replicas=2)

    cluster = with_db(db(0.2, nfs("data")), web(FOLDER))
    cluster.apply_app(db(0.2), web(nfs("data")))
    cluster.run(10)
    cluster.stops_slowly = True
    cluster.behaviour = lambda t: failed(t) if (t.replica.name, t.revision) == ("db/1", 2) else None
    for _ in range(60):
        cluster.run(1, 1_000)
        assert any(one.startswith("web/") for one in serving(cluster))
    assert serving(cluster) == ["db/1 r3", "web/1 r3", "web/2 r3"]
