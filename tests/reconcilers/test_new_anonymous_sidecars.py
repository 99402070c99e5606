"""A sidecar whose anonymous volume is only known once it runs does not hold up an update."""

from dataclasses import replace

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.commands import RegisterNode
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Dependency
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, joining, some_facts
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

OLD, NEW = (a_service_spec("web", replicas=1, image=f"app:v{number}") for number in (1, 2))
SIDE = replace(joining("side", "web", replicas=1), depends_on=(Dependency(service="web"),))


def well(task: Task) -> Report:
    keeps = ("/data",) if task.replica.service == "side" else ()
    return Report(task=task.id, state=TaskState.RUNNING, ready=True, container_id="c", keeps=keeps)


def with_web() -> Real:
    cluster = Real(nodes=2, behaviour=well)
    cluster.apply_app(OLD)
    cluster.run(40)
    return cluster


def resize_first_node(cluster: Real, cpus: float) -> None:
    cluster.do(RegisterNode(facts=some_facts("n1", cpus=cpus, memory_gib=64)))


def test_an_update_ends_if_the_sidecar_has_joined_the_old_task_meanwhile() -> None:
    cluster = with_web()
    cluster.behaviour = lambda task: replace(well(task), ready=task.revision == 1)
    resize_first_node(cluster, 0.1)
    cluster.apply_app(NEW)
    cluster.run(1)
    resize_first_node(cluster, 1)
    cluster.apply_app(NEW, SIDE)
    cluster.run(1)
    cluster.behaviour = well
    cluster.run(60)
    assert cluster.living() == ["side/1@n1 r3 RUNNING", "web/1@n1 r2 RUNNING"]
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def apart() -> Real:
    """The new `web` has got n2 while the sidecar was getting its image beside the old one."""
    cluster = with_web()
    cluster.deaf.append("n1")
    cluster.apply_app(OLD, SIDE)
    cluster.run(1)
    cluster.deaf.append("n2")
    resize_first_node(cluster, 0.2)
    cluster.apply_app(NEW, SIDE)
    cluster.run(1)
    cluster.deaf.remove("n1")
    cluster.run(1)
    cluster.deaf.clear()
    cluster.run(10)
    assert (cluster.where("web/1"), cluster.where("side/1")) == (["n1", "n2"], ["n1"])
    return cluster


def test_status_names_the_sidecar_while_its_node_has_no_room_for_the_successor() -> None:
    why = "side/1 has its data on n1, so it cannot follow the new web/1 to n2"
    cluster = apart()
    cluster.run(60)
    look = replace(a_look(cluster.state), now=cluster.now)
    line = f"shop: release 3 is rolling: web all updated ({why}); side all updated"
    assert status(look, Filter()).rollouts == (line,)


def test_the_successor_starts_again_at_its_data_once_there_is_room() -> None:
    cluster = apart()
    resize_first_node(cluster, 1)
    cluster.run(60)
    assert cluster.living() == ["side/1@n1 r2 RUNNING", "web/1@n1 r3 RUNNING"]
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_a_successor_that_fails_there_is_rolled_back_at_the_deadline() -> None:
    cluster = apart()
    resize_first_node(cluster, 1)
    cluster.behaviour = lambda t: failed(t) if (t.revision, t.node) == (3, "n1") else well(t)
    cluster.run(700, 5_000)
    assert cluster.living() == ["web/1@n1 r1 RUNNING"]
