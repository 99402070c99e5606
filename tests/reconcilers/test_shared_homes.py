"""Services that share a volume start on the node that has it."""

from dataclasses import replace

from orb.lifecycle import Availability, TaskState
from orb.spec import Dependency, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.test_joiners import Real


def test_a_service_that_returns_to_a_shared_volume_starts_where_that_is() -> None:
    def web(volume: str) -> ServiceSpec:
        return a_service_spec("app", replicas=3, mounts=(a_volume(volume),))

    db = a_service_spec("db", replicas=1, mounts=(a_volume("shared"),))
    cluster = Real(nodes=3)
    cluster.apply_app(db, web("shared"))
    cluster.run(40)
    home = cluster.where("db/1")
    cluster.apply_app(db, web("own"))
    cluster.run(60)
    assert len({*cluster.where("app/1"), *cluster.where("app/2"), *cluster.where("app/3")}) > 1
    cluster.apply_app(db, web("shared"))
    cluster.run(60)
    assert [cluster.where(f"app/{number}") for number in (1, 2, 3)] == [home] * 3


def test_a_shared_volume_is_not_looked_for_beside_an_old_task_without_it() -> None:
    """The first user of the volume still pulls its image, so the volume has no home yet."""
    cluster = Real()
    plain = a_service_spec("b", replicas=1)
    cluster.apply_app(plain)
    cluster.run(10)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.PREPARING) if task.replica.service == "c" else None
    )
    task = replace(plain.task, container=replace(plain.task.container, mounts=(a_volume(),)))
    first = replace(plain, name="c", task=task)
    cluster.apply_app(plain, first)
    cluster.run(2)
    cluster.set_availability("n1", Availability.ACTIVE)
    later = replace(plain, task=task, depends_on=(Dependency(service="c"),))
    cluster.apply_app(replace(first, name="a"), later, first)
    cluster.run(2)
    assert cluster.living() == ["a/1@n2 r3 RUNNING", "b/1@n1 r1 RUNNING", "c/1@n2 r2 PREPARING"]
