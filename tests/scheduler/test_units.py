"""Services that must be on one node: placed as one, held room for as one, explained as one."""

import random
from dataclasses import replace

from hypothesis import example, given, settings
from hypothesis import strategies as st

from controlplane.scheduler import explain_task, schedule
from controlplane.state import colocation, indexes, invariants
from controlplane.state.apply import apply
from controlplane.state.commands import AssignTasks, Batch, Entry
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import Availability, Desired, TaskState
from orb.resources import Resources
from orb.spec import (
    Placement,
    Port,
    PublishMode,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
)
from tests.factories import (
    MIB,
    NOW,
    Record,
    a_node,
    a_replica,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    joining,
    some_resources,
)
from tests.soak import examples

WEB = a_service_spec("web", replicas=1, needs=some_resources(cpus=1))
SIDE = joining(replicas=1, needs=some_resources(cpus=2))


def services(*specs: ServiceSpec) -> list[Record]:
    return [a_service(spec.name, spec=spec) for spec in specs]


def do(state: State, *commands: object) -> None:
    apply(state, Entry(command=Batch(commands=commands), now=NOW), state.index + 1)  # type: ignore[arg-type]


def carry_out(state: State) -> State:
    do(state, *schedule(state, NOW).commands)
    assert invariants.check(state) == []
    return state


def places(state: State) -> dict[str, str | None]:
    return {task.replica.name: task.node for task in state.tasks.values() if task.wanted}


def test_those_that_belong_together_go_where_all_of_them_have_room() -> None:
    nodes = (a_node("n1", cpus=2), a_node("n2", cpus=3))
    state = a_state_with(*nodes, *services(WEB, SIDE), a_task(1, "web/1"), a_task(2, "side/1"))
    assert places(carry_out(state)) == {"web/1": "n2", "side/1": "n2"}
    assert state.tasks[TaskId(2)].beside == (1,)
    assert state.tasks[TaskId(2)].placed == "goes where shop.web/1 goes"


def test_nobody_waits_for_data_without_a_name_whose_node_was_removed() -> None:
    side = replace(a_service("side", spec=SIDE), keeps=("/config",))
    home, tasks = a_replica("side/1", home="n1"), (a_task(1, "web/1"), a_task(2, "side/1"))
    state = a_state_with(a_node("n2", cpus=4), a_service("web", spec=WEB), side, home, *tasks)
    assert places(carry_out(state)) == {"web/1": "n2", "side/1": "n2"}


def test_room_is_kept_for_those_that_are_still_to_come() -> None:
    nodes = (a_node("n1", cpus=2), a_node("n2", cpus=3))
    other = a_service_spec("other", replicas=1, needs=some_resources(cpus=1.5))
    state = a_state_with(
        *nodes, *services(WEB, SIDE, other), a_task(1, "web/1"), a_task(3, "other/1")
    )
    assert places(carry_out(state)) == {"web/1": "n2", "other/1": "n1"}
    late = a_task(4, "other/2")
    state = a_state_with(
        *state.nodes.values(),
        *services(WEB, SIDE, replace(other, replicas=2)),
        *state.tasks.values(),
        late,
    )
    assert schedule(state, NOW).commands == ()


def test_who_replaces_an_older_one_may_have_the_room_that_is_kept_beside_that() -> None:
    web = a_service("web", spec=WEB, release=2, revision=2)
    tasks = (a_task(1, "web/1", node="n1"), a_task(2, "web/1", revision=2))
    state = a_state_with(a_node("n1", cpus=4), web, *services(SIDE), *tasks)
    assert places(carry_out(state)) == {"web/1": "n1"}
    assert state.tasks[TaskId(2)].node == "n1"


def test_a_task_goes_where_the_one_runs_that_it_follows() -> None:
    nodes = (a_node("n1"), a_node("n2"))
    state = a_state_with(
        *nodes, *services(WEB, SIDE), a_task(1, "web/1", node="n2"), a_task(2, "side/1")
    )
    assert schedule(state, NOW).commands == (
        AssignTasks(tasks=(TaskId(2),), nodes=(NodeName("n2"),), why="goes where shop.web/1 runs"),
    )
    assert str(explain_task(state, TaskId(2))) == "about to go to n2: goes where shop.web/1 runs"


def test_of_two_copies_a_task_follows_the_one_that_will_stay() -> None:
    nodes = (a_node("n1"), a_node("n2"))
    copies = (
        a_task(1, "web/1", node="n1"),
        a_task(2, "web/1", node="n2", since=Millis(NOW + 1), reason="stand-in for n1"),
    )
    state = a_state_with(*nodes, *services(WEB, SIDE), *copies, a_task(3, "side/1"))
    assert carry_out(state).tasks[TaskId(3)].beside == (1,)


