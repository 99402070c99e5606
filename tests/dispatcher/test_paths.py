"""Whether a node may make the paths that a task binds."""

from cProfile import Profile
from dataclasses import replace

import pytest

from controlplane.dispatcher.assignments import assignment
from controlplane.state.tables import Node, Replica
from orb.ids import NodeName, TaskId
from orb.lifecycle import Desired, NodeStatus
from orb.spec import Mount, MountKind, Placement
from tests.factories import a_node, a_replica, a_service, a_service_spec, a_state_with, a_task

BIND = Mount(kind=MountKind.BIND, source="/srv", target="/data", create_host_path=True)


def may_make(
    *nodes: Node,
    lacks: tuple[str, ...] = (),
    bound: str = "",
    mount: Mount = BIND,
    placement: Placement | None = None,
) -> bool:
    spec = a_service_spec("web", replicas=1, mounts=(mount,), placement=placement)
    replica: Replica = replace(
        a_replica("web/1"),
        lacks=tuple(NodeName(name) for name in lacks),
        bound=NodeName(bound) if bound else None,
    )
    task = a_task(1, "web/1", node="n1")
    state = a_state_with(*nodes, a_service("web", spec=spec), replica, task)
    return assignment(state, TaskId(1), Desired.RUN).make_paths


N1, N2, N3 = a_node("n1"), a_node("n2"), a_node("n3")


def test_the_only_node_makes_it() -> None:
    assert may_make(N1) is True


def test_a_path_that_must_be_there_is_made_nowhere() -> None:
    assert may_make(N1, mount=replace(BIND, create_host_path=False)) is False


def test_another_node_that_suits_may_have_it() -> None:
    assert may_make(N1, N2) is False
    assert may_make(N1, N2, placement=Placement(constraints=("node.hostname == n1",))) is True


def test_a_node_that_is_down_may_have_it() -> None:
    assert may_make(N1, a_node("n2", status=NodeStatus.DOWN)) is False


def test_when_all_others_lack_it_it_is_made() -> None:
    assert may_make(N1, N2, N3, lacks=("n2",)) is False
    assert may_make(N1, N2, N3, lacks=("n2", "n3")) is True


def test_after_five_nodes_no_more_are_asked() -> None:
    many = [a_node(f"n{number}") for number in range(1, 50)]
    assert may_make(*many, lacks=("n2", "n3", "n4", "n5", "n6")) is True


def test_it_is_made_nowhere_else_once_it_was_used() -> None:
    assert may_make(N1, N2, lacks=("n1",), bound="n2") is False
    assert may_make(N1, N2, lacks=("n2",), bound="n1") is True
    assert may_make(N1, lacks=("n2",), bound="n2") is True  # n2 is gone for good


def calls_for(replicas: int, paths: int, asked: int, most: int = 0) -> int:
    """The calls that the assignments need when each replica has had its folders created."""
    mounts = tuple(replace(BIND, source=f"/{n}", target=f"/{n}") for n in range(paths))
    placement = Placement(max_replicas_per_node=most)
    spec = a_service_spec("web", replicas=replicas, mounts=mounts, placement=placement)
    names = [NodeName(f"n{number}") for number in range(30)]
    state = a_state_with(
        *map(a_node, names),
        a_service("web", spec=spec),
        *(
            replace(
                a_replica(f"web/{number}"),
                lacks=tuple(names[:asked]),
                made_paths=tuple((names[number % 30], one.source) for one in mounts),
            )
            for number in range(1, replicas + 1)
        ),
        *(a_task(n, f"web/{n}", node=names[n % 30]) for n in range(1, replicas + 1)),
    )
    with Profile() as profile:
        for task in state.tasks:
            assignment(state, task, Desired.RUN)
    return sum(one.callcount for one in profile.getstats())


@pytest.mark.parametrize("asked", [0, 5])
def test_the_work_for_assignments_grows_about_like_the_replicas(asked: int) -> None:
    """Four times as many; each also looks at the other tasks of one node."""
    assert calls_for(120, 5, asked) < 7 * calls_for(30, 5, asked)


def test_full_nodes_are_not_looked_at_again_for_each_path() -> None:
    assert calls_for(30, 10, 2, most=1) < 6 * calls_for(30, 1, 2, most=1)
