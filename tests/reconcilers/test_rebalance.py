"""When a replica that would stand better elsewhere is moved, and that nothing is moved for ever."""

from collections.abc import Mapping
from dataclasses import replace

from controlplane.reconcilers.hopeless_tasks import PLACED_MS
from controlplane.reconcilers.rebalance import SETTLED_MS, UNEASY_MS, rebalance
from controlplane.reconcilers.surplus_tasks import ARRIVE_MS, handover
from controlplane.reconcilers.survey import look
from controlplane.state.commands import CreateTasks, Single, StopTasks
from controlplane.state.records import Cause
from controlplane.state.tables import State
from controlplane.state.view import Gain, View
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus, TaskState
from orb.spec import RestartCondition, RestartPolicy
from tests.factories import (
    NOW,
    Record,
    a_node,
    a_replica,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
)
from tests.reconcilers.seeing import LATER

WHY = "n3 has none of web, n1 has 2"
MADE_FOR = f"rebalance: {WHY}"
SERVICE = a_service()
NODES = tuple(a_node(name) for name in ("n1", "n2", "n3"))
TASKS = tuple(a_task(n, f"web/{n}", node=on) for n, on in enumerate(("n1", "n2", "n1"), 1))
COPY = CreateTasks(
    service=a_service_key(),
    revision=1,
    numbers=(3,),
    cause=Cause.REBALANCE,
    reason=MADE_FOR,
    copies=2,
)


def settled(*records: Record, status: ReleaseStatus = ReleaseStatus.DONE) -> State:
    """A state whose releases are done."""
    state = a_state_with(*records)
    for releases in state.releases.values():
        releases.update({n: replace(each, status=status) for n, each in releases.items()})
    return state


def moved(
    state: State, now: Millis = LATER, gains: Mapping[int, str] | None = None
) -> list[Single]:
    """What is decided if these tasks would stand better on those nodes."""
    named = {3: "n3"} if gains is None else gains
    found = {TaskId(task): Gain(node=NodeName(on), why=WHY) for task, on in named.items()}
    heard = dict.fromkeys(state.nodes, now)
    return list(rebalance(look(View(state=state, heard=heard, gains=found), now)))


def changed(*records: Record) -> State:
    """The usual state with other records in the place of those of the same name."""
    return settled(SERVICE, *NODES, *TASKS, *records)


def test_a_replica_that_would_stand_better_gets_a_second_task() -> None:
    assert moved(changed()) == [COPY]
    assert moved(changed(), gains={}) == []


def test_a_periodic_task_is_never_moved_because_that_would_cut_its_run_short() -> None:
    hourly = a_service_spec(restart=RestartPolicy(delay_ms=Millis(3_600_000)))
    assert moved(changed(a_service(spec=hourly))) == []


def test_a_task_that_runs_once_is_never_moved_because_that_would_repeat_its_work() -> None:
    for condition in (RestartCondition.NONE, RestartCondition.ON_FAILURE):
        once = a_service_spec(restart=RestartPolicy(condition=condition))
        assert moved(changed(a_service(spec=once))) == []


def test_a_task_under_an_agent_of_the_first_release_stays() -> None:
    """It may have anonymous volumes that nobody knows of."""
    source, _, target = (replace(n, facts=replace(n.facts, agent_version="0.1.0")) for n in NODES)
    assert moved(changed(source)) == []
    assert moved(changed(target)) == [COPY]


def test_a_service_moves_only_while_all_of_it_is_at_rest() -> None:
    just_now = Millis(LATER - SETTLED_MS + 1)
    assert moved(changed(a_task(1, "web/1", node="n1", since=just_now))) == []
    assert moved(changed(a_task(1, "web/1", node="n1", ready=False))) == []
    assert moved(changed(a_service(replicas=4))) == []
    assert moved(changed(a_node("n2", availability=Availability.DRAINING))) == []
    assert moved(changed(a_node("n2", status=NodeStatus.SUSPECT))) == []
    for status in (ReleaseStatus.ROLLING, ReleaseStatus.PAUSED, ReleaseStatus.FAILED):
        assert moved(settled(SERVICE, *NODES, *TASKS, status=status)) == []