def test_a_task_for_one_copy_waits_while_the_node_of_that_copy_is_cordoned() -> None:
    nodes = (a_node("n1", availability=Availability.CORDONED), a_node("n2"))
    copies = (a_task(1, "web/1", node="n2"), a_task(2, "web/1", node="n1", revision=2))
    follower = replace(a_task(3, "side/1"), beside=(TaskId(2),))
    decision = schedule(a_state_with(*nodes, *services(WEB, SIDE), *copies, follower), NOW)
    assert decision.commands == ()
    assert decision.pending == {
        3: "shop.web/1, with which it must be, is on n1, which takes no new tasks"
    }


def test_a_task_waits_for_the_one_that_it_follows() -> None:
    state = a_state_with(a_node("n1"), *services(WEB, SIDE), a_task(2, "side/1"))
    decision = schedule(state, NOW)
    assert decision.commands == ()
    assert decision.pending == {2: "goes where shop.web/1 runs, which has no node yet"}


def test_a_task_waits_while_the_container_has_ended_whose_network_it_joins() -> None:
    once = replace(WEB, restart=RestartPolicy(condition=RestartCondition.ON_FAILURE))
    done = a_task(1, "web/1", node="n1", state=TaskState.STOPPED, desired=Desired.RUN)
    done = replace(done, container_id="c1")
    state = a_state_with(a_node("n1"), *services(once, SIDE), done, a_task(2, "side/1"))
    decision = schedule(state, NOW)
    assert decision.commands == ()
    why = "waits until shop.web/1 runs, whose container it joins: that has ended"
    assert decision.pending == {2: why}


def test_of_two_copies_that_wait_none_goes_where_the_one_is_not_that_they_follow() -> None:
    copies = (a_task(1, "web/1"), a_task(2, "side/1"), a_task(3, "side/1"))
    state = a_state_with(a_node("n1"), *services(WEB, SIDE), *copies)
    decision = schedule(state, NOW)
    assert [each.tasks for each in decision.commands] == [(1,), (2,)]
    assert decision.pending == {3: "goes where shop.web/1 runs, which has no node yet"}
    assert carry_out(state).tasks[TaskId(2)].beside == (1,)


def test_no_part_of_a_group_is_placed_where_the_whole_has_no_room() -> None:
    state = a_state_with(
        a_node("n1", cpus=2), *services(WEB, SIDE), a_task(1, "web/1"), a_task(2, "side/1")
    )
    decision = schedule(state, NOW)
    assert decision.commands == ()
    why = (
        "needs room for 2 tasks on one node: 1 of 1 node: 1 CPU short. To place it: add 1 CPU to "
        "n1, or reserve 1 CPU less."
    )
    assert decision.pending == {1: why, 2: why}


def test_the_rules_of_all_of_them_count() -> None:
    picky = joining(replicas=1, placement=Placement(constraints=("node.labels.disk == ssd",)))
    nodes = (a_node("n1"), a_node("n2", labels={"disk": "ssd"}))
    state = a_state_with(*nodes, *services(WEB, picky), a_task(1, "web/1"), a_task(2, "side/1"))
    assert places(carry_out(state)) == {"web/1": "n2", "side/1": "n2"}
    alone = a_state_with(a_node("n1"), *services(WEB, picky), a_task(1, "web/1"))
    assert schedule(alone, NOW).pending == {
        1: "needs room for 2 tasks on one node: 1 of 1 node: constraint 'node.labels.disk == ssd' "
        "not met, for side. To place it: give n1 the label disk=ssd."
    }


def test_what_helps_all_of_them_is_said_once() -> None:
    node = replace(a_node("n1"), availability=Availability.CORDONED)
    state = a_state_with(node, *services(WEB, SIDE), a_task(1, "web/1"), a_task(2, "side/1"))
    assert schedule(state, NOW).pending[TaskId(1)].endswith("To place it: uncordon n1.")


def test_a_port_that_one_of_them_takes_keeps_all_of_them_away() -> None:
    port = Port(target=80, published=80, mode=PublishMode.HOST)
    taken = a_service_spec("taken", replicas=1)
    taken = replace(taken, task=replace(taken.task, ports=(port,)))
    web = replace(WEB, task=replace(WEB.task, ports=(port,)))
    nodes = (a_node("n1"), a_node("n2"))
    tasks = (a_task(1, "taken/1", node="n1"), a_task(2, "web/1"), a_task(3, "side/1"))
    state = a_state_with(*nodes, *services(web, SIDE, taken), *tasks)
    assert places(carry_out(state)) == {"taken/1": "n1", "web/1": "n2", "side/1": "n2"}


