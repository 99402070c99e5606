"""A release names only the dependencies for which a service still waits."""

from dataclasses import replace

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.api.services import services
from controlplane.api.status import status
from orb.spec import Dependency, Port, PublishMode
from tests.api.looks import a_look
from tests.factories import (
    a_node,
    a_replica,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
    some_resources,
)
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_cost_of_renames import calls


def test_a_dependency_that_is_met_is_not_named() -> None:
    needs = (Dependency(service="cache"), Dependency(service="db"))
    state = a_state_with(
        a_node("n1"),
        a_service(spec=a_service_spec(replicas=1, depends_on=needs), opened=0),
        a_service("cache", replicas=1),
        a_service("db", replicas=1),
        a_replica("web/1"),
        a_task(1, "cache/1", node="n1"),
        a_task(2, "db/1"),
    )
    assert [one.phase for one in rollouts(a_look(state), Filter(name="web"))] == ["waits for db"]


def test_a_service_that_only_takes_over_a_port_does_not_wait_for_data() -> None:
    task = a_task_spec(ports=(Port(target=80, published=80, mode=PublishMode.HOST),))
    toy, db = Toy(nodes=1), a_service_spec("db", replicas=1)
    toy.apply_app(db, a_service_spec("web", replicas=1, task=task))
    toy.run(60)
    site = a_service_spec("site", replicas=1, task=task, depends_on=(Dependency(service="db"),))
    toy.apply_app(db, site)
    (view,) = services(a_look(toy.state), Filter(name="site"))
    assert view.message == "it waits for web to stop"


def test_the_work_for_a_status_does_not_grow_with_waiting_services_times_tasks() -> None:
    def cost(waiting: int) -> int:
        toy, needs = Toy(nodes=1), some_resources(cpus=0.001, memory_mib=1)
        web = a_service_spec(replicas=200, needs=needs)
        toy.apply_app(web)
        toy.run(1, step_ms=1_000)
        new = (a_service_spec(f"s{n}", mounts=(a_volume(f"v{n}"),)) for n in range(waiting))
        toy.apply_app(web, *(replace(one, replicas=1) for one in new))
        return calls(lambda: status(a_look(toy.state), Filter()))

    assert cost(10) < 2 * cost(1)
