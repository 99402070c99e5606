"""Who would stand clearly better elsewhere, and that moving them comes to an end."""

import random
from dataclasses import replace

from hypothesis import given, settings
from hypothesis import strategies as st

from controlplane.scheduler import schedule
from controlplane.scheduler.gains import TASKS_PER_PASS, TURN_MS
from controlplane.state import indexes
from controlplane.state.tables import State
from controlplane.state.view import Gain
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Availability, NodeStatus
from orb.spec import (
    Mode,
    Mount,
    MountKind,
    Placement,
    Priority,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.factories import (
    NOW,
    Record,
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    joining,
    some_resources,
)
from tests.scheduler.test_properties import a_random_state
from tests.soak import examples

MOVES_MAX = 200


def web_on(*nodes: str) -> list[Record]:
    """A replica of web on each of these nodes."""
    return [a_task(number, f"web/{number}", node=node) for number, node in enumerate(nodes, 1)]


def gains(*records: Record, now: Millis = NOW) -> dict[int, tuple[str, str]]:
    """By task: where it would stand better, and why."""
    found = schedule(a_state_with(*records), now).gains
    return {task: (gain.node, gain.why) for task, gain in found.items()}


def three_nodes(*, zones: str = "   ", cpus: float = 4) -> list[Record]:
    names = ("n1", "n2", "n3")
    return [
        a_node(name, zone=zone.strip(), cpus=cpus) for name, zone in zip(names, zones, strict=True)
    ]


def test_of_two_replicas_on_one_node_the_newer_would_stand_better_on_an_empty_one() -> None:
    found = gains(*three_nodes(), a_service(), *web_on("n1", "n2", "n1"))
    assert found == {3: ("n3", "n3 has none of web, n1 has 2")}


def test_nobody_gains_where_nodes_differ_by_one() -> None:
    assert gains(*three_nodes(), a_service(replicas=4), *web_on("n1", "n2", "n3", "n1")) == {}
    assert gains(*three_nodes(), a_service(replicas=2), *web_on("n1", "n2")) == {}


def test_zones_come_before_nodes() -> None:
    found = gains(*three_nodes(zones="aab"), a_service(replicas=2), *web_on("n1", "n2"))
    assert found == {2: ("n3", "zone b has none of web, zone a has 2")}


def test_what_a_service_is_spread_over_by_its_own_wish_counts() -> None:
    spec = a_service_spec(replicas=2, placement=Placement(spread=("node.labels.rack",)))
    nodes = [a_node(f"n{each}", labels={"rack": f"r{each // 3}"}) for each in (1, 2, 3)]
    found = gains(*nodes, a_service(spec=spec), *web_on("n1", "n2"))
    assert found == {2: ("n3", "rack r1 has none of web, rack r0 has 2")}


def test_a_fuller_or_emptier_node_is_no_reason_to_move() -> None:
    other = a_task(10, "db/1", node="n1")
    assert gains(*three_nodes(), a_service(replicas=1), a_service("db"), *web_on("n1"), other) == {}


def test_a_better_place_must_have_room_and_suit() -> None:
    big = a_service(spec=a_service_spec(needs=some_resources(cpus=1.5)))
    full = a_task(9, "db/1", node="n3")
    db = a_service("db", spec=a_service_spec("db", replicas=1, needs=some_resources(cpus=3)))
    assert gains(*three_nodes(), big, db, full, *web_on("n1", "n2", "n1")) == {}
    picky = a_service(spec=a_service_spec(placement=Placement(constraints=("node.name != n3",))))
    assert gains(*three_nodes(), picky, *web_on("n1", "n2", "n1")) == {}
    for closed in (
        a_node("n3", availability=Availability.CORDONED),
        a_node("n3", status=NodeStatus.SUSPECT),
    ):
        nodes = (*three_nodes()[:2], closed)
        assert gains(*nodes, a_service(), *web_on("n1", "n2", "n1")) == {}


def two_that_want_one_node() -> list[Record]:
    """Two services that would both gain from the same free node."""
    needs = some_resources(cpus=3)
    services = [
        a_service(name, spec=a_service_spec(name, replicas=2, needs=needs)) for name in ("a", "b")
    ]
    tasks = [
        a_task(number, replica, node=node)
        for number, (replica, node) in enumerate(
            (("a/1", "n1"), ("a/2", "n1"), ("b/1", "n2"), ("b/2", "n2")), 1
        )
    ]
    return [a_node("n1", cpus=8), a_node("n2", cpus=8), a_node("n3", cpus=4), *services, *tasks]


def test_there_is_room_for_all_that_are_named() -> None:
    assert gains(*two_that_want_one_node()) == {2: ("n3", "n3 has none of a, n1 has 2")}


def test_a_service_that_is_not_moved_keeps_the_room_from_no_other_for_ever() -> None:
    later = Millis(NOW + TURN_MS)
    assert gains(*two_that_want_one_node(), now=later) == {4: ("n3", "n3 has none of b, n2 has 2")}


def test_what_cannot_run_twice_or_anywhere_is_not_looked_at() -> None:
    stops_first = UpdateConfig(order=UpdateOrder.STOP_FIRST)
    specs: list[ServiceSpec] = [
        a_service_spec(mode=Mode.GLOBAL),
        a_service_spec(mode=Mode.REPLICATED_JOB),
        a_service_spec(update=stops_first),
        a_service_spec(mounts=(a_volume(),)),
        a_service_spec(mounts=(Mount(kind=MountKind.BIND, source="/srv", target="/srv"),)),
    ]
    for spec in specs:
        assert gains(*three_nodes(), a_service(spec=spec), *web_on("n1", "n2", "n1")) == {}


def test_a_bind_of_the_time_zone_does_not_keep_replicas_together() -> None:
    clock = Mount(kind=MountKind.BIND, source="/etc/localtime", target="/etc/localtime")
    web = a_service(spec=a_service_spec(mounts=(clock,)))
    assert gains(*three_nodes(), web, *web_on("n1", "n2", "n1")) == {
        3: ("n3", "n3 has none of web, n1 has 2")
    }


def test_who_must_be_with_others_is_not_looked_at() -> None:
    side = a_service("side", spec=joining())
    sides = [a_task(10 + n, f"side/{n}", node=on) for n, on in enumerate(("n1", "n2", "n1"), 1)]
    assert gains(*three_nodes(), a_service(), side, *web_on("n1", "n2", "n1"), *sides) == {}


def test_a_task_whose_node_was_removed_is_nowhere() -> None:
    state = a_state_with(*three_nodes(), a_service(), *web_on("n1", "n2", "n1"))
    del state.nodes[NodeName("n2")]
    assert schedule(state, NOW).gains == {
        TaskId(3): Gain(node=NodeName("n3"), why="n3 has none of web, n1 has 2")
    }


def test_nobody_makes_room_for_who_was_to_stand_better() -> None:
    low, high = (
        a_service(name, spec=a_service_spec(name, needs=some_resources(cpus=3), priority=priority))
        for name, priority in (("low", Priority.LOW), ("web", Priority.HIGH))
    )
    there = [a_task(5, "low/1", node="n2", priority=Priority.LOW), a_task(1, "web/1", node="n1")]
    for reason, stops in (("rebalance: it is crowded", 0), ("drain of n1", 1)):
        copy = a_task(9, "web/1", priority=Priority.HIGH, reason=reason)
        state = a_state_with(a_node("n1"), a_node("n2"), low, high, *there, copy)
        assert len(schedule(state, NOW).commands) == stops


def test_of_many_services_each_has_its_turn() -> None:
    count = TASKS_PER_PASS
    services = [a_service(f"s{each}", replicas=2) for each in range(count)]
    tasks = [
        a_task(2 * each + number, f"s{each}/{number}", node="n1")
        for each in range(count)
        for number in (1, 2)
    ]
    nodes = [a_node(name, cpus=1_000, memory_gib=1_000) for name in ("n1", "n2")]
    state = a_state_with(*nodes, *services, *tasks)
    turns = [schedule(state, Millis(NOW + turn * TURN_MS)).gains for turn in range(3)]
    assert all(turns)
    assert len({task for found in turns for task in found}) == sum(map(len, turns)) == count


def move(state: State, task: TaskId, gain: Gain) -> None:
    indexes.put_task(state, replace(state.tasks[task], node=gain.node))


@settings(max_examples=examples(30), deadline=None)
@given(st.integers(0, 2**32))
def test_whatever_is_moved_first_there_is_a_last_move(seed: int) -> None:
    state, chance = a_random_state(seed), random.Random(seed)
    for task in list(state.unplaced):
        indexes.drop_task(state, state.tasks[task])
    moves = 0
    while found := schedule(state, NOW).gains:
        task = chance.choice(list(found))
        move(state, task, found[task])
        moves += 1
        assert moves < MOVES_MAX