DB = a_service_spec("db", replicas=1, mounts=(a_volume(),))
BACKUP = replace(DB, name="backup", replicas=2)


def test_a_limit_for_each_node_holds_also_for_those_that_must_be_together() -> None:
    limited = joining(replicas=3, placement=Placement(max_replicas_per_node=2))
    waiting = (a_task(number + 1, f"side/{number}") for number in (1, 2, 3))
    state = a_state_with(a_node("n1"), *services(WEB, limited), a_task(1, "web/1"), *waiting)
    assert places(carry_out(state)) == {
        "web/1": "n1",
        "side/1": "n1",
        "side/2": "n1",
        "side/3": None,
    }


def test_a_replica_does_not_count_against_its_own_successor_in_a_group() -> None:
    limited = joining(replicas=1, placement=Placement(max_replicas_per_node=1))
    tasks = (a_task(1, "web/1", node="n1"), a_task(3, "side/1", node="n1"))
    side = replace(tasks[1], beside=(TaskId(1),))
    web = a_service("web", spec=WEB, release=2, revision=2)
    new = a_task(2, "web/1", revision=2)
    state = a_state_with(a_node("n1"), web, a_service("side", spec=limited), tasks[0], side, new)
    assert carry_out(state).tasks[TaskId(2)].node == "n1"


def test_nobody_waits_for_a_task_that_the_release_removes() -> None:
    picky = Placement(constraints=("node.hostname != n1",))
    removed = a_service_spec("backup", replicas=1, mounts=(a_volume(),), placement=picky)
    homes = (a_replica("db/1", home="n1"), a_replica("backup/1", home="n1"))
    tasks = (a_task(1, "backup/1"), a_task(2, "db/1"))
    state = a_state_with(a_node("n1"), a_node("n2"), *services(DB, removed), *homes, *tasks)
    (app,) = state.apps.values()
    state.apps[app.key] = replace(app, outgoing=("backup",))
    indexes.tie(state, app.key)
    assert places(carry_out(state)) == {"db/1": "n1", "backup/1": None}


def test_those_who_share_a_volume_go_to_one_node() -> None:
    nodes = (a_node("n1", zone="a"), a_node("n2", zone="b"))
    tasks = (a_task(1, "backup/1"), a_task(2, "backup/2"), a_task(3, "db/1"))
    state = carry_out(a_state_with(*nodes, *services(DB, BACKUP), *tasks))
    assert len(set(places(state).values())) == 1


def test_who_comes_later_goes_to_the_volume() -> None:
    nodes = (a_node("n1"), a_node("n2"))
    home = a_replica("db/1", home="n2")
    tasks = (a_task(1, "db/1", node="n2"), a_task(2, "backup/1"))
    state = a_state_with(*nodes, *services(DB, BACKUP), home, *tasks)
    assert places(carry_out(state)) == {"db/1": "n2", "backup/1": "n2"}
    assert state.tasks[TaskId(2)].placed == "its data is with shop.db/1"


def test_a_leader_goes_where_the_data_of_those_lies_that_follow_it() -> None:
    stateful = joining(replicas=1)
    container = replace(stateful.task.container, mounts=(a_volume(),))
    stateful = replace(stateful, task=replace(stateful.task, container=container))
    nodes = (a_node("n1"), a_node("n2"))
    state = a_state_with(
        *nodes, *services(WEB, stateful), a_replica("side/1", home="n2"), a_task(1, "web/1")
    )
    assert places(carry_out(state)) == {"web/1": "n2"}
    assert state.tasks[TaskId(1)].placed == "goes where the data of shop.side/1 lies"


def test_along_a_chain_a_task_joins_the_container_whose_own_leader_stays() -> None:
    state = a_state_with(
        a_node("n1", cpus=64),
        a_service("web", revision=2, release=2, spec=WEB),
        *services(SIDE, joining("last", "side", replicas=1)),
        *(a_task(number, "web/1", node="n1", revision=number) for number in (1, 2)),
        replace(a_task(3, "side/1", node="n1"), beside=(TaskId(1),)),
        replace(a_task(4, "side/1", node="n1"), beside=(TaskId(2),)),
        a_task(5, "last/1"),
    )
    assert carry_out(state).tasks[TaskId(5)].beside == (4,)


