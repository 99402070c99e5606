"""A replica only moves for its sidecar if another node has room for both as they will start."""

from dataclasses import replace

from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.spec import Condition, Dependency, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, joining, some_resources
from tests.reconcilers.test_taken_room import STEP_MS, STOP_FIRST, running, sized


def app(web_cpus: int, side_cpus: int, db_image: str) -> list[ServiceSpec]:
    side = joining("side", "web", replicas=1, needs=some_resources(cpus=side_cpus))
    return [
        sized("web", web_cpus, update=STOP_FIRST),
        replace(side, depends_on=(Dependency(service="db", condition=Condition.HEALTHY),)),
        a_service_spec("db", replicas=1, image=db_image, needs=some_resources(cpus=1)),
    ]


def test_it_keeps_serving_while_the_smaller_version_of_its_sidecar_waits_for_a_dependency() -> None:
    cluster, is_ready = running(*app(10, 30, "db:1"), nodes=2), False

    def db_starts_slowly(task: Task) -> Report | None:
        if (task.replica.service, task.revision) != ("db", 2):
            return None
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, container_id="c")

    cluster.behaviour = db_starts_slowly
    cluster.apply_app(*app(50, 5, "db:2"))
    cluster.run(30, STEP_MS)
    assert cluster.living()[-2:] == ["side/1@None r1 NEW", "web/1@n2 r2 RUNNING"]

    is_ready = True
    cluster.run(30, STEP_MS)
    assert cluster.living()[-2:] == ["side/1@n2 r2 RUNNING", "web/1@n2 r2 RUNNING"]
