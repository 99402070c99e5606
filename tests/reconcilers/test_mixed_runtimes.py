"""In a cluster with engines, a service that needs its image stays away from nodes without one."""

from dataclasses import replace

from orb.lifecycle import Availability
from orb.spec import ServiceSpec, UpdateOrder
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_process_volumes import runs_processes
from tests.scheduler.test_explain import why_pending
from tests.scheduler.test_process_volumes import running, with_command


def mixed(spec: ServiceSpec) -> Real:
    cluster = Real(nodes=2)
    runs_processes(cluster, "n2")
    cluster.apply_app(spec)
    cluster.run(10)
    return cluster


def test_replicas_without_a_command_only_run_on_engines_and_stay_there() -> None:
    cluster = mixed(a_service_spec("web", replicas=2))
    cluster.run(600)
    assert cluster.living() == ["web/1@n1 r1 RUNNING", "web/2@n1 r1 RUNNING"]
    assert len(cluster.state.tasks) == 2


def test_replicas_with_a_command_run_on_both_kinds() -> None:
    cluster = mixed(with_command(a_service_spec("web", replicas=2)))
    assert {task.node for task in cluster.state.tasks.values()} == {"n1", "n2"}


def test_a_drain_keeps_a_replica_that_stops_first_on_the_last_engine() -> None:
    spec = a_service_spec("web", replicas=1)
    cluster = mixed(replace(spec, update=replace(spec.update, order=UpdateOrder.STOP_FIRST)))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(60)
    assert cluster.living() == ["web/1@n1 r1 RUNNING"]


def test_a_waiting_task_says_why_the_other_node_does_not_take_it() -> None:
    closed = replace(running("docker", "n1"), availability=Availability.DRAINING)
    assert why_pending(a_service_spec(), closed, running("process", "n2")) == (
        "1 of 2 nodes: draining; 1: runs processes, and the service has no command. "
        "To place it: uncordon n1."
    )
