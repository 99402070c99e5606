"""The servers learn of the volume of an image when the first task runs with it."""

from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, joining
from tests.reconcilers.test_joiners import a_cluster


def test_old_tasks_without_that_volume_do_not_hold_their_replicas_on_their_nodes():
    web, update = a_service_spec("web", replicas=1), UpdateConfig(order=UpdateOrder.STOP_FIRST)
    side = joining("side", "web", replicas=3, update=update)
    cluster = a_cluster(web, a_service_spec("side", replicas=3, image="side:old", update=update))

    def behaviour(task):
        keeps = ("/data",) if task.replica.service == "side" and task.revision == 2 else ()
        return Report(task=task.id, state=TaskState.RUNNING, ready=True, keeps=keeps)

    cluster.behaviour = behaviour
    cluster.apply_app(web, side)
    cluster.run(120)
    nodes = {one.partition(" ")[0].partition("@")[2] for one in cluster.living()}
    assert (len(nodes), cluster.release()[1]) == (1, ReleaseStatus.DONE)
