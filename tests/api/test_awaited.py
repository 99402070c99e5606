"""A release names only the dependencies for which a service still waits."""

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from orb.spec import Dependency
from tests.api.looks import a_look
from tests.factories import a_node, a_replica, a_service, a_service_spec, a_state_with, a_task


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