# --- in every cluster -------------------------------------------------------------------------
def a_random_cluster(seed: int) -> State:
    """Groups of two to four that wait, on empty nodes of different sizes."""
    chance = random.Random(seed)
    records: list[Record] = [
        a_node(
            f"n{each}",
            cpus=chance.choice([1, 2, 4]),
            memory_gib=chance.choice([1, 2]),
            labels={"disk": chance.choice(["ssd", "hdd"])},
        )
        for each in range(1, chance.randint(2, 7))
    ]
    number = 0
    for app in ("a", "b", "c"):
        for spec in some_tied_services(chance):
            records.append(a_service(spec.name, app=app, spec=spec))
            for each in range(1, spec.replicas + 1):
                number += 1
                if chance.random() < 0.9:
                    records.append(a_task(number, f"{spec.name}/{each}", app=app))
    return a_state_with(*records)


def some_tied_services(chance: random.Random) -> list[ServiceSpec]:
    def needs() -> Resources:
        return Resources(chance.choice([100, 500, 1000]), chance.choice([64, 256]) * MIB)

    def rule() -> Placement:
        wanted = ("node.labels.disk == ssd",) if chance.random() < 0.2 else ()
        return Placement(constraints=wanted)

    count = chance.randint(1, 3)
    followers = chance.choice([count, 1, chance.randint(1, 4)])
    specs = [
        a_service_spec("web", replicas=count, needs=needs(), placement=rule()),
        joining("side", replicas=followers, needs=needs(), placement=rule()),
    ]
    if chance.random() < 0.4:
        specs.append(joining("shell", "side", replicas=followers, needs=needs()))
    if chance.random() < 0.5:
        db = a_service_spec("db", replicas=1, needs=needs(), mounts=(a_volume(),))
        specs += [db, replace(db, name="backup", replicas=chance.randint(1, 2))]
    return specs


def takes_the_whole(state: State, members: tuple[ReplicaKey, ...], name: NodeName) -> bool:
    """Whether a node has room for all of them, by the plainest reckoning."""
    suits, needed = Suitability(state.nodes), Resources()
    for key in members:
        task = state.services[key.owner].spec.task
        if not suits.suits(task.placement, name):
            return False
        needed += task.reservations
    return needed.fits(state.nodes[name].facts.capacity - state.reserved[name])


@settings(max_examples=examples(75), deadline=None)
@given(st.integers(0, 2**32))
def test_a_group_is_placed_whole_on_one_node_or_not_at_all(seed: int) -> None:
    state = a_random_cluster(seed)
    decision = schedule(state, NOW)
    do(state, *decision.commands)
    assert invariants.check(state) == []
    assert sorted(decision.pending) == sorted(state.unplaced)
    held: dict[str, Resources] = {}
    for key in state.replicas:
        members = (key, *colocation.group(state, key))
        tasks = [task for each in members for task in state.tasks_in(each)]
        nodes = {task.node for task in tasks if task.node is not None}
        assert len(nodes) <= 1
        leaders = [task for task in tasks if not colocation.leaders(state, task.replica)]
        if nodes:
            assert all(task.node is not None or _waits(state, task.replica) for task in tasks)
            for each in members:
                if not state.tasks_in(each):
                    (node,) = nodes
                    needs = state.services[each.owner].spec.task.reservations
                    held[node] = held.get(node, Resources()) + needs
        elif leaders and all(state.tasks_in(each) for each in members):
            whole = [name for name in state.nodes if takes_the_whole(state, members, name)]
            assert all(name in held or _is_held(state, name) for name in whole)


def _waits(state: State, key: ReplicaKey) -> bool:
    """What it follows, or what that follows, has not been made yet."""
    leaders = colocation.leaders(state, key)
    return any(not state.tasks_in(each) or _waits(state, each) for each in leaders)


def _is_held(state: State, name: NodeName) -> bool:
    """Somebody who is on the node has companions that are still to come."""
    return any(
        not state.tasks_in(other)
        for task in state.tasks_at(name)
        for other in colocation.group(state, task.replica)
    )


@settings(max_examples=examples(30), deadline=None)
@given(st.integers(0, 2**32))
@example(2247784)  # until its container was made, nobody knew where the data of a group would be
def test_nothing_is_decided_twice_and_all_is_applied(seed: int) -> None:
    state = a_random_cluster(seed)
    first = schedule(state, NOW)
    do(state, *first.commands)
    assigned = [t for c in first.commands if isinstance(c, AssignTasks) for t in c.tasks]
    assert all(state.tasks[task].node is not None for task in assigned)
    again = schedule(state, NOW)
    assert [one for one in again.commands if isinstance(one, AssignTasks)] == []
