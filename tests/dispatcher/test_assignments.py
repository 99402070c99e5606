"""What a node must have, and what changes of it."""

from dataclasses import replace
from typing import Any

from controlplane.dispatcher.assignments import (
    Difference,
    assignment,
    difference,
    has_ended_for_good,
    is_news,
    must_register,
    wanted,
)
from controlplane.dispatcher.messages import encoded
from controlplane.state.apply import apply
from controlplane.state.commands import Entry, ReportTasks
from controlplane.state.tables import RULES
from orb.fillers import Filler
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.spec import Mount, MountKind, RestartCondition, RestartPolicy
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import Assignment, BoundPort
from tests.factories import (
    NOW,
    a_node,
    a_replica,
    a_report,
    a_service,
    a_service_key,
    a_state_with,
    a_task,
    a_task_spec,
    some_facts,
)

N1 = NodeName("n1")
RUN, STOP = Desired.RUN, Desired.STOP


def test_a_node_must_have_its_own_tasks_until_they_have_ended() -> None:
    state = a_state_with(
        a_service(),
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/2", node="n1", desired=STOP),
        a_task(3, "web/3", node="n2"),
        a_task(4, "web/4"),
        a_task(5, "web/5", node="n1", state=TaskState.FAILED),
    )
    assert wanted(state, N1, ()) == {1: RUN, 2: STOP}


def test_an_ended_task_that_the_node_still_has_is_kept_for_its_output() -> None:
    state = a_state_with(
        a_service(),
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/2", node="n1", state=TaskState.FAILED, desired=RUN),
        a_task(3, "web/3", node="n1", state=TaskState.STOPPED),
        a_task(4, "web/4", node="n1", state=TaskState.LOST),
        a_task(5, "web/5", node="n2", state=TaskState.STOPPED),
    )
    assert wanted(state, N1, map(TaskId, (1, 2, 3, 4, 5, 6))) == {1: RUN, 2: STOP, 3: STOP}


def test_reaping_is_what_ends_an_ended_task_for_good() -> None:
    state = a_state_with(a_service(), a_task(2, node="n1", state=TaskState.FAILED))
    assert not has_ended_for_good(state, [TaskId(2)])
    assert has_ended_for_good(state, [TaskId(2), TaskId(3)])


def test_the_difference_is_what_is_new_or_wanted_otherwise_and_what_is_gone() -> None:
    told = {TaskId(1): RUN, TaskId(2): RUN, TaskId(3): STOP}
    now = {TaskId(2): STOP, TaskId(3): STOP, TaskId(4): RUN}
    assert difference(told, now) == Difference((TaskId(2), TaskId(4)), (TaskId(1),))
    assert not difference(told, told)


def test_an_assignment_is_the_task_with_the_spec_of_its_own_revision() -> None:
    old, new = a_task_spec(image="app:v1"), a_task_spec(image="app:v2")
    service = a_service(revision=2)
    state = a_state_with(
        service,
        a_task(1, "web/1", node="n1", revision=1),
        specs={(service.key, 1): old, (service.key, 2): new},
    )
    assert assignment(state, TaskId(1), RUN) == Assignment(
        task=TaskId(1),
        replica=ReplicaKey("default", "shop", "web", 1),
        release=1,
        desired=RUN,
        spec=old,
        started=True,
    )


def test_an_assignment_tells_that_its_start_was_not_seen_to_finish() -> None:
    task = a_task(1, "web/1", node="n1", state=TaskState.STARTING)
    made = assignment(a_state_with(a_service(), task), TaskId(1), RUN)
    assert (made.started, made.starting) == (True, True)


def test_only_facts_that_the_state_does_not_know_are_registered() -> None:
    state = a_state_with(a_node("n1", zone="a"))
    assert not must_register(state, some_facts("n1", zone="a"))
    assert must_register(state, some_facts("n1", zone="b"))
    assert must_register(state, some_facts("n2", zone="a"))
    assert must_register(state, some_facts("n1", zone="a"), Millis(1)), "a renewed certificate"


def test_a_report_is_news_only_if_it_would_change_the_state() -> None:
    state = a_state_with(
        a_service(),
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/2", node="n1", state=TaskState.FAILED),
    )
    assert is_news(state, N1, a_report(1))  # it brings the container's id
    assert is_news(state, N1, a_report(1, TaskState.FAILED, exit_code=1))
    assert not is_news(state, N1, a_report(2, TaskState.STOPPED))
    assert not is_news(state, N1, a_report(3))
    assert not is_news(state, NodeName("n2"), a_report(1, TaskState.FAILED))


