"""Servers that were restored or replaced find the data of anonymous volumes on the nodes."""

import pytest

from orb.lifecycle import NodeStatus, TaskState
from orb.volumes import nameless
from tests.factories import a_node, a_replica_key, a_service, a_service_spec, a_state_with, a_task
from tests.scheduler.test_place import places
from tests.scheduler.test_units import SIDE, WEB, carry_out, services


def volume_of(replica: str, app: str = "shop") -> str:
    return f"default.{app}.{nameless(a_replica_key(replica), '/var/lib/db')}"


@pytest.mark.parametrize(("first", "second"), [("n2", "n3"), ("n3", "n1")])
def test_new_replicas_go_to_the_nodes_with_their_anonymous_volumes(first: str, second: str) -> None:
    volumes = {first: (volume_of("web/1"),), second: (volume_of("web/2"),)}
    state = a_state_with(
        *(a_node(name, volumes=volumes.get(name, ())) for name in ("n1", "n2", "n3")),
        a_service(spec=a_service_spec(replicas=2)),
        a_task(1, "web/1"),
        a_task(2, "web/2"),
    )

    assert places(state) == {1: first, 2: second}


def test_so_do_many() -> None:
    numbers = range(1, 41)
    state = a_state_with(
        *(a_node(f"n{41 - one}", volumes=(volume_of(f"web/{one}"),)) for one in numbers),
        a_service(spec=a_service_spec(replicas=40)),
        *(a_task(one, f"web/{one}") for one in numbers),
    )

    assert places(state) == {one: f"n{41 - one}" for one in numbers}


@pytest.mark.parametrize("volume", [volume_of("web/11"), volume_of("web/1", app="blog")])
def test_those_of_other_replicas_do_not_count(volume: str) -> None:
    nodes = a_node("n1"), a_node("n2", volumes=(volume,))

    assert places(a_state_with(*nodes, a_service(), a_task(1, "web/1"))) == {1: "n1"}


@pytest.mark.parametrize("owner", ["web/1", "side/1"])
def test_services_that_share_a_node_go_there_together(owner: str) -> None:
    nodes = a_node("n1", cpus=4), a_node("n2", cpus=4, volumes=(volume_of(owner),))
    state = a_state_with(*nodes, *services(WEB, SIDE), a_task(1, "web/1"), a_task(2, "side/1"))

    assert [task.node for task in carry_out(state).tasks.values()] == ["n2", "n2"]


@pytest.mark.parametrize(
    ("end", "status", "expected"),
    [
        (TaskState.LOST, NodeStatus.READY, "n2"),
        (TaskState.LOST, NodeStatus.DOWN, "n1"),
        (TaskState.FAILED, NodeStatus.READY, "n1"),
    ],
)
def test_a_replica_whose_task_was_replaced_since_the_copy_returns_to_its_volumes(
    end: TaskState, status: NodeStatus, expected: str
) -> None:
    """A copy from before the upgrade of the agent does not know that the service has data."""
    nodes = a_node("n1"), a_node("n2", status=status, volumes=(volume_of("web/1"),))
    tasks = a_task(1, "web/1", node="n2", state=end), a_task(2, "web/1")

    assert places(a_state_with(*nodes, a_service(), *tasks)) == {2: expected}