def test_a_service_that_has_failed_lately_stays_as_it_is() -> None:
    failing = changed(a_replica("web/1", failures=(NOW,), failed_on=("n3",)))
    assert moved(failing) == []
    assert moved(failing, Millis(NOW + UNEASY_MS)) == [COPY]


def test_a_move_in_vain_is_not_tried_again_soon() -> None:
    vain = a_task(9, "web/3", node="n3", state=TaskState.STOPPED, reason=MADE_FOR)
    assert moved(changed(vain)) == []
    assert moved(changed(vain), Millis(NOW + UNEASY_MS)) == [COPY]


def test_a_node_must_have_answered_for_a_while() -> None:
    back = Millis(LATER - SETTLED_MS)
    assert moved(changed(a_node("n3", status_since=Millis(back + 1)))) == []
    assert moved(changed(a_node("n3", status_since=back))) == [COPY]
    assert moved(changed(a_node("n3", availability=Availability.CORDONED))) == []


def test_nothing_moves_to_a_node_whose_disk_is_full() -> None:
    node = a_node("n3")
    assert moved(changed(replace(node, facts=replace(node.facts, disk_full=True)))) == []


def test_a_node_that_is_lost_again_and_again_must_answer_for_longer_each_time() -> None:
    now = Millis(NOW + 20 * 60_000)
    lost = [
        a_task(10 + each, "web/1", node="n3", state=TaskState.LOST, since=Millis(NOW + each))
        for each in range(3)
    ]
    for answered, decided in ((4 * SETTLED_MS - 1, []), (4 * SETTLED_MS, [COPY])):
        node = a_node("n3", status_since=Millis(now - answered))
        assert moved(changed(node, *lost), now) == decided


def test_nothing_moves_while_the_brake_is_on() -> None:
    state = changed()
    state.brake_since = NOW
    assert moved(state) == []


def test_two_replicas_move_at_once_in_a_small_cluster_each_of_another_service() -> None:
    names = ("a", "b", "c")
    services = [a_service(name, replicas=2) for name in names]
    tasks = [
        a_task(2 * place + number, f"{name}/{number}", node="n1")
        for place, name in enumerate(names)
        for number in (1, 2)
    ]
    state = settled(*services, *NODES, *tasks)
    decided = moved(state, gains={2: "n3", 4: "n3", 6: "n3"})
    assert [command.service.service for command in decided] == ["a", "b"]  # type: ignore[union-attr]
    on_its_way = a_task(9, "a/2", node="n3", state=TaskState.STARTING, reason=MADE_FOR)
    state = settled(*services, *NODES, *tasks, on_its_way)
    decided = moved(state, gains={2: "n3", 4: "n3", 6: "n3"})
    assert [command.service.service for command in decided] == ["b"]  # type: ignore[union-attr]


# --- the end of a move --------------------------------------------------------------------------
def ended(*tasks: Record, now: Millis = LATER) -> list[Single]:
    state = settled(SERVICE, *NODES, *TASKS, *tasks)
    heard = dict.fromkeys(state.nodes, now)
    return list(handover(look(View(state=state, heard=heard), now)))


def a_copy(node: str | None = "n3", *, ready: bool = False, since: Millis = LATER) -> Record:
    return a_task(9, "web/3", node=node, ready=ready, since=since, reason=MADE_FOR)


def test_the_old_task_goes_once_the_new_one_serves() -> None:
    assert ended(a_copy()) == []
    assert ended(a_copy(ready=True, since=NOW)) == [
        StopTasks(tasks=(TaskId(3),), reason="moved to n3")
    ]


def test_a_new_task_that_came_elsewhere_or_never_serves_goes_instead() -> None:
    new_goes = [StopTasks(tasks=(TaskId(9),), reason="another copy of the replica serves")]
    assert ended(a_copy("n2")) == new_goes
    assert ended(a_copy(since=Millis(LATER - ARRIVE_MS))) == new_goes
    assert ended(a_copy(None)) == []
    assert ended(a_copy(None, since=Millis(LATER - PLACED_MS))) == new_goes


def test_a_task_that_was_moved_once_is_like_any_other() -> None:
    old = replace(TASKS[2], reason=MADE_FOR)
    stand_in = a_task(9, "web/3", node="n1", since=Millis(NOW + 1), reason="stand-in for n1")
    assert ended(old, stand_in) == [
        StopTasks(tasks=(TaskId(9),), reason="another copy of the replica serves")
    ]