def test_what_the_state_holds_already_is_no_news() -> None:
    port = BoundPort(container=80, host=30_000, address="10.0.0.1")
    task = a_task(1, "web/1", node="n1")
    known = type(task)(
        **{
            **{name: getattr(task, name) for name in task.__slots__},
            "container_id": "c1",
            "ports": (port,),
        }
    )
    state = a_state_with(a_service(), known)
    report = a_report(1)
    same = type(report)(
        **{**{name: getattr(report, name) for name in report.__slots__}, "ports": (port,)}
    )
    assert not is_news(state, N1, same)
    assert is_news(state, N1, report)  # the port is gone
    assert is_news(state, N1, replace(same, ports_unused=True))


def test_data_without_a_name_is_news_until_the_state_knows_where_it_lies() -> None:
    """An agent that was upgraded finds it beside tasks that have run for long."""
    state = a_state_with(a_service(), a_replica(), a_node("n1"), a_task(1, "web/1", node="n1"))
    known = replace(a_report(1), container_id="")
    found = replace(known, keeps=("/var/lib/db",))
    assert not is_news(state, N1, known)
    assert is_news(state, N1, found)
    apply(state, Entry(command=ReportTasks(node=N1, reports=(found,)), now=NOW), state.index + 1)
    assert state.services[a_service_key()].keeps == ("/var/lib/db",)
    assert not is_news(state, N1, found)


def has_few_attempts(**fields: Any) -> bool:
    """What a task on n1 with a bind and a limited restart policy is told."""
    spec = a_task_spec(mounts=(Mount(kind=MountKind.BIND, source="/mnt/db", target="/db"),))
    policy = RestartPolicy(attempts_max=3)
    service = a_service(spec=replace(a_service().spec, task=spec, restart=policy))
    state = a_state_with(service, replace(a_replica(), **fields), a_task(1, node="n1"))
    state.rules = RULES
    return assignment(state, TaskId(1), RUN).has_few_attempts


def test_a_missing_path_is_no_attempt_away_from_the_node_that_had_it() -> None:
    assert [has_few_attempts(lacks=(N1,), bound=node) for node in (N1, "n2")] == [True, False]


def test_a_missing_device_is_an_attempt_at_the_home_of_a_volume() -> None:
    assert [has_few_attempts(home=node) for node in (N1, None)] == [True, False]


def test_a_task_learns_whether_a_missing_path_would_use_up_a_limited_attempt() -> None:
    """The first look at a node is no attempt."""
    spec = a_task_spec(mounts=(Mount(kind=MountKind.BIND, source="/mnt/site", target="/site"),))

    def is_told(policy: RestartPolicy, *lacks: NodeName) -> bool:
        service = a_service(spec=replace(a_service().spec, task=spec, restart=policy))
        state = a_state_with(service, replace(a_replica(), lacks=lacks), a_task(1, node="n1"))
        state.rules = RULES
        return assignment(state, TaskId(1), RUN).has_few_attempts

    policies = (
        RestartPolicy(),
        RestartPolicy(attempts_max=3),
        RestartPolicy(condition=RestartCondition.NONE),
    )
    assert [(is_told(one), is_told(one, N1)) for one in policies] == [
        (False, False),
        (False, True),
        (False, True),
    ]


def test_a_node_is_told_all_of_an_assignment() -> None:
    spec = a_task_spec()
    record = Assignment(
        task=TaskId(2),
        replica=ReplicaKey("default", "shop", "web", 1),
        release=3,
        desired=STOP,
        spec=spec,
        trace="00-1",
        beside={"db": TaskId(1)},
        make_paths=True,
        paths_to_make=("/srv",),
        allowed=("devices",),
        keep_unhealthy=True,
        reserved=("10.7.1.2",),
        started=True,
        starting=True,
        ingress_port=81,
        ingress_answers=True,
        has_few_attempts=True,
        database_on="n2",
        fillers=(Filler(service="db", image="db:1", folders={"data": "/data"}),),
        fillers_own=True,
    )
    message = encoded(record, to_message(spec, types_pb2.TaskSpec))

    assert message == to_message(record, types_pb2.Assignment)
    said = {field.name for field, _ in message.ListFields()}
    assert said == set(types_pb2.Assignment.DESCRIPTOR.fields_by_name), "a new one is told too"
